// TimelineStore: the versions of every key of one timeline, by (key, LSN): in memory, on local disk, in the object store.
//
// A write goes to the open in-memory layer. freeze() makes that layer immutable; the scheduler writes it as a
// delta layer file and publishes the timeline's index file, which names exactly the layers that count. After a crash
// the store stands at disk_consistent_lsn(), and WAL behind that is written again by the caller.
// Reads merge the open layer, frozen layers, delta and image layers, and then the ancestors, each asked at
// min(at, ancestor_lsn). Jobs keep the files that a read needs few, and give up what no retained LSN sees (docs/engine.md).
//
// Folder: <dir>/index (docs/formats/timeline_index.md), <dir>/layers/NAME (docs/formats/layer_file.md).
// Threads: all functions are safe from any thread; write() and freeze() are meant for one writer (they exclude each
// other). Readers never wait for the writer or for disk writes. A reader sees each put whole; a batch becomes visible
// put by put, so read at LSNs whose write() has returned.
// Ownership: shared_ptr; a child holds its ancestor. The destructor stops the store; what was not flushed
// is gone (it is in the WAL). A read holds references to the layers it uses.
// Memory: open layer (about freeze_bytes) + at most max_frozen_layers frozen ones + the shared caches.
// Errors: kCorrupt/kTruncated name file and offset and concern only the read that needed those bytes; kTooNew: written
// by a later version; kNoSpace, kIo: the disk; kInvalid: the call breaks a precondition named below; kCanceled: stop();
// kLsnTooOld: an LSN that is not retained; kUnavailable: the object store does not answer; kFenced: it is somebody else's.

#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/lsn.h"
#include "base/result.h"
#include "layer/key.h"
#include "layer/store_options.h"
#include "layer/value.h"

namespace helium::layer {

class Interpreter;     // layer/interpreter.h
struct RemoteObjects;  // layer/remote_tenant.h
struct TimelineIndex;  // layer/timeline_index.h
class TimelineStore;

struct CreateOptions {
  TimelineId timeline_id;                   // stored; what a child's index names as its ancestor
  Lsn start_lsn;                            // everything written later lies above it; for a branch: ancestor_lsn
  std::shared_ptr<TimelineStore> ancestor;  // empty for a root
  Lsn ancestor_lsn;                         // inclusive: reads of the child see the ancestor up to here
  Bytes metadata;                           // the caller's own, given back by metadata()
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
  uint64_t resident_bytes = 0;   // of these, on the local disk
  uint64_t unstored_bytes = 0;   // of these, not known to be in the object store
  uint64_t history_bytes = 0;    // of these, about: below images, so for the past only
  uint64_t flushes = 0;          // delta layers written
  uint64_t flush_errors = 0;     // attempts that failed and are retried
  uint64_t hot_images = 0;       // images made while flushing
  uint64_t layers_visited = 0;   // layer files that reads looked into, past key range and filter
  uint64_t filter_skips = 0;     // layer files that the filter spared
};

struct BlockQuery {
  Key key;    // is_block()
  Lsn after;  // versions up to here do not count
  bool asks_cache = true;  // false: the layers answer, for all blocks of the call
  bool is_scanned = false;  // if all are: what is read for them pushes next to nothing out of the block cache
};

// Under what the result of a read may go into the version cache. False: it may not, or is there.
struct CacheTicket {
  uint64_t store_id = 0;
  Lsn checked_lsn;
  explicit operator bool() const { return store_id != 0; }
};

struct BlockHistory {
  Key key;
  Result<std::vector<Version>> versions;
  CacheTicket ticket;
  bool is_put_off = false;  // `versions` is an error: ask for this block alone
};

// Of a block that is read together with others. Pages that redo refuses get no images, so nothing else bounds their records.
inline constexpr size_t kVersionsAmongOthersMax = 512;

// What is to be done although it is not due.
struct JobOrder {
  Lsn compact_upto_lsn;  // nothing up to here stays in level 0 …
  Lsn image_upto_lsn;    // … or without an image above it
};

// Writes the images of an import as image layers at start_lsn. Blocks of relations, and of SLRUs, ascend if they are more than a
// column holds; other keys come in any order. A key added twice keeps the last. Memory: a column of each, and the other keys.
// Not thread safe. Dropping it unfinished leaves the store as it was; after an error of the disk only that is left.
class ImageImport {
 public:
  virtual ~ImageImport() = default;
  // kinds kImage, kZeroPage and kData. Copies the bytes.
  virtual Status add(const Key& key, ValueKind kind, ByteView bytes) = 0;
  // True afterwards: the images, `metadata` and disk_consistent_lsn() == start_lsn are durable, in one step.
  virtual Status finish(Bytes metadata) = 0;
};

class TimelineStore {
 public:
  // Finds the store of an ancestor, opening it if need be.
  using AncestorResolver = std::function<Result<std::shared_ptr<TimelineStore>>(const TimelineId&)>;

  // Creates `dir` (its parent exists) with an index, durably but for the name `dir`. The ancestor holds the branch point.
  // disk_consistent_lsn() is start_lsn. Errors: kExists: there is an index already; kInvalid: start_lsn is 0, or
  // differs from ancestor_lsn on a branch.
  static Result<std::shared_ptr<TimelineStore>> create(const std::filesystem::path& dir, CreateOptions options);

  // Opens what create() made; reads the index and the folder's list, no layer. Deletes layers that a crash left unpublished;
  // others that the index does not name stay, unused. One that is nowhere, or has a wrong size, is logged: reads of it fail.
  // Errors: kNotFound: no index here; kCorrupt, kTruncated, kTooNew: of the index; errors of `resolve`, which is called
  // once for a branch and never gives null.
  static Result<std::shared_ptr<TimelineStore>> open(const std::filesystem::path& dir, const AncestorResolver& resolve,
                                                     StoreOptions options = StoreOptions::defaults());
  virtual ~TimelineStore() = default;

  // --- writing ---

  // Adds versions at `lsn`. Several calls per LSN are fine; a second put of the same (key, lsn) replaces the first
  // (also by a hot-chain image). Copies the bytes. Never blocks, never touches the disk.
  // Errors: kInvalid: lsn lies below an earlier write's, or is not above start_lsn and the last freeze; will_init is
  // false for a kind other than kRecord.
  virtual Status write(Lsn lsn, std::span<const Put> puts) = 0;

  // Most keys with these hashes will be written next: the waits for their memory pass side by side. Changes nothing.
  virtual void expect(std::span<const uint64_t> key_hashes) = 0;

  // All versions up to `lsn` are written, so what is read there may be cached; write() takes only WAL positions there from now on.
  // A write says that of all earlier LSNs, a freeze of its own. For the writer's thread.
  virtual void settle(Lsn lsn) = 0;

  // The open layer has reached freeze_bytes.
  virtual bool should_freeze() const = 0;
  virtual uint64_t open_bytes() const = 0;  // 0: nothing was written since the last freeze
  virtual uint64_t memory_bytes() const = 0;  // with the frozen layers

  // The open layer becomes immutable and is written out in the background; once it is durable,
  // disk_consistent_lsn() is at least last_record_lsn and metadata() is `metadata`. With an empty open layer only the
  // index is written; with nothing to change at all nothing happens. Waits while max_frozen_layers are not on disk
  // yet (a full disk: until there is room again); freeze_would_wait() tells.
  // Errors: kInvalid: last_record_lsn lies below a write's or an earlier freeze's LSN; kCanceled: stop().
  virtual Status freeze(Lsn last_record_lsn, Bytes metadata) = 0;
  virtual bool freeze_would_wait() const = 0;

  // Writes everything that was frozen before this call. Does not freeze by itself. After an error the background goes on trying.
  virtual Status flush_and_wait() = 0;

  // Everything up to here survives a crash.
  virtual Lsn disk_consistent_lsn() const = 0;
  // As of disk_consistent_lsn(): what create(), the last flushed freeze(), ImageImport::finish() or set_metadata() gave.
  virtual Bytes metadata() const = 0;
  // Replaces the metadata, durably, at once; disk_consistent_lsn stays. A freeze() that was called earlier and is not
  // on disk yet will replace it again.
  virtual Status set_metadata(Bytes metadata) = 0;

  // Only for a store without layers and writes (kInvalid).
  virtual Result<std::unique_ptr<ImageImport>> begin_import() = 0;

  // Without one there are no images, no jobs and no cutoff. Once; it lives until stop() has returned.
  virtual void set_interpreter(const Interpreter* interpreter) = 0;

  // Ends flushes, jobs and uploads; all that would write answers kCanceled from then on. Reads go on.
  virtual void stop() = 0;

  // --- reading; `at` is inclusive ---

  // Newest first, down to and including the first version with will_init. Empty: the key has no version <= at.
  // The last one has will_init == false only if history begins there: a record without a base.
  // Tombstones and zero pages are versions (will_init).
  virtual Result<std::vector<Version>> get_versions(const Key& key, Lsn at) const = 0;

  // The same for many blocks, best in ascending order: with one snapshot of each timeline, one visit to each file, and joined reads
  // of the disk. A page that was remembered stands as an image in place of the versions that it was made of.
  // An error that may_pass() is the call's, any other its block's. One of several blocks that has too many versions is put off.
  virtual Result<std::vector<BlockHistory>> get_many(std::span<const BlockQuery> blocks, Lsn at) const = 0;
  // What those versions come to, for the version cache. `page` owns nothing but itself.
  virtual void remember(const BlockHistory& history, SharedBytes page) const = 0;

  // Only the newest version <= at; a tombstone is given as such. Small values go through the version cache.
  virtual Result<std::optional<Version>> get_latest(const Key& key, Lsn at) const = 0;

  // All versions with after < lsn <= at, newest first, regardless of will_init, ancestors included, down to the
  // first image layer. The result is not bounded.
  virtual Result<std::vector<Version>> list_versions(const Key& key, Lsn after, Lsn at) const = 0;

  // For each key in the range, ascending: its newest version <= at. Keys whose newest version is a tombstone are left
  // out (a child's tombstone hides the ancestor's value). For block keys that version may be a record.
  // `visit` returns false to stop early. It may call the store.
  virtual Status scan_latest(const KeyRange& range, Lsn at,
                             const std::function<bool(const Key&, const Version&)>& visit) const = 0;

  // --- history ---

  // `lsn` stays retained until release(). In memory: each life holds all points again before it forgets anything.
  virtual Status hold(const TimelineId& branch, Lsn lsn) = 0;
  virtual void release(const TimelineId& branch) = 0;
  // Durable when it returns, in the object store too. It is never shortened.
  virtual Status lease(LsnAndTime lease) = 0;
  // Raises the cutoff to a record's end, to disk_consistent_lsn() at most. Below it stay branch points, leases that last
  // until `now`, and what reads there go on to. Jobs give the space back. Waits for the job that runs.
  virtual Status forget_before(Lsn cutoff_lsn, UnixSeconds now) = 0;
  // Somebody vouches for the clock: samples that a wrong one has put into the future count from now.
  virtual Status correct_samples() = 0;
  virtual Lsn gc_cutoff_lsn() const = 0;             // 0: nothing was given up
  // One job, on the caller's thread. False: none is left. Errors: of a job, once all others are done; kUnavailable: the
  // interpreter is not ready.
  virtual Result<bool> run_job(const JobOrder& order) = 0;

  // --- the object store; without one, what is flushed counts as uploaded ---

  virtual void begin_uploads(const RemoteObjects& there, UnixSeconds remove_from) = 0;  // uploader.h
  // What is flushed counts there afterwards, under our claim; what nobody needs any more is removed.
  virtual Status upload() = 0;
  // Nobody will need WAL up to here again. 0 until this life has uploaded an index.
  virtual Lsn remote_consistent_lsn() const = 0;
  virtual Lsn uploaded_lsn() const = 0;  // by whichever life: to show, not to act on
  virtual void evict() = 0;              // layers that are uploaded leave the local disk
  // What is flushed goes to the object store and leaves the disk. Jobs and cutoff rest until more is flushed, or unarchive().
  virtual Status archive() = 0;
  // Also brings the layers back that reads at its end need.
  virtual Status unarchive() = 0;

  // --- for TenantStore ---

  // Stops a branch, and gives the index with which it needs no ancestor; the layers of that are durable. After an error it may
  // be stopped, too. Errors: kUnavailable: an ancestor is not flushed up to the branch point.
  virtual Result<TimelineIndex> stop_as_root() = 0;
  // Writes the index with a change of neither layers nor retention.
  virtual Status amend(const std::function<void(TimelineIndex&)>& change) = 0;

  // --- facts ---

  virtual const TimelineId& timeline_id() const = 0;
  virtual Lsn start_lsn() const = 0;  // of its own WAL
  virtual Lsn first_lsn() const = 0;  // of its own history: lower, if it was promoted
  virtual Lsn birth_lsn() const = 0;  // its branch point, also if it was promoted; 0 if it never was a branch
  virtual std::shared_ptr<TimelineStore> ancestor() const = 0;  // empty for a root
  virtual Lsn ancestor_lsn() const = 0;
  virtual std::shared_ptr<const TimelineIndex> index() const = 0;  // keeps its layers: not for long
  virtual StoreStats stats() const = 0;
};

}  // namespace helium::layer
