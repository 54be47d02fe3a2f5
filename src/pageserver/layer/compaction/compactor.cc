#include "pageserver/layer/compaction/compactor.h"

#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "pageserver/layer/compaction/job_run.h"

namespace helium::layer {

Compactor::Compactor(StoreState& state, const StoreOptions& options, const std::atomic<bool>& canceled,
                     const StoreReader& reader)
    : state_(state),
      options_(options),
      canceled_(canceled),
      reader_(reader),
      timeline_id_(state.map()->index.timeline_id),
      task_(options.scheduler ? &options.scheduler->jobs : nullptr, timeline_id_,
            [this] { return background_step(); }) {}

void Compactor::set_interpreter(const Interpreter* interpreter) {
  interpreter_ = interpreter;
  if (state_.map()->files.size() > 1) task_.wake();
}

void Compactor::stop() {
  task_.end();
  const MutexLock lock(job_mutex_);  // waits for a job that a caller runs on its own thread
}

Status Compactor::with_jobs_paused(const std::function<Status(const Interpreter&)>& work) {
  ++waiting_callers_;
  const MutexLock lock(job_mutex_);
  --waiting_callers_;
  if (canceled_) return fail(ErrorCode::kCanceled, "the timeline is closed");
  if (interpreter_ == nullptr || !interpreter_.load()->is_ready()) {
    return fail(ErrorCode::kUnavailable,
                "timeline " + to_string(timeline_id_) + " is waiting for its ancestor to reach the branch point");
  }
  return work(*interpreter_);
}

Result<bool> Compactor::run_job(const JobOrder& order) {
  bool ran_job = false;
  const auto run_one = [&](const Interpreter& interpreter) REQUIRES(job_mutex_) {
    ran_job = step(interpreter, order);
    return ran_job ? Status() : take_trouble();
  };
  HELIUM_TRY(with_jobs_paused(run_one));
  return ran_job;
}

Result<NextStep> Compactor::background_step() {
  if (interpreter_ == nullptr) return NextStep::kWhenWoken;
  if (waiting_callers_ > 0 || !interpreter_.load()->is_ready()) return NextStep::kLater;
  NextStep next = NextStep::kAtOnce;
  const auto run_one = [&](const Interpreter& interpreter) REQUIRES(job_mutex_) {
    if (!step(interpreter, {})) next = error_ ? NextStep::kLater : NextStep::kWhenWoken;
    return Status();
  };
  HELIUM_TRY(with_jobs_paused(run_one));
  return next;
}

bool Compactor::step(const Interpreter& interpreter, const JobOrder& order) {
  const uint64_t deep_reads = reader_.deep_reads();
  if (error_ && std::abs(options_.clock() - failed_at_) >= rest_) (void)take_trouble();
  const std::shared_ptr<const LayerMap> map = state_.map();
  const auto live = [&]() REQUIRES(job_mutex_) { return live_blocks(interpreter, map->index.compacted_lsn()); };
  if (const auto job =
          plan_job({map->index, options_.limits, trouble_, live, deep_reads, order.compact_upto_lsn, order.image_upto_lsn})) {
    run(*job, *map, interpreter);
    return true;
  }
  if (error_) return false;
  if (std::exchange(rest_, 0) > 0) log::info("layer compaction succeeded after earlier failures", {{"timeline", timeline_id_}});
  live_at_ = {};
  live_.reset();
  return false;
}

Status Compactor::take_trouble() {
  trouble_ = {};
  live_at_ = {};
  return error_ ? fail(*std::exchange(error_, std::nullopt)) : Status();
}

const LiveBlocks* Compactor::live_blocks(const Interpreter& interpreter, Lsn at) {
  if (std::exchange(live_at_, at) != at) {
    Result<LiveBlocks> live = interpreter.live_blocks(at);
    live_.reset();
    if (live) live_ = std::move(*live);
    else note(std::move(live).error());
  }
  return live_ ? &*live_ : nullptr;
}

void Compactor::run(const Job& job, const LayerMap& map, const Interpreter& interpreter) {
  const LiveBlocks* live = job.kind == Job::Kind::kImage ? live_blocks(interpreter, map.index.compacted_lsn()) : nullptr;
  JobRun run({reader_, map, state_.home(), interpreter, options_.limits, live, canceled_}, job);
  run.output().keep_to(options_.job_pace.get());
  const auto run_and_publish = [&]() -> Status {
    HELIUM_ASSIGN(std::vector<Column> columns, run.run());
    Status published = state_.publish([&](TimelineIndex& index) {
      std::vector<LayoutEntry>& level0 = index.layout.level0;
      level0.erase(level0.begin(), level0.begin() + static_cast<ptrdiff_t>(job.level0_files));
      index.layout.columns = std::move(columns);
    });
    if (!StoreState::may_be_on_disk(published)) return published;
    run.output().keep();
    if (!published) state_.remove_after_next_index(run.output().layers());
    return published;
  };
  Status done = run_and_publish();
  if (job.kind == Job::Kind::kLevel0) level0_is_stuck_ = !done;
  if (!done) {
    if (job.kind == Job::Kind::kLevel0) trouble_.level0 = true;
    else if (job.kind == Job::Kind::kDrop) trouble_.drops = true;
    else trouble_.columns.insert(run.column_at_work());
    if (done.error().code == ErrorCode::kNoSpace) {
      options_.budget->give_back(options_.limits.job_bytes);
      for (const Column& column : map.index.layout.columns) trouble_.columns.insert(column.keys.start);
    }
    return note(std::move(done).error().context(std::string("run ") + to_string(job.kind) + " compaction job"));
  }
  uint64_t bytes = 0;
  for (const LayerDesc& layer : run.output().layers()) bytes += layer.file_size;
  options_.counters->compacted_bytes += bytes;
  ++options_.counters->jobs;
  log::debug("compaction job finished",
             {{"timeline", map.index.timeline_id}, {"kind", to_string(job.kind)}, {"parts", job.parts.size()}, {"bytes", bytes}});
}

void Compactor::note(Error error) {
  constexpr Backoff<UnixSeconds> kBackoff{2, 300};
  ++options_.counters->job_errors;
  if (error_) return;
  if (rest_ == 0 && !canceled_ && error.code != ErrorCode::kCanceled) {
    log::warn("layer compaction failed, retrying", {{"timeline", timeline_id_}, {"error", error}});
  }
  error_ = std::move(error);
  failed_at_ = options_.clock();
  rest_ = kBackoff.next(rest_);
}

}  // namespace helium::layer
