// ComputeLife: everything that one life of a compute needs, from winning a term to the death of its last process.
//
// prepare() makes what is local and may fail, elects, bootstraps at the agreed end of WAL (X), writes the data directory,
// ships the synthetic checkpoint as the first WAL of the term, and starts the file layer. The caller then spawns postgres with command() from the main
// thread. end() undoes all of it. After a crash, a life is never repaired: a new one begins.
//
// Ownership: owns the proposer, the page client, the cache and the threads between them; shared with HTTP handlers,
// which may still hold it after end().
// Errors: prepare(): kCanceled after cancel(); kFenced, kNotFound, kInvalid: definite, trying again does not help;
//   others may be tried again.
// Threads: prepare() on one thread, cancel(), fenced() and the getters from any, end() on the main thread.

#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/lsn.h"
#include "base/result.h"
#include "compute/bootstrap_files.h"
#include "compute/data_directory.h"
#include "compute/endpoint_spec.h"
#include "compute/kept_settings.h"
#include "compute/page_client.h"
#include "compute/pageserver_source.h"
#include "compute/postgres_process.h"
#include "compute/storage_watch.h"
#include "compute/wal_shipper.h"
#include "compute/wal_throttle.h"
#include "vfs/cache_server.h"
#include "walclient/wal_proposer.h"

namespace helium::compute {

class ComputeLife {
 public:
  // The main loop's bell: something happened that it must look at (fenced, damaged). From any thread, quick.
  using Wake = std::function<void()>;

  // What a life leaves to the next one.
  struct Heritage {
    std::vector<walclient::Safekeeper> wal_service;  // where the safekeepers are; empty: as the spec says
    // A life after one that was elected never takes the timeline back from a compute that came meanwhile: prepare()
    // says kFenced.
    walclient::EarlierTerms terms;
  };
  ComputeLife(const EndpointSpec& spec, Heritage heritage, Wake wake);
  ~ComputeLife();
  ComputeLife(const ComputeLife&) = delete;
  ComputeLife& operator=(const ComputeLife&) = delete;

  Status prepare();
  void cancel();  // prepare() returns soon

  // As PageClient has them; at any time, from any thread.
  void set_pageservers(const std::vector<HostPort>& pageservers);
  HostPort pageserver() const;

  // After prepare(); the descriptors stay open until end().
  PostgresCommand command(const std::string& program, int library_fd, int log_fd);

  bool fenced() const { return fenced_.load(); }
  bool damaged() const { return damaged_.load(); }  // PostgreSQL is killed, and a new life must begin
  // From the main thread, about once a second: ends a life whose term is not followed any more, and nobody else's is.
  void look_after_commits(std::chrono::steady_clock::time_point now);
  bool interception_proven() const { return cache_ && cache_->interception_proven(); }

  // How long prepare() took, for the log.
  struct Phases {
    double elected_ms = 0;       // since prepare() began
    double bootstrapped_ms = 0;  // the pageserver's answer was there
    double prepared_ms = 0;
  };
  const Phases& phases() const { return phases_; }  // after prepare()
  // The WAL that prepare() fetches for replication slots at this moment; `all` 0: none.
  struct OldWalProgress {
    uint64_t done = 0;
    uint64_t all = 0;
  };
  OldWalProgress old_wal_progress() const { return {old_wal_done_.load(), old_wal_all_.load()}; }

  // What ALTER SYSTEM had set and this life runs with, or had to leave out. After prepare().
  const KeptSettings& kept_settings() const { return kept_; }

  // After PostgreSQL has exited cleanly: what no SQL could carry any more (statistics, the last state of slots, where
  // sequences really are) goes into WAL behind the shutdown checkpoint. Waits a few seconds for the quorum; what fails is logged.
  void keep_last_files();
  // Every PostgreSQL process is as good as dead afterwards; any thread.
  void kill_postgres();
  // Kills what is left, stops all threads; WAL that is not committed by then may or may not be.
  void end();

  uint64_t term() const { return term_.load(); }
  Lsn start_lsn() const { return Lsn(start_lsn_.load()); }
  Lsn shipped_lsn() const;
  Lsn commit_lsn() const;
  std::vector<walclient::WalProposer::SafekeeperState> safekeepers() const;
  // For which answers of storage it waits at this moment.
  std::vector<StorageWait> waits() const;
  // As the members told last; before that, as it was inherited.
  Heritage heritage() const;

  // For verification and metrics; null before prepare() has succeeded.
  vfs::CacheServer* cache() const { return prepared_ ? cache_.get() : nullptr; }
  PageserverSource* source() const { return prepared_ ? source_.get() : nullptr; }
  PageClient* page_client() const { return prepared_ ? client_.get() : nullptr; }
  WalThrottle* throttle() const { return prepared_ ? throttle_.get() : nullptr; }
  walclient::WalProposer* proposer() const { return prepared_ ? proposer_.get() : nullptr; }

 private:
  Status make_local_side();
  Result<walclient::WalProposer::Elected> elect();
  Result<wire::BootstrapReply> bootstrap(const walclient::WalProposer::Elected& elected);
  Status make_tablespaces(const wire::BootstrapReply& bootstrap);
  Status make_local_files(const wire::BootstrapReply& bootstrap);
  Result<FileNeeds> fetch_files(Lsn lsn);
  void fetch_wal_for_slots(Lsn from, Lsn start);
  void note_old_wal(uint64_t done, uint64_t all);
  Status start_services(const wire::BootstrapReply& bootstrap);
  void on_fenced(uint64_t newer_term);
  void on_damaged();
  std::string whom_the_quorum_lacks(std::optional<Lsn> upto) const;
  bool canceled() const { return canceled_.load(); }

  const EndpointSpec spec_;
  const Wake wake_;

  std::atomic<bool> canceled_{false};
  std::atomic<bool> fenced_{false};
  std::atomic<bool> damaged_{false};
  std::atomic<bool> prepared_{false};
  enum class Phase : uint8_t { kLocal, kElection, kBootstrap };
  std::atomic<Phase> phase_{Phase::kLocal};  // what prepare() waits for
  std::atomic<uint64_t> term_{0};
  std::atomic<uint64_t> start_lsn_{0};
  std::atomic<uint64_t> old_wal_done_{0}, old_wal_all_{0};
  std::chrono::steady_clock::time_point old_wal_logged_;  // prepare()'s thread
  bool ended_ = false;
  Lsn abandoned_at_;  // what was committed then; the main thread's, as the next one
  std::chrono::steady_clock::time_point abandoned_since_;

  Phases phases_;
  KeptSettings kept_;
  HostPort donor_;  // surely has committed all WAL before the start
  pg::SyntheticCheckpoint checkpoint_;
  PgSettings settings_;
  Fd pgdata_;
  Fd hba_;  // the endpoint's pg_hba.conf

  mutable std::mutex mutex_;  // guards what follows while prepare() makes it
  Heritage heritage_;  // before the present proposer
  std::unique_ptr<vfs::CacheServer> cache_;
  std::shared_ptr<walclient::WalProposer> proposer_;
  std::vector<HostPort> pageservers_ = spec_.pageservers;
  std::shared_ptr<PageClient> client_;
  std::unique_ptr<PageserverSource> source_;
  std::unique_ptr<WalThrottle> throttle_;
  std::unique_ptr<WalShipper> shipper_;
  std::atomic<WalShipper*> shipping_{nullptr};  // for on_commit, which must not wait for mutex_
};

}  // namespace helium::compute
