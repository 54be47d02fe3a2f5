#include "compute/agent/compute.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "common/base/log.h"
#include "common/base/readiness.h"
#include "common/base/threads/backoff.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/postgres/data_directory.h"
#include "compute/agent/postgres/log_tail.h"
#include "common/io/durable_file.h"
#include "common/wire/unclean_stop.h"
#include "compute/agent/postgres/process_memory_limit.h"
#include "compute/agent/saved_state/subscriptions.h"
#include "compute/agent/wal/primary_wal.h"
#include "compute/agent/adoption/admin_role.h"

namespace helium::agent {
namespace {

using std::chrono::milliseconds;
using Clock = std::chrono::steady_clock;

constexpr milliseconds kIdlePoll{1000};
constexpr milliseconds kStorageCheckInterval{500};
constexpr milliseconds kImmediateStopTimeout{2000};
constexpr Backoff kRestartBackoff{milliseconds(50), milliseconds(10000)};
constexpr milliseconds kStableRunTime{30000};  // A run that lasts this long resets the backoff.
constexpr milliseconds kShortRunTime{5000};
constexpr size_t kLogLinesShown = 8;
constexpr int kFailuresBeforeDisablingSettings = 2;

Fd open_signals() {
  sigset_t set;
  sigemptyset(&set);
  for (const int number : {SIGTERM, SIGINT, SIGQUIT, SIGCHLD}) sigaddset(&set, number);
  ::sigprocmask(SIG_BLOCK, &set, nullptr);
  return Fd(::signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK));
}

std::string describe_exit(int wait_status) {
  if (WIFSIGNALED(wait_status)) return fmt::format("killed by signal {}", WTERMSIG(wait_status));
  return fmt::format("exit status {}", WEXITSTATUS(wait_status));
}

// Returns the last FATAL line in `tail`, which is the end of PostgreSQL's log.
std::string last_fatal_line(const std::string& tail) {
  const size_t fatal = tail.rfind("FATAL:  ");
  if (fatal == std::string::npos) return "see postgres.log for the reason";
  return tail.substr(fatal, tail.find('\n', fatal) - fatal);
}

// Writes the file that tells the control plane why a stop was not clean. The file is not fsynced, because after a power
// failure no caller is still waiting for the result of the stop.
void write_unclean_stop_file(std::string_view reason) {
  const Result<Fd> file = open_file(wire::kUncleanStopFile, O_CREAT | O_TRUNC | O_WRONLY | O_NOFOLLOW, 0600);
  if (file) (void)pwrite_all(*file, as_bytes(reason), 0);
}

double milliseconds_since(Clock::time_point start) {
  return std::chrono::duration<double, std::milli>(Clock::now() - start).count();
}

}  // namespace

std::string_view to_string(ComputeStatus status) {
  switch (status) {
    case ComputeStatus::kStarting: return "starting";
    case ComputeStatus::kRunning: return "running";
    case ComputeStatus::kStopping: return "stopping";
    case ComputeStatus::kFailed: return "failed";
  }
  return "unknown";
}

Compute::Compute(Options options)
    : options_(std::move(options)),
      signals_(open_signals()),
      wakeup_fd_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)),
      run_started_(options_.started) {}

Compute::~Compute() { stop_cleaner(); }

void Compute::stop_cleaner() {
  cleaner_stop_ = true;
  if (cleaner_.joinable()) cleaner_.join();
  cleaner_stop_ = false;
}

// ---- Callable from any thread

void Compute::wake() {
  const uint64_t one = 1;
  if (::write(wakeup_fd_.get(), &one, sizeof(one)) < 0 && errno != EAGAIN) log::error("could not wake the main thread");
}

void Compute::request_stop(StopMode mode) {
  StopMode current = stop_.load();
  while (current < mode && !stop_.compare_exchange_weak(current, mode)) {
  }
  wake();
}

Status Compute::update_routes(const ShardRoutes& routes) {
  log::info("received new pageserver addresses", {{"shards", routes.shards.size()}});
  const MutexLock lock(mutex_);
  HELIUM_TRY(routes_.update(routes));
  if (run_) run_->set_routes(routes_);
  return {};
}

bool Compute::wait_ended(milliseconds timeout) {
  MutexLock lock(mutex_);
  return ended_changed_.wait_for(lock, timeout, [&]() REQUIRES(mutex_) { return ended_; });
}

Compute::State Compute::state() const {
  const MutexLock lock(mutex_);
  return state_;
}

bool Compute::was_elected() const {
  if (const std::shared_ptr<ComputeRun> current = current_run()) return current->restart_state().terms.won != 0;
  return elected_at_exit_.load();
}

std::shared_ptr<ComputeRun> Compute::current_run() const {
  const MutexLock lock(mutex_);
  return run_;
}

void Compute::set_status(ComputeStatus status) {
  const MutexLock lock(mutex_);
  state_.status = status;
}

void Compute::set_error(std::string error) {
  const MutexLock lock(mutex_);
  state_.error = std::move(error);
}

// ---- Main thread only

// Sleeps until a signal, a wake() or the timeout. Converts signals into stop requests.
bool Compute::wait_for_event(milliseconds timeout) {
  ++main_loop_iterations_;
  pollfd fds[] = {{signals_.get(), POLLIN, 0}, {wakeup_fd_.get(), POLLIN, 0}};
  if (::poll(fds, 2, static_cast<int>(timeout.count())) <= 0) return false;
  signalfd_siginfo signal{};
  while (::read(signals_.get(), &signal, sizeof(signal)) == sizeof(signal)) {
    if (signal.ssi_signo == SIGTERM) request_stop(StopMode::kFast);
    if (signal.ssi_signo == SIGINT || signal.ssi_signo == SIGQUIT) request_stop(StopMode::kImmediate);
  }
  uint64_t wakeups = 0;
  if (::read(wakeup_fd_.get(), &wakeups, sizeof(wakeups)) < 0 && errno != EAGAIN)
    log::error("could not read the wakeup eventfd");
  return true;
}

// Logs when a wait for storage begins and when it ends. Also runs the current run's periodic checks.
void Compute::watch_storage() {
  const Clock::time_point now = Clock::now();
  if (now - storage_checked_at_ < kStorageCheckInterval) return;
  storage_checked_at_ = now;
  for (const StorageWatch::Event& event : storage_watch_.observe(now, current_run()->waits())) {
    log::info(event.has_ended ? "storage is available again" : "waiting for storage",
              {{"for", event.wait.what},
               {"whom", event.wait.details},
               {"ms", static_cast<uint64_t>(event.duration.count())}});
  }
  current_run()->run_periodic_checks(now);
  update_waits(now);
}

void Compute::update_waits(Clock::time_point now) {
  const auto seconds = [](Clock::duration time) { return static_cast<uint32_t>(time / std::chrono::seconds(1)); };
  // A read that waits for ingest makes progress while the pageserver does.
  if (const PrimaryWal* primary = current_run()->primary();
      ready_ && primary != nullptr && primary->throttle() != nullptr) {
    const Lsn ingested = primary->throttle()->pressure().positions[kReceivedLag];
    if (std::exchange(ingested_lsn_, ingested) != ingested && ingested < primary->commit_lsn()) ingested_at_ = now;
  }
  if (ready_ && now - ready_at_ > kShortRunTime) short_runs_ = 0;
  const uint32_t awaited_shard = current_run()->awaited_shard();
  const MutexLock lock(mutex_);
  state_.waits = {
      seconds(storage_watch_.stalled_for(now, StorageWait::Delays::kCommits)),
      std::min(seconds(storage_watch_.stalled_for(now, StorageWait::Delays::kPages)), seconds(now - ingested_at_)),
      short_runs_ >= (ready_ || options_.spec.mode != EndpointMode::kPrimary ? 3 : 1) ? seconds(now - first_crash_at_)
      : hung_for_ > 2 * kIdlePoll                                                     ? seconds(hung_for_)
                                                                                      : 0};
  if (state_.waits.page_wait_seconds > 0) state_.waits.page_wait_shard = awaited_shard;
}

void Compute::watch_postgres(PostmasterWatch& watch, pid_t pid) {
  if (!ready_ || stop_sent_ != StopMode::kNone ||
      Clock::now() - std::max(postgres_checked_at_, run_started_) < kIdlePoll)
    return;
  postgres_checked_at_ = Clock::now();
  record_subscriptions();
  if (process::hang_timeout() == milliseconds(0) || (hung_for_ = watch.check()) < process::hang_timeout()) return;
  log::warn("killing PostgreSQL, because one of its processes hangs");
  hung_for_ = {};
  ::kill(pid, SIGKILL);
}

void Compute::record_subscriptions() {
  const std::shared_ptr<ComputeRun> current = current_run();
  if (!ready_ || current->primary() == nullptr || state().may_have_subscriptions) return;
  if (!may_have_subscriptions(kPgdata, current->cache()->inspector()) || !write_durable(wire::kSubscriberFile, {}))
    return;
  const MutexLock lock(mutex_);
  state_.may_have_subscriptions = true;
}

int Compute::run() {
  uint64_t consecutive_crashes = 0;
  Outcome outcome;
  while (true) {
    outcome = run_once();
    if (retry_start_for_saved_settings()) {
      run_started_ = Clock::now();
      continue;
    }
    if (outcome != Outcome::kCrashed) break;
    ready_ = false;
    hung_for_ = {};
    if (short_runs_++ == 0) first_crash_at_ = Clock::now();
    consecutive_crashes = Clock::now() - run_started_ > kStableRunTime ? 1 : consecutive_crashes + 1;
    {
      const MutexLock lock(mutex_);
      state_.restarts++;
      state_.status = ComputeStatus::kStarting;
    }
    if (!wait_backoff(consecutive_crashes)) {
      outcome = Outcome::kStopped;
      break;
    }
    run_started_ = Clock::now();
  }
  report_stop(outcome);
  {
    const MutexLock lock(mutex_);
    if (outcome == Outcome::kFailed) state_.status = ComputeStatus::kFailed;
    elected_at_exit_ = restart_state_.terms.won != 0;
    run_.reset();
    ended_ = true;
  }
  ended_changed_.notify_all();
  switch (outcome) {
    case Outcome::kStopped: return fast_stop_ && !state().unclean_stop.empty() ? kExitUnclean : kExitStopped;
    case Outcome::kFenced: return kExitFenced;
    default: return kExitFailed;
  }
}

// Records whether the stop was clean. A read-only endpoint saves nothing across a stop, so an unclean stop loses
// nothing there.
void Compute::report_stop(Outcome outcome) {
  const std::shared_ptr<ComputeRun> last_run = current_run();
  std::string reason;
  if (outcome == Outcome::kStopped && stop_sent_ != StopMode::kNone && last_run->primary() != nullptr) {
    if (has_shutdown_checkpoint(options_.spec.pg_version)) {
      if (options_.spec.warm_start.saves_cache && !last_run->has_saved_cache()) reason = "its cache could not be saved";
    } else if (!stall_reason_.empty()) {
      reason = stall_reason_;
    } else {
      reason = stop_sent_ == StopMode::kFast ? "PostgreSQL crashed during its shutdown"
                                             : "it was stopped in immediate mode, without a shutdown checkpoint";
    }
  }
  if (reason.empty()) {
    ::unlink(wire::kUncleanStopFile);
    return;
  }
  write_unclean_stop_file(reason);
  if (fast_stop_) log::warn("the stop was not clean: unlogged tables will be empty", {{"why", reason}});
  const MutexLock lock(mutex_);
  state_.unclean_stop = std::move(reason);
}

void Compute::note_stop_progress(Clock::time_point at) {
  const MutexLock lock(mutex_);
  state_.stop_progress_at = at;
}

// Handles a failed start that the ALTER SYSTEM settings may have caused. The first retry still uses the settings,
// because the server may have been killed or its port may have been in use. The second retry runs without them. If that
// fails too, the settings were not the cause and are restored. Returns true if the caller should retry at once.
bool Compute::retry_start_for_saved_settings() {
  if (ready_) return false;
  if (auto_conf_disabled_) {
    reenable_saved_settings();
    return false;
  }
  const std::shared_ptr<ComputeRun> last_run = current_run();
  if (!exited_before_ready_ || failed_without_auto_conf_ || last_run->fenced() || last_run->needs_restart() ||
      stop_.load() != StopMode::kNone)
    return false;
  if (last_run->saved_settings().settings.empty()) return false;
  if (++failed_starts_ < kFailuresBeforeDisablingSettings) {
    if (was_ready_) return false;  // The caller retries anyway, after the backoff.
    set_error("");
    return true;
  }
  if (Status disabled = disable_saved_settings("."); !disabled) {
    log::error("could not disable the ALTER SYSTEM settings", {{"error", disabled.error()}});
    return false;
  }
  auto_conf_disabled_ = true;
  const MutexLock lock(mutex_);
  state_.notices = {fmt::format("PostgreSQL could not start with the ALTER SYSTEM settings ({}) and now runs without "
                                "them. They are saved in {}. Use ALTER SYSTEM to set the valid ones again.",
                                last_fatal_line(last_lines("postgres.log", kLogLinesShown)), kRejectedSettingsFile)};
  state_.error.clear();
  return true;
}

void Compute::reenable_saved_settings() {
  auto_conf_disabled_ = false;
  failed_without_auto_conf_ = true;
  if (Status restored = restore_saved_settings("."); !restored)
    log::error("could not restore the ALTER SYSTEM settings", {{"error", restored.error()}});
  const MutexLock lock(mutex_);
  state_.notices.clear();
}

// Sleeps before a restart, except after the first crash. Returns false if a stop was requested in the meantime.
bool Compute::wait_backoff(uint64_t consecutive_crashes) {
  milliseconds backoff{0};
  if (consecutive_crashes > 1) backoff = kRestartBackoff.at(consecutive_crashes);
  const Clock::time_point until = Clock::now() + backoff;
  while (stop_.load() == StopMode::kNone) {
    const auto remaining = std::chrono::duration_cast<milliseconds>(until - Clock::now());
    if (remaining.count() <= 0) return true;
    update_waits(Clock::now());
    wait_for_event(std::min(remaining, kIdlePoll));
  }
  return false;
}

Compute::Outcome Compute::run_once() {
  // Stop the thread that empties the trash directory, because the new run is about to move old files into it.
  stop_cleaner();
  auto current_run = std::make_shared<ComputeRun>(options_.spec, restart_state_, peers_, [this] { wake(); });
  {
    const MutexLock lock(mutex_);
    run_ = current_run;
    current_run->set_routes(routes_);
    state_.postgres_pid = 0;
  }
  ready_ = false;
  exited_before_ready_ = false;
  stop_sent_ = StopMode::kNone;
  storage_watch_ = {};

  Status prepared;
  prepare_done_ = false;
  std::thread preparing([&] {
    prepared = current_run->prepare();
    prepare_done_ = true;
    wake();
  });
  HeldPostgres postgres;
  Outcome outcome = wait_prepared(preparing, prepared, postgres);
  if (prepared && stop_.load() == StopMode::kNone && !current_run->fenced()) {
    const Result<pid_t> pid = start_postgres(postgres);
    if (pid) {
      {
        const MutexLock lock(mutex_);
        state_.postgres_pid = *pid;
      }
      outcome = supervise(*pid);
    } else if (pid.error().code == ErrorCode::kCanceled) {
      current_run->cancel();
    } else {
      set_error(pid.error().full_text());
      outcome = was_ready_ ? Outcome::kCrashed : Outcome::kFailed;
    }
  }
  if (current_run->fenced()) outcome = Outcome::kFenced;
  is_saving_ = outcome == Outcome::kStopped;
  // If this run took over the cache that an earlier run saved, and PostgreSQL then failed to start, the cache must be
  // saved again. It holds the only copy of the unlogged tables.
  const bool has_unused_cache = exited_before_ready_ && current_run->why_cold().empty();
  if (outcome == Outcome::kStopped || has_unused_cache) current_run->on_stopped();
  current_run->end();
  restart_state_ = current_run->restart_state();  // Read only now, because it may change until end() returns.
  return outcome;
}

// Returns the pid of the postmaster, or kCanceled if the compute must stop before it has one.
Result<pid_t> Compute::start_postgres(HeldPostgres& postgres) {
  const auto wait_for_exit = [this](pid_t pid) -> Result<int> {
    while (stop_.load() == StopMode::kNone && !current_run()->fenced()) {
      if (const std::optional<int> status = reap(pid)) return *status;
      wait_for_event(kIdlePoll);
      watch_storage();
    }
    return fail(ErrorCode::kCanceled, "the compute is stopping");
  };
  const PostgresCommand command = current_run()->command(base_command());
  if (current_run()->needs_adoption())
    HELIUM_TRY(create_admin_role(command, !spec().adoption->is_cutover, wait_for_exit));
  return postgres.release(command);
}

PostgresCommand Compute::base_command() const {
  return {.program = options_.spec.pg_bin_dir + "/postgres",
          .arguments = {},
          .environment = {},
          .inherited_fds = {},
          .library_fd = options_.library.get(),
          .log_fd = options_.log.get()};
}

// Waits for the thread that runs ComputeRun::prepare(), and meanwhile launches the postgres process, which waits until
// it is released. Returns the outcome to report if the run ends here, without PostgreSQL being started.
Compute::Outcome Compute::wait_prepared(std::thread& preparing, const Status& prepared, HeldPostgres& postgres) {
  bool canceled = false;
  std::optional<PostgresCommand> predicted;
  while (!prepare_done_) {
    wait_for_event(kIdlePoll);
    if (!predicted && (predicted = current_run()->predicted_command(base_command()))) postgres.hold(*predicted);
    watch_storage();
    if (!prepare_done_ && stop_.load() != StopMode::kNone && !std::exchange(canceled, true)) current_run()->cancel();
  }
  preparing.join();
  if (prepared || stop_.load() != StopMode::kNone) return Outcome::kStopped;
  set_error(prepared.error().full_text());
  if (prepared.error().code == ErrorCode::kFenced) {
    log::info("fenced while starting", {{"error", prepared.error()}});
    return Outcome::kFenced;
  }
  const bool history_expired =
      options_.spec.mode == EndpointMode::kStatic && prepared.error().code == ErrorCode::kLsnTooOld;
  if (was_ready_ && !history_expired) {
    log::error("could not restart PostgreSQL", {{"error", prepared.error()}});
    return Outcome::kCrashed;
  }
  return Outcome::kFailed;
}

std::optional<int> Compute::reap(pid_t pid) {
  std::optional<int> postmaster;
  int status = 0;
  for (pid_t ended; (ended = ::waitpid(-1, &status, WNOHANG)) > 0;) {
    if (ended == pid) postmaster = status;
  }
  return postmaster;
}

void Compute::check_readiness() {
  const Result<std::string> lock_file = read_text_file(std::filesystem::path(kPgdata) / "postmaster.pid");
  if (!lock_file || postmaster_status(*lock_file) != "ready") return;
  if (!current_run()->interception_proven()) {
    log::error("PostgreSQL did not load the file layer", {{"pg_bin_dir", options_.spec.pg_bin_dir}});
    set_error("PostgreSQL did not load the file layer (libhelium_vfs.so). Make sure that postgres is not a static "
              "binary.");
    current_run()->kill_postgres();
    kill_children();
    return;
  }
  if (const Status adopted = current_run()->needs_adoption() ? current_run()->primary()->adoption_status() : Status();
      !adopted) {
    set_error(adopted.error().full_text());
    current_run()->kill_postgres();
    kill_children();
    return;
  }
  if (!current_run()->role().is_ready()) return;
  current_run()->role().on_ready();
  current_run()->prewarm();
  ready_ = true;
  was_ready_ = true;
  ready_at_ = Clock::now();
  failed_starts_ = 0;
  failed_without_auto_conf_ = false;
  const bool started_without_auto_conf = std::exchange(auto_conf_disabled_, false);
  if (started_without_auto_conf) {
    if (Status renamed = reject_saved_settings("."); !renamed)
      log::error("could not rename the file with the rejected ALTER "
                 "SYSTEM settings",
                 {{"error", renamed.error()}});
  }
  const std::vector<std::string> skipped_settings = current_run()->saved_settings().dropped;
  const double start_ms = milliseconds_since(run_started_);
  {
    const MutexLock lock(mutex_);
    state_.status = ComputeStatus::kRunning;
    state_.start_milliseconds = start_ms;
    state_.error.clear();
    if (!started_without_auto_conf) state_.notices = skipped_settings;
  }
  notify_ready();
  for (const std::string& notice : state().notices)
    log::warn("PostgreSQL started without some ALTER SYSTEM settings", {{"why", notice}});
  log::info("PostgreSQL accepts connections", {{"port", options_.spec.pg_address.port},
                                               {"pid", state().postgres_pid},
                                               {"term", current_run()->role().term()},
                                               {"lsn", current_run()->role().start_lsn()},
                                               {"elected_ms", current_run()->phases().elected_ms},
                                               {"bootstrapped_ms", current_run()->phases().bootstrapped_ms},
                                               {"prepared_ms", current_run()->phases().prepared_ms},
                                               {"start_ms", start_ms}});
  stop_cleaner();
  cleaner_ = std::thread([this] {
    SharedMemoryDir::remove_orphans();
    remove_trash(".", cleaner_stop_);
  });
}

void Compute::advance_stop(pid_t pid) {
  StopMode requested = stop_.load();
  // The processes that wait for the end of an adoption would not take part in a fast shutdown.
  if (requested == StopMode::kFast && !ready_ && current_run()->needs_adoption()) requested = StopMode::kImmediate;
  if (requested > stop_sent_) {
    note_stop_progress(Clock::now());
    record_subscriptions();
    set_status(ComputeStatus::kStopping);
    if (current_run()->primary() != nullptr) write_unclean_stop_file("compute_ctl exited before the stop was complete");
    stop_sent_ = requested;
    current_run()->role().on_stop_requested();
    stop_deadline_ = Clock::now() + kImmediateStopTimeout;
    if (requested == StopMode::kFast) fast_stop_.emplace(pid, options_.spec.pg_version, Clock::now());
    log::info("stopping PostgreSQL", {{"mode", requested == StopMode::kFast ? "fast" : "immediate"}});
    ::kill(pid, requested == StopMode::kFast ? SIGINT : SIGQUIT);
    return;
  }
  if (stop_sent_ == StopMode::kFast) {
    const bool is_stalled = fast_stop_->is_stalled(Clock::now(), current_run()->storage_progress());
    note_stop_progress(fast_stop_->progress_at());
    if (!is_stalled) return;
    const std::vector<StorageWait> waits = current_run()->waits();
    stall_reason_ = "PostgreSQL's shutdown made no progress";
    if (!waits.empty()) stall_reason_ += " while it waited for " + waits.front().what;
    log::info("the fast shutdown has stalled, switching to immediate shutdown", {{"why", stall_reason_}});
    request_stop(StopMode::kImmediate);
  } else if (stop_sent_ == StopMode::kImmediate && Clock::now() >= stop_deadline_) {
    current_run()->kill_postgres();
    ::kill(pid, SIGKILL);
  }
}

Compute::Outcome Compute::supervise(pid_t pid) {
  const std::shared_ptr<ComputeRun> current = current_run();
  ProcessMemoryLimit memory_limit(options_.spec.memory_limit_file, pid);
  PostmasterWatch postmaster(pid, options_.spec.pg_address.port);
  while (true) {
    memory_limit.update();
    advance_stop(pid);
    watch_postgres(postmaster, pid);
    watch_storage();
    if (current->fenced() || current->needs_restart()) ::kill(pid, SIGKILL);
    if (const std::optional<int> status = reap(pid)) {
      const bool was_ready = ready_;
      if (current->fenced()) return Outcome::kFenced;
      if (stop_sent_ != StopMode::kNone || (was_ready && *status == 0)) {
        note_stop_progress(Clock::now());
        log::info("PostgreSQL exited", {{"how", describe_exit(*status)}});
        return Outcome::kStopped;
      }
      // The agent itself killed this read-only PostgreSQL in order to restart it, and has already logged why.
      if (current->needs_restart() && current->primary() == nullptr) return Outcome::kCrashed;
      const std::string tail = last_lines("postgres.log", kLogLinesShown);
      std::string error = state().error;
      if (error.empty())
        error = fmt::format("PostgreSQL exited ({}); last lines of its log:\n{}", describe_exit(*status), tail);
      set_error(error);
      exited_before_ready_ = !was_ready;
      if (!was_ready_) return Outcome::kFailed;
      log::info("PostgreSQL crashed, restarting from the safekeepers' WAL", {{"how", describe_exit(*status)}});
      return Outcome::kCrashed;
    }
    if (!ready_ && stop_sent_ == StopMode::kNone) check_readiness();
    milliseconds timeout = kIdlePoll;
    if (!ready_) timeout = start_poll_interval(Clock::now() - run_started_);
    if (stop_sent_ != StopMode::kNone || current->fenced()) timeout = milliseconds(20);
    wait_for_event(timeout);
  }
}

}  // namespace helium::agent
