// Compactor plans a timeline's next compaction job (job_plan.h), runs it (job_run.h) and publishes the result.
//
// A job that fails, for example on a damaged file, is retried after a backoff that doubles up to five minutes. Other
// jobs continue meanwhile. The caller must run one step at a time and must not change the retention during a step.
// Flushes may run concurrently, because they only add to level 0.

#pragma once

#include "pageserver/layer/compaction/job_plan.h"
#include "pageserver/layer/store.h"
#include "pageserver/layer/store_state.h"

namespace helium::layer {

class Compactor {
 public:
  Compactor(const TimelineStore& store, StoreState& state, const StoreOptions& options, const std::atomic<bool>& canceled)
      : store_(store), state_(state), options_(options), canceled_(canceled) {}

  // Runs one job. Returns false if no job is due, apart from failed jobs that wait for their retry.
  bool step(const Interpreter& interpreter, const JobOrder& order, uint64_t deep_reads);
  bool has_trouble() const { return error_.has_value(); }
  Status take_trouble();  // Returns and clears the first error. Failed jobs become due again.
  bool level0_is_stuck() const { return level0_is_stuck_; }  // safe from any thread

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
  std::optional<LiveBlocks> live_;  // cached while jobs are due
};

}  // namespace helium::layer
