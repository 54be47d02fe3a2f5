// Uploader uploads a timeline's newest index to the object store, and removes the objects that this index no longer
// references.
//
// It uploads the layers, then the index, and then confirms that this process still owns the tenant. Only after that
// does it advance remote_consistent_lsn and remove objects. The index must carry this process's ownership generation
// (remote_tenant.h). Otherwise a delayed upload from an earlier run could supersede it and reference objects that we
// have removed.
// A lease does not wait for layers. It is added to the newest index whose layers are uploaded, under a version that the
// local index skips. Pending removals are not persisted. After a crash they are found again by listing the objects.
// Safe from any thread.

#pragma once

#include "common/base/threads/mutex.h"
#include "pageserver/layer/remote/remote_tenant.h"
#include "pageserver/layer/store_state.h"

namespace helium::layer {

// The parts of an index that other shards depend on.
struct IndexSummary {
  Retention retention;
  uint32_t shard_count = 1;
  bool is_being_promoted = false;
};

class Uploader {
 public:
  Uploader(StoreState& state, const StoreOptions& options, const std::atomic<bool>& canceled)
      : state_(state), options_(options), canceled_(canceled) {}

  // Enables uploads. `remote_objects` must have been listed while this process owned the tenant, and must have no index
  // newer than the local one. Nothing is removed before the time `remove_not_before`. Calls after the first have no
  // effect.
  void begin(const RemoteObjects& remote_objects, UnixSeconds remove_not_before);
  bool has_work() const;  // false before begin()
  // Makes the current index, or a later one, the current index in the object store.
  // Errors: kUnavailable before begin(), kFenced, kCanceled.
  Status upload();
  // Makes the current leases durable in the object store. Returns false and does nothing if upload() should be used
  // instead, because no layer is missing or no earlier index is complete. Errors: like upload().
  Result<bool> upload_leases();
  // Makes the next upload write a new index that needs none of the existing edit files.
  Status replace_index();
  // Removes objects that the uploaded index no longer references. Call it after upload(). Layers that readers still use
  // are left for a later call.
  Status remove_unreferenced();
  // Replaces a layer's object by its local file, after verifying that file. Returns false if `key` is no layer of the
  // current index. Errors: kNotFound or kCorrupt without an intact local file, kFenced, kCanceled.
  Result<bool> repair_layer(const std::string& key);
  // Waits for a running upload or removal.
  void wait() const { const MutexLock lock(mutex_), index_lock(index_mutex_); }

  // Returns the LSN of the newest index that is known to be uploaded, by this process or an earlier one.
  Lsn uploaded_lsn() const { return Lsn(uploaded_lsn_); }
  std::optional<IndexSummary> uploaded_summary() const;  // Describes that same index, without waiting for an upload.
  // Returns the LSN of the newest index that this process uploaded and then confirmed its ownership for, or 0 if there
  // is none yet.
  Lsn confirmed_lsn() const { return Lsn(confirmed_lsn_); }

 private:
  struct UnreferencedLayer {
    std::weak_ptr<const LayerFile> file;
    uint64_t since_sequence = 0;  // No local index from this IndexVersion::sequence on references it.
  };
  void set_uploaded(const TimelineIndex& index);
  void track_layers(const LayerMap& map) REQUIRES(mutex_);
  Status upload_index(TimelineIndex index) REQUIRES(index_mutex_);
  Status upload_layers(const LayerMap& map) REQUIRES(mutex_);
  Status publish_own_generation() REQUIRES(mutex_);

  StoreState& state_;
  const StoreOptions& options_;
  const std::atomic<bool>& canceled_;
  std::atomic<uint64_t> uploaded_lsn_{0}, confirmed_lsn_{0};
  mutable Mutex summary_mutex_;
  std::optional<IndexSummary> summary_ GUARDED_BY(summary_mutex_);

  // This mutex is held during uploads, and nothing but uploading needs it.
  mutable Mutex mutex_;
  bool has_begun_ GUARDED_BY(mutex_) = false;
  UnixSeconds remove_not_before_ GUARDED_BY(mutex_) = 0;
  // The version of the local index when begin() was called. The object store may already have a different index with
  // the same version, so the local index gets a new version before it is uploaded.
  IndexVersion initial_version_ GUARDED_BY(mutex_);
  IndexVersion uploaded_version_ GUARDED_BY(mutex_);  // the newest local index whose content is in the object store
  Layout tracked_ GUARDED_BY(mutex_);                 // The next three members describe the layers as of this layout.
  std::unordered_map<uint64_t, std::weak_ptr<const LayerFile>> files_ GUARDED_BY(mutex_);  // by LayerDesc::identity()
  std::vector<uint64_t> missing_ GUARDED_BY(mutex_);  // those that may not be uploaded, oldest first
  std::map<std::string, UnreferencedLayer> unreferenced_ GUARDED_BY(mutex_);  // by name

  // This mutex is held while an index is uploaded, but not its layers. Lock it after mutex_.
  mutable Mutex index_mutex_;
  std::optional<TimelineIndex> complete_index_ GUARDED_BY(index_mutex_);  // the newest one whose layers are uploaded
  IndexVersion spent_version_ GUARDED_BY(index_mutex_);  // No further index may be uploaded with a version up to this.
  IndexVersion confirmed_version_ GUARDED_BY(index_mutex_);
  std::set<IndexVersion> indexes_ GUARDED_BY(index_mutex_);
  IndexEncoder encoder_ GUARDED_BY(index_mutex_);
  // For the id of each edit file that may be in the object store, the highest version that may list it.
  std::map<uint64_t, IndexVersion> edit_files_ GUARDED_BY(index_mutex_);
};

}  // namespace helium::layer
