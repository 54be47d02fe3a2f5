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

namespace helium::compute {
namespace {

using std::chrono::milliseconds;
using Clock = std::chrono::steady_clock;

constexpr milliseconds kReadinessPoll{2};
constexpr milliseconds kIdlePoll{1000};
constexpr milliseconds kStorageLook{500};
constexpr milliseconds kImmediateStopPatience{2000};
constexpr Backoff kRestartBackoff{milliseconds(50), milliseconds(10000)};
constexpr milliseconds kStableLife{30000};  // A run that lasts this long resets the backoff.
constexpr size_t kLogLinesShown = 8;
constexpr int kRefusalsBelieved = 2;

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
std::string reason_of(const std::string& tail) {
  const size_t fatal = tail.rfind("FATAL:  ");
  if (fatal == std::string::npos) return "see postgres.log for the reason";
  return tail.substr(fatal, tail.find('\n', fatal) - fatal);
}

// The file is not synced, because after a power failure no caller is waiting for the result of the stop.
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
      bell_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)),
      life_started_(options_.started) {}

Compute::~Compute() { stop_cleaner(); }

void Compute::stop_cleaner() {
  cleaner_stop_ = true;
  if (cleaner_.joinable()) cleaner_.join();
  cleaner_stop_ = false;
}

// ---- Callable from any thread

void Compute::wake() {
  const uint64_t one = 1;
  if (::write(bell_.get(), &one, sizeof(one)) < 0 && errno != EAGAIN) log::error("could not wake the main thread");
}

void Compute::request_stop(StopMode mode) {
  StopMode present = stop_.load();
  while (present < mode && !stop_.compare_exchange_weak(present, mode)) {
  }
  wake();
}

void Compute::set_pageservers(std::vector<HostPort> pageservers) {
  log::info("received new pageserver addresses", {{"first", to_string(pageservers.front())}, {"last", to_string(pageservers.back())}});
  const MutexLock lock(mutex_);
  pageservers_ = std::move(pageservers);
  if (life_) life_->set_pageservers(pageservers_);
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
  if (const std::shared_ptr<ComputeLife> present = life()) return present->heritage().terms.won != 0;
  return ended_elected_.load();
}

std::shared_ptr<ComputeLife> Compute::life() const {
  const MutexLock lock(mutex_);
  return life_;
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
  ++main_loop_turns_;
  pollfd fds[] = {{signals_.get(), POLLIN, 0}, {bell_.get(), POLLIN, 0}};
  if (::poll(fds, 2, static_cast<int>(timeout.count())) <= 0) return false;
  signalfd_siginfo signal{};
  while (::read(signals_.get(), &signal, sizeof(signal)) == sizeof(signal)) {
    if (signal.ssi_signo == SIGTERM) request_stop(StopMode::kFast);
    if (signal.ssi_signo == SIGINT || signal.ssi_signo == SIGQUIT) request_stop(StopMode::kImmediate);
  }
  uint64_t rings = 0;
  if (::read(bell_.get(), &rings, sizeof(rings)) < 0 && errno != EAGAIN) log::error("could not read the wakeup eventfd");
  return true;
}

// Logs when the compute starts and stops waiting for storage, and runs the role's periodic work.
void Compute::watch_storage() {
  const Clock::time_point now = Clock::now();
  if (now - storage_looked_at_ < kStorageLook) return;
  storage_looked_at_ = now;
  for (const StorageWatch::News& news : storage_watch_.observe(now, life()->waits())) {
    log::info(news.is_over ? "storage is available again" : "waiting for storage",
              {{"for", news.wait.what}, {"whom", news.wait.whom}, {"ms", static_cast<uint64_t>(news.lasted.count())}});
  }
  life()->look_after(now);
}

int Compute::run() {
  uint64_t crashes_in_a_row = 0;
  Outcome outcome;
  while (true) {
    outcome = run_life();
    if (try_kept_settings_otherwise()) {
      life_started_ = Clock::now();
      continue;
    }
    if (outcome != Outcome::kCrashed) break;
    crashes_in_a_row = Clock::now() - life_started_ > kStableLife ? 1 : crashes_in_a_row + 1;
    {
      const MutexLock lock(mutex_);
      state_.restarts++;
      state_.status = ComputeStatus::kStarting;
    }
    if (!wait_backoff(crashes_in_a_row)) {
      outcome = Outcome::kStopped;
      break;
    }
    life_started_ = Clock::now();
  }
  report_stop(outcome);
  {
    const MutexLock lock(mutex_);
    if (outcome == Outcome::kFailed) state_.status = ComputeStatus::kFailed;
    ended_elected_ = heritage_.terms.won != 0;
    life_.reset();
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
  const std::shared_ptr<ComputeLife> last = life();
  std::string reason;
  if (outcome == Outcome::kStopped && stop_sent_ != StopMode::kNone && last->primary() != nullptr) {
    if (has_shutdown_checkpoint(options_.spec.pg_version)) {
      if (options_.spec.warmth.keeps && !last->has_kept_cache()) reason = "its cache could not be saved";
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
bool Compute::try_kept_settings_otherwise() {
  if (ready_) return false;
  if (set_aside_) {
    bring_settings_back();
    return false;
  }
  const std::shared_ptr<ComputeLife> last = life();
  if (!refused_ || blameless_ || last->fenced() || last->damaged() || stop_.load() != StopMode::kNone) return false;
  if (last->kept_settings().settings.empty()) return false;
  if (++refusals_ < kRefusalsBelieved) {
    if (was_ready_) return false;  // The caller retries anyway, after the backoff.
    set_error("");
    return true;
  }
  if (Status aside = set_kept_aside("."); !aside) {
    log::error("could not disable the ALTER SYSTEM settings", {{"error", aside.error()}});
    return false;
  }
  set_aside_ = true;
  const MutexLock lock(mutex_);
  state_.notices = {fmt::format("PostgreSQL could not start with the ALTER SYSTEM settings ({}) and now runs without "
                                "them. They are saved in {}. Use ALTER SYSTEM to set the valid ones again.",
                                reason_of(last_lines("postgres.log", kLogLinesShown)), kRefusedFile)};
  state_.error.clear();
  return true;
}

void Compute::bring_settings_back() {
  set_aside_ = false;
  blameless_ = true;
  if (Status back = bring_kept_back("."); !back) log::error("could not restore the ALTER SYSTEM settings", {{"error", back.error()}});
  const MutexLock lock(mutex_);
  state_.notices.clear();
}

// Sleeps before a restart, except after the first crash. Returns false if a stop was requested in the meantime.
bool Compute::wait_backoff(uint64_t crashes_in_a_row) {
  milliseconds backoff{0};
  if (crashes_in_a_row > 1) backoff = kRestartBackoff.at(crashes_in_a_row);
  const Clock::time_point until = Clock::now() + backoff;
  while (stop_.load() == StopMode::kNone) {
    const auto left = std::chrono::duration_cast<milliseconds>(until - Clock::now());
    if (left.count() <= 0) return true;
    wait_for_event(std::min(left, kIdlePoll));
  }
  return false;
}

Compute::Outcome Compute::run_life() {
  stop_cleaner();  // The new run moves directories into the trash that the cleaner is emptying.
  auto life = std::make_shared<ComputeLife>(options_.spec, heritage_, peers_, [this] { wake(); });
  {
    const MutexLock lock(mutex_);
    life_ = life;
    life->set_pageservers(pageservers_);
    state_.postgres_pid = 0;
  }
  ready_ = false;
  refused_ = false;
  stop_sent_ = StopMode::kNone;
  storage_watch_ = {};

  Status prepared;
  prepare_done_ = false;
  std::thread preparing([&] {
    prepared = life->prepare();
    prepare_done_ = true;
    wake();
  });
  HeldPostgres postgres;
  Outcome outcome = wait_prepared(preparing, prepared, postgres);
  if (prepared && stop_.load() == StopMode::kNone && !life->fenced()) {
    const Result<pid_t> pid = postgres.release(life->command(bare_command()));
    if (pid) {
      {
        const MutexLock lock(mutex_);
        state_.postgres_pid = *pid;
      }
      outcome = supervise(*pid);
    } else {
      set_error(pid.error().full_text());
      outcome = was_ready_ ? Outcome::kCrashed : Outcome::kFailed;
    }
  }
  if (life->fenced()) outcome = Outcome::kFenced;
  is_saving_ = outcome == Outcome::kStopped;
  // That cache holds the only copy of the unlogged tables.
  const bool has_unused_cache = refused_ && life->why_cold().empty();
  if (outcome == Outcome::kStopped || has_unused_cache) life->on_stopped();
  life->end();
  heritage_ = life->heritage();  // It cannot change after end().
  return outcome;
}

PostgresCommand Compute::bare_command() const {
  return {.program = options_.spec.pg_bin_dir + "/postgres", .arguments = {}, .environment = {}, .inherited_fds = {},
          .library_fd = options_.library.get(), .log_fd = options_.log.get()};
}

// Waits for prepare() to finish. Returns the outcome of the run for the case that postgres is not spawned.
Compute::Outcome Compute::wait_prepared(std::thread& preparing, const Status& prepared, HeldPostgres& postgres) {
  bool canceled = false;
  std::optional<PostgresCommand> foreseen;
  while (!prepare_done_) {
    wait_for_event(kIdlePoll);
    if (!foreseen && (foreseen = life()->foreseen_command(bare_command()))) postgres.hold(*foreseen);
    watch_storage();
    if (stop_.load() != StopMode::kNone && !std::exchange(canceled, true)) life()->cancel();
  }
  preparing.join();
  if (prepared || stop_.load() != StopMode::kNone) return Outcome::kStopped;
  set_error(prepared.error().full_text());
  if (prepared.error().code == ErrorCode::kFenced) {
    log::info("fenced while starting", {{"error", prepared.error()}});
    return Outcome::kFenced;
  }
  const bool is_gone = options_.spec.mode == EndpointMode::kStatic && prepared.error().code == ErrorCode::kLsnTooOld;
  if (was_ready_ && !is_gone) {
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

void Compute::look_for_readiness() {
  const Result<std::string> lock_file = read_text_file(std::filesystem::path(kPgdata) / "postmaster.pid");
  if (!lock_file || postmaster_status(*lock_file) != "ready") return;
  if (!life()->interception_proven()) {
    log::error("PostgreSQL did not load the file layer", {{"pg_bin_dir", options_.spec.pg_bin_dir}});
    set_error("PostgreSQL did not load the file layer (libhelium_vfs.so). Make sure that postgres is not a static "
              "binary.");
    life()->kill_postgres();
    kill_children();
    return;
  }
  if (!life()->role().is_ready()) return;
  life()->role().on_ready();
  life()->prewarm();
  ready_ = true;
  was_ready_ = true;
  refusals_ = 0;
  blameless_ = false;
  const bool started_without = std::exchange(set_aside_, false);
  if (started_without) {
    if (Status refused = refuse_kept("."); !refused) log::error("could not rename the file with the rejected ALTER "
                                                                "SYSTEM settings", {{"error", refused.error()}});
  }
  const std::vector<std::string> left_out = life()->kept_settings().dropped;
  const double took = milliseconds_since(life_started_);
  {
    const MutexLock lock(mutex_);
    state_.status = ComputeStatus::kRunning;
    state_.start_milliseconds = took;
    state_.error.clear();
    if (!started_without) state_.notices = left_out;
  }
  announce_ready();
  for (const std::string& notice : state().notices) log::warn("PostgreSQL started without some ALTER SYSTEM settings", {{"why", notice}});
  log::info("PostgreSQL accepts connections", {{"port", options_.spec.pg_address.port},
                                               {"pid", state().postgres_pid},
                                               {"term", life()->role().term()},
                                               {"lsn", life()->role().start_lsn()},
                                               {"elected_ms", life()->phases().elected_ms},
                                               {"bootstrapped_ms", life()->phases().bootstrapped_ms},
                                               {"prepared_ms", life()->phases().prepared_ms},
                                               {"start_ms", took}});
  stop_cleaner();
  cleaner_ = std::thread([this] {
    SharedMemoryFolder::remove_orphans();
    remove_trash(".", cleaner_stop_);
  });
}

void Compute::drive_stop(pid_t pid) {
  const StopMode wanted = stop_.load();
  if (wanted > stop_sent_) {
    note_stop_progress(Clock::now());
    set_status(ComputeStatus::kStopping);
    if (life()->primary() != nullptr) write_unclean_stop_file("compute_ctl exited before the stop was complete");
    stop_sent_ = wanted;
    life()->role().on_stop_asked();
    stop_deadline_ = Clock::now() + kImmediateStopPatience;
    if (wanted == StopMode::kFast) fast_stop_.emplace(pid, options_.spec.pg_version, Clock::now());
    log::info("stopping PostgreSQL", {{"mode", wanted == StopMode::kFast ? "fast" : "immediate"}});
    ::kill(pid, wanted == StopMode::kFast ? SIGINT : SIGQUIT);
    return;
  }
  if (stop_sent_ == StopMode::kFast) {
    const bool is_stalled = fast_stop_->is_stalled(Clock::now(), life()->storage_progress());
    note_stop_progress(fast_stop_->progress_at());
    if (!is_stalled) return;
    const std::vector<StorageWait> waits = life()->waits();
    stall_reason_ = "PostgreSQL's shutdown made no progress";
    if (!waits.empty()) stall_reason_ += " while it waited for " + waits.front().what;
    log::info("the fast shutdown has stalled, switching to immediate shutdown", {{"why", stall_reason_}});
    request_stop(StopMode::kImmediate);
  } else if (stop_sent_ == StopMode::kImmediate && Clock::now() >= stop_deadline_) {
    life()->kill_postgres();
    ::kill(pid, SIGKILL);
  }
}

Compute::Outcome Compute::supervise(pid_t pid) {
  const std::shared_ptr<ComputeLife> present = life();
  while (true) {
    drive_stop(pid);
    watch_storage();
    if (present->fenced() || present->damaged()) ::kill(pid, SIGKILL);
    if (const std::optional<int> status = reap(pid)) {
      const bool was_ready = ready_;
      if (present->fenced()) return Outcome::kFenced;
      if (stop_sent_ != StopMode::kNone || (was_ready && *status == 0)) {
        note_stop_progress(Clock::now());
        log::info("PostgreSQL exited", {{"how", describe_exit(*status)}});
        return Outcome::kStopped;
      }
      // The WAL role has logged the reason.
      if (present->damaged() && present->primary() == nullptr) return Outcome::kCrashed;
      const std::string tail = last_lines("postgres.log", kLogLinesShown);
      std::string error = state().error;
      if (error.empty()) error = fmt::format("PostgreSQL exited ({}); last lines of its log:\n{}", describe_exit(*status), tail);
      set_error(error);
      refused_ = !was_ready;
      if (!was_ready_) return Outcome::kFailed;
      log::info("PostgreSQL crashed, restarting from the safekeepers' WAL", {{"how", describe_exit(*status)}});
      return Outcome::kCrashed;
    }
    if (!ready_ && stop_sent_ == StopMode::kNone) look_for_readiness();
    milliseconds patience = kIdlePoll;
    if (!ready_) patience = kReadinessPoll;
    if (stop_sent_ != StopMode::kNone || present->fenced()) patience = milliseconds(20);
    wait_for_event(patience);
  }
}

}  // namespace helium::compute
