#include "pageserver/tenant/maintenance.h"

#include <algorithm>

#include "common/base/heap.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/files/arena.h"
#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/files/version_cache.h"
#include "common/base/threads/for_each.h"

namespace helium::pageserver {
namespace {

constexpr size_t kIdleTenantsPerRound = 100;
// The time that each round spends on loading the tenants that no request has needed since the start.
constexpr std::chrono::milliseconds kLoadTimePerRound{500};
// They use only a few of the connections to the object store, so that a tenant with a waiting client finds a free one.
constexpr size_t kBackgroundAttaches = 8;

// Uploads the index of each timeline for which a previous run uploaded data without notifying the safekeepers. The
// safekeepers keep that WAL until they are notified, and this run may report the uploaded LSN only after it has
// uploaded an index of its own.
Status confirm_unreported_uploads(const Tenant& tenant) {
  for (const TimelineEntry& entry : tenant.timelines()) {
    if (!entry.timeline || tenant.shard_id().number != 0) continue;
    layer::TimelineStore& store = *entry.timeline->store();
    const bool is_inherited = !store.remote().remote_consistent_lsn().is_valid() &&
                              store.remote().uploaded_lsn() == store.disk_consistent_lsn();
    if (is_inherited && entry.receiver->would_report(store.remote().uploaded_lsn()))
      HELIUM_TRY(store.remote().upload());
  }
  return {};
}

}  // namespace

void maintain_timeline(const TimelineEntry& entry, Clock::time_point now) {
  entry.timeline->run_maintenance(now);
  entry.receiver->poll();
  if (entry.timeline->needs_maintenance() || entry.receiver->needs_polling(now)) entry.timeline->request_maintenance();
}

std::vector<size_t> timelines_to_flush(const std::vector<LayerMemory>& timelines, uint64_t budget_bytes) {
  std::map<TenantId, uint64_t> used;
  std::vector<std::pair<uint64_t, size_t>> by_size;
  for (const LayerMemory& each : timelines) {
    used[each.tenant] += each.bytes;
    by_size.emplace_back(each.bytes, by_size.size());
  }
  std::vector<uint64_t> demands;
  for (const auto& [tenant, bytes] : used) demands.push_back(bytes);
  const uint64_t share = fair_share(std::move(demands), budget_bytes);
  std::ranges::sort(by_size, std::greater());
  std::vector<size_t> chosen;
  uint64_t total = 0;
  for (const auto& [tenant, bytes] : used) total += bytes;
  for (const auto& [bytes, index] : by_size) {
    uint64_t& of_tenant = used[timelines[index].tenant];
    if (total <= budget_bytes || of_tenant <= share) continue;
    of_tenant -= bytes;
    total -= bytes;
    chosen.push_back(index);
  }
  return chosen;
}

Maintenance::Maintenance(Tenants& tenants)
    : tenants_(tenants), clock_(*tenants.options().store.disk, tenants.options().data_dir / "clock") {
  using enum PeriodicTask::FirstRun;
  timeline_task_ = PeriodicTask(std::chrono::milliseconds(200), kAfterInterval, [this] { maintain_timelines(); });
  const bool is_lazy = !tenants.unloaded_tenants().empty();
  tenant_task_ =
      PeriodicTask(std::chrono::seconds(1), is_lazy ? kAfterInterval : kImmediately, [this] { maintain_tenants(); });
  if (is_lazy) return;
  MutexLock lock(mutex_);
  changed_.wait_for(lock, std::chrono::seconds(3), [this]() REQUIRES(mutex_) { return first_round_done_; });
}

void Maintenance::maintain_timelines() {
  const auto now = Clock::now();
  std::vector<std::shared_ptr<Timeline>> timelines;
  std::vector<LayerMemory> memory;
  std::map<TenantId, uint64_t> by_tenant;
  uint64_t sum = 0;
  for (const auto& [id, timeline_id] : tenants_.options().timeline.maintenance_set->take()) {
    const Result<TimelineEntry> entry = tenants_.find_entry(id, timeline_id);
    if (!entry || !entry->timeline) continue;
    maintain_timeline(*entry, now);
    const uint64_t bytes = entry->timeline->store()->writer().memory_bytes();
    if (bytes == 0) continue;
    timelines.push_back(entry->timeline);
    memory.push_back({id.tenant, bytes});
    by_tenant[id.tenant] += bytes;
    sum += bytes;
  }
  layer_memory_.update(by_tenant);
  for (const size_t index : timelines_to_flush(memory, tenants_.options().memory_bytes))
    timelines[index]->request_flush();
  layer::Arena::release_spare_pages(std::max(tenants_.options().memory_bytes, sum) - sum);
}

std::set<ShardId> Maintenance::tenants_to_visit(Clock::time_point now, bool is_gc_round) {
  for (const ShardId& id : tenants_.take_used()) used_at_[id] = now;
  std::set<ShardId> ids;
  for (const auto& [id, time] : used_at_) ids.insert(id);
  // A tenant stays until a round of garbage collection has seen the effects of its last use.
  if (is_gc_round)
    std::erase_if(used_at_, [&](const auto& each) { return now - each.second >= tenants_.options().gc_period; });
  for (const ShardId& id : tenants_.next_in_rotation(is_gc_round ? gc_rotation_ : rotation_, kIdleTenantsPerRound))
    ids.insert(id);
  return ids;
}

// An attach takes many round trips, so the tenants of a start do not wait for each other, or for the search for further
// ones.
Status Maintenance::discover_and_attach() {
  std::vector<std::shared_ptr<Tenant>> loaded = tenants_.tenants();
  const auto attach = [&](size_t i) {
    (void)loaded[i]->run_pending_work();  // The tenant's next visit retries it, and logs the error.
    return Status();
  };
  HELIUM_TRY(for_each_concurrently(loaded.size() + 1, Tenants::kConcurrentAttaches,
                                   [&](size_t i) { return i < loaded.size() ? attach(i) : tenants_.discover(); }));
  loaded = tenants_.tenants();
  return for_each_concurrently(loaded.size(), Tenants::kConcurrentAttaches, attach);
}

void Maintenance::maintain_tenants() {
  const auto now = Clock::now();
  std::optional<layer::UnixSeconds> history_now;
  if (now - last_gc_ >= tenants_.options().gc_period) {
    history_now = clock_.read(tenants_.options().store.clock(), now);
    last_gc_ = now;
    tenants_.options().store.block_cache->clear_if_idle();
    tenants_.options().store.version_cache->clear_if_idle();
    // Return free memory to the kernel. free() does not do that for the memory that ingest has released, because it
    // lies between long-lived allocations.
    release_free_heap_memory();
    layer::Arena::release_spare_pages();
  }
  log_if_changed(ShardId(), std::exchange(has_begun_, true) ? tenants_.discover() : discover_and_attach());
  {
    const MutexLock lock(mutex_);
    std::erase_if(gc_visits_, [&](const auto& each) {
      const auto& [id, status] = each;
      if (status && !*status) used_at_[id] = now;
      if (status) log_if_changed(id, *status);
      return status.has_value();
    });
  }
  for (const ShardId& id : tenants_to_visit(now, history_now.has_value()))
    if (const std::shared_ptr<Tenant> tenant = tenants_.find_loaded(id)) visit(tenant, history_now);
  const auto until = Clock::now() + kLoadTimePerRound;
  (void)for_each_concurrently(tenants_.unloaded_tenants().size(), kBackgroundAttaches, [&](size_t) {
    if (const std::shared_ptr<Tenant> tenant = Clock::now() < until ? tenants_.load_next() : nullptr)
      (void)tenant->run_pending_work();  // The next round retries it, and logs the error.
    return Status();
  });
  const MutexLock lock(mutex_);
  first_round_done_ = true;
  changed_.notify_all();
}

// An error is not logged here. Tenant::shards_status() reports it, and the next visit tries again.
void Maintenance::start_shard_work(const std::shared_ptr<Tenant>& tenant) {
  const MutexLock lock(mutex_);
  if (!shard_visits_.insert(tenant->shard_id()).second) return;
  shard_threads_.submit([this, tenant] {
    (void)tenant->update_other_shards(Tenant::Urgency::kWhenDue);
    (void)tenant->delete_discarded_shards();
    const MutexLock end_lock(mutex_);
    shard_visits_.erase(tenant->shard_id());
  });
}

void Maintenance::visit(const std::shared_ptr<Tenant>& tenant, std::optional<layer::UnixSeconds> history_now) {
  if (tenant->has_shard_work() && tenant->check_active()) start_shard_work(tenant);
  {
    const MutexLock lock(mutex_);
    if (gc_visits_.contains(tenant->shard_id())) return;
    if (history_now) gc_visits_[tenant->shard_id()];
  }
  if (history_now) {
    gc_threads_.submit([this, tenant, history_now] {
      Status status = maintain_tenant(*tenant, history_now);
      const MutexLock lock(mutex_);
      gc_visits_[tenant->shard_id()] = std::move(status);
    });
  } else if (const Status status = maintain_tenant(*tenant, std::nullopt); !status) {
    used_at_[tenant->shard_id()] = Clock::now();
    log_if_changed(tenant->shard_id(), status);
  }
}

Status Maintenance::maintain_tenant(Tenant& tenant, std::optional<layer::UnixSeconds> history_now) {
  if (tenant.is_promoting()) return {};
  Status status = tenant.run_pending_work();
  if (status) {
    if (history_now) status = tenant.expire_history(*history_now);
    if (history_now && status) status = confirm_unreported_uploads(tenant);
    if (tenant.is_heat_map_due()) {
      const Result<bool> uploaded = tenant.upload_heat_map();
      if (!uploaded)
        log::info("could not upload the heat map",
                  {{"tenant", to_string(tenant.shard_id())}, {"error", uploaded.error()}});
    }
    // kUnavailable, for example from a lagging ancestor, is retried in the next period.
    return status || status.error().code == ErrorCode::kUnavailable ? Status() : status;
  }
  if (tenant.was_deleted()) return tenants_.delete_tenant(tenant.shard_id());
  if (status.error().code == ErrorCode::kFenced) tenant.stop_if_lost_for(layer::kHandoverPeriod);
  // Do not report the error if the tenant is broken, closed or owned by another pageserver. That is already logged.
  return tenant.is_broken() || tenant.is_closed() || status.error().code == ErrorCode::kFenced ? Status() : status;
}

void Maintenance::log_if_changed(const ShardId& tenant, const Status& status) {
  if (status || status.error().code == ErrorCode::kCanceled)
    errors_.erase(tenant);
  else if (std::exchange(errors_[tenant], status.error().code) != status.error().code)
    log::warn("tenant maintenance failed, retrying",
              {{"tenant", tenant.tenant.is_valid() ? to_string(tenant) : "all"}, {"error", status.error()}});
}

}  // namespace helium::pageserver
