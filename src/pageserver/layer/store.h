// TimelineStore stores the versions of every key of one timeline by (key, LSN), in memory, on the local disk and in the
// object store.
//
// It owns one object for each responsibility. Each uses only those listed before it, and all share one StoreState,
// which has the in-memory layers and the index.
//
//   reader()     store_reader.h            reads versions at an LSN, also from the ancestors
//   compactor()  compaction/compactor.h    runs the jobs that merge layers, create images and remove garbage
//   writer()     store_writer.h            adds versions, and flushes them to layer files
//   remote()     remote/remote_timeline.h  uploads layers to the object store, and evicts them from the local disk
//   history()    compaction/history.h      retains branch points and leases, and advances the GC cutoff
//
// Files: <dir>/index (docs/formats/timeline_index.md) and <dir>/layers/NAME (docs/formats/layer_file.md).
//
// Thread safety: all functions are safe from any thread. The writer's locks and the compactor's are taken before those
// of History and Uploader, and the locks of StoreState are taken last.
//
// Ownership: stores are held by shared_ptr, and a branch holds its ancestor. The destructor stops the store and
// discards unflushed data, which is still in the WAL.
//
// Errors of the store and all its parts:
// - kCorrupt, kTruncated: a file is damaged. The error names the file and the offset, and affects only the reads that
//   need those bytes.
// - kUnsupportedVersion: the file has a format version that this program does not read.
// - kNoSpace, kIo: a disk operation failed.
// - kInvalid: the call violates a stated precondition.
// - kCanceled: stop() was called.
// - kLsnTooOld: the LSN is not retained.
// - kUnavailable: the object store does not respond.
// - kFenced: another process owns the tenant.

#pragma once

#include <atomic>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "pageserver/layer/compaction/compactor.h"
#include "pageserver/layer/compaction/history.h"
#include "pageserver/layer/remote/remote_timeline.h"
#include "pageserver/layer/store_options.h"
#include "pageserver/layer/store_reader.h"
#include "pageserver/layer/store_state.h"
#include "pageserver/layer/store_writer.h"

namespace helium::layer {

class TimelineStore;

struct CreateOptions {
  TimelineId timeline_id;  // stored in the index; the index of a branch refers to its ancestor by this id
  Lsn start_lsn;           // all later writes are after this LSN; equals ancestor_lsn for a branch
  std::shared_ptr<TimelineStore> ancestor;  // null for a root timeline
  Lsn ancestor_lsn;                         // the branch sees the ancestor up to and including this LSN
  Bytes metadata;                           // opaque bytes of the caller, returned by metadata()
  StoreOptions store = StoreOptions::defaults();
};

// The sizes of a store in bytes, and its counters since it was opened.
struct StoreStats {
  uint64_t open_bytes = 0;    // memory of the in-memory layer that currently takes writes
  uint64_t frozen_bytes = 0;  // memory of the in-memory layers that wait to be flushed
  size_t frozen_layers = 0;
  size_t delta_layers = 0;
  size_t image_layers = 0;
  size_t level0_layers = 0;
  uint64_t layer_file_bytes = 0;
  uint64_t resident_bytes = 0;      // the part of layer_file_bytes that is on the local disk
  uint64_t not_uploaded_bytes = 0;  // the part of layer_file_bytes that is not known to be in the object store
  // The estimated part of layer_file_bytes that newer image layers supersede, and that only reads at old LSNs need.
  uint64_t history_bytes = 0;
  // The part of layer_file_bytes that may still hold keys of other shards. Background jobs bring it to 0.
  uint64_t unfiltered_bytes = 0;
  uint64_t flushes = 0;         // delta layers written
  uint64_t flush_errors = 0;    // attempts that failed and are retried
  uint64_t hot_images = 0;      // page images created during flushes
  uint64_t layers_visited = 0;  // layer files that reads searched, because their key range and Bloom filter matched
  uint64_t filter_skips = 0;    // layer files that reads skipped because of the key filter
};

class TimelineStore {
 public:
  // Returns the store of an ancestor, opening it if necessary.
  using AncestorResolver = std::function<Result<std::shared_ptr<TimelineStore>>(const TimelineId&)>;

  // Creates `dir`, whose parent must exist, and writes the first index. Everything is durable except the directory
  // entry of `dir` itself. For a branch, the ancestor retains the branch point. disk_consistent_lsn() starts at
  // start_lsn.
  // Errors: kExists if there is already an index. kInvalid if start_lsn is 0, or differs from ancestor_lsn for a
  // branch.
  static Result<std::shared_ptr<TimelineStore>> create(const std::filesystem::path& dir, CreateOptions options);

  // Opens a store that create() made. It reads the index and lists the directory, but reads no layer. It deletes layers
  // that a crash left unpublished. Other files that the index does not list are kept but not used. A layer that is
  // missing everywhere or has the wrong size is logged, and reads that need it fail.
  // `resolve` is called once for a branch and must not return null.
  // Errors: kNotFound if there is no index. kCorrupt, kTruncated or kUnsupportedVersion for the index. The errors of
  // `resolve`.
  static Result<std::shared_ptr<TimelineStore>> open(const std::filesystem::path& dir, const AncestorResolver& resolve,
                                                     StoreOptions options = StoreOptions::defaults());
  ~TimelineStore() { stop(); }

  const StoreReader& reader() const { return reader_; }
  Compactor& compactor() { return compactor_; }
  StoreWriter& writer() { return writer_; }
  RemoteTimeline& remote() { return remote_; }
  History& history() { return history_; }

  // Sets the interpreter. It reconstructs pages for the store. Without one, the store creates no page images, runs no
  // compaction jobs and does not advance its GC cutoff. Call this at most once. The interpreter must stay alive until
  // stop() has returned.
  void set_interpreter(const Interpreter* interpreter) { compactor_.set_interpreter(interpreter); }

  // Stops flushes, jobs and uploads. From then on, operations that would write fail with kCanceled. Reads still work.
  void stop();

  // Stops this branch's store, and returns an index that would make the branch a root timeline: it also lists the
  // ancestors' layers that the branch reads. All layers of that index are durable. Even if the call fails, the store
  // may have been stopped.
  // Errors: kUnavailable if an ancestor is not flushed up to the branch point.
  // `promised_lsns` stay retained like branch points.
  Result<TimelineIndex> stop_and_build_root_index(std::span<const Lsn> promised_lsns = {});
  // Writes the index with `change` applied. The change must affect neither the layers nor the retention.
  Status update_index(const std::function<void(TimelineIndex&)>& change) { return state_->publish(change); }

  // Returns the blocks that this shard stores. A root timeline and all its descendants share the value, which may
  // narrow at any moment (ownership.h).
  pg::BlockOwnership ownership() const { return state_->ownership(); }
  // Gives up the blocks that other shards own under `striping`, in the whole tree, unless the ownership is already as
  // narrow. Then it writes this store's index, if that has a wider ownership. Background jobs remove the foreign keys.
  // Errors: those of TreeOwnership::narrow(). After an error of the disk, the ownership has narrowed only in memory.
  Status narrow(pg::Striping striping);

  // --- properties ---

  TenantAccount& account() const { return *options_.account; }
  const TimelineId& timeline_id() const { return timeline_id_; }
  Lsn start_lsn() const { return start_lsn_; }  // where the timeline's own WAL starts
  // Returns where the timeline's own history starts. That is before start_lsn() if the timeline is a branch that was
  // promoted to a root timeline.
  Lsn first_lsn() const { return first_lsn_; }
  // Returns the branch point, even if the branch has since been promoted to a root timeline, or 0 if the timeline never
  // was a branch.
  Lsn branch_point_lsn() const { return branch_point_lsn_; }
  std::shared_ptr<TimelineStore> ancestor() const { return ancestor_; }  // null for a root timeline
  Lsn ancestor_lsn() const { return ancestor_ ? start_lsn_ : Lsn(); }
  // Data up to this LSN survives a crash.
  Lsn disk_consistent_lsn() const { return state_->map()->index.disk_consistent_lsn; }
  // Returns the LSN before which history may have been removed, or 0 if the whole history is retained.
  Lsn gc_cutoff_lsn() const { return state_->map()->index.retention.cutoff_lsn; }
  // Returns the metadata as of disk_consistent_lsn(). It comes from create(), the last flushed StoreWriter::freeze(),
  // ImageImport::finish() or StoreWriter::set_metadata().
  Bytes metadata() const { return state_->map()->index.metadata; }
  // Returns the current index. It pins the index's layers, so do not hold it for long.
  std::shared_ptr<const TimelineIndex> index() const;
  StoreStats stats() const;

 private:
  TimelineStore(StoreOptions options, std::unique_ptr<StoreState> state, std::shared_ptr<TimelineStore> ancestor);

  const StoreOptions options_;
  const std::unique_ptr<StoreState> state_;
  const TimelineId timeline_id_;
  const Lsn start_lsn_, first_lsn_, branch_point_lsn_;
  const std::shared_ptr<TimelineStore> ancestor_;
  std::atomic<bool> stopping_{false};

  StoreReader reader_;
  Compactor compactor_;
  StoreWriter writer_;
  RemoteTimeline remote_;
  History history_;
};

}  // namespace helium::layer
