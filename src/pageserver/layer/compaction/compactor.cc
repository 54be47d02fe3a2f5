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
      timeline_id_(state.map()->index.timeline_id) {}

void Compactor::set_interpreter(const Interpreter* interpreter) {
  interpreter_ = interpreter;
  const size_t files = state_.map()->files.size();
  if (files > 1 || (files == 1 && state_.ownership().striping.count > 1)) wake();
}

void Compactor::wake(size_t tasks) {
  const MutexLock lock(tasks_mutex_);
  if (!options_.scheduler || canceled_) return;
  while (tasks_.size() < std::min(tasks, options_.limits.parallel_jobs))
    tasks_.emplace_back(&options_.scheduler->jobs, options_.account, timeline_id_,
                        [this] { return background_step(); });
  for (BackgroundTask& task : tasks_) task.wake();
}

void Compactor::stop() {
  std::vector<BackgroundTask*> tasks;
  {
    const MutexLock lock(tasks_mutex_);
    for (BackgroundTask& task : tasks_) tasks.push_back(&task);
  }
  for (BackgroundTask* task : tasks) task->stop();
  wait_for_running_work();
}

Status Compactor::with_interpreter(const std::function<Status(const Interpreter&)>& work) {
  MutexLock lock(tasks_mutex_);
  if (canceled_) return fail(ErrorCode::kCanceled, "the timeline is closed");
  const auto call = calls_.insert(next_call_++).first;
  lock.unlock();
  const Status status =
      interpreter_ != nullptr && interpreter_.load()->is_ready()
          ? work(*interpreter_)
          : fail(ErrorCode::kUnavailable,
                 "timeline " + to_string(timeline_id_) + " is waiting for its ancestor to reach the branch point");
  lock.lock();
  calls_.erase(call);
  call_ended_.notify_all();
  return status;
}

void Compactor::wait_for_running_work() {
  MutexLock lock(tasks_mutex_);
  const uint64_t end = next_call_;
  call_ended_.wait(lock, [&]() REQUIRES(tasks_mutex_) { return calls_.empty() || *calls_.begin() >= end; });
}

Result<bool> Compactor::run_job(const CompactionRequest& request) {
  bool ran_job = true;
  const auto run_one = [&](const Interpreter& interpreter) {
    MutexLock lock(mutex_);
    const uint64_t ended = steps_ended_;
    lock.unlock();
    if (step(interpreter, request)) return Status();
    lock.lock();
    ran_job = steps_begun_ > ended;
    if (!ran_job) return take_error();
    job_ended_.wait(lock, [&]() REQUIRES(mutex_) { return steps_ended_ > ended; });
    return Status();
  };
  HELIUM_TRY(with_interpreter(run_one));
  return ran_job;
}

std::optional<StartedJob> Compactor::start_job(const CompactionRequest& request) {
  std::optional<StartedJob> job;
  (void)with_interpreter([&](const Interpreter& interpreter) {
    const MutexLock lock(mutex_);
    job = start(interpreter, request);
    return Status();
  });
  return job;
}

Status Compactor::finish_job(const StartedJob& job) {
  return with_interpreter([&](const Interpreter& interpreter) { return finish(job, interpreter); });
}

Result<NextStep> Compactor::background_step() {
  if (interpreter_ == nullptr) return NextStep::kWhenWoken;
  if (!interpreter_.load()->is_ready()) return NextStep::kLater;
  bool ran_job = false;
  HELIUM_TRY(with_interpreter([&](const Interpreter& interpreter) {
    ran_job = step(interpreter, {});
    return Status();
  }));
  const MutexLock lock(mutex_);
  return ran_job ? NextStep::kImmediately : error_ ? NextStep::kLater : NextStep::kWhenWoken;
}

bool Compactor::step(const Interpreter& interpreter, const CompactionRequest& request) {
  MutexLock lock(mutex_);
  std::optional<StartedJob> job = start(interpreter, request);
  if (!job) return false;
  wake(++steps_begun_ - steps_ended_ + 1);
  lock.unlock();
  (void)finish(*job, interpreter);
  job.reset();  // This removes the input files.
  lock.lock();
  ++steps_ended_;
  job_ended_.notify_all();
  wake();  // Other jobs may have waited for these partitions.
  return true;
}

std::optional<StartedJob> Compactor::start(const Interpreter& interpreter, const CompactionRequest& request) {
  if (error_ && std::abs(options_.clock() - failed_at_) >= backoff_) (void)take_error();
  if (!planning_) planning_ = std::make_unique<Planning>();
  const std::shared_ptr<const LayerMap> map = state_.map();
  const auto live = [&]() REQUIRES(mutex_) { return live_blocks(interpreter, map); };
  std::optional<JobSpec> spec =
      planning_->picker.pick({map->index, options_.limits, running_, failed_, live, reader_.deep_reads(),
                              request.compact_upto_lsn, request.image_upto_lsn, state_.ownership()});
  options_.counters->examined_partitions += planning_->picker.take_examined_count();
  if (spec) {
    StartedJob job{std::move(*spec), map};
    set_reserved(job, true);
    return job;
  }
  if (error_ || running_.level0 || !running_.ranges.empty()) return std::nullopt;
  if (std::exchange(backoff_, 0) > 0)
    log::info("layer compaction succeeded after earlier failures", {{"timeline", timeline_id_}});
  constexpr uint64_t kIdleListBytesMax = 64 << 20;  // Idle timelines must leave list memory for the tenant's jobs.
  if (options_.account->used(Resource::kListMemoryBytes) > kIdleListBytesMax ||
      map->index.layout.partitions.size() + planning_->live.blocks().forks() < options_.limits.remembered_items)
    planning_.reset();
  return std::nullopt;
}

void Compactor::set_reserved(const StartedJob& job, bool is_reserved) {
  if (job.spec.kind == JobSpec::Kind::kLevel0) running_.level0 = is_reserved;
  if (job.spec.kind == JobSpec::Kind::kDrop) running_.drops = is_reserved;
  for (const StackPart& part : job.spec.parts) {
    const KeyRange& keys = job.map->index.layout.partitions[part.partition].keys;
    if (is_reserved)
      running_.ranges[keys.start] = keys.end;
    else
      running_.ranges.erase(keys.start);
  }
}

Status Compactor::take_error() {
  failed_ = {};
  if (planning_) planning_->live_lsn = {};
  return error_ ? fail(*std::exchange(error_, std::nullopt)) : Status();
}

const LiveBlocks* Compactor::live_blocks(const Interpreter& interpreter, const std::shared_ptr<const LayerMap>& map) {
  Planning& planning = *planning_;
  if (const Lsn at = map->index.compacted_lsn(); std::exchange(planning.live_lsn, at) != at) {
    const StoreState::Pin pin(state_, map);
    const Result<std::vector<KeyRange>> shrunk = planning.live.advance(reader_, interpreter, at);
    planning.has_live = shrunk.has_value();
    if (!shrunk)
      record_error(shrunk.error());
    else
      for (const KeyRange& keys : *shrunk) planning.picker.recheck_images(keys);
  }
  return planning.has_live ? &planning.live.blocks() : nullptr;
}

Status Compactor::publish(const JobSpec& spec, CompactionJob& job) {
  const MutexLock lock(partitions_mutex_);
  const Partitions partitions = job.apply_to(*state_.map());
  const Status published = state_.publish([&](TimelineIndex& index) {
    std::vector<LayoutEntry>& level0 = index.layout.level0;
    level0.erase(level0.begin(), level0.begin() + static_cast<ptrdiff_t>(spec.level0_files));
    index.layout.partitions = partitions;
  });
  if (!StoreState::may_be_on_disk(published)) return published;
  job.output().keep();
  if (!published) state_.remove_after_next_index(job.output().layers());
  return published;
}

Status Compactor::finish(const StartedJob& started, const Interpreter& interpreter) {
  const JobSpec& spec = started.spec;
  CompactionJob job(
      {reader_, *started.map, state_.layer_context(), interpreter, options_.limits, canceled_, state_.ownership()},
      spec);
  job.output().set_rate_limiter(options_.job_rate_limiter.get());
  Status status;
  {
    const StoreState::Pin pin(state_, started.map);
    status = job.run();
  }
  if (status) status = publish(spec, job);
  const bool is_disk_full = !status && status.error().code == ErrorCode::kNoSpace;
  if (is_disk_full) options_.disk_budget->evict_bytes(options_.limits.job_bytes);

  const MutexLock lock(mutex_);
  set_reserved(started, false);
  if (spec.kind == JobSpec::Kind::kLevel0) level0_job_failed_ = !status;
  if (!status) {
    if (spec.kind == JobSpec::Kind::kLevel0)
      failed_.level0 = true;
    else if (spec.kind == JobSpec::Kind::kDrop)
      failed_.drops = true;
    else if (!failed_.overlaps(job.current_partition()))
      failed_.ranges[job.current_partition().start] = job.current_partition().end;
    if (is_disk_full) failed_.ranges = {{Key(), Key::max()}};
    record_error(Error(status.error()).context(std::string("run ") + to_string(spec.kind) + " compaction job"));
    return status;
  }
  uint64_t bytes = 0;
  for (const LayerDesc& layer : job.output().layers()) bytes += layer.file_size;
  options_.counters->compacted_bytes += bytes;
  ++options_.counters->jobs;
  log::debug(
      "compaction job finished",
      {{"timeline", timeline_id_}, {"kind", to_string(spec.kind)}, {"parts", spec.parts.size()}, {"bytes", bytes}});
  return {};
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
