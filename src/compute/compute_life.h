// ComputeLife: one life of a compute, from its claim on the timeline to the death of its last process. It owns and routes:
//
//   WalRole     where it starts, what it reads at, what it makes durable
//   LocalFiles  the data directory and the settings
//   Services    the cache and its way to the pageserver
//   WarmStart   what it takes over of an earlier life's cache, and leaves to the next
//
// prepare() makes what is local and may fail, claims the timeline, bootstraps, writes the data directory and starts the file
// layer. The caller then spawns postgres with command() from the main thread. end() undoes all of it. After a crash, a life is
// never repaired: a new one begins.
//
// Ownership: shared with HTTP handlers, which may still hold it after end().
// Errors: prepare(): as WalRole.
// Threads: prepare() on one thread, cancel(), fenced() and the getters from any, end() on the main thread.

#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/result.h"
#include "compute/endpoint_spec.h"
#include "compute/local_files.h"
#include "compute/peers.h"
#include "compute/primary_lock.h"
#include "compute/primary_wal.h"
#include "compute/services.h"
#include "compute/warm_start.h"

namespace helium::compute {

class ComputeLife {
 public:
  // The main loop's bell: something happened that it must look at (fenced, damaged). From any thread, quick.
  using Wake = std::function<void()>;

  ComputeLife(const EndpointSpec& spec, Heritage heritage, Peers& peers, Wake wake);
  ~ComputeLife();
  ComputeLife(const ComputeLife&) = delete;
  ComputeLife& operator=(const ComputeLife&) = delete;

  Status prepare();
  void cancel();  // prepare() returns soon

  // As PageClient has them; at any time, from any thread.
  void set_pageservers(const std::vector<HostPort>& pageservers) { services_.set_pageservers(pageservers); }
  HostPort pageserver() const { return services_.pageserver(); }

  // As LocalFiles has them. The first is there early in prepare(), which rings the bell then; from any thread.
  std::optional<PostgresCommand> foreseen_command(const PostgresCommand& bare) const {
    return has_begun_ ? std::optional(files_.foreseen_command(bare, services_.cache())) : std::nullopt;
  }
  // After prepare().
  PostgresCommand command(const PostgresCommand& bare) const { return files_.command(bare, services_.cache()); }
  bool interception_proven() const { return services_.cache().interception_proven(); }
  const KeptSettings& kept_settings() const { return files_.kept_settings(); }
  const std::string& why_cold() const { return warm_.why_cold(); }
  void prewarm() { warm_.prewarm(files_.needs(), services_.cache()); }  // once, from the main thread
  // How long prepare() took, for the log.
  struct Phases {
    double elected_ms = 0;       // since prepare() began
    double bootstrapped_ms = 0;  // the pageserver's answer was there
    double prepared_ms = 0;
  };
  const Phases& phases() const { return phases_; }

  bool fenced() const { return fenced_.load(); }
  bool damaged() const { return damaged_.load(); }  // PostgreSQL is killed, and a new life must begin
  // For which answers of storage it waits at this moment.
  std::vector<StorageWait> waits() const;
  // After prepare(): a number that grows whenever storage commits WAL or returns a page.
  uint64_t storage_progress() const;
  Heritage heritage() const { return primary() != nullptr ? primary()->heritage() : Heritage(); }

  // From the main thread: about once a second; after PostgreSQL has exited as it was asked to.
  void look_after(std::chrono::steady_clock::time_point now);
  void on_stopped();
  // Every PostgreSQL process is as good as dead afterwards; any thread.
  void kill_postgres() { services_.kill_postgres(); }
  // Kills what is left, stops all threads. After a clean stop the cache is kept.
  void end();
  bool has_kept_cache() const { return has_kept_cache_; }  // after end()

  WalRole& role() const { return *role_; }
  PrimaryWal* primary() const { return dynamic_cast<PrimaryWal*>(role_.get()); }  // null in another role
  // For verification and metrics; null before prepare() has succeeded.
  vfs::CacheServer* cache() const { return prepared_ ? &services_.cache() : nullptr; }
  PageserverSource* source() const { return prepared_ ? &services_.source() : nullptr; }
  PageClient* page_client() const { return prepared_ ? &services_.client() : nullptr; }

 private:
  void on_fenced(uint64_t newer_term);
  void on_damaged();
  void on_history_conflict(const Error& error);

  const EndpointSpec spec_;
  const Wake wake_;

  std::atomic<bool> canceled_{false};
  std::atomic<bool> fenced_{false};
  std::atomic<bool> damaged_{false};
  std::atomic<bool> has_begun_{false};
  std::atomic<bool> bootstrapping_{false};
  std::atomic<bool> prepared_{false};
  bool ended_ = false;
  bool has_kept_cache_ = false;
  Phases phases_;

  PrimaryLock primary_lock_{spec_.primary_lock_fd};
  LocalFiles files_{spec_};
  Services services_{spec_};
  WarmStart warm_{spec_};
  std::unique_ptr<WalRole> role_;
};

}  // namespace helium::compute
