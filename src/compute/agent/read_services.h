// ReadServices owns the parts that serve PostgreSQL's reads during one run: the cache, the pageserver connections, and
// the page source that links them.
//
// Call make_cache(), connect() and start() in this order. They make cache(), client() and source() valid, respectively.
// Errors: kCanceled after cancel(), and the cache's errors.
// Threads: the three steps run on one thread, and stop() runs after them. Any thread may call the other methods.

#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/endpoint_spec.h"
#include "compute/agent/pages/page_client.h"
#include "compute/agent/pages/pageserver_source.h"
#include "compute/agent/storage_watch.h"
#include "compute/agent/wal/wal_role.h"
#include "compute/vfs/cache_server.h"

namespace helium::agent {

class ReadServices {
 public:
  explicit ReadServices(const EndpointSpec& spec) : spec_(spec) {}

  Status make_cache();  // The cache's directories must exist and be empty.
  // The callbacks are those of PageClient::Options.
  Status connect(const WalRole& role, std::function<void()> on_fenced,
                 std::function<void(const Error&)> on_history_conflict);
  // `role` must stay valid until after stop().
  Status start(const wire::BootstrapReply& bootstrap, const WalRole& role);

  // cache() and client() need no lock, because each pointer is set once, before these methods may be called.
  vfs::CacheServer& cache() const NO_THREAD_SAFETY_ANALYSIS { return *cache_; }
  PageClient& client() const NO_THREAD_SAFETY_ANALYSIS { return *client_; }
  PageserverSource& source() const { return *source_; }
  // Returns the current waits for pages and for cache space. Call it after start().
  std::vector<StorageWait> waits() const;

  // Sets the routes (see PageClient). It may be called at any time.
  void set_routes(const ShardRoutes& routes);
  struct ShardStatus {
    HostPort pageserver;
    bool is_connected = false;
  };
  std::vector<ShardStatus> shards() const;  // by number
  struct AwaitedShard {
    uint32_t number = 0;
    HostPort pageserver;
  };
  AwaitedShard awaited_shard() const;  // Returns that of the oldest outstanding request, or else shard 0.

  void kill_postgres();  // Kills every PostgreSQL process. One that is missed kills itself at its next file access.
  void cancel();         // Fails outstanding pageserver requests with kCanceled.
  void stop();           // Stops the cache's threads. Call it after cancel().

 private:
  // These methods need no lock, because they are called only after the step that sets the pointer has returned.
  PageClient& prefetch_client() const NO_THREAD_SAFETY_ANALYSIS { return *prefetch_client_; }
  bool has_cache() const NO_THREAD_SAFETY_ANALYSIS { return cache_ != nullptr; }

  const EndpointSpec& spec_;

  mutable Mutex mutex_;
  bool canceled_ GUARDED_BY(mutex_) = false;
  ShardRoutes routes_ GUARDED_BY(mutex_) = spec_.shard_routes;
  std::unique_ptr<vfs::CacheServer> cache_ GUARDED_BY(mutex_);
  std::shared_ptr<PageClient> client_ GUARDED_BY(mutex_);
  std::shared_ptr<PageClient> prefetch_client_ GUARDED_BY(mutex_);
  std::unique_ptr<PageserverSource> source_;
};

}  // namespace helium::agent
