// A version cache with a deliberate bug, for tests. The seeded model tests must detect the bug.

#pragma once

#include "pageserver/layer/files/version_cache.h"

namespace helium::layer {

enum class CacheBug {
  kNone,
  kCheckedAhead,      // an entry claims to be valid for later LSNs that were not searched
  kValidBefore,       // an entry claims to be valid for LSNs before its version
  kSharedByBranches,  // branches use each other's entries
};
inline constexpr CacheBug kCacheBugs[] = {CacheBug::kCheckedAhead, CacheBug::kValidBefore, CacheBug::kSharedByBranches};

class PlantedVersionCache : public VersionCache {
 public:
  explicit PlantedVersionCache(CacheBug bug) : VersionCache(4 << 20), bug_(bug) {}

  std::optional<CachedVersion> find(uint64_t store_id, const Key& key) override {
    return VersionCache::find(id_of(store_id, key), key);
  }
  void insert(uint64_t store_id, const Key& key, CachedVersion cached) override {
    if (has(CacheBug::kCheckedAhead, key)) cached.checked_lsn = cached.checked_lsn + 10'000;
    if (has(CacheBug::kValidBefore, key)) cached.from_lsn = Lsn();
    VersionCache::insert(id_of(store_id, key), key, std::move(cached));
  }

 private:
  // Returns true if `bug` applies to this key. The bugs affect only block keys, because a wrong relation size would be
  // too easy for a test to detect.
  bool has(CacheBug bug, const Key& key) const { return bug == bug_ && key.is_block(); }
  uint64_t id_of(uint64_t store_id, const Key& key) const {
    return has(CacheBug::kSharedByBranches, key) ? 1 : store_id;
  }
  const CacheBug bug_;
};

}  // namespace helium::layer
