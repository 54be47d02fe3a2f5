// Compactor: plans a timeline's next job (job_plan.h), runs it (job_run.h) and publishes what came of it.
//
// A job that fails, of a damaged file say, rests for a time that doubles up to five minutes; others go on.
// One step at a time, and no change of the
// retention meanwhile; flushes go on beside it, since they only add to level 0.

#pragma once

#include "layer/job_plan.h"
#include "layer/store.h"
#include "layer/store_state.h"

namespace helium::layer {

class Compactor {
 public:
  Compactor(const TimelineStore& store, StoreState& state, const StoreOptions& options, const std::atomic<bool>& canceled)
      : store_(store), state_(state), options_(options), canceled_(canceled) {}

  // False: nothing is due, but for what has failed.
  bool step(const Interpreter& interpreter, const JobOrder& order, uint64_t deep_reads);
  bool has_trouble() const { return error_.has_value(); }
  Status take_trouble();  // the first error; what has failed is due again
  bool level0_is_stuck() const { return level0_is_stuck_; }  // any thread

 private:
  const LiveBlocks* live_blocks(const Interpreter& interpreter, Lsn at);
  void run(const Job& job, const LayerMap& map, const Interpreter& interpreter);
  void note(Error error);

  const TimelineStore& store_;
  StoreState& state_;
  const StoreOptions& options_;
  const std::atomic<bool>& canceled_;
  std::atomic<bool> level0_is_stuck_{false};

  JobTrouble trouble_;
  std::optional<Error> error_;
  UnixSeconds failed_at_ = 0, rest_ = 0;
  Lsn live_at_;
  std::optional<LiveBlocks> live_;  // kept while there is work
};

}  // namespace helium::layer
