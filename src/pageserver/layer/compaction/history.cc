#include "pageserver/layer/compaction/history.h"

#include <algorithm>
#include <set>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/compaction/compactor.h"
#include "pageserver/layer/remote/remote_timeline.h"

namespace helium::layer {

Status check_retained(const TimelineIndex& index, const Retention& retention, const KeyRange& keys, Lsn lsn) {
  if (retention.retains(keys, lsn) || (index.ancestor && lsn <= index.start_lsn)) return {};
  return fail(ErrorCode::kLsnTooOld, "LSN " + to_string(lsn) + " is older than the retained history of timeline " +
                                         to_string(index.timeline_id) + ", which begins at " +
                                         to_string(retention.cutoff_lsn));
}

History::History(StoreState& state, const StoreOptions& options, Compactor& compactor, RemoteTimeline& remote,
                 History* ancestor)
    : state_(state),
      options_(options),
      compactor_(compactor),
      remote_(remote),
      ancestor_(ancestor),
      start_lsn_(state.map()->index.start_lsn),
      in_memory_retention_(state.map()->index.retention) {}

// `lsn` may be before this timeline's own start, for example because it was rounded down to an earlier record. In that
// case the branch point is registered with the ancestor whose history contains `lsn`.
Status History::retain_branch_point(const TimelineId& branch, Lsn lsn) {
  History* owner = this;
  while (owner->ancestor_ != nullptr && lsn < owner->start_lsn_) owner = owner->ancestor_;
  const MutexLock lock(owner->mutex_);
  HELIUM_TRY(check_retained(owner->state_.map()->index, owner->in_memory_retention_, KeyRange::all(), lsn));
  owner->branch_points_[branch] = lsn;
  return {};
}

void History::release_branch_point(const TimelineId& branch) {
  for (History* history = this; history != nullptr; history = history->ancestor_) {
    const MutexLock lock(history->mutex_);
    history->branch_points_.erase(branch);
  }
}

std::vector<Lsn> History::branch_points() {
  const MutexLock lock(mutex_);
  std::vector<Lsn> points;
  for (const auto& [branch, lsn] : branch_points_) points.push_back(lsn);
  return points;
}

Status History::lease(LsnAndTime lease) {
  HELIUM_TRY(publish_lease(lease));
  return remote_.upload_leases();
}

Status History::publish_lease(LsnAndTime lease) {
  const MutexLock change_lock(change_mutex_);
  const std::shared_ptr<const LayerMap> map = state_.map();
  if (lease.lsn < map->index.first_lsn()) {
    return fail(ErrorCode::kLsnTooOld, "LSN " + to_string(lease.lsn) +
                                           " is before the start of the timeline, which begins at " +
                                           to_string(map->index.first_lsn()));
  }
  {
    const MutexLock lock(mutex_);
    HELIUM_TRY(check_retained(map->index, in_memory_retention_, KeyRange::all(), lease.lsn));
  }
  return state_.publish([&](TimelineIndex& index) {
    const auto existing = std::ranges::find(index.leases, lease.lsn, &LsnAndTime::lsn);
    if (existing == index.leases.end())
      index.leases.push_back(lease);
    else
      existing->time = std::max(existing->time, lease.time);
  });
}

Retention History::advance_in_memory_cutoff(Lsn cutoff_lsn, const std::vector<LsnAndTime>& leases,
                                            std::span<const Lsn> promised_lsns) {
  const MutexLock lock(mutex_);
  std::set<Lsn> needed;
  for (const Lsn lsn : promised_lsns)
    if (in_memory_retention_.retains(KeyRange::all(), lsn)) needed.insert(lsn);
  for (const auto& [branch, lsn] : branch_points_) needed.insert(lsn);
  for (const LsnAndTime& lease : leases) needed.insert(lease.lsn);
  in_memory_retention_ = {std::max(in_memory_retention_.cutoff_lsn, cutoff_lsn), {}};
  for (const Lsn lsn : needed) {
    if (lsn < in_memory_retention_.cutoff_lsn) in_memory_retention_.points.push_back({lsn});
  }
  return in_memory_retention_;
}

// Looks for copied databases at each retained LSN before the GC cutoff, and at the cutoff itself. Later LSNs need no
// check: a database that is copied after the cutoff reads its source at an LSN after the cutoff, which is retained
// anyway.
Status History::add_copy_sources_locked(Retention& retention, const TimelineIndex& index,
                                        const Interpreter& interpreter) {
  std::map<RetainedPoint, std::vector<RetainedPoint>> visited;
  std::vector<RetainedPoint> pending = std::exchange(retention.points, {});
  pending.push_back({retention.cutoff_lsn});
  while (!pending.empty()) {
    const RetainedPoint point = pending.back();
    pending.pop_back();
    if (visited.contains(point) || (index.ancestor && point.lsn <= index.start_lsn)) continue;
    if (!copy_sources_.contains(point)) {
      HELIUM_ASSIGN(copy_sources_[point], interpreter.copy_source_points(point));
    }
    const std::vector<RetainedPoint>& sources = visited[point] = copy_sources_[point];
    pending.insert(pending.end(), sources.begin(), sources.end());
  }
  for (const auto& [point, sources] : visited) {
    if (point.lsn < retention.cutoff_lsn) retention.points.push_back(point);
  }
  copy_sources_ = std::move(visited);
  return {};
}

Status History::add_copy_sources(Retention& retention, const TimelineIndex& index, const Interpreter& interpreter) {
  const MutexLock change_lock(change_mutex_);
  return add_copy_sources_locked(retention, index, interpreter);
}

Status History::advance_gc_cutoff(Lsn cutoff_lsn, UnixSeconds now, std::span<const Lsn> promised_lsns) {
  return compactor_.with_interpreter([&](const Interpreter& interpreter) {
    if (state_.map()->index.is_archived()) return Status();
    return publish_cutoff(cutoff_lsn, now, promised_lsns, interpreter);
  });
}

Status History::publish_cutoff(Lsn cutoff_lsn, UnixSeconds now, std::span<const Lsn> promised_lsns,
                               const Interpreter& interpreter) {
  const MutexLock change_lock(change_mutex_);
  const std::shared_ptr<const LayerMap> map = state_.map();
  const TimelineIndex& previous = map->index;
  std::vector<LsnAndTime> leases = previous.leases;
  std::erase_if(leases, [&](const LsnAndTime& lease) { return lease.time < now; });
  cutoff_lsn = std::min(cutoff_lsn, previous.disk_consistent_lsn);
  Retention retention =
      advance_in_memory_cutoff(cutoff_lsn > previous.first_lsn() ? cutoff_lsn : Lsn(), leases, promised_lsns);
  if (retention.cutoff_lsn.is_valid()) HELIUM_TRY(add_copy_sources_locked(retention, previous, interpreter));
  // A promotion can leave the index without a sample (TimelineIndex::samples), and publish() then adds one.
  const bool lacks_samples = previous.samples.empty() && previous.disk_consistent_lsn > previous.start_lsn;
  if (retention == previous.retention && leases == previous.leases && !lacks_samples) return {};
  return state_.publish([&](TimelineIndex& index) {
    index.retention = retention;
    index.leases = leases;
    std::erase_if(index.samples, [&](const LsnAndTime& sample) { return sample.lsn < retention.cutoff_lsn; });
  });
}

Status History::clamp_future_samples() {
  const UnixSeconds now = options_.clock();
  if (const auto map = state_.map(); map->index.samples.empty() || map->index.samples.back().time <= now) return {};
  return state_.publish([&](TimelineIndex& index) {
    for (LsnAndTime& sample : index.samples) sample.time = std::min(sample.time, now);
  });
}

}  // namespace helium::layer
