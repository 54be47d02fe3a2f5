// StoreReader is the read path of a TimelineStore. It finds the versions of keys at an LSN.
//
// A read merges the open layer, the frozen layers, the delta and image layers, and then the ancestors, each of which is
// read at min(at, ancestor_lsn). In all functions, `at` is inclusive. A read holds references to the layers that it
// uses.
//
// All functions are safe from any thread, and never wait for the writer or for disk writes. A batch of puts becomes
// visible one put at a time, so read only at LSNs whose StoreWriter::write() has returned. Errors: see store.h.

#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <optional>
#include <span>
#include <vector>

#include "pageserver/layer/store_state.h"

namespace helium::layer {

class AncestorGroup;  // pageserver/layer/ancestor_group.h
struct KeyRead;       // pageserver/layer/files/vectored_read.h

// One block that get_blocks() should read.
struct BlockQuery {
  Key key;                        // must satisfy is_block()
  Lsn after;                      // versions at or before this LSN are ignored
  bool use_version_cache = true;  // if false for any block, the whole call bypasses the version cache
  // If this is true for all blocks of a call, the call evicts almost nothing from the block cache.
  bool is_sequential_scan = false;
};

// Permission to put the result of a read into the version cache. It converts to false if the result must not be cached
// or is already cached.
struct CacheTicket {
  uint64_t store_id = 0;
  Lsn checked_lsn;
  explicit operator bool() const { return store_id != 0; }
};

// The result of get_blocks() for one block. The versions are ordered newest first.
struct BlockHistory {
  Key key;
  Result<std::vector<Version>> versions;
  CacheTicket ticket;
  // If true, `versions` holds an error. The caller should read this block on its own, and then with for_each_version().
  bool is_deferred = false;
};

// The maximum number of versions of a block that is read together with other blocks. Pages that fail redo get no
// images, so nothing else limits the number of their records.
inline constexpr size_t kBatchedVersionsMax = 512;
// The same for a block that is read on its own. Large versions count several times (kVersionBytesMin).
inline constexpr size_t kLoadedVersionsMax = 8192;

// Selects the keys that have a version with after < lsn <= at.
struct ChangeQuery {
  KeyRange keys;
  Lsn after;  // need not be retained
  Lsn at;
  std::chrono::steady_clock::time_point deadline = std::chrono::steady_clock::time_point::max();
};

class StoreReader {
 public:
  // `ancestor` is null for a root timeline, and otherwise must outlive this reader. `on_deep_reads` is called each time
  // deep_reads() passes a multiple of CompactionLimits::deep_reads.
  StoreReader(const StoreState& state, const StoreOptions& options, const StoreReader* ancestor,
              std::function<void()> on_deep_reads);
  ~StoreReader();

  // Returns the key's versions, newest first, down to and including the first version with will_init. The result is
  // empty if the key has no version <= at. The last version lacks will_init only if the history begins with a record
  // that has no base image. Tombstones and zero pages count as versions with will_init.
  // Fails with kInvalid if they need more than 64 MB.
  Result<std::vector<Version>> get_versions(const Key& key, Lsn at) const;
  // Visits the same versions, as far as they are after `after`, oldest first. It takes any number of them, and loads
  // kLoadedVersionsMax at a time. Errors: the first one of `visit`, and kUnavailable if a flush or job has replaced
  // some of the versions meanwhile.
  Status for_each_version(const Key& key, Lsn after, Lsn at, const std::function<Status(const Version&)>& visit) const;

  // Like get_versions(), but for many blocks, preferably in ascending order. It takes one snapshot of each timeline,
  // visits each file once, and combines disk reads. A page in the version cache is returned as one image instead of the
  // versions that it was built from.
  // A retryable error (is_retryable()) fails the whole call. Any other error affects only its block. A block with too
  // many versions is deferred (BlockHistory::is_deferred).
  Result<std::vector<BlockHistory>> get_blocks(std::span<const BlockQuery> blocks, Lsn at) const;
  // Puts the page that was reconstructed from `history` into the version cache. `page` must not keep a larger buffer
  // alive.
  void cache_page(const BlockHistory& history, SharedBytes page) const;

  // Returns only the newest version <= at, which may be a tombstone. Small values use the version cache.
  Result<std::optional<Version>> get_latest(const Key& key, Lsn at) const;

  // Returns all versions with after < lsn <= at, newest first, regardless of will_init. It includes the ancestors and
  // stops at the first image layer. It has the limit of get_versions().
  Result<std::vector<Version>> list_versions(const Key& key, Lsn after, Lsn at) const;

  // Calls `visit` for each key in the range, in ascending order, with its newest version <= at. For a block key, that
  // version may be a record. Keys whose newest version is a tombstone are skipped, so a tombstone of a branch hides the
  // ancestor's value. `visit` returns false to stop early, and may call the store.
  Status scan_latest(const KeyRange& range, Lsn at, const std::function<bool(const Key&, const Version&)>& visit) const;

  // Calls `visit` for each key that the query selects, including those of the ancestors and those whose version is a
  // tombstone. The order is unspecified, and a key may come several times. A key that no longer exists at `at` may be
  // missing, because image layers leave it out. `visit` may call the store, and its error ends the scan.
  // Only layers that end after ChangeQuery::after are read, but each of those is read in full.
  // Errors: kTimeout after the deadline.
  Status scan_changed(const ChangeQuery& query, const std::function<Status(const Key&)>& visit) const;

  // Counts reads that had to search many ancestor timelines. Each key adds one for every
  // CompactionLimits::deep_ancestors ancestors or groups of ancestors that were searched.
  uint64_t deep_reads() const { return deep_reads_; }
  // The numbers of layer files that reads have searched, and that they have skipped because of a file's key filter.
  uint64_t layers_visited() const { return layers_visited_; }
  uint64_t filter_skips() const { return filter_skips_; }

 private:
  std::unique_ptr<const AncestorGroup> make_group() const;
  const StoreReader* find_source(const StoreReader* ancestor) const;
  Result<CacheTicket> read(std::span<KeyRead> keys, Lsn at, Until until, bool use_version_cache,
                           Caching caching = Caching::kInsert) const;
  Result<std::vector<Version>> read_uncached(const VersionQuery& query) const;
  void count_reads(std::span<const KeyRead> keys, size_t ancestors) const;

  const StoreState& state_;
  const StoreOptions& options_;
  const Lsn start_lsn_;
  const bool has_ancestor_;
  // The nearest ancestor that has data at or before start_lsn_. Reads skip the ancestors in between.
  const StoreReader* const source_;
  const size_t depth_;  // the number of steps through source_ to the root
  // The next ancestors, starting with source_. Null unless depth_ is a multiple of StoreOptions::ancestors_per_group.
  const std::unique_ptr<const AncestorGroup> group_;
  const std::function<void()> on_deep_reads_;
  mutable std::atomic<uint64_t> layers_visited_{0}, filter_skips_{0}, deep_reads_{0};
};

}  // namespace helium::layer
