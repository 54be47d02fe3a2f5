// VersionCache: what a key of a store came to when it was last read: a rebuilt page, a small value, or nothing.
//
// An entry is a statement about LSNs at which nothing is written any more, ancestors included. So it never becomes wrong, and no
// write, flush or job has to tell the cache anything: a later read searches only what lies above checked_lsn (store_read.cc).
// Shared by all stores of a process, bounded in bytes. Entries own their bytes, and pin no layer. Threads: safe from any.

#pragma once

#include "layer/sharded_lru.h"
#include "layer/value.h"

namespace helium::layer {

// At each LSN from from_lsn up to and including checked_lsn, this is the key's newest version.
struct CachedVersion {
  Lsn from_lsn;
  Lsn checked_lsn;
  std::optional<Version> version;
};

// Virtual, so that tests can plant bugs.
class VersionCache {
 public:
  explicit VersionCache(uint64_t capacity_bytes) : lru_(capacity_bytes) {}
  virtual ~VersionCache() = default;

  // `store_id` is never given twice in a process.
  virtual std::optional<CachedVersion> find(uint64_t store_id, const Key& key) { return lru_.find({store_id, key}); }
  virtual void insert(uint64_t store_id, const Key& key, CachedVersion cached) {
    const size_t bytes = cached.version ? cached.version->bytes.size() : 0;
    lru_.insert({store_id, key}, std::move(cached), bytes);
  }
  CacheStats stats() const { return lru_.stats(); }

 private:
  struct Id {
    uint64_t store_id;
    Key key;
    uint64_t hash() const { return key.hash() ^ store_id * 0x9E3779B97F4A7C15u; }
    friend bool operator==(const Id&, const Id&) = default;
  };
  ShardedLru<Id, CachedVersion> lru_;
};

}  // namespace helium::layer
