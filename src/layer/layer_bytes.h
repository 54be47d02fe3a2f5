// LayerBytes: where the bytes of one layer file are: on the local disk, in the object store, or in both.
//
//   whole    <folder>/NAME has all of them
//   partial  <folder>/NAME.N.part, a sparse file, has the extents that reads asked for; whole once it has all
//   remote   nothing is here
//
// Only what is known to be in the store leaves the disk. Partial files do not outlive the process. A disk without room
// for an extent fails no read. Threads: safe from any; who needs an extent that is on its way waits for it, others go on.

#pragma once

#include <atomic>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "io/disk.h"
#include "store/object_store.h"

namespace helium::layer {

class BlockCache;
class LayerBytes;

// How much of the local disk the layers of a process take. Beyond the limit the least recently used leave, as far as the
// object store has them: what is not uploaded yet may exceed it. Safe from any thread.
class DiskBudget {
 public:
  explicit DiskBudget(uint64_t limit_bytes = UINT64_MAX) : limit_bytes_(limit_bytes) {}

  void enforce();
  void give_back(uint64_t bytes);  // the disk is full, whatever the limit says

  uint64_t used_bytes() const { return used_bytes_; }
  uint64_t fetched_bytes() const { return fetched_bytes_; }
  uint64_t evictions() const { return evictions_; }

 private:
  friend class LayerBytes;
  void shrink_to(uint64_t bytes);

  const uint64_t limit_bytes_;
  std::atomic<uint64_t> used_bytes_{0}, fetched_bytes_{0}, evictions_{0}, uses_{0};
  std::atomic<bool> store_is_away_{false};  // by the last fetch
  std::mutex probe_mutex_;
  std::mutex mutex_;  // before a layer's
  std::set<LayerBytes*> layers_;
};

// What the layers of one timeline share.
struct LayerHome {
  std::shared_ptr<Disk> disk;
  std::string folder;
  std::shared_ptr<BlockCache> cache;
  std::shared_ptr<DiskBudget> budget = std::make_shared<DiskBudget>();
  std::shared_ptr<ObjectStore> store;  // may be empty
  std::string key_prefix;              // of the layers' objects
  uint64_t extent_bytes = 256 << 10;
  std::function<uint64_t()> random;    // for the ids of new layers
};

class LayerBytes {
 public:
  static constexpr std::string_view kPartSuffix = ".part";
  // Checks bytes, and may turn them into what they stand for.
  using Decode = std::function<Status(Bytes&)>;

  LayerBytes(std::shared_ptr<const LayerHome> home, std::string name, uint64_t size, bool is_whole);
  ~LayerBytes();

  const std::string& name() const { return name_; }
  std::string path() const { return home_->folder + "/" + name_; }
  uint64_t local_bytes() const { return local_bytes_; }

  // Local bytes that cannot be read, or that `decode` refuses, are taken from the store; if those are good, the local copy goes.
  // Errors: those of `decode`, the disk and the store; kCorrupt: it is nowhere.
  Result<Bytes> read(uint64_t offset, size_t size, const Decode& decode);
  // Puts the whole local file into the store. Errors: kCorrupt: it is not here; kCanceled.
  Status upload(const std::atomic<bool>& canceled) const;
  // Another timeline has the same bytes under `name` afterwards, wherever this one has them whole. Its folder is not synced.
  Status share_with(const LayerHome& other, const std::string& name) const;
  // All of it comes to the local disk, as far as the budget lets it stay.
  Status download(const std::atomic<bool>& canceled);

  bool is_stored() const { return is_stored_; }
  void set_stored() { is_stored_ = true; }
  void evict();                               // does nothing to a whole file before set_stored()
  void retire() { is_retired_ = true; }       // no index names it: the file goes with this object

 private:
  friend class DiskBudget;
  struct Extents {
    size_t first, end;
  };

  std::string part_path() const;
  Extents extents_of(uint64_t offset, size_t size) const;
  Result<Bytes> fetch(uint64_t offset, size_t size) const;
  Result<Bytes> fetch_and_keep(uint64_t offset, size_t size, std::unique_lock<std::mutex>& lock);
  Status keep_locked(Extents extents, ByteView bytes);
  void drop_locked();

  const std::shared_ptr<const LayerHome> home_;
  const std::string name_;
  const uint64_t size_;
  std::atomic<bool> is_stored_{false}, is_retired_{false};
  std::atomic<uint64_t> last_use_, local_bytes_{0};

  std::mutex mutex_;  // guards what follows; held while extents are written, never while the store is asked
  std::condition_variable fetched_;
  bool is_whole_;
  uint64_t copy_ = 0;       // changes when the local file goes or gets another name
  std::vector<bool> have_;  // by extent; empty: there is no partial file
  std::set<size_t> coming_;  // first extents of fetches
};

}  // namespace helium::layer
