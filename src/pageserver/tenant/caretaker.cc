#include "pageserver/tenant/caretaker.h"

#include <malloc.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/files/arena.h"

namespace helium::pageserver {
namespace {

// Uploads the index of each timeline for which a previous run uploaded data without notifying the safekeepers. This run
// can report that position only after it has uploaded an index of its own.
Status confirm_unreported_uploads(const Tenant& tenant) {
  for (const TimelineEntry& entry : tenant.timelines()) {
    if (!entry.timeline) continue;
    layer::TimelineStore& store = *entry.timeline->store();
    const bool is_inherited = !store.remote().remote_consistent_lsn().is_valid() && store.remote().uploaded_lsn() == store.disk_consistent_lsn();
    if (is_inherited && entry.receiver->would_report(store.remote().uploaded_lsn())) HELIUM_TRY(store.remote().upload());
  }
  return {};
}

}  // namespace

Caretaker::Caretaker(Tenants& tenants)
    : tenants_(tenants), clock_(*tenants.options().store.disk, tenants.options().data_dir / "clock") {
  using enum PeriodicTask::FirstRun;
  quick_ = PeriodicTask(std::chrono::milliseconds(200), kAfterInterval, [this] { look_at_timelines(); });
  slow_ = PeriodicTask(std::chrono::seconds(1), kImmediately, [this] { look_at_tenants(); });
  MutexLock lock(mutex_);
  changed_.wait_for(lock, std::chrono::seconds(3), [this]() REQUIRES(mutex_) { return has_looked_; });
}

void Caretaker::look_at_timelines() {
  const auto now = Clock::now();
  const std::vector<TimelineEntry> entries = tenants_.all_timelines();
  std::vector<std::pair<uint64_t, Timeline*>> by_memory;
  for (const TimelineEntry& entry : entries) {
    if (!entry.timeline) continue;
    entry.timeline->housekeep(now);
    entry.receiver->look();
    if (const uint64_t bytes = entry.timeline->store()->writer().memory_bytes(); bytes > 0)
      by_memory.emplace_back(bytes, entry.timeline.get());
  }
  // The largest timelines must release memory, so that a bulk load in one tenant does not stall small tenants.
  std::sort(by_memory.begin(), by_memory.end());
  uint64_t sum = 0;
  for (const auto& [bytes, timeline] : by_memory)
    if ((sum += bytes) > tenants_.options().memory_bytes) timeline->give_memory_back();
  layer::Arena::release_spare_pages(std::max(tenants_.options().memory_bytes, sum) - sum);
}

void Caretaker::look_at_tenants() {
  const auto now = Clock::now();
  std::optional<layer::UnixSeconds> history_now;
  if (now - last_gc_ >= tenants_.options().gc_period) {
    history_now = clock_.read(tenants_.options().store.clock(), now);
    last_gc_ = now;
    malloc_trim(0);  // Memory that ingest has freed is scattered between long-lived allocations.
    layer::Arena::release_spare_pages();
  }
  note(TenantId(), tenants_.discover());
  for (const auto& tenant : tenants_.tenants())
    if (const Status done = look_at(*tenant, history_now); !done || history_now) note(tenant->id(), done);
  const MutexLock lock(mutex_);
  has_looked_ = true;
  changed_.notify_all();
}

Status Caretaker::look_at(Tenant& tenant, std::optional<layer::UnixSeconds> history_now) {
  if (tenant.is_promoting()) return {};
  Status done = tenant.catch_up();
  if (done) {
    if (history_now) done = tenant.forget_history(*history_now);
    if (history_now && done) done = confirm_unreported_uploads(tenant);
    // kUnavailable, for example from a lagging ancestor, is retried in the next period.
    return done || done.error().code == ErrorCode::kUnavailable ? Status() : done;
  }
  if (tenant.was_deleted()) return tenants_.delete_tenant(tenant.id());
  if (done.error().code == ErrorCode::kFenced) tenant.stop_if_lost_for(layer::kLeasePeriod);
  // Those states have already been logged.
  return tenant.is_broken() || tenant.is_closed() || done.error().code == ErrorCode::kFenced ? Status() : done;
}

void Caretaker::note(const TenantId& tenant, const Status& status) {
  if (status || status.error().code == ErrorCode::kCanceled) troubles_.erase(tenant);
  else if (std::exchange(troubles_[tenant], status.error().code) != status.error().code)
    log::warn("tenant maintenance failed, retrying",
              {{"tenant", tenant.is_valid() ? to_string(tenant) : "all"}, {"error", status.error()}});
}

}  // namespace helium::pageserver
