#include "node/endpoints/cache_budget.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "common/io/untrusted_file.h"
#include "common/state/work_lock.h"
#include "node/endpoints/saved_assignments.h"
#include <numeric>
#include "common/base/threads/for_each.h"
#include "node/endpoints/agents.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/freezer.h"
#include "node/limits/frozen_memory.h"

namespace helium::node {
namespace {

constexpr uint64_t kDefaultBudgetBytesMin = 1 << 30;
// A scan of all endpoints finds the caches of runs that were not reported.
constexpr std::chrono::hours kCacheScanInterval{1};

std::filesystem::path saved_cache_dir(const state::ClusterDir& cluster, const std::string& name) {
  return cluster.endpoints_dir() / name / "kept_cache";
}

bool manifest_has_unlogged_blocks(const Fd& dir) {
  constexpr off_t kUnloggedSlotsOffset = 64;  // docs/formats/cache_manifest.md
  const Fd file(open_untrusted(dir.get(), "manifest", O_RDONLY | O_CLOEXEC, 0));
  if (!file) return errno != ENOENT;  // If in doubt, keep the cache.
  uint32_t slots = 0;
  return ::pread(file.get(), &slots, sizeof(slots), kUnloggedSlotsOffset) < 0 || slots != 0;
}

// Returns 0 for an endpoint in a sandbox, whose disk has a fixed size.
uint64_t running_cache_bytes(const state::ClusterDir& cluster, const std::string& name) {
  const Fd dir(::open((cluster.endpoints_dir() / name / "cache").c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  struct stat status{};
  return dir && ::fstatat(dir.get(), "blocks", &status, AT_SYMLINK_NOFOLLOW) == 0
             ? static_cast<uint64_t>(status.st_blocks) * 512
             : 0;
}

uint64_t cache_budget_bytes(const state::ClusterDir& cluster) {
  if (cluster.config.cache_budget_bytes) return *cluster.config.cache_budget_bytes;
  std::error_code ignored;  // The capacity is then the largest number.
  return std::max<uint64_t>(kDefaultBudgetBytesMin,
                            std::filesystem::space(cluster.endpoints_dir(), ignored).capacity / 4);
}

}  // namespace

std::optional<SavedCacheInfo> inspect_saved_cache(const std::filesystem::path& path) {
  const Fd dir(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  struct stat status{};
  if (!dir || ::fstat(dir.get(), &status) != 0) return std::nullopt;
  // Unlike the modification time, the change time cannot be forged.
  SavedCacheInfo info{.saved_at_ns = int64_t{status.st_ctim.tv_sec} * 1'000'000'000 + status.st_ctim.tv_nsec};
  const auto exists = [&](const char* name) { return ::fstatat(dir.get(), name, &status, AT_SYMLINK_NOFOLLOW) == 0; };
  // The cache of a sandboxed endpoint is inside disk.img, with a marker file in place of the manifest.
  for (const char* name : {"blocks", "manifest", "disk.img"}) {
    if (exists(name)) info.bytes += static_cast<uint64_t>(status.st_blocks) * 512;
  }
  info.has_unlogged_tables = exists("has_unlogged_tables") || manifest_has_unlogged_blocks(dir);
  return info;
}

std::vector<std::string> choose_caches_to_remove(const SavedCaches& caches, uint64_t budget_bytes,
                                                 bool may_lose_unlogged_tables) {
  uint64_t total_bytes = 0;
  std::vector<const SavedCaches::value_type*> candidates;
  for (const auto& each : caches) {
    total_bytes += each.second.bytes;
    if (may_lose_unlogged_tables || !each.second.has_unlogged_tables) candidates.push_back(&each);
  }
  std::ranges::sort(candidates, {}, [](const auto* each) {
    return std::pair(each->second.has_unlogged_tables, each->second.saved_at_ns);
  });
  std::vector<std::string> chosen;
  for (const auto* each : candidates) {
    if (total_bytes <= budget_bytes) break;
    total_bytes -= each->second.bytes;
    chosen.push_back(each->first);
  }
  return chosen;
}

CacheShares divide_cache_budget(uint64_t budget_bytes, CacheUsage usage) {
  uint64_t frozen = std::accumulate(usage.frozen.begin(), usage.frozen.end(), uint64_t{0});
  uint64_t left =
      budget_bytes - std::min(usage.fixed + std::min(usage.saved + frozen, budget_bytes / 4), budget_bytes / 2);
  const uint64_t running = std::min(left, std::accumulate(usage.running.begin(), usage.running.end(), uint64_t{0}));
  std::ranges::sort(usage.running, std::greater());
  for (; usage.running.size() > 1 && usage.running.back() < left / usage.running.size(); usage.running.pop_back())
    left -= usage.running.back();
  const uint64_t idle_bytes = budget_bytes - std::min(budget_bytes, running + usage.fixed);
  const std::vector<size_t> stopped = limits::frozen_over_budget(usage.frozen, idle_bytes);
  for (const size_t index : stopped) frozen -= usage.frozen[index];
  return {std::max(left / std::max<uint64_t>(usage.running.size(), 1), kCacheShareBytesMin), idle_bytes - frozen,
          stopped};
}

// An agent forgets a limit that is not repeated, so an endpoint with a small cache needs no request.
uint64_t CacheBudget::limit_running(const state::ClusterDir& cluster, const std::set<std::string>& names,
                                    uint64_t budget_bytes) const {
  CacheUsage usage{.saved = total_bytes_ - unlogged_bytes_, .fixed = unlogged_bytes_};
  std::set<std::string> unfrozen = names;
  const std::vector<FrozenRecord> frozen = list_frozen(cluster);
  for (const FrozenRecord& each : frozen) {
    unfrozen.erase(each.name);
    // A stopping endpoint must not displace further ones. Its cache counts again when it is saved.
    usage.frozen.push_back(each.is_stopping ? 0 : running_cache_bytes(cluster, each.name));
  }
  std::vector<std::string> running;
  for (const std::string& name : unfrozen) {
    const uint64_t bytes = running_cache_bytes(cluster, name);
    if (bytes == 0 || !process::running_pid(cluster.endpoint_files(name).pid_file)) continue;
    usage.running.push_back(bytes);
    running.push_back(name);
  }
  const CacheShares shares = divide_cache_budget(budget_bytes, usage);
  for (const size_t index : shares.frozen_to_stop)
    stop_frozen(cluster, frozen[index].name, "its cache exceeds the cache budget");
  std::vector<state::Endpoint> near_limit;
  for (size_t i = 0; i < running.size(); ++i) {
    if (usage.running[i] < shares.each_running_bytes / 2) continue;
    if (const Result<SavedAssignment> saved = read_saved_assignment(cluster, running[i]))
      near_limit.push_back(saved_endpoint(cluster, running[i], saved->registration));
  }
  (void)for_each_concurrently(near_limit.size(), 8, [&](size_t i) {
    if (!is_frozen(cluster, near_limit[i].name))
      (void)call_local_agent(cluster, near_limit[i], "PUT", "/v1/cache_share",
                             fmt::format(R"({{"bytes":{}}})", shares.each_running_bytes), std::chrono::seconds(1));
    return Status();
  });
  return shares.all_saved_bytes + unlogged_bytes_;
}

void CacheBudget::on_endpoint_used(const std::string& name) {
  const MutexLock lock(mutex_);
  used_.insert(name);
}

bool CacheBudget::update(const state::ClusterDir& cluster, const std::string& name) {
  std::optional<SavedCacheInfo> info = inspect_saved_cache(saved_cache_dir(cluster, name));
  if (info && process::running_pid(cluster.endpoint_files(name).pid_file)) {
    info.reset();
    on_endpoint_used(name);  // The cache counts again when the agent has exited.
  }
  const auto old = caches_.extract(name);
  if (old) total_bytes_ -= old.mapped().bytes;
  if (info) total_bytes_ += (caches_[name] = *info).bytes;
  if (old && old.mapped().has_unlogged_tables) unlogged_bytes_ -= old.mapped().bytes;
  if (info && info->has_unlogged_tables) unlogged_bytes_ += info->bytes;
  return old ? info != old.mapped() : info.has_value();
}

void CacheBudget::enforce(const state::ClusterDir& cluster) {
  std::set<std::string> used;
  {
    const MutexLock lock(mutex_);
    used.swap(used_);
  }
  if (const auto now = std::chrono::steady_clock::now(); now >= next_full_scan_) {
    next_full_scan_ = now + kCacheScanInterval;
    for (const std::string& name : saved_assignment_names(cluster)) used.insert(name);
  }
  for (const std::string& name : used) update(cluster, name);
  const uint64_t whole_bytes = cache_budget_bytes(cluster);
  const uint64_t budget_bytes = std::min(whole_bytes, limit_running(cluster, used, whole_bytes));
  if (total_bytes_ <= budget_bytes) return;
  // Unlogged tables are never lost to make space for a running endpoint.
  const auto choose = [&] {
    return choose_caches_to_remove(caches_, budget_bytes,
                                   cluster.config.cache_budget_bytes.has_value() && unlogged_bytes_ > whole_bytes);
  };
  if (choose().empty()) return;
  // The total may include caches that were deleted with their endpoint or by hand.
  for (const auto& [name, info] : SavedCaches(caches_)) update(cluster, name);
  for (const std::string& name : choose()) {
    if (const Status removed = remove(cluster, name); !removed && removed.error().code != ErrorCode::kTimeout)
      log::info("could not remove a saved cache", {{"endpoint", name}, {"error", removed.error()}});
  }
}

Status CacheBudget::remove(const state::ClusterDir& cluster, const std::string& name) {
  const SavedCacheInfo info = caches_.at(name);
  // The kernel frees the space when these descriptors are closed. That can take long, so it happens after the lock.
  std::vector<Fd> files;
  HELIUM_ASSIGN(const state::WorkLock lock, lock_saved_assignment(cluster, name));
  if (update(cluster, name)) return {};  // The endpoint has been started in the meantime.
  const std::filesystem::path path = saved_cache_dir(cluster, name);
  HELIUM_ASSIGN(const Fd dir, open_file(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
  // A start that finds only some of the files is cold.
  for (const char* file : {"blocks", "disk.img", "manifest", "has_unlogged_tables"}) {
    files.emplace_back(::openat(dir.get(), file, O_PATH | O_NOFOLLOW | O_CLOEXEC));
    if (::unlinkat(dir.get(), file, 0) != 0 && errno != ENOENT) return fail_errno("remove the saved cache", errno);
  }
  ::rmdir(path.c_str());
  total_bytes_ -= caches_.extract(name).mapped().bytes;
  if (info.has_unlogged_tables) unlogged_bytes_ -= info.bytes;
  if (info.has_unlogged_tables)
    log::warn("removed a saved cache to meet the budget, so its unlogged tables will be empty",
              {{"endpoint", name}, {"bytes", info.bytes}});
  else
    log::info("removed a saved cache to meet the budget", {{"endpoint", name}, {"bytes", info.bytes}});
  return {};
}

}  // namespace helium::node
