// History: who needs which LSN of a timeline, and the raising of its cutoff.
//
// The cutoff rises in memory first, under the mutex under which branches and leases are granted; then in a durable index.
// Only a later job lets layers go. So whoever was granted an LSN is in every index that has passed it. Safe from any thread.

#pragma once

#include <map>

#include "layer/interpreter.h"
#include "layer/store_state.h"

namespace helium::layer {

// kLsnTooOld, naming the window, unless `retention` lets these keys be read at `lsn`. What a branch inherits is its ancestor's
// matter.
Status check_retained(const TimelineIndex& index, const Retention& retention, const KeyRange& keys, Lsn lsn);

class History {
 public:
  explicit History(StoreState& state) : state_(state), granted_(state.map()->index.retention) {}

  // As TimelineStore has them.
  Status hold(const TimelineId& branch, Lsn lsn);
  void release(const TimelineId& branch);
  Status lease(LsnAndTime lease);
  Status forget_before(Lsn cutoff_lsn, UnixSeconds now, const Interpreter& interpreter);

  std::vector<Lsn> branch_points();
  // To the points of `retention` those that reads at them, and in its window, go on to.
  Status complete(Retention& retention, const TimelineIndex& index, const Interpreter& interpreter);

 private:
  Retention narrow_grants(Lsn cutoff_lsn, const std::vector<LsnAndTime>& leases);
  Status add_points_read_from(Retention& retention, const TimelineIndex& index, const Interpreter& interpreter);

  StoreState& state_;
  std::mutex change_mutex_;                                        // one change of the index at a time; before mutex_
  std::map<RetainedPoint, std::vector<RetainedPoint>> read_from_;  // the interpreter's answers, which never change

  std::mutex mutex_;   // guards what follows; never held over a disk
  Retention granted_;  // the index retains at least this
  std::map<TimelineId, Lsn> branch_points_;
};

}  // namespace helium::layer
