// VersionCache holds the result of the last read of a key in a store: a reconstructed page, a small value, or the fact
// that the key is absent.
//
// An entry covers only LSNs at which nothing can be written any more, in the ancestors too. It therefore never becomes
// wrong, and writes, flushes and jobs need not invalidate it. A later read searches only the LSNs after checked_lsn
// (store_reader.cc).
// All stores of a process share the cache, whose capacity is in bytes. Entries own their bytes and pin no layer. Safe
// from any thread.

#pragma once

#include "pageserver/layer/files/sharded_lru.h"
#include "pageserver/layer/value.h"

namespace helium::layer {

// `version` is the key's newest version at every LSN from from_lsn up to and including checked_lsn.
struct CachedVersion {
  Lsn from_lsn;
  Lsn checked_lsn;
  std::optional<Version> version;
};

// The functions are virtual so that tests can substitute a cache with deliberate bugs.
class VersionCache {
 public:
  explicit VersionCache(uint64_t capacity_bytes) : lru_(capacity_bytes) {}
  virtual ~VersionCache() = default;

  // A `store_id` must never be reused within a process.
  virtual std::optional<CachedVersion> find(uint64_t store_id, const Key& key) { return lru_.find({store_id, key}); }
  virtual void insert(uint64_t store_id, const Key& key, CachedVersion cached) {
    const size_t bytes = cached.version ? cached.version->bytes.size() : 0;
    lru_.insert({store_id, key}, std::move(cached), bytes);
  }
  void clear_if_idle() { lru_.clear_if_idle(); }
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
