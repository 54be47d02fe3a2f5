// Keeps the caches of a machine's endpoints, running or stopped, within one budget (docs/operations/cache.md).

#pragma once

#include "common/base/threads/mutex.h"
#include "common/state/cluster_dir.h"

namespace helium::node {

struct SavedCacheInfo {
  uint64_t bytes = 0;  // The allocated disk space.
  bool has_unlogged_tables = false;
  int64_t saved_at_ns = 0;  // Since the Unix epoch.
  friend bool operator==(const SavedCacheInfo&, const SavedCacheInfo&) = default;
};
using SavedCaches = std::map<std::string, SavedCacheInfo>;  // By the name of the endpoint.

// Examines a directory `kept_cache`, which an untrusted user may control. Returns nothing if it is not a directory.
std::optional<SavedCacheInfo> inspect_saved_cache(const std::filesystem::path& dir);

// Returns the endpoints whose caches must be removed to meet the budget, the least recently saved first. Caches with
// unlogged tables come last, and only if `may_lose_unlogged_tables` is set. The function is pure.
std::vector<std::string> choose_caches_to_remove(const SavedCaches& caches, uint64_t budget_bytes,
                                                 bool may_lose_unlogged_tables);

// A running endpoint may always have this much.
inline constexpr uint64_t kCacheShareBytesMin = 64 << 20;

// The disk space that a machine's caches use, in bytes.
struct CacheUsage {
  std::vector<uint64_t> running;
  uint64_t saved = 0;
  uint64_t fixed = 0;              // The saved caches with unlogged tables. They are not part of `saved`.
  std::vector<uint64_t> frozen{};  // The most recently frozen endpoint comes first.
};

struct CacheShares {
  uint64_t each_running_bytes = 0, all_saved_bytes = 0;
  std::vector<size_t> frozen_to_stop{};  // Indexes into CacheUsage::frozen.
};

// Divides the budget. All running endpoints get the same limit, which includes what the smaller ones do not use. They
// displace frozen and saved caches until those have a quarter of the budget, and together they can always have half of
// it. Frozen caches displace saved ones. The function is pure.
CacheShares divide_cache_budget(uint64_t budget_bytes, CacheUsage usage);

class CacheBudget {
 public:
  // Reports that the endpoint runs or has just stopped, so that its cache is examined again. Thread safe.
  void on_endpoint_used(const std::string& name);
  // Limits running caches, stops frozen endpoints and removes saved caches until the budget is met, which can take
  // seconds. One thread calls it periodically. The next call repeats whatever has failed.
  void enforce(const state::ClusterDir& cluster);

 private:
  // Examines one endpoint's cache again. Returns true if it has changed.
  bool update(const state::ClusterDir& cluster, const std::string& name);
  // Sends their limit to those of the endpoints that are near it, and stops frozen ones that do not fit. Returns the
  // bytes that all saved caches may have.
  uint64_t limit_running(const state::ClusterDir& cluster, const std::set<std::string>& names,
                         uint64_t budget_bytes) const;
  Status remove(const state::ClusterDir& cluster, const std::string& name);

  Mutex mutex_;
  std::set<std::string> used_ GUARDED_BY(mutex_);
  SavedCaches caches_;
  uint64_t total_bytes_ = 0, unlogged_bytes_ = 0;  // Of all saved caches, and of those with unlogged tables.
  std::chrono::steady_clock::time_point next_full_scan_{};
};

}  // namespace helium::node
