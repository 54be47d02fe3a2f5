// VectoredRead looks up several keys together in the layers of successive snapshots, newest first.
//
// Each file is visited once, for all unfinished keys that it covers. If the version cache has an entry for a key, the
// LSNs that this entry covers are not searched. An error in a file fails only the keys that needed that file. A
// retryable error (kUnavailable, kCanceled) fails the whole read. Not thread safe.

#pragma once

#include "pageserver/layer/store_state.h"
#include "pageserver/layer/files/version_cache.h"

namespace helium::layer {

// The progress and the result of the lookup of one key.
struct KeyRead {
  KeyRead(const Key& key, Lsn after) : key(key), hash(key.hash()), after(after) {}

  Key key;
  uint64_t hash;
  Lsn after;  // the reader wants only versions after this LSN
  // The key's entry in the version cache, if any. After the read, it is still set only if the cached version is the one
  // just before the oldest version in `found`.
  std::optional<CachedVersion> cached;
  std::vector<Version> found;  // the versions found in layers, newest first
  Status status;
  Lsn upto = Lsn::max();           // later versions are skipped; unlike the LSN of the read, it need not be retained
  int64_t bytes_left = INT64_MAX;  // the memory that further versions may take
  bool is_finished = false;
  bool is_deferred = false;  // true if the read ended at its memory limit, so that `found` is incomplete
  uint32_t files_visited = 0, files_skipped = 0;

  VersionQuery query(Lsn floor, Lsn at, Until until) {
    return {key, std::min(at, upto), std::max(floor, search_after()), until, &bytes_left};
  }
  Lsn search_after() const { return cached ? std::max(after, cached->checked_lsn) : after; }
  bool needs_versions_at(Lsn lsn) const { return !is_finished && lsn > search_after(); }
};

class VectoredRead {
 public:
  VectoredRead(std::span<KeyRead> keys, Until until, Caching caching) : keys_(keys), until_(until), caching_(caching) {}

  // Searches the layers of one timeline for versions at or before `at`. Call it for each ancestor in turn.
  Status search(const StoreSnapshot& snapshot, Lsn at);
  // Searches the versions in (after, at] of a data block without references. The block is a part of `owner`.
  void search(const BlockCache::Block& owner, const DataBlock& block, Lsn after, Lsn at);
  std::span<const KeyRead> keys() const { return keys_; }
  bool needs_versions_at(Lsn lsn) const;  // returns true if some key may still need versions at `lsn`

 private:
  void after_collect(KeyRead& read, bool is_finished) const;
  void search(const MemLayer& layer);
  Status search(const LayerMap& map, const std::vector<LayoutEntry>& stack, std::span<KeyRead> keys);
  Status search(const LayerMap& map, const LayoutEntry& entry, std::span<KeyRead> keys);

  const std::span<KeyRead> keys_;
  const Until until_;
  const Caching caching_;
  Lsn at_;
  std::vector<KeyRead*> filter_matches_;  // the keys that passed the filter of the current file
};

}  // namespace helium::layer
