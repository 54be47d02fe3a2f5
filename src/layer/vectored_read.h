// VectoredRead: the way of some keys down through the layers of one snapshot after the other, newest first.
//
// Each file is visited once, for all keys that are still open and that it covers. What the version cache knows of a key spares
// it everything up to there. An error of a file ends only the keys that needed it, but for one that may pass (kUnavailable,
// kCanceled): that ends the whole read. Not thread safe.

#pragma once

#include "layer/store_state.h"
#include "layer/version_cache.h"

namespace helium::layer {

struct KeyRead {
  KeyRead(const Key& key, Lsn after) : key(key), hash(key.hash()), after(after) {}

  Key key;
  uint64_t hash;
  Lsn after;                            // exclusive: what the reader wants
  std::optional<CachedVersion> cached;  // at the end only if it is what lies below `found`
  std::vector<Version> found;           // in layers, newest first
  Status status;
  bool has_ended = false, is_put_off = false;
  uint32_t files_visited = 0, files_skipped = 0;

  Lsn search_after() const { return cached ? std::max(after, cached->checked_lsn) : after; }
  bool wants(Lsn lsn) const { return !has_ended && lsn > search_after(); }
};

class VectoredRead {
 public:
  VectoredRead(std::span<KeyRead> keys, Until until, Caching caching) : keys_(keys), until_(until), caching_(caching) {}

  Status through(const StoreSnapshot& snapshot, Lsn at);
  bool wants(Lsn lsn) const;  // versions there may still matter to some key

 private:
  void note_collected(KeyRead& read, bool has_ended) const;
  void through(const MemLayer& layer);
  Status through(const LayerMap& map, const std::vector<LayoutEntry>& stack, std::span<KeyRead> keys);
  Status through(const LayerMap& map, const LayoutEntry& entry, std::span<KeyRead> keys);

  const std::span<KeyRead> keys_;
  const Until until_;
  const Caching caching_;
  Lsn at_;
  std::vector<KeyRead*> passed_;  // one file's filter
};

}  // namespace helium::layer
