// RemoteTimeline manages where the layers of a TimelineStore are. It uploads them to the object store in the background
// (uploader.h), evicts them from the local disk, and archives the timeline.
//
// Without an object store, flushed data counts as uploaded. All functions are safe from any thread. Errors: see
// store.h.

#pragma once

#include "pageserver/layer/compaction/compactor.h"
#include "pageserver/layer/compaction/scheduler.h"
#include "pageserver/layer/remote/uploader.h"
#include "pageserver/layer/store_state.h"

namespace helium::layer {

class WarmCopy;  // pageserver/layer/remote/warm_copy.h

class RemoteTimeline {
 public:
  RemoteTimeline(StoreState& state, const StoreOptions& options, const std::atomic<bool>& stopping,
                 Compactor& compactor);

  // Enables uploads. See Uploader::begin() for the arguments.
  void begin_uploads(const RemoteObjects& remote_objects, UnixSeconds remove_not_before);
  // Uploads all flushed data, and removes objects that are no longer needed. This process must own the tenant.
  Status upload();
  // Makes the leases of the current index durable in the object store, if possible without uploading any layer.
  Status upload_leases();
  // Repairs a damaged or missing object. A current layer is uploaded again (Uploader::repair_layer()). For any other
  // key, a new index is uploaded, after which the object is not needed.
  Status repair(const std::string& key);
  // Returns the LSN up to which the data is safely in the object store, so that ingest never needs the earlier WAL
  // again. Returns 0 until this run of the process has uploaded an index.
  Lsn remote_consistent_lsn() const;
  // Returns the LSN up to which data is known to be uploaded, including by earlier runs of the pageserver. It is only
  // for display. Use remote_consistent_lsn() to decide which WAL may be removed.
  Lsn uploaded_lsn() const;
  std::optional<IndexSummary> uploaded_summary() const { return uploader_.uploaded_summary(); }
  void evict();  // removes uploaded layers from the local disk
  // Uploads all flushed data and removes it from the local disk. No compaction job runs and the GC cutoff does not
  // advance until more data is flushed or unarchive() is called.
  Status archive();
  // Ends the archived state, and downloads the layers that reads at the end of the timeline need.
  Status unarchive();
  // Lists the uploaded layers, each with the extents that are on the local disk.
  TimelineHeat heat() const;
  // Takes those layer files out of a secondary's copy that the index and the object store have too. Returns their
  // bytes.
  uint64_t adopt_layers(const WarmCopy& copy, const RemoteObjects& remote_objects);

 private:
  friend class TimelineStore;

  void wake() { upload_task_.wake(); }
  // Stops background uploads and waits for a running one. The store's `stopping` flag must already be true.
  void stop();
  Result<NextStep> upload_step();

  StoreState& state_;
  const StoreOptions& options_;
  const std::atomic<bool>& stopping_;
  Compactor& compactor_;
  Uploader uploader_;
  BackgroundTask upload_task_;
};

}  // namespace helium::layer
