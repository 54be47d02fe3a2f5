#include "pageserver/layer/compaction/compactor.h"

#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "pageserver/layer/compaction/compaction_job.h"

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
  task_.stop();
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

Result<bool> Compactor::run_job(const CompactionRequest& request) {
  bool ran_job = false;
  const auto run_one = [&](const Interpreter& interpreter) REQUIRES(job_mutex_) {
    ran_job = step(interpreter, request);
    return ran_job ? Status() : take_error();
  };
  HELIUM_TRY(with_jobs_paused(run_one));
  return ran_job;
}

Result<NextStep> Compactor::background_step() {
  if (interpreter_ == nullptr) return NextStep::kWhenWoken;
  if (waiting_callers_ > 0 || !interpreter_.load()->is_ready()) return NextStep::kLater;
  NextStep next = NextStep::kImmediately;
  const auto run_one = [&](const Interpreter& interpreter) REQUIRES(job_mutex_) {
    if (!step(interpreter, {})) next = error_ ? NextStep::kLater : NextStep::kWhenWoken;
    return Status();
  };
  HELIUM_TRY(with_jobs_paused(run_one));
  return next;
}

bool Compactor::step(const Interpreter& interpreter, const CompactionRequest& request) {
  const uint64_t deep_reads = reader_.deep_reads();
  if (error_ && std::abs(options_.clock() - failed_at_) >= backoff_) (void)take_error();
  const std::shared_ptr<const LayerMap> map = state_.map();
  const auto live = [&]() REQUIRES(job_mutex_) { return live_blocks(interpreter, map->index.compacted_lsn()); };
  if (const auto job = pick_compaction({map->index, options_.limits, failed_jobs_, live, deep_reads,
                                        request.compact_upto_lsn, request.image_upto_lsn})) {
    run(*job, *map, interpreter);
    return true;
  }
  if (error_) return false;
  if (std::exchange(backoff_, 0) > 0)
    log::info("layer compaction succeeded after earlier failures", {{"timeline", timeline_id_}});
  live_blocks_lsn_ = {};
  live_blocks_.reset();
  return false;
}

Status Compactor::take_error() {
  failed_jobs_ = {};
  live_blocks_lsn_ = {};
  return error_ ? fail(*std::exchange(error_, std::nullopt)) : Status();
}

const LiveBlocks* Compactor::live_blocks(const Interpreter& interpreter, Lsn at) {
  if (std::exchange(live_blocks_lsn_, at) != at) {
    Result<LiveBlocks> live = interpreter.live_blocks(at);
    live_blocks_.reset();
    if (live)
      live_blocks_ = std::move(*live);
    else
      record_error(std::move(live).error());
  }
  return live_blocks_ ? &*live_blocks_ : nullptr;
}

void Compactor::run(const JobSpec& job, const LayerMap& map, const Interpreter& interpreter) {
  const LiveBlocks* live =
      job.kind == JobSpec::Kind::kImage ? live_blocks(interpreter, map.index.compacted_lsn()) : nullptr;
  CompactionJob run({reader_, map, state_.layer_context(), interpreter, options_.limits, live, canceled_}, job);
  run.output().set_rate_limiter(options_.job_rate_limiter.get());
  const auto run_and_publish = [&]() -> Status {
    HELIUM_ASSIGN(std::vector<KeyPartition> partitions, run.run());
    Status published = state_.publish([&](TimelineIndex& index) {
      std::vector<LayoutEntry>& level0 = index.layout.level0;
      level0.erase(level0.begin(), level0.begin() + static_cast<ptrdiff_t>(job.level0_files));
      index.layout.partitions = std::move(partitions);
    });
    if (!StoreState::may_be_on_disk(published)) return published;
    run.output().keep();
    if (!published) state_.remove_after_next_index(run.output().layers());
    return published;
  };
  Status status = run_and_publish();
  if (job.kind == JobSpec::Kind::kLevel0) level0_job_failed_ = !status;
  if (!status) {
    if (job.kind == JobSpec::Kind::kLevel0)
      failed_jobs_.level0 = true;
    else if (job.kind == JobSpec::Kind::kDrop)
      failed_jobs_.drops = true;
    else
      failed_jobs_.partitions.insert(run.current_partition());
    if (status.error().code == ErrorCode::kNoSpace) {
      options_.disk_budget->evict_bytes(options_.limits.job_bytes);
      for (const KeyPartition& partition : map.index.layout.partitions)
        failed_jobs_.partitions.insert(partition.keys.start);
    }
    return record_error(
        std::move(status).error().context(std::string("run ") + to_string(job.kind) + " compaction job"));
  }
  uint64_t bytes = 0;
  for (const LayerDesc& layer : run.output().layers()) bytes += layer.file_size;
  options_.counters->compacted_bytes += bytes;
  ++options_.counters->jobs;
  log::debug("compaction job finished", {{"timeline", map.index.timeline_id},
                                         {"kind", to_string(job.kind)},
                                         {"parts", job.parts.size()},
                                         {"bytes", bytes}});
}

void Compactor::record_error(Error error) {
  constexpr Backoff<UnixSeconds> kBackoff{2, 300};
  ++options_.counters->job_errors;
  if (error_) return;
  if (backoff_ == 0 && !canceled_ && error.code != ErrorCode::kCanceled) {
    log::warn("layer compaction failed, retrying", {{"timeline", timeline_id_}, {"error", error}});
  }
  error_ = std::move(error);
  failed_at_ = options_.clock();
  backoff_ = kBackoff.next(backoff_);
}

}  // namespace helium::layer
