// ShardedLru is a map with a capacity in bytes that evicts the least recently used items. The caches of the process are
// built on it.
//
// An item belongs to the tenant whose thread inserted it (AccountScope). While a tenant has less than half of an equal
// share, its recently used items are not evicted.
//
// Values are copied in and out. A value larger than one shard's share of the capacity is not stored. Safe from any
// thread.

#pragma once

#include <array>
#include <cstdint>
#include <list>
#include <optional>
#include <unordered_map>
#include <utility>

#include "common/base/threads/mutex.h"
#include "common/base/accounts/tenant_account.h"

namespace helium::layer {

struct CacheStats {
  uint64_t hits = 0;
  uint64_t misses = 0;
  uint64_t bytes = 0;
  uint64_t capacity_bytes = 0;
};

// With kLowPriority, a new item is the next to be evicted and a lookup does not refresh an item. This keeps a full scan
// from displacing the other items.
enum class CachePriority { kNormal, kLowPriority };

// Id must have a hash() function whose high bits are well distributed.
template <typename Id, typename Value>
class ShardedLru {
 public:
  explicit ShardedLru(uint64_t capacity_bytes) : shard_capacity_(capacity_bytes / kShards) {}

  std::optional<Value> find(const Id& id, CachePriority use = CachePriority::kNormal) {
    Shard& shard = shard_of(id);
    const MutexLock lock(shard.mutex);
    const auto found = shard.by_id.find(id);
    ++(found == shard.by_id.end() ? shard.misses : shard.hits);
    if (found == shard.by_id.end()) return std::nullopt;
    if (use == CachePriority::kNormal) {
      shard.items.splice(shard.items.begin(), shard.items, found->second);
      found->second->protected_until = shard.round + kProtectedRounds;
    }
    return found->second->value;
  }

  // Inserts or replaces the value for `id`. `bytes` is the size of the memory that the value owns.
  void insert(const Id& id, Value value, uint64_t bytes, CachePriority use = CachePriority::kNormal) {
    bytes += sizeof(Item) + kItemOverhead;
    if (bytes > shard_capacity_) return;
    Shard& shard = shard_of(id);
    Items evicted;  // freed after the lock is released
    const auto evict = [&](typename Items::iterator item) REQUIRES(shard.mutex) {
      shard.bytes -= item->bytes;
      if ((shard.bytes_by_owner[item->owner] -= item->bytes) == 0) shard.bytes_by_owner.erase(item->owner);
      evicted.splice(evicted.end(), shard.items, item);
    };
    const MutexLock lock(shard.mutex);
    const auto [slot, is_new] = shard.by_id.try_emplace(id);
    if (!is_new) evict(slot->second);
    for (size_t skips_left = shard.items.size(); shard.bytes + bytes > shard_capacity_;) {
      const Item& oldest = shard.items.back();
      if (skips_left > 0 && shard.round < oldest.protected_until && shard.bytes_by_owner.size() > 1 &&
          shard.bytes_by_owner[oldest.owner] <= shard_capacity_ / (2 * shard.bytes_by_owner.size())) {
        --skips_left;
        shard.items.splice(shard.items.begin(), shard.items, std::prev(shard.items.end()));
        continue;
      }
      shard.by_id.erase(shard.items.back().id);
      evict(std::prev(shard.items.end()));
    }
    const TenantAccount* const owner = AccountScope::current();
    shard.bytes += bytes;
    shard.bytes_by_owner[owner] += bytes;
    slot->second = shard.items.insert(
        use == CachePriority::kNormal ? shard.items.begin() : shard.items.end(),
        Item{id, std::move(value), bytes, owner, use == CachePriority::kNormal ? shard.round + kProtectedRounds : 0});
  }

  // Empties the shards that have had no lookup since the previous call, so that an idle process frees their memory.
  void clear_if_idle() {
    for (Shard& shard : shards_) {
      Items evicted;  // freed after the lock is released
      const MutexLock lock(shard.mutex);
      ++shard.round;
      const uint64_t lookups = shard.hits + shard.misses;
      if (std::exchange(shard.lookups_at_last_check, lookups) != lookups) continue;
      evicted.swap(shard.items);
      shard.by_id.clear();
      shard.bytes_by_owner.clear();
      shard.bytes = 0;
    }
  }

  CacheStats stats() const {
    CacheStats sum{.capacity_bytes = shard_capacity_ * kShards};
    for (const Shard& shard : shards_) {
      const MutexLock lock(shard.mutex);
      sum.hits += shard.hits;
      sum.misses += shard.misses;
      sum.bytes += shard.bytes;
    }
    return sum;
  }

 private:
  static constexpr size_t kShards = 16;
  // The estimated bookkeeping bytes per item: its list node, its hash map node and the shared_ptr control block of its
  // value.
  static constexpr uint64_t kItemOverhead = 120;
  // An item counts as recently used for this many calls of clear_if_idle().
  static constexpr uint64_t kProtectedRounds = 10;
  struct Item {
    Id id;
    Value value;
    uint64_t bytes;
    const void* owner;
    uint64_t protected_until;
  };
  using Items = std::list<Item>;
  struct Hash {
    // Deliberately not noexcept: libstdc++'s unordered_map then stores each element's hash instead of recomputing it.
    size_t operator()(const Id& id) const { return id.hash(); }
  };
  struct Shard {
    mutable Mutex mutex;
    Items items GUARDED_BY(mutex);  // most recently used first
    std::unordered_map<Id, typename Items::iterator, Hash> by_id GUARDED_BY(mutex);
    uint64_t bytes GUARDED_BY(mutex) = 0;
    std::unordered_map<const void*, uint64_t> bytes_by_owner GUARDED_BY(mutex);
    uint64_t round GUARDED_BY(mutex) = 0;  // the number of calls of clear_if_idle()
    uint64_t hits GUARDED_BY(mutex) = 0;
    uint64_t misses GUARDED_BY(mutex) = 0;
    uint64_t lookups_at_last_check GUARDED_BY(mutex) = 0;
  };

  Shard& shard_of(const Id& id) { return shards_[(id.hash() >> 40) % kShards]; }

  const uint64_t shard_capacity_;
  std::array<Shard, kShards> shards_;
};

}  // namespace helium::layer
