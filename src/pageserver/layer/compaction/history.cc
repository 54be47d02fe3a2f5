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
                                         to_string(index.timeline_id) + ", which begins at " + to_string(retention.cutoff_lsn));
}

History::History(StoreState& state, const StoreOptions& options, Compactor& compactor, RemoteTimeline& remote,
                 History* ancestor)
    : state_(state),
      options_(options),
      compactor_(compactor),
      remote_(remote),
      ancestor_(ancestor),
      start_lsn_(state.map()->index.start_lsn),
      granted_(state.map()->index.retention) {}

// A branch point that was rounded down may be in the inherited history. In that case an ancestor holds it.
Status History::hold(const TimelineId& branch, Lsn lsn) {
  History* owner = this;
  while (owner->ancestor_ != nullptr && lsn < owner->start_lsn_) owner = owner->ancestor_;
  const MutexLock lock(owner->mutex_);
  HELIUM_TRY(check_retained(owner->state_.map()->index, owner->granted_, KeyRange::all(), lsn));
  owner->branch_points_[branch] = lsn;
  return {};
}

void History::release(const TimelineId& branch) {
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
  return remote_.upload();
}

Status History::publish_lease(LsnAndTime lease) {
  const MutexLock change_lock(change_mutex_);
  const std::shared_ptr<const LayerMap> map = state_.map();
  if (lease.lsn < map->index.first_lsn()) {
    return fail(ErrorCode::kLsnTooOld,
                "LSN " + to_string(lease.lsn) + " is before the start of the timeline, which begins at " + to_string(map->index.first_lsn()));
  }
  {
    const MutexLock lock(mutex_);
    HELIUM_TRY(check_retained(map->index, granted_, KeyRange::all(), lease.lsn));
  }
  return state_.publish([&](TimelineIndex& index) {
    const auto known = std::ranges::find(index.leases, lease.lsn, &LsnAndTime::lsn);
    if (known == index.leases.end()) index.leases.push_back(lease);
    else known->time = std::max(known->time, lease.time);
  });
}

Retention History::narrow_grants(Lsn cutoff_lsn, const std::vector<LsnAndTime>& leases) {
  const MutexLock lock(mutex_);
  std::set<Lsn> needed;
  for (const auto& [branch, lsn] : branch_points_) needed.insert(lsn);
  for (const LsnAndTime& lease : leases) needed.insert(lease.lsn);
  granted_ = {std::max(granted_.cutoff_lsn, cutoff_lsn), {}};
  for (const Lsn lsn : needed) {
    if (lsn < granted_.cutoff_lsn) granted_.points.push_back({lsn});
  }
  return granted_;
}

// Of the LSNs from the cutoff on, it is enough to check the cutoff itself, because a database that is copied later has
// its source after the cutoff.
Status History::add_points_read_from(Retention& retention, const TimelineIndex& index, const Interpreter& interpreter) {
  std::map<RetainedPoint, std::vector<RetainedPoint>> reached;
  std::vector<RetainedPoint> open = std::exchange(retention.points, {});
  open.push_back({retention.cutoff_lsn});
  while (!open.empty()) {
    const RetainedPoint point = open.back();
    open.pop_back();
    if (reached.contains(point) || (index.ancestor && point.lsn <= index.start_lsn)) continue;
    if (!read_from_.contains(point)) {
      HELIUM_ASSIGN(read_from_[point], interpreter.points_read_from(point));
    }
    const std::vector<RetainedPoint>& further = reached[point] = read_from_[point];
    open.insert(open.end(), further.begin(), further.end());
  }
  for (const auto& [point, further] : reached) {
    if (point.lsn < retention.cutoff_lsn) retention.points.push_back(point);
  }
  read_from_ = std::move(reached);
  return {};
}

Status History::complete(Retention& retention, const TimelineIndex& index, const Interpreter& interpreter) {
  const MutexLock change_lock(change_mutex_);
  return add_points_read_from(retention, index, interpreter);
}

Status History::forget_before(Lsn cutoff_lsn, UnixSeconds now) {
  return compactor_.with_jobs_paused([&](const Interpreter& interpreter) {
    if (state_.map()->index.is_archived()) return Status();
    return publish_cutoff(cutoff_lsn, now, interpreter);
  });
}

Status History::publish_cutoff(Lsn cutoff_lsn, UnixSeconds now, const Interpreter& interpreter) {
  const MutexLock change_lock(change_mutex_);
  const std::shared_ptr<const LayerMap> map = state_.map();
  const TimelineIndex& before = map->index;
  std::vector<LsnAndTime> leases = before.leases;
  std::erase_if(leases, [&](const LsnAndTime& lease) { return lease.time < now; });
  cutoff_lsn = std::min(cutoff_lsn, before.disk_consistent_lsn);
  Retention retention = narrow_grants(cutoff_lsn > before.first_lsn() ? cutoff_lsn : Lsn(), leases);
  if (retention.cutoff_lsn.is_valid()) HELIUM_TRY(add_points_read_from(retention, before, interpreter));
  // True for an index of the first release, which has no time samples.
  const bool has_no_age = before.samples.empty() && before.disk_consistent_lsn > before.start_lsn;
  if (retention == before.retention && leases == before.leases && !has_no_age) return {};
  return state_.publish([&](TimelineIndex& index) {
    index.retention = retention;
    index.leases = leases;
    std::erase_if(index.samples, [&](const LsnAndTime& sample) { return sample.lsn < retention.cutoff_lsn; });
  });
}

Status History::correct_samples() {
  const UnixSeconds now = options_.clock();
  if (const auto map = state_.map(); map->index.samples.empty() || map->index.samples.back().time <= now) return {};
  return state_.publish([&](TimelineIndex& index) {
    for (LsnAndTime& sample : index.samples) sample.time = std::min(sample.time, now);
  });
}

}  // namespace helium::layer
