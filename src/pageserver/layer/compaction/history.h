// History tracks which LSNs of a timeline the branches and leases need, and advances the timeline's cutoff.
//
// The cutoff advances first in memory, under the mutex that also guards the granting of branch points and leases, and
// then in a durable index. Only a later job removes layers. As a result, every index whose cutoff has passed a granted
// LSN still retains that LSN. All functions are safe from any thread.

#pragma once

#include <map>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/interpreter.h"
#include "pageserver/layer/store_state.h"

namespace helium::layer {

// Fails with kLsnTooOld, naming the history window, unless `retention` allows reading `keys` at `lsn`. An LSN at or
// before the branch point passes, because the ancestor checks it.
Status check_retained(const TimelineIndex& index, const Retention& retention, const KeyRange& keys, Lsn lsn);

class History {
 public:
  explicit History(StoreState& state) : state_(state), granted_(state.map()->index.retention) {}

  // See the corresponding functions of TimelineStore.
  Status hold(const TimelineId& branch, Lsn lsn);
  void release(const TimelineId& branch);
  Status lease(LsnAndTime lease);
  Status forget_before(Lsn cutoff_lsn, UnixSeconds now, const Interpreter& interpreter);

  std::vector<Lsn> branch_points();
  // Adds to the points of `retention` the earlier points that reads at those points, or inside its window, depend on.
  Status complete(Retention& retention, const TimelineIndex& index, const Interpreter& interpreter);

 private:
  Retention narrow_grants(Lsn cutoff_lsn, const std::vector<LsnAndTime>& leases);
  Status add_points_read_from(Retention& retention, const TimelineIndex& index, const Interpreter& interpreter);

  StoreState& state_;
  Mutex change_mutex_;  // serializes changes of the index; lock it before mutex_
  // Cached results of Interpreter::points_read_from(), which never change.
  std::map<RetainedPoint, std::vector<RetainedPoint>> read_from_;

  Mutex mutex_;   // guards the members below; never held during disk I/O
  Retention granted_;  // the index retains at least these LSNs
  std::map<TimelineId, Lsn> branch_points_;
};

}  // namespace helium::layer
