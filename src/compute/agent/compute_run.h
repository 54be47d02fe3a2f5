// ComputeRun is one run of a compute: one start of PostgreSQL, from its preparation until its last process has exited.
// It owns and connects these parts:
//
//   WalRole       decides the start LSN and the read LSNs, and makes WAL durable
//   LocalFiles    writes the data directory and the settings
//   ReadServices  runs the cache and its connection to the pageserver
//   WarmStart     reuses the cache of an earlier run, and saves the cache for the next one
//
// prepare() first does the local steps that may fail. It then acquires the right to run on the timeline
// (WalRole::claim()), fetches the timeline's initial state from the pageserver, writes the data directory and starts
// the file layer. The caller then spawns postgres with command() from the main thread. end() undoes all of this. A run
// is never repaired after a crash. A new run starts instead.
//
// Ownership: shared with HTTP handlers, which may still hold it after end().
// Errors: prepare() returns the errors of WalRole.
// Threads: prepare() runs on one thread and end() on the main thread. Any thread may call cancel(), fenced() and the
// getters.

#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "compute/agent/endpoint_spec.h"
#include "compute/agent/postgres/local_files.h"
#include "compute/agent/peers.h"
#include "compute/agent/wal/primary_lock.h"
#include "compute/agent/wal/primary_wal.h"
#include "compute/agent/read_services.h"
#include "compute/agent/pages/warm_start.h"

namespace helium::agent {

class ComputeRun {
 public:
  // Wakes the main loop after a state change, for example when the run is fenced or needs a restart. It is called from
  // any thread and must not block.
  using Wake = std::function<void()>;

  ComputeRun(const EndpointSpec& spec, RestartState restart_state, Peers& peers, Wake wake);
  ~ComputeRun();
  ComputeRun(const ComputeRun&) = delete;
  ComputeRun& operator=(const ComputeRun&) = delete;

  Status prepare();
  void cancel();  // Makes prepare() return soon.

  // Sets the routes (see PageClient). Any thread may call it at any time.
  void set_routes(const ShardRoutes& routes) { read_services_.set_routes(routes); }
  std::vector<ReadServices::ShardStatus> shards() const { return read_services_.shards(); }
  uint32_t awaited_shard() const { return read_services_.awaited_shard().number; }

  // Returns the postgres command that this run will probably use, so that the process can be started early. Returns
  // nullopt if the command is not known yet. It becomes known early in prepare(), which then wakes the main loop. Any
  // thread may call it.
  std::optional<PostgresCommand> predicted_command(const PostgresCommand& base) const {
    return has_begun_ ? std::optional(files_.predicted_command(base, read_services_.cache())) : std::nullopt;
  }
  // Returns the final postgres command. Call it after prepare().
  PostgresCommand command(const PostgresCommand& base) const { return files_.command(base, read_services_.cache()); }
  // Returns true once PostgreSQL is known to have loaded libhelium_vfs.so, the library that intercepts its file I/O.
  bool interception_proven() const { return read_services_.cache().is_interception_verified(); }
  bool needs_adoption() const { return files_.needs_adoption(); }
  const SavedSettings& saved_settings() const { return files_.saved_settings(); }
  const std::string& why_cold() const { return warm_start_.why_cold(); }
  // Starts fetching frequently used blocks (see WarmStart). Call it once, from the main thread.
  void prewarm() { warm_start_.prewarm(files_.requirements(), read_services_.cache()); }
  // When each phase of prepare() finished, in milliseconds since prepare() began. Used for the log.
  struct Phases {
    double elected_ms = 0;       // WalRole::claim() returned. For a primary, this is the election.
    double bootstrapped_ms = 0;  // The pageserver's bootstrap response arrived.
    double prepared_ms = 0;
  };
  const Phases& phases() const { return phases_; }

  bool fenced() const { return fenced_.load(); }
  // Returns true if PostgreSQL was killed and a new run must start.
  bool needs_restart() const { return needs_restart_.load(); }
  // Returns what the compute is currently waiting for from storage, such as a commit or a page.
  std::vector<StorageWait> waits() const;
  // Returns a counter that grows whenever storage commits WAL or returns a page. Call it after prepare().
  uint64_t storage_progress() const;
  // Returns the state to pass to the next run.
  RestartState restart_state() const { return primary() != nullptr ? primary()->restart_state() : RestartState(); }

  // The main thread calls run_periodic_checks() about once a second, and on_stopped() after PostgreSQL has exited on
  // request.
  void run_periodic_checks(std::chrono::steady_clock::time_point now);
  void on_stopped();
  // Kills PostgreSQL. None of its processes can do useful work afterwards. Any thread may call it.
  void kill_postgres() { read_services_.kill_postgres(); }
  // Kills the remaining processes and stops all threads. After a clean stop, it saves the cache.
  void end();
  bool has_saved_cache() const { return has_saved_cache_; }  // Valid after end().

  WalRole& role() const { return *role_; }
  PrimaryWal* primary() const { return dynamic_cast<PrimaryWal*>(role_.get()); }  // Null unless this is a primary.
  // These accessors are for verification and metrics. They return null until prepare() has succeeded.
  vfs::CacheServer* cache() const { return prepared_ ? &read_services_.cache() : nullptr; }
  PageserverSource* source() const { return prepared_ ? &read_services_.source() : nullptr; }
  PageClient* page_client() const { return prepared_ ? &read_services_.client() : nullptr; }

 private:
  void on_fenced(uint64_t newer_term);
  void on_restart_needed();
  void on_history_conflict(const Error& error);

  const EndpointSpec spec_;
  const Wake wake_;

  std::atomic<bool> canceled_{false};
  std::atomic<bool> fenced_{false};
  std::atomic<bool> needs_restart_{false};
  std::atomic<bool> has_begun_{false};
  std::atomic<bool> bootstrapping_{false};
  std::atomic<bool> prepared_{false};
  bool ended_ = false;
  bool has_saved_cache_ = false;
  Phases phases_;

  PrimaryLock primary_lock_{spec_.primary_lock_fd};
  LocalFiles files_{spec_};
  ReadServices read_services_{spec_};
  WarmStart warm_start_{spec_};
  std::unique_ptr<WalRole> role_;
};

}  // namespace helium::agent
