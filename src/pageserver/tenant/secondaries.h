// Secondaries keeps warm copies (layer/remote/warm_copy.h) of tenants that are attached to other pageservers, in
// <datadir>/secondaries/<tenant>. The directory's existence is what makes this pageserver the tenant's secondary.
//
// One thread, which starts with the first secondary, reads each tenant's heat map and downloads what it lists. All
// copies together use at most half of the disk budget, and at most half of the space that would be free without them.
// A secondary only reads the object store. It removes itself when it finds that its tenant was deleted.
// Errors: those of the disk. Thread safe. No function waits for the object store, except the destructor.

#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "pageserver/layer/remote/warm_copy.h"
#include "pageserver/tenant/tenant.h"

namespace helium::pageserver {

struct SecondaryStatus {
  ShardId tenant;
  bool is_warm = false;  // True if it has all of the latest heat map that fits into its share of the disk.
  uint64_t wanted_bytes = 0, resident_bytes = 0;
  std::string error;  // The error of the latest attempt to update the copy, or empty.
};

// Returns the largest number of bytes that each secondary may use, so that all together use at most `capacity_bytes`.
// What one of them does not want is divided among the others.
uint64_t secondary_share(std::vector<uint64_t> wanted_bytes, uint64_t capacity_bytes);

// Returns the time until the next read of a heat map. `previous` is the previous result, or 0 if the heat map has
// changed.
std::chrono::seconds next_heat_map_poll(std::chrono::seconds previous, size_t secondaries);

class Secondaries {
 public:
  explicit Secondaries(const TenantsOptions& options) : options_(options) {}  // `options` must outlive the object.
  ~Secondaries() { stop(); }

  Status load();  // Loads the secondaries on the disk, but downloads nothing before start().
  void start();
  void stop();

  // If the secondary exists, the call tells it that its tenant is in use. It then reads the heat map in a minute or
  // less.
  Status add(const ShardId& id);
  Status remove(const ShardId& id);  // Succeeds if it does not exist.
  // Ends the secondary, if there is one, and moves its files to `destination` for an attach.
  Status hand_over(const ShardId& id, const std::filesystem::path& destination);
  // Makes the secondary read the heat map now. It does not count as warm until it has done so. Errors: kNotFound.
  Status refresh(const ShardId& id);

  bool contains(const ShardId& id) const;
  std::vector<SecondaryStatus> list() const;
  uint64_t downloaded_bytes() const { return downloaded_bytes_; }

 private:
  struct Secondary;
  std::filesystem::path dir_of(const ShardId& id) const;
  void insert(const ShardId& id);
  bool mark_in_use(const ShardId& id);  // Returns false if there is no such secondary.
  bool begin_round_if_due();
  // Removes the secondary from the set, and closes its copy. Returns false if there is none.
  bool take(const ShardId& id);
  uint64_t capacity_bytes(uint64_t resident_bytes) const;
  void account_disk_space();
  bool update_all();  // Gives each secondary that is due one turn. Returns true if one has more to download.
  Result<bool> update(Secondary& secondary, bool reads_heat_map, uint64_t share_bytes);
  Status read_heat_map(Secondary& secondary);

  const TenantsOptions& options_;
  std::atomic<uint64_t> downloaded_bytes_{0};
  std::atomic<bool> is_stopping_{false};

  Mutex dirs_mutex_;  // Serializes creating, moving and removing the directories. Locked before mutex_.
  mutable Mutex mutex_;
  std::map<ShardId, std::shared_ptr<Secondary>> secondaries_ GUARDED_BY(mutex_);
  std::chrono::steady_clock::time_point next_round_at_ GUARDED_BY(mutex_);
  std::optional<PeriodicTask> task_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
