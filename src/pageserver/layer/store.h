// TimelineStore stores the versions of every key of one timeline by (key, LSN), in memory, on the local disk and in the
// object store.
//
// A write goes to the open in-memory layer. freeze() makes that layer immutable. The scheduler then writes it as a
// delta layer file and publishes the timeline's index file, which lists exactly the layers in use. After a crash the
// store has everything up to disk_consistent_lsn(), and the caller must write the later WAL again.
// A read merges the open layer, the frozen layers, the delta and image layers, and then the ancestors, each of which is
// read at min(at, ancestor_lsn). Compaction jobs limit the number of files that a read needs, and remove versions that
// are not visible at any retained LSN (docs/internals/engine.md).
//
// Files: <dir>/index (docs/formats/timeline_index.md) and <dir>/layers/NAME (docs/formats/layer_file.md).
//
// Thread safety: all functions are safe from any thread. write() and freeze() are meant for a single writer and exclude
// each other. Readers never wait for the writer or for disk writes. Each put is atomic, but a batch becomes visible one
// put at a time, so read only at LSNs whose write() has returned.
//
// Ownership: stores are held by shared_ptr, and a branch holds its ancestor. The destructor stops the store and
// discards unflushed data, which is still in the WAL. A read holds references to the layers that it uses.
//
// Memory: the open layer (about freeze_bytes), at most max_frozen_layers frozen layers, and the shared caches.
//
// Errors:
// - kCorrupt, kTruncated: a file is damaged. The error names the file and the offset, and affects only the reads that
//   need those bytes.
// - kTooNew: a later version of Helium wrote the file.
// - kNoSpace, kIo: a disk operation failed.
// - kInvalid: the call violates a precondition stated below.
// - kCanceled: stop() was called.
// - kLsnTooOld: the LSN is not retained.
// - kUnavailable: the object store does not respond.
// - kFenced: another process owns the tenant.

#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "pageserver/layer/key.h"
#include "pageserver/layer/store_options.h"
#include "pageserver/layer/value.h"

namespace helium::layer {

class Interpreter;     // pageserver/layer/interpreter.h
struct RemoteObjects;  // pageserver/layer/remote/remote_tenant.h
struct TimelineIndex;  // pageserver/layer/format/timeline_index.h
class TimelineStore;

struct CreateOptions {
  TimelineId timeline_id;  // stored in the index; the index of a branch refers to its ancestor by this id
  Lsn start_lsn;                            // all later writes are after this LSN; equals ancestor_lsn for a branch
  std::shared_ptr<TimelineStore> ancestor;  // null for a root timeline
  Lsn ancestor_lsn;                         // the branch sees the ancestor up to and including this LSN
  Bytes metadata;                           // opaque bytes of the caller, returned by metadata()
  StoreOptions store = StoreOptions::defaults();
};

struct StoreStats {
  uint64_t open_bytes = 0;       // memory of the open layer
  uint64_t frozen_bytes = 0;     // memory of frozen layers
  size_t frozen_layers = 0;
  size_t delta_layers = 0;
  size_t image_layers = 0;
  size_t level0_layers = 0;
  uint64_t layer_file_bytes = 0;
  uint64_t resident_bytes = 0;   // the part of layer_file_bytes that is on the local disk
  uint64_t unstored_bytes = 0;   // the part of layer_file_bytes that is not known to be in the object store
  uint64_t history_bytes = 0;    // the estimated part of layer_file_bytes below images, needed only for old LSNs
  uint64_t flushes = 0;          // delta layers written
  uint64_t flush_errors = 0;     // attempts that failed and are retried
  uint64_t hot_images = 0;       // page images created during flushes
  uint64_t layers_visited = 0;   // layer files that reads searched after the key range and the filter matched
  uint64_t filter_skips = 0;     // layer files that reads skipped because of the key filter
};

struct BlockQuery {
  Key key;    // must satisfy is_block()
  Lsn after;  // versions at or before this LSN are ignored
  bool asks_cache = true;  // if false for any block, the whole call bypasses the version cache
  // If this is true for all blocks of a call, the call evicts almost nothing from the block cache.
  bool is_scanned = false;
};

// Permission to put the result of a read into the version cache. It converts to false if the result must not be cached
// or is already cached.
struct CacheTicket {
  uint64_t store_id = 0;
  Lsn checked_lsn;
  explicit operator bool() const { return store_id != 0; }
};

struct BlockHistory {
  Key key;
  Result<std::vector<Version>> versions;
  CacheTicket ticket;
  bool is_put_off = false;  // If true, `versions` holds an error, and the caller should read this block on its own.
};

// The maximum number of versions of a block that is read together with other blocks. Pages that fail redo get no
// images, so nothing else limits the number of their records.
inline constexpr size_t kVersionsAmongOthersMax = 512;

// Requests compaction work that is not otherwise due.
struct JobOrder {
  Lsn compact_upto_lsn;  // compact level 0 up to this LSN
  Lsn image_upto_lsn;    // cover all deltas up to this LSN with an image
};

// Writes the contents of an import as image layers at start_lsn.
//
// Relation blocks and SLRU blocks must each be added in ascending order if they exceed the size of one column. Other
// keys may come in any order. If a key is added twice, the last value wins. The import keeps in memory one column of
// relation blocks, one column of SLRU blocks, and all other keys.
// Not thread safe. Destroying an unfinished import leaves the store unchanged. After a disk error, the import can only
// be destroyed.
class ImageImport {
 public:
  virtual ~ImageImport() = default;
  // Adds a value of kind kImage, kZeroPage or kData. Copies the bytes.
  virtual Status add(const Key& key, ValueKind kind, ByteView bytes) = 0;
  // Atomically makes the images and `metadata` durable, with disk_consistent_lsn() == start_lsn.
  virtual Status finish(Bytes metadata) = 0;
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
  // Errors: kNotFound if there is no index. kCorrupt, kTruncated or kTooNew for the index. The errors of `resolve`.
  static Result<std::shared_ptr<TimelineStore>> open(const std::filesystem::path& dir, const AncestorResolver& resolve,
                                                     StoreOptions options = StoreOptions::defaults());
  virtual ~TimelineStore() = default;

  // --- writing ---

  // Adds versions at `lsn` and copies their bytes. Several calls for one LSN are allowed. A second put of the same
  // (key, lsn) replaces the first, and so may an image that the store creates for a long chain of records. Never blocks
  // and never accesses the disk.
  // Errors: kInvalid if `lsn` is before an earlier write, if it is not after start_lsn and the last freeze, or if
  // will_init is false for a kind other than kRecord.
  virtual Status write(Lsn lsn, std::span<const Put> puts) = 0;

  // Hints that most of the keys with these hashes will be written next. It prefetches their memory, so that the cache
  // misses overlap, and changes nothing.
  virtual void expect(std::span<const uint64_t> key_hashes) = 0;

  // Declares that all versions up to `lsn` have been written, so that reads up to that LSN may be cached. From then on,
  // write() accepts only WAL position keys at that LSN. write() implicitly settles all earlier LSNs, and freeze()
  // settles its own LSN. Call it only from the writer's thread.
  virtual void settle(Lsn lsn) = 0;

  // Returns true if the open layer has reached freeze_bytes.
  virtual bool should_freeze() const = 0;
  virtual uint64_t open_bytes() const = 0;  // 0 if nothing was written since the last freeze
  virtual uint64_t memory_bytes() const = 0;  // the open and the frozen layers together

  // Makes the open layer immutable and has it flushed in the background. Once it is durable, disk_consistent_lsn() is
  // at least last_record_lsn and metadata() returns `metadata`. If the open layer is empty, only the index is written.
  // If nothing would change, the call does nothing.
  // Blocks while max_frozen_layers layers wait to be flushed, which on a full disk lasts until there is free space
  // again. freeze_would_wait() returns whether it would block.
  // Errors: kInvalid if last_record_lsn is before an earlier write or freeze. kCanceled after stop().
  virtual Status freeze(Lsn last_record_lsn, Bytes metadata) = 0;
  virtual bool freeze_would_wait() const = 0;

  // Flushes all layers that were frozen before this call. It does not freeze the open layer. After an error, the
  // background flush keeps retrying.
  virtual Status flush_and_wait() = 0;

  // Data up to this LSN survives a crash.
  virtual Lsn disk_consistent_lsn() const = 0;
  // Returns the metadata as of disk_consistent_lsn(). It comes from create(), the last flushed freeze(),
  // ImageImport::finish() or set_metadata().
  virtual Bytes metadata() const = 0;
  // Replaces the metadata immediately and durably, without changing disk_consistent_lsn(). An earlier freeze() that has
  // not been flushed yet will overwrite it.
  virtual Status set_metadata(Bytes metadata) = 0;

  // Starts an import. Fails with kInvalid if the store has an ancestor, layers or writes.
  virtual Result<std::unique_ptr<ImageImport>> begin_import() = 0;

  // Sets the interpreter. Without one, the store creates no images, runs no jobs and does not advance its cutoff. Call
  // this at most once. The interpreter must stay alive until stop() has returned.
  virtual void set_interpreter(const Interpreter* interpreter) = 0;

  // Stops flushes, jobs and uploads. From then on, operations that would write fail with kCanceled. Reads still work.
  virtual void stop() = 0;

  // --- reading; `at` is inclusive ---

  // Returns the key's versions, newest first, down to and including the first version with will_init. The result is
  // empty if the key has no version <= at. The last version lacks will_init only if the history begins with a record
  // that has no base image. Tombstones and zero pages count as versions with will_init.
  virtual Result<std::vector<Version>> get_versions(const Key& key, Lsn at) const = 0;

  // Like get_versions(), but for many blocks, preferably in ascending order. It takes one snapshot of each timeline,
  // visits each file once, and combines disk reads. A page in the version cache is returned as one image instead of the
  // versions that it was built from.
  // A retryable error (may_pass()) fails the whole call. Any other error affects only its block. If several blocks are
  // read, a block with too many versions is deferred (BlockHistory::is_put_off).
  virtual Result<std::vector<BlockHistory>> get_many(std::span<const BlockQuery> blocks, Lsn at) const = 0;
  // Puts the page that was reconstructed from `history` into the version cache. `page` must not keep a larger buffer
  // alive.
  virtual void remember(const BlockHistory& history, SharedBytes page) const = 0;

  // Returns only the newest version <= at, which may be a tombstone. Small values use the version cache.
  virtual Result<std::optional<Version>> get_latest(const Key& key, Lsn at) const = 0;

  // Returns all versions with after < lsn <= at, newest first, regardless of will_init. It includes the ancestors and
  // stops at the first image layer. The size of the result is not bounded.
  virtual Result<std::vector<Version>> list_versions(const Key& key, Lsn after, Lsn at) const = 0;

  // Calls `visit` for each key in the range, in ascending order, with its newest version <= at. For a block key, that
  // version may be a record. Keys whose newest version is a tombstone are skipped, so a tombstone of a branch hides the
  // ancestor's value. `visit` returns false to stop early, and may call the store.
  virtual Status scan_latest(const KeyRange& range, Lsn at,
                             const std::function<bool(const Key&, const Version&)>& visit) const = 0;

  // --- history ---

  // Retains `lsn` for `branch` until release() is called. This is recorded only in memory, so after a restart all
  // branch points must be held again before the cutoff advances.
  virtual Status hold(const TimelineId& branch, Lsn lsn) = 0;
  virtual void release(const TimelineId& branch) = 0;
  // Retains an LSN until the given time. When the call returns, the lease is durable, also in the object store. An
  // existing lease is never shortened.
  virtual Status lease(LsnAndTime lease) = 0;
  // Advances the cutoff to `cutoff_lsn`, which must be the end of a record, but not past disk_consistent_lsn(). Before
  // the cutoff, the store still retains branch points, leases that have not expired at `now`, and the points that reads
  // at those LSNs depend on. Later jobs free the space. Waits for a running job.
  virtual Status forget_before(Lsn cutoff_lsn, UnixSeconds now) = 0;
  // Moves time samples that lie in the future, because the clock was wrong, to the current time. Call it only when the
  // clock is known to be correct.
  virtual Status correct_samples() = 0;
  virtual Lsn gc_cutoff_lsn() const = 0;             // 0 if the whole history is retained
  // Runs one job on the calling thread. Returns false if no job is left.
  // Errors: the error of a failed job is returned once all other jobs are done. kUnavailable if the interpreter is not
  // ready.
  virtual Result<bool> run_job(const JobOrder& order) = 0;

  // --- the object store; without one, flushed data counts as uploaded ---

  virtual void begin_uploads(const RemoteObjects& there, UnixSeconds remove_from) = 0;  // see uploader.h
  // Uploads all flushed data under our claim, and removes objects that are no longer needed.
  virtual Status upload() = 0;
  // WAL up to this LSN will never be needed again. Returns 0 until this run of the process has uploaded an index.
  virtual Lsn remote_consistent_lsn() const = 0;
  virtual Lsn uploaded_lsn() const = 0;  // includes uploads of earlier runs; for display, not for releasing WAL
  virtual void evict() = 0;              // removes uploaded layers from the local disk
  // Uploads all flushed data and removes it from the local disk. Jobs and the cutoff are paused until more data is
  // flushed or unarchive() is called.
  virtual Status archive() = 0;
  // Ends the archived state, and downloads the layers that reads at the end of the timeline need.
  virtual Status unarchive() = 0;

  // --- for TenantStore ---

  // Stops a branch and returns an index with which it needs no ancestor. The layers of that index are durable. The
  // store may also be stopped after an error.
  // Errors: kUnavailable if an ancestor is not flushed up to the branch point.
  virtual Result<TimelineIndex> stop_as_root() = 0;
  // Writes the index with `change` applied. The change must affect neither the layers nor the retention.
  virtual Status amend(const std::function<void(TimelineIndex&)>& change) = 0;

  // --- properties ---

  virtual const TimelineId& timeline_id() const = 0;
  virtual Lsn start_lsn() const = 0;  // where the timeline's own WAL starts
  virtual Lsn first_lsn() const = 0;  // where its own history starts; before start_lsn() if it was promoted
  virtual Lsn birth_lsn() const = 0;  // its branch point, also after a promotion; 0 if it never was a branch
  virtual std::shared_ptr<TimelineStore> ancestor() const = 0;  // null for a root timeline
  virtual Lsn ancestor_lsn() const = 0;
  // Returns the current index. It pins the index's layers, so do not hold it for long.
  virtual std::shared_ptr<const TimelineIndex> index() const = 0;
  virtual StoreStats stats() const = 0;
};

}  // namespace helium::layer
