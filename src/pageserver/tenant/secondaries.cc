#include "pageserver/tenant/secondaries.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "pageserver/format.h"
#include "pageserver/layer/files/layer_bytes.h"
#include "pageserver/layer/partial_dir.h"

namespace helium::pageserver {
namespace {

using std::chrono::seconds;

// Each secondary adds this much to the intervals, so that the cost per second does not depend on their number.
constexpr seconds kPollIntervalPerSecondary{1};
constexpr std::chrono::milliseconds kRoundIntervalPerSecondary{2};
// The time until the next attempt after an error, or while the tenant has no heat map yet.
constexpr seconds kSecondaryRetryMin{1}, kSecondaryRetryMax = HeatMapUploader::kPeriod;
constexpr uint64_t kSecondaryTurnBytes = 64 << 20;  // After this much, the next secondary gets its turn.

}  // namespace

struct Secondaries::Secondary {
  Secondary(const TenantsOptions& options, const ShardId& id, const std::filesystem::path& dir)
      : copy(options.store.disk, dir), remote(options.object_store, id) {
    status.tenant = id;
    status.wanted_bytes = status.resident_bytes = copy.resident().listed_bytes();
  }

  // Only the download thread uses these fields.
  layer::WarmCopy copy;
  const layer::RemoteTenant remote;
  std::optional<layer::HeatMap> heat_map;
  seconds poll_interval{0}, retry_interval{0};
  bool was_deleted = false;

  // Secondaries::mutex_ guards these fields.
  SecondaryStatus status;
  Clock::time_point due_at{};
  bool has_more = false, is_refresh_requested = false, is_tenant_in_use = false;
};

uint64_t secondary_share(std::vector<uint64_t> wanted_bytes, uint64_t capacity_bytes) {
  std::ranges::sort(wanted_bytes);
  uint64_t share = capacity_bytes;
  for (size_t i = 0; i < wanted_bytes.size(); ++i) {
    share = capacity_bytes / (wanted_bytes.size() - i);
    if (wanted_bytes[i] > share) break;
    capacity_bytes -= wanted_bytes[i];
  }
  return share;
}

seconds next_heat_map_poll(seconds previous, size_t secondaries) {
  const seconds longest =
      std::max(4 * HeatMapUploader::kPeriod, kPollIntervalPerSecondary * static_cast<long>(secondaries));
  return Backoff<seconds>{HeatMapUploader::kPeriod, longest}.next(previous);
}

// --- Adding and removing secondaries ---

std::filesystem::path Secondaries::dir_of(const ShardId& id) const {
  return options_.data_dir / "secondaries" / to_string(id);
}

Status Secondaries::load() {
  Disk& disk = *options_.store.disk;
  const std::filesystem::path root = options_.data_dir / "secondaries";
  if (!options_.object_store || !disk.exists(root)) return {};
  HELIUM_ASSIGN(const std::vector<std::string> names, disk.list_dirs(root));
  for (const std::string& name : names) {
    if (const auto id = parse_shard_id(name); id && name == to_string(*id))
      insert(*id);
    else if (name.ends_with(layer::kDeletedSuffix))
      layer::PartialDir::remove(disk, root / name);
  }
  account_disk_space();
  return {};
}

void Secondaries::insert(const ShardId& id) {
  auto secondary = std::make_shared<Secondary>(options_, id, dir_of(id));
  const MutexLock lock(mutex_);
  secondaries_[id] = std::move(secondary);
  next_round_at_ = {};
}

bool Secondaries::mark_in_use(const ShardId& id) {
  const MutexLock lock(mutex_);
  const auto found = secondaries_.find(id);
  if (found != secondaries_.end()) found->second->is_tenant_in_use = true;
  return found != secondaries_.end();
}

bool Secondaries::begin_round_if_due() {
  const MutexLock lock(mutex_);
  if (Clock::now() < next_round_at_) return false;
  next_round_at_ = Clock::now() + kRoundIntervalPerSecondary * std::ssize(secondaries_);
  return true;
}

void Secondaries::start() {
  const MutexLock lock(mutex_);
  if (task_ || secondaries_.empty() || is_stopping_) return;
  task_.emplace(seconds(1), PeriodicTask::FirstRun::kImmediately, [this] {
    if (!begin_round_if_due()) return;
    while (!is_stopping_ && update_all()) continue;
  });
}

void Secondaries::stop() {
  is_stopping_ = true;
  std::optional<PeriodicTask> task;  // Destroyed after the lock, because its thread needs that.
  const MutexLock lock(mutex_);
  task.swap(task_);
  for (const auto& [id, secondary] : secondaries_) secondary->copy.close();
}

Status Secondaries::add(const ShardId& id) {
  if (!options_.object_store) return fail(ErrorCode::kInvalid, "a secondary needs an object store");
  const MutexLock lock(dirs_mutex_);
  if (mark_in_use(id)) return {};
  HELIUM_TRY(options_.store.disk->make_dirs(dir_of(id)));
  insert(id);
  start();
  log::info("this pageserver is now a secondary of the tenant", {{"tenant", to_string(id)}});
  return {};
}

bool Secondaries::take(const ShardId& id) {
  MutexLock lock(mutex_);
  const auto taken = secondaries_.extract(id);
  lock.unlock();
  if (taken.empty()) return false;
  taken.mapped()->copy.close();
  account_disk_space();
  return true;
}

Status Secondaries::remove(const ShardId& id) {
  Disk& disk = *options_.store.disk;
  const std::filesystem::path dir = dir_of(id), deleted_dir = dir.string() += layer::kDeletedSuffix;
  const MutexLock lock(dirs_mutex_);
  if (!take(id) && !disk.exists(dir)) return {};
  HELIUM_TRY(disk.remove_tree(deleted_dir));
  if (disk.exists(dir)) HELIUM_TRY(disk.rename(dir, deleted_dir));
  HELIUM_TRY(disk.sync_dir(dir.parent_path()));
  log::info("secondary was removed from this pageserver", {{"tenant", to_string(id)}});
  return disk.remove_tree(deleted_dir);
}

Status Secondaries::hand_over(const ShardId& id, const std::filesystem::path& destination) {
  if (!contains(id)) return {};
  Disk& disk = *options_.store.disk;
  const MutexLock lock(dirs_mutex_);
  if (!take(id)) return {};
  HELIUM_TRY(disk.remove_tree(destination));
  HELIUM_TRY(disk.rename(dir_of(id), destination));
  return disk.sync_dir(dir_of(id).parent_path());
}

Status Secondaries::refresh(const ShardId& id) {
  const MutexLock lock(mutex_);
  const auto found = secondaries_.find(id);
  if (found == secondaries_.end())
    return fail(ErrorCode::kNotFound, fmt::format("this pageserver is not a secondary of tenant {}", id));
  found->second->is_refresh_requested = true;
  found->second->status.is_warm = false;
  next_round_at_ = {};
  return {};
}

bool Secondaries::contains(const ShardId& id) const {
  const MutexLock lock(mutex_);
  return secondaries_.contains(id);
}

std::vector<SecondaryStatus> Secondaries::list() const {
  const MutexLock lock(mutex_);
  std::vector<SecondaryStatus> all;
  for (const auto& [id, secondary] : secondaries_) all.push_back(secondary->status);
  return all;
}

// --- Downloading ---

uint64_t Secondaries::capacity_bytes(uint64_t resident_bytes) const {
  const uint64_t free_bytes = options_.store.disk->free_bytes(options_.data_dir);
  return std::min(options_.store.disk_budget->limit_bytes() / 2, free_bytes / 2 + resident_bytes / 2);
}

void Secondaries::account_disk_space() {
  uint64_t bytes = 0;
  for (const SecondaryStatus& status : list()) bytes += status.resident_bytes;
  options_.store.disk_budget->set_secondary_bytes(bytes);
}

bool Secondaries::update_all() {
  const std::vector<SecondaryStatus> all = list();
  if (all.empty()) return false;
  std::vector<uint64_t> wanted_bytes;
  uint64_t resident_bytes = 0;
  for (const SecondaryStatus& status : all) {
    wanted_bytes.push_back(status.wanted_bytes);
    resident_bytes += status.resident_bytes;
  }
  const uint64_t share_bytes = secondary_share(std::move(wanted_bytes), capacity_bytes(resident_bytes));
  bool any_has_more = false, any_was_updated = false;
  for (const SecondaryStatus& before : all) {
    MutexLock lock(mutex_);
    const auto found = secondaries_.find(before.tenant);
    if (found == secondaries_.end() || is_stopping_) continue;
    const std::shared_ptr<Secondary> secondary = found->second;
    if (std::exchange(secondary->is_tenant_in_use, false)) {
      secondary->due_at = std::min(secondary->due_at, Clock::now() + HeatMapUploader::kPeriod);
      secondary->poll_interval = HeatMapUploader::kPeriod;
    }
    const bool is_due = std::exchange(secondary->is_refresh_requested, false) || Clock::now() >= secondary->due_at;
    if (!is_due && !secondary->has_more && before.resident_bytes <= share_bytes) continue;
    lock.unlock();
    const Result<bool> is_done = update(*secondary, is_due, share_bytes);
    const Status removed = secondary->was_deleted ? remove(before.tenant) : Status();
    const uint64_t wanted = secondary->heat_map ? secondary->heat_map->listed_bytes() : before.wanted_bytes;
    const uint64_t resident = secondary->copy.resident().listed_bytes();
    if (!removed) log::warn("could not remove the secondary of a deleted tenant", {{"error", removed.error()}});
    if (!is_done && before.error.empty() && is_done.error().code != ErrorCode::kCanceled)
      log::info("could not update a secondary, retrying",
                {{"tenant", to_string(before.tenant)}, {"error", is_done.error()}});
    const Backoff<seconds> retry{kSecondaryRetryMin,
                                 std::max(kSecondaryRetryMax, kPollIntervalPerSecondary * std::ssize(all))};
    secondary->retry_interval = is_done ? seconds(0) : retry.next(secondary->retry_interval);
    lock.lock();
    if (is_due || !is_done)
      secondary->due_at = Clock::now() + (is_done ? secondary->poll_interval : secondary->retry_interval);
    secondary->has_more = is_done && !*is_done;
    // An unreachable object store does not make a warm copy cold.
    const bool is_warm = is_done ? *is_done : secondary->status.is_warm;
    secondary->status = {before.tenant, is_warm && !secondary->is_refresh_requested, wanted, resident,
                         is_done ? "" : is_done.error().full_text()};
    any_has_more |= secondary->has_more;
    any_was_updated = true;
  }
  if (any_was_updated) account_disk_space();
  return any_has_more;
}

// Returns true if the copy is up to date, and false if it needs another turn.
Result<bool> Secondaries::update(Secondary& secondary, bool reads_heat_map, uint64_t share_bytes) {
  const auto wanted_bytes = [&] { return secondary.heat_map ? secondary.heat_map->listed_bytes() : 0; };
  const uint64_t wanted_before = wanted_bytes();
  const Status read = reads_heat_map ? read_heat_map(secondary) : Status();
  // The shares depend on the sizes of the heat maps, so they are computed again before anything is dropped or added.
  if (wanted_bytes() != wanted_before) return false;
  // Leave a margin, so that the copy need not shrink again whenever the disk gets a little fuller.
  if (wanted_bytes() > share_bytes) share_bytes -= share_bytes / 10;
  // The copy must also shrink while the object store is unavailable.
  const layer::HeatMap wanted =
      layer::hottest_part(secondary.heat_map ? *secondary.heat_map : secondary.copy.resident(), share_bytes);
  HELIUM_TRY(secondary.copy.drop_unlisted(wanted));
  HELIUM_TRY(read);
  if (!secondary.heat_map) return fail(ErrorCode::kUnavailable, "the tenant's heat map has not been read yet");
  uint64_t bytes = 0;
  const Result<bool> is_done = secondary.copy.download(wanted, secondary.remote, kSecondaryTurnBytes, bytes);
  downloaded_bytes_ += bytes;
  return is_done;
}

Status Secondaries::read_heat_map(Secondary& secondary) {
  Result<layer::HeatMap> map = secondary.remote.get_heat_map();
  if (!map && map.error().code == ErrorCode::kNotFound) {
    HELIUM_ASSIGN(const layer::Claim claim, secondary.remote.newest_claim());
    secondary.was_deleted = claim.owner == layer::Claim::kDeleted;
    return fail(ErrorCode::kNotFound, "the tenant's pageserver has not uploaded a heat map yet");
  }
  if (!map) return fail(std::move(map).error());
  const bool has_changed = secondary.heat_map != *map;
  const MutexLock lock(mutex_);
  secondary.poll_interval = next_heat_map_poll(has_changed ? seconds(0) : secondary.poll_interval, secondaries_.size());
  secondary.heat_map = std::move(*map);
  return {};
}

}  // namespace helium::pageserver
