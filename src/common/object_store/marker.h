// A cluster's marker in the object store says which cluster directory may write there. It keeps a copy of the
// directory, or an old image of the machine, from changing the objects of the original.
//
// The marker is a sequence of small records, markers/CLUSTER/INCARNATION-COUNTER, of which the highest is current. A
// running cluster adds a record every few seconds: first to the directory `marker` on its own disk, and then to the
// store with a conditional put. The cluster may write while the current record is one that its disk has, and while
// that record names this directory. All processes of a cluster share the directory, and need no lock for it.
//
// docs/formats/marker.md describes the records and the rules. All calls block and are thread safe. They return the
// errors of the store and the disk, kFenced if another directory owns the store, and kCorrupt or kUnsupportedVersion
// for a record that cannot be read.

#pragma once

#include <atomic>
#include <chrono>
#include <compare>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/cluster_identity.h"
#include "common/base/timestamp.h"
#include "common/object_store/location.h"
#include "common/object_store/object_store.h"
#include "common/base/threads/mutex.h"

namespace helium {

struct MarkerVersion {
  uint32_t incarnation = 0;  // Starts at 1, and increases with every restore or takeover.
  uint64_t counter = 0;      // Starts at 1 in each incarnation.
  friend auto operator<=>(const MarkerVersion&, const MarkerVersion&) = default;
};

struct MarkerRecord {
  MarkerVersion version;
  MarkerVersion previous;    // The store's current version when this record was created, or zero if it had none.
  std::string dir;           // The cluster directory that wrote the record.
  std::string dir_identity;  // The inode number and creation time of its marker directory, which a rename keeps.
  uint64_t nonce = 0;        // Random. Two copies of a directory therefore never write the same record.
  // Random. It changes when the cluster finds that the store has lost objects, so that everything is uploaded again.
  uint64_t store_id = 0;
  Timestamp time{};
  std::chrono::milliseconds interval{0};  // The time until the next record, or 0 if the writer was stopping.
  friend bool operator==(const MarkerRecord&, const MarkerRecord&) = default;
};
std::string encode_marker(const MarkerRecord& record);
Result<MarkerRecord> decode_marker(std::string_view text);

// Returns the prefix of the keys of a marker's records. See Marker::Options for `node`.
std::string marker_prefix(const std::string& cluster_id, uint64_t node);
// Returns the current record, or nullopt if the store has none. It only reads.
Result<std::optional<MarkerRecord>> read_marker(ObjectStore& store, const std::string& cluster_id, uint64_t node = 0);
// Returns the nodes that have a marker of their own, in ascending order.
Result<std::vector<uint64_t>> list_node_markers(ObjectStore& store, const std::string& cluster_id);
// Gives a node's marker a record that no directory owns, so that the node gets kFenced for good. It can be repeated.
Status revoke_marker(ObjectStore& store, const std::string& cluster_id, uint64_t node);
// Returns how long the current record must stay `record` before its writer can be assumed not to run any more.
std::chrono::milliseconds marker_silence_timeout(const MarkerRecord& record);

class Marker {
 public:
  struct Options {
    ClusterIdentity cluster;  // The local records are in the directory `marker` of cluster.dir.
    // True if the store is inside cluster.dir. A copy of the directory then has its own store, and may write to it.
    bool is_store_inside = false;
    std::chrono::milliseconds interval{10'000};
    // Selects the marker of this node. 0 selects the cluster's marker, which belongs to the machine with the control
    // plane.
    uint64_t node = 0;
  };
  // Returns the options for a cluster whose store is at `location`.
  static Options options_for(const ClusterIdentity& cluster, const StoreLocation& location);

  Marker(std::shared_ptr<ObjectStore> store, Options options);

  // Succeeds if this directory may write to the store. It costs two requests. The first call also adds a record.
  Status check();
  // Like check(), but a call that arrives while another one runs gets the result of that one.
  Status shared_check();
  // Adds a record if this directory may write. `is_stopping` tells a later restore that it need not wait for long.
  Status renew(bool is_stopping = false);
  // Adds a record unless a process of this cluster has added one within the interval. Call it twice a second. It mostly
  // avoids listings, so its success does not permit a write. It notices a new owner within six intervals.
  Status renew_if_due();
  // Makes this directory the owner with the next incarnation, which it returns. The previous owner gets kFenced from
  // then on. Returns kExists if another directory claimed that incarnation first.
  Result<uint32_t> take_over();
  // Returns the newest record on the local disk, without a request to the store.
  Result<std::optional<MarkerRecord>> newest_local() const;

 private:
  // Returns the store's current record, or kFenced if it is not this directory's.
  Result<std::optional<MarkerRecord>> read_if_owner() const;
  Result<std::vector<MarkerVersion>> local_versions() const;  // In ascending order.
  Result<std::optional<MarkerRecord>> read_local(MarkerVersion version) const;
  // Completes `record` and saves it, unless another process has saved its version first. Returns the saved record.
  Result<MarkerRecord> save_local(MarkerRecord record) const;
  // Adds the successor of `local` without a listing. Returns false if renew() has to decide.
  Result<bool> extend(const MarkerRecord& local);
  Status publish(const MarkerRecord& record) const;
  void remove_old_records() const;
  std::filesystem::path local_dir() const;

  const std::shared_ptr<ObjectStore> store_;
  const Options options_;
  std::atomic<bool> has_renewed_{false};
  mutable std::atomic<uint64_t> last_nonce_{0};  // Of the record that this object has last tried to save.
  std::atomic<bool> may_extend_{false};          // True if the last due renewal has succeeded.

  Mutex check_mutex_;
  CondVar check_ended_;
  std::shared_ptr<std::optional<Status>> running_check_ GUARDED_BY(check_mutex_);  // Receives its result.
};

// Returns a view of `store` that calls marker->shared_check() before every put, copy and removal.
std::shared_ptr<ObjectStore> fenced_store(std::shared_ptr<ObjectStore> store, std::shared_ptr<Marker> marker);

}  // namespace helium
