// RequestServer runs the worker threads that serve the mailbox requests of the PostgreSQL processes.
//
// It dispatches lookups to RelationResolver, block reads to BlockFetcher, and requests for space to DiskSpaceManager.
// No worker waits for storage.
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
#include "compute/vfs/eviction/disk_space_manager.h"
#include "compute/vfs/cache/mailboxes.h"
#include "compute/vfs/cache/relation_resolver.h"
#include "compute/vfs/cache/temporary_files.h"
#include "compute/vfs/shared/wal_request.h"

namespace helium::vfs {

class RequestServer {
 public:
  RequestServer(Arena arena, CacheFiles& files, DiskSpaceManager& disk_space, ScanEviction& scans,
                TemporaryFiles& temporary, int workers)
      : arena_(arena),
        files_(files),
        disk_space_(disk_space),
        scans_(scans),
        temporary_files_(temporary),
        workers_(workers) {}
  ~RequestServer() { stop(); }

  void start(PageSource* source);
  void stop();
  void set_wal_handler(const WalRequestHandler* handler) { wal_handler_.store(handler); }
  void add_metrics(CacheMetrics& metrics) const;

 private:
  void run_worker(bool is_first);
  void handle(const MailRequest& request);
  void dispatch_hints();
  void post(RelationResolver::Job job);
  bool run_job();  // Returns false if there is no job.

  const Arena arena_;
  CacheFiles& files_;
  DiskSpaceManager& disk_space_;
  ScanEviction& scans_;
  TemporaryFiles& temporary_files_;
  const int workers_;
  Mailboxes mailboxes_{arena_};
  RelationResolver resolver_{arena_, files_, mailboxes_, [this](RelationResolver::Job job) { post(std::move(job)); }};
  BlockFetcher fetcher_{arena_, files_, disk_space_, scans_, mailboxes_};
  std::atomic<const WalRequestHandler*> wal_handler_ = nullptr;
  std::vector<std::thread> threads_;
  std::atomic<bool> stopping_ = false;
  std::atomic<uint64_t> iterations_ = 0;

  Mutex mutex_;
  std::deque<RelationResolver::Job> jobs_ GUARDED_BY(mutex_);  // It has at most one job for each pending lookup.
};

}  // namespace helium::vfs
