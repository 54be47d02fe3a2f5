// WalRole: what one life of a compute has to do with the timeline's WAL: where it starts, what it reads at, what it makes durable.
//
// ComputeLife calls claim(), bootstrap() and start() in this order, from the thread that prepares; the first that fails is the last.
// Ownership: what is passed by reference outlives stop().
// Errors: kCanceled after cancel(); kFenced, kNotFound, kInvalid: trying again does not help.
// Threads: as said at each group.

#pragma once

#include <chrono>
#include <functional>
#include <vector>

#include "base/lsn.h"
#include "base/result.h"
#include "compute/local_files.h"
#include "compute/page_client.h"
#include "compute/storage_watch.h"
#include "vfs/cache_server.h"

namespace helium::compute {

class WalRole {
 public:
  // How a role ends its life; from any thread. PostgreSQL is as good as dead when they return.
  struct Events {
    std::function<void(uint64_t newer_term)> on_fenced;  // for good
    std::function<void()> on_damaged;                    // and a new life begins
    std::function<bool()> is_fenced;                     // by whomever
  };

  virtual ~WalRole() = default;

  // --- the thread that prepares
  // Gets the right to run on the timeline.
  virtual Status claim() = 0;
  // The timeline where this life starts.
  virtual Result<wire::BootstrapReply> bootstrap(PageClient& client) = 0;
  // Where PostgreSQL's recovery begins; none: it writes.
  virtual std::optional<RecoveryStart> recovery() const { return std::nullopt; }
  // The data directory is written and the cache answers; PostgreSQL comes next.
  virtual Status start(const LocalFiles& files, vfs::CacheServer& cache, PageClient& client) = 0;

  // --- any thread, at any time
  virtual void cancel() = 0;  // those above return soon
  virtual uint64_t term() const { return 0; }
  virtual TermHistory term_history() const { return {}; }  // with which a primary was elected; after claim()
  virtual Lsn start_lsn() const = 0;
  virtual Lsn read_lsn() const = 0;  // what pages are read at; it never falls
  // Storage's name for a position of PostgreSQL: a synthetic checkpoint that was not shipped does not count.
  virtual Lsn in_storage(Lsn local_lsn) const { return local_lsn; }
  // False while PostgreSQL may write blocks that storage does not have any more: none of them may leave the cache then.
  virtual bool writes_are_stored() const { return true; }
  // For which answers it waits at this moment, pages apart.
  virtual std::vector<StorageWait> waits() const = 0;

  // --- the main thread, after start()
  virtual void look_after(std::chrono::steady_clock::time_point) {}  // about once a second
  virtual bool is_ready() { return true; }  // asked from when PostgreSQL takes connections, until it is
  virtual void on_ready() {}
  virtual void on_stop_asked() {}
  virtual void on_stopped() {}  // PostgreSQL has exited, as it was asked to
  // Afterwards: the state of the timeline that the cache is known to be of.
  virtual std::optional<vfs::CacheSeal> seal() const { return std::nullopt; }

  // --- the main thread, at any time after cancel()
  virtual void stop() = 0;  // ends its threads
};

// The timeline at exactly `lsn`. `wal_source`: a safekeeper that has WAL up to there, or empty.
Result<wire::BootstrapReply> ask_for_bootstrap(PageClient& client, const EndpointSpec& spec, Lsn lsn, std::string wal_source);

}  // namespace helium::compute
