// Compute: supervises one endpoint: lives one after the other, and the ways out.
//
//   prepare (own thread) → postgres starting → running ─┬─ stop asked: fast (SIGINT) or immediate (SIGQUIT) → exit 0
//        ▲                                              ├─ fenced by a later term: everything killed → exit 3
//        └────────────── backoff ◄── new life ◄─────────┴─ postgres died: begin anew
//
// A first start that fails ends the program with the reason (exit 1); later ones are tried for ever.
// Ownership: owns the present life. Errors: by exit status and log. Threads: run() on the main thread, which spawns
// postgres (the parent-death signal belongs to the spawning thread); the rest from any.

#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "base/result.h"
#include "compute/compute_life.h"
#include "compute/endpoint_spec.h"
#include "compute/fast_stop.h"
#include "io/fd.h"

namespace helium::compute {

inline constexpr int kExitStopped = 0;
inline constexpr int kExitFailed = 1;
inline constexpr int kExitFenced = 3;
inline constexpr int kExitUnclean = 4;  // a fast stop was requested, and unlogged tables were lost

// After a clean stop the main thread writes the cache to disk, and does not run its loop meanwhile. This counts as
// progress for this long.
inline constexpr std::chrono::minutes kSaveTimeout{10};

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

  void request_stop(StopMode mode);
  // In place of the spec's, for the present life and later ones.
  void set_pageservers(std::vector<HostPort> pageservers);
  // Waits until run() is about to return.
  bool wait_ended(std::chrono::milliseconds timeout);

  struct State {
    ComputeStatus status = ComputeStatus::kStarting;
    pid_t postgres_pid = 0;
    uint64_t restarts = 0;
    double start_milliseconds = 0;  // of the present life, until PostgreSQL accepted connections
    std::string error;              // of the last life, or why it failed
    std::vector<std::string> notices;  // what the user should know of a start that went well: a line each
    std::chrono::steady_clock::time_point stop_progress_at;  // when a stop last made progress
    std::string unclean_stop;  // why the stop was not clean; empty if it was
  };
  State state() const;
  bool was_elected() const;  // in any of its lives: from the votes on, for then another compute may be told of its log
  std::shared_ptr<ComputeLife> life() const;
  // Counts the iterations of the main thread's loops. It rises at least once a second, unless is_saving() is true.
  uint64_t main_loop_turns() const { return main_loop_turns_.load(); }
  // Returns true once PostgreSQL has stopped for good, and the main thread saves what the next start needs.
  bool is_saving() const { return is_saving_.load(); }
  Peers& peers() { return peers_; }
  const EndpointSpec& spec() const { return options_.spec; }

 private:
  enum class Outcome : uint8_t { kStopped, kFenced, kCrashed, kFailed };

  Outcome run_life();
  Outcome wait_prepared(std::thread& preparing, const Status& prepared, HeldPostgres& postgres);
  PostgresCommand bare_command() const;
  Outcome supervise(pid_t pid);
  bool wait_for_event(std::chrono::milliseconds timeout);  // handles signals; true when something happened
  std::optional<int> reap(pid_t pid);                      // the postmaster's wait status once it has ended
  void drive_stop(pid_t pid);
  void note_stop_progress(std::chrono::steady_clock::time_point at);
  void report_stop(Outcome outcome);
  void look_for_readiness();
  void set_status(ComputeStatus status);
  void set_error(std::string error);
  void wake();
  void stop_cleaner();
  void watch_storage();
  bool wait_backoff(uint64_t crashes_in_a_row);
  bool try_kept_settings_otherwise();
  void bring_settings_back();

  const Options options_;
  Peers peers_{options_.spec};
  Fd signals_;
  Fd bell_;
  std::atomic<StopMode> stop_{StopMode::kNone};
  std::atomic<bool> prepare_done_{false};
  std::atomic<uint64_t> main_loop_turns_{0};
  std::atomic<bool> is_saving_{false};
  std::atomic<bool> ended_elected_{false};  // was_elected(), when there is no life any more

  // Main thread.
  std::chrono::steady_clock::time_point life_started_;
  StopMode stop_sent_ = StopMode::kNone;
  std::chrono::steady_clock::time_point stop_deadline_;  // of an immediate stop
  std::optional<FastStop> fast_stop_;
  std::string stall_reason_;  // why the agent made a fast stop an immediate one
  bool ready_ = false;
  bool was_ready_ = false;  // in any life
  bool refused_ = false;    // in this life PostgreSQL ended by itself before it was ready
  // What ALTER SYSTEM had set, since PostgreSQL was ready last.
  int refusals_ = 0;        // it did not start with them so often
  bool set_aside_ = false;  // for this try
  bool blameless_ = false;  // it did not start without them either
  Heritage heritage_;  // of the last life: members change while we run
  StorageWatch storage_watch_;
  std::chrono::steady_clock::time_point storage_looked_at_;
  std::thread cleaner_;  // removes what earlier lives left
  std::atomic<bool> cleaner_stop_{false};

  mutable std::mutex mutex_;
  std::condition_variable ended_changed_;
  // Guarded by mutex_.
  State state_;
  std::vector<HostPort> pageservers_ = options_.spec.pageservers;
  std::shared_ptr<ComputeLife> life_;
  bool ended_ = false;
};

}  // namespace helium::compute
