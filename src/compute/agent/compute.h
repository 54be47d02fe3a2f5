// Compute supervises one endpoint. It performs one run (ComputeRun) after another until the endpoint stops.
//
//   prepare (own thread) → postgres starting → running ─┬─ stop requested: fast (SIGINT), immediate (SIGQUIT) → exit 0
//        ▲                                              ├─ fenced by a later term: everything killed → exit 3
//        └────────────── backoff ◄─── new run ◄─────────┴─ postgres died: start again
//
// If the first start fails, the program reports the reason and exits with status 1. Later starts are retried
// indefinitely.
// Ownership: it owns the current run. Errors: reported through the exit status and the log.
// Threads: run() must be called on the main thread, which spawns postgres, because the parent-death signal is tied to
// the spawning thread. The other methods may be called from any thread.

#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <thread>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/compute_run.h"
#include "compute/agent/endpoint_spec.h"
#include "compute/agent/postgres/fast_stop.h"
#include "common/io/fd.h"
#include "common/wire/agent_heartbeat.h"
#include "compute/agent/postgres/postmaster_watch.h"

namespace helium::agent {

inline constexpr int kExitStopped = 0;
inline constexpr int kExitFailed = 1;
inline constexpr int kExitFenced = 3;
// Exit status after a requested fast stop that did not complete cleanly, so that unlogged tables lost their content.
inline constexpr int kExitUnclean = 4;

// After a clean stop the main thread writes the cache to disk, and does not run its loop meanwhile. For up to this
// long, the agent still counts as making progress, so that it is not killed as hung.
inline constexpr std::chrono::minutes kSaveTimeout{10};

// Returns how long to wait for the next check of a start that has taken `elapsed` so far. The interval grows, because
// frequent checks would slow down a machine on which many endpoints start at once.
inline std::chrono::milliseconds start_poll_interval(std::chrono::steady_clock::duration elapsed) {
  using std::chrono::milliseconds;
  return std::clamp(std::chrono::duration_cast<milliseconds>(elapsed / 40), milliseconds(2), milliseconds(50));
}

enum class StopMode : uint8_t { kNone, kFast, kImmediate };
enum class ComputeStatus : uint8_t { kStarting, kRunning, kStopping, kFailed };
std::string_view to_string(ComputeStatus status);

class Compute {
 public:
  struct Options {
    EndpointSpec spec;
    Fd library;  // libhelium_vfs.so
    Fd log;      // postgres.log, for appending
    std::chrono::steady_clock::time_point started;
  };

  explicit Compute(Options options);
  ~Compute();

  // Runs until the compute ends; returns the exit status.
  int run();

  // Requests a stop and returns at once. An immediate stop overrides a fast one, but not the reverse.
  void request_stop(StopMode mode);
  // Updates the routes of the spec, for the current run and later ones. Errors: those of ShardRoutes::update().
  Status update_routes(const ShardRoutes& routes);
  // Waits until run() is about to return.
  bool wait_ended(std::chrono::milliseconds timeout);

  struct State {
    ComputeStatus status = ComputeStatus::kStarting;
    pid_t postgres_pid = 0;
    uint64_t restarts = 0;
    double start_milliseconds = 0;     // Time that the current run took until PostgreSQL accepted connections.
    std::string error;                 // Why the last run ended or failed to start.
    std::vector<std::string> notices;  // Warnings for the user about a successful start, one line each.
    std::chrono::steady_clock::time_point stop_progress_at;  // when a stop last made progress
    std::string unclean_stop;                                // why the stop was not clean; empty if it was
    wire::EndpointHealth waits;                              // Only its three waiting times are set.
    bool may_have_subscriptions = false;
  };
  State state() const;
  // Returns true if any run was elected by a majority of the safekeepers. From that moment, the timeline's previous
  // primary can no longer commit.
  bool was_elected() const;
  // Returns the current run, or null before the first one and after the last one.
  std::shared_ptr<ComputeRun> current_run() const;
  // Returns how many loop iterations the main thread has run, which shows that it is not hung. The count rises at least
  // once a second, unless is_saving() is true.
  uint64_t main_loop_iterations() const { return main_loop_iterations_.load(); }
  // Returns true once PostgreSQL has stopped for the last time and the main thread is saving what the next start needs.
  bool is_saving() const { return is_saving_.load(); }
  Peers& peers() { return peers_; }
  const EndpointSpec& spec() const { return options_.spec; }

 private:
  enum class Outcome : uint8_t { kStopped, kFenced, kCrashed, kFailed };

  Outcome run_once();
  Outcome wait_prepared(std::thread& preparing, const Status& prepared, HeldPostgres& postgres);
  PostgresCommand base_command() const;
  Result<pid_t> start_postgres(HeldPostgres& postgres);
  Outcome supervise(pid_t pid);
  bool wait_for_event(std::chrono::milliseconds timeout);  // Handles signals. Returns false on timeout.
  std::optional<int> reap(pid_t pid);                      // Returns the postmaster's wait status once it has exited.
  void advance_stop(pid_t pid);
  void note_stop_progress(std::chrono::steady_clock::time_point at);
  void report_stop(Outcome outcome);
  void check_readiness();
  void set_status(ComputeStatus status);
  void set_error(std::string error);
  void wake();
  void stop_cleaner();
  void watch_storage();
  void watch_postgres(PostmasterWatch& watch, pid_t pid);
  void update_waits(std::chrono::steady_clock::time_point now);
  void record_subscriptions();
  bool wait_backoff(uint64_t consecutive_crashes);
  bool retry_start_for_saved_settings();
  void reenable_saved_settings();

  const Options options_;
  Peers peers_{options_.spec};
  Fd signals_;
  Fd wakeup_fd_;
  std::atomic<StopMode> stop_{StopMode::kNone};
  std::atomic<bool> prepare_done_{false};
  std::atomic<uint64_t> main_loop_iterations_{0};
  std::atomic<bool> is_saving_{false};
  std::atomic<bool> elected_at_exit_{false};  // The result of was_elected() after the last run has ended.

  // Only the main thread uses the following fields.
  std::chrono::steady_clock::time_point run_started_;
  StopMode stop_sent_ = StopMode::kNone;
  std::chrono::steady_clock::time_point stop_deadline_;  // When an immediate stop escalates to SIGKILL.
  std::optional<FastStop> fast_stop_;
  std::string stall_reason_;  // Why the agent turned a fast stop into an immediate one.
  bool ready_ = false;
  bool was_ready_ = false;            // PostgreSQL accepted connections in this or an earlier run.
  bool exited_before_ready_ = false;  // In this run, PostgreSQL exited by itself before it was ready.
  // The next three fields track failed starts with the ALTER SYSTEM settings since PostgreSQL was last ready.
  int failed_starts_ = 0;                  // Failed starts that used the ALTER SYSTEM settings.
  bool auto_conf_disabled_ = false;        // The current start omits the ALTER SYSTEM settings.
  bool failed_without_auto_conf_ = false;  // A start without the ALTER SYSTEM settings failed too.
  // The safekeepers, terms and commit LSN that the previous run last knew. They may be newer than the spec.
  RestartState restart_state_;
  StorageWatch storage_watch_;
  std::chrono::steady_clock::time_point storage_checked_at_, postgres_checked_at_;
  Lsn ingested_lsn_;
  std::chrono::steady_clock::time_point ingested_at_;  // When the pageserver last made progress.
  std::chrono::milliseconds hung_for_{0};
  unsigned short_runs_ = 0;  // The runs in a row that have crashed within seconds.
  std::chrono::steady_clock::time_point first_crash_at_, ready_at_;
  std::thread cleaner_;  // Removes the files of earlier runs.
  std::atomic<bool> cleaner_stop_{false};

  mutable Mutex mutex_;
  CondVar ended_changed_;
  State state_ GUARDED_BY(mutex_);
  ShardRoutes routes_ GUARDED_BY(mutex_) = options_.spec.shard_routes;
  std::shared_ptr<ComputeRun> run_ GUARDED_BY(mutex_);
  bool ended_ GUARDED_BY(mutex_) = false;
};

}  // namespace helium::agent
