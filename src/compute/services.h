// Services: what serves PostgreSQL's reads in one life: the cache, the connections to the pageserver, and the source between them.
//
// make_cache(), connect() and start() are called in this order; cache(), client() and source() are there behind theirs.
// Ownership: owns the three. Errors: kCanceled after cancel(); those of the cache.
// Threads: the three steps on one, stop() behind them; the rest from any.

#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <vector>

#include "base/result.h"
#include "compute/endpoint_spec.h"
#include "compute/page_client.h"
#include "compute/pageserver_source.h"
#include "compute/storage_watch.h"
#include "compute/wal_role.h"
#include "vfs/cache_server.h"

namespace helium::compute {

class Services {
 public:
  explicit Services(const EndpointSpec& spec) : spec_(spec) {}

  Status make_cache();  // its folders are there, and empty
  // The callbacks are those of PageClient::Options.
  Status connect(const WalRole& role, std::function<void()> on_fenced, std::function<void(const Error&)> on_history_conflict);
  Status start(const wire::BootstrapReply& bootstrap, const WalRole& role);  // `role` outlives stop()

  vfs::CacheServer& cache() const { return *cache_; }
  PageClient& client() const { return *client_; }
  PageserverSource& source() const { return *source_; }
  std::vector<StorageWait> waits() const;  // after start()

  // As PageClient has them; at any time.
  void set_pageservers(const std::vector<HostPort>& pageservers);
  HostPort pageserver() const;

  void kill_postgres();  // every process of it is as good as dead afterwards
  void cancel();         // who waits for the pageserver gets kCanceled
  void stop();           // after cancel()

 private:
  const EndpointSpec& spec_;

  mutable std::mutex mutex_;  // guards what follows while it is made
  bool canceled_ = false;
  std::vector<HostPort> pageservers_ = spec_.pageservers;
  std::unique_ptr<vfs::CacheServer> cache_;
  std::shared_ptr<PageClient> client_, ahead_client_;
  std::unique_ptr<PageserverSource> source_;
};

}  // namespace helium::compute
