// RequestServer runs the worker threads that serve the mailbox requests of the PostgreSQL processes.
//
// It dispatches lookups to NameResolver, block reads to BlockFetcher, and requests for space to DiskRoom. No worker
// waits for storage.
//
// Ownership: The objects passed in, including the source, must outlive it.
// Errors: An error of the source becomes an errno value in the response.
// Threads: Call start() and stop() from one thread.

#pragma once

#include <atomic>
#include <deque>
#include <thread>
#include <vector>

#include "common/base/threads/mutex.h"
#include "compute/vfs/cache/block_fetcher.h"
#include "compute/vfs/eviction/disk_room.h"
#include "compute/vfs/cache/mailboxes.h"
#include "compute/vfs/cache/name_resolver.h"
#include "compute/vfs/cache/temporary_files.h"
#include "compute/vfs/shared/wal_request.h"

namespace helium::vfs {

class RequestServer {
 public:
  RequestServer(Arena arena, CacheFiles& files, DiskRoom& room, TemporaryFiles& temporary, int workers)
      : arena_(arena), files_(files), room_(room), temporary_(temporary), workers_(workers) {}
  ~RequestServer() { stop(); }

  void start(PageSource* source);
  void stop();
  void set_wal_handler(const WalRequestHandler* handler) { wal_handler_.store(handler); }
  void add_metrics(CacheMetrics& metrics) const;

 private:
  void work();
  void handle(const MailRequest& request);
  void take_hints();
  void post(NameResolver::Job job);
  bool run_job();  // Returns false if there is no job.

  const Arena arena_;
  CacheFiles& files_;
  DiskRoom& room_;
  TemporaryFiles& temporary_;
  const int workers_;
  Mailboxes mail_{arena_};
  NameResolver names_{arena_, files_, mail_, [this](NameResolver::Job job) { post(std::move(job)); }};
  BlockFetcher blocks_{arena_, files_, room_, mail_};
  std::atomic<const WalRequestHandler*> wal_handler_ = nullptr;
  std::vector<std::thread> threads_;
  std::atomic<bool> stopping_ = false;
  std::atomic<uint64_t> turns_ = 0;

  Mutex mutex_;
  std::deque<NameResolver::Job> jobs_ GUARDED_BY(mutex_);  // It has at most one job for each pending lookup.
};

}  // namespace helium::vfs
