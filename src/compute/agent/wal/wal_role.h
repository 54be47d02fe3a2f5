// WalRole defines how one run of a compute uses the timeline's WAL: where it starts, at which LSN it reads pages, and
// what it makes durable.
//
// ComputeRun calls claim(), bootstrap() and start() in this order from the thread that prepares the run, and stops at
// the first error.
// Ownership: arguments passed by reference must stay valid until after stop().
// Errors: kCanceled after cancel(). kFenced, kNotFound and kInvalid are not retryable.
// Threads: stated above each group of methods.

#pragma once

#include <chrono>
#include <functional>
#include <vector>

#include "common/base/lsn.h"
#include "common/base/result.h"
#include "compute/agent/postgres/local_files.h"
#include "compute/agent/pages/page_client.h"
#include "compute/agent/storage_watch.h"
#include "compute/vfs/cache_server.h"

namespace helium::agent {

class WalRole {
 public:
  // Callbacks through which a role ends its run. Any thread may call them. When on_fenced or on_restart_needed returns,
  // PostgreSQL can do no further work.
  struct Events {
    std::function<void(uint64_t newer_term)> on_fenced;  // Ends the compute permanently.
    std::function<void()> on_restart_needed;             // Ends this run, and a new one starts.
    std::function<bool()> is_fenced;                     // True if any component has reported fencing.
  };

  virtual ~WalRole() = default;

  // --- Called from the thread that prepares the run
  // Acquires the right to run on the timeline. A primary wins an election, a static endpoint leases its LSN, and a
  // standby only waits until a safekeeper responds.
  virtual Status claim() = 0;
  // Fetches the timeline's state at this run's start LSN.
  virtual Result<wire::BootstrapReply> bootstrap(PageClient& client) = 0;
  // Returns where PostgreSQL's recovery begins, or nullopt for a primary.
  virtual std::optional<RecoveryStart> recovery() const { return std::nullopt; }
  // Starts the role's work. The data directory is written and the cache is serving, but PostgreSQL has not started yet.
  virtual Status start(const LocalFiles& files, vfs::CacheServer& cache, PageClient& client) = 0;

  // --- Callable from any thread at any time
  virtual void cancel() = 0;  // Makes claim(), bootstrap() and start() return soon.
  virtual uint64_t term() const { return 0; }
  // Returns the term history (the LSN at which each term begins) with which a primary was elected. It is empty for
  // other roles. Valid after claim().
  virtual TermHistory term_history() const { return {}; }
  virtual Lsn start_lsn() const = 0;
  virtual Lsn read_lsn() const = 0;  // The LSN at which pages are read. It never decreases.
  // Converts an LSN of the local PostgreSQL to the matching LSN in storage. They differ on a read-only compute whose
  // local WAL has a checkpoint record that the agent built and never sent to storage.
  virtual Lsn to_storage_lsn(Lsn local_lsn) const { return local_lsn; }
  // Returns false while PostgreSQL may write blocks that storage no longer has, as when a standby replays WAL for a
  // relation that was dropped before its start LSN. No written block may be evicted during that time.
  virtual bool writes_are_stored() const { return true; }
  // Describes what the role is currently waiting for from storage. Page reads are not included.
  virtual std::vector<StorageWait> waits() const = 0;

  // --- Called from the main thread, after start()
  virtual void run_periodic_checks(std::chrono::steady_clock::time_point) {}  // Called about once a second.
  virtual bool is_ready() { return true; }  // Polled once PostgreSQL accepts connections, until it returns true.
  virtual void on_ready() {}
  virtual void on_stop_requested() {}
  virtual void on_stopped() {}  // Called after PostgreSQL has exited on request.
  // Returns the timeline and LSN that the local block cache is known to match, so that the next run can check whether
  // it may reuse the cache. Valid after on_stopped().
  virtual std::optional<vfs::CacheSeal> seal() const { return std::nullopt; }

  // --- Called from the main thread, at any time after cancel()
  virtual void stop() = 0;  // Stops the role's threads.
};

// Fetches the timeline's state at exactly `lsn`. `wal_source` is the address of a safekeeper that has WAL up to there,
// or is empty.
Result<wire::BootstrapReply> request_bootstrap(PageClient& client, const EndpointSpec& spec, Lsn lsn,
                                               std::string wal_source);

}  // namespace helium::agent
