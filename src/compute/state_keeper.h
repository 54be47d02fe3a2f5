// StateKeeper: puts into a primary's WAL what PostgreSQL neither logs nor promises to anybody (docs/kept_state.md):
//
//   within a second       how far the archiver is, WAL summaries, that a branch's subscriptions are its own, that cloud_admin has
//                         a password
//   each ten minutes      which blocks are hot
//   each quarter hour     statistics, free space maps
//   at a clean stop       what is left of all these, and the token of the cache's seal
//
// Ownership: what it is given outlives stop(). Errors: a turn that fails is logged, and the next one makes up for it.
// Threads: it has one; start() before, and the rest from the main thread.

#pragma once

#include <condition_variable>
#include <mutex>
#include <set>
#include <thread>

#include "compute/free_space_maps.h"
#include "compute/local_files.h"
#include "compute/wal_summaries.h"

namespace helium::compute {

class StateKeeper {
 public:
  StateKeeper(const EndpointSpec& spec, const LocalFiles& files, vfs::CacheServer& cache, OldWal& old_wal)
      : spec_(spec), files_(files), cache_(cache), old_wal_(old_wal) {}

  // Before PostgreSQL runs: makes of what storage had what PostgreSQL looks for.
  Status start(PageClient& client, Lsn start_lsn);
  // Again and again once PostgreSQL takes connections, until true: what must come before the first user is done, or given up.
  bool is_ready();
  // After PostgreSQL has exited.
  void stop();
  // After stop(): main data of logical messages.
  std::vector<Bytes> last_messages(Lsn end_of_wal);
  uint64_t cache_token() const { return cache_token_; }

 private:
  void run(const std::stop_token& stop);
  bool may_lack_password() const;
  FileChanges news() const;
  FileChanges hot_blocks() const;
  Status tell(const FileChanges& changes, const std::stop_token& stop);
  Status save_statistics(const std::stop_token& stop);
  Status save_maps(const std::stop_token& stop);

  const EndpointSpec& spec_;
  const LocalFiles& files_;
  vfs::CacheServer& cache_;
  OldWal& old_wal_;

  bool holds_subscriptions_ = false;
  bool inherits_subscriptions_ = false;  // as far as WAL says
  bool told_password_ = files_.needs().admin_has_password;  // then no start needs a session to look
  bool has_password_ = told_password_;
  std::optional<Lsn> told_archive_lsn_;
  std::set<std::string> told_statistics_;
  WalSummaries summaries_{kPgdata};
  FreeSpaceMaps maps_;
  Bytes told_hot_blocks_ = files_.needs().hot_blocks;
  const uint64_t cache_token_ = random_u64() | 1;  // 0: none

  bool has_served_ = false;  // PostgreSQL has taken connections
  std::atomic<bool> ready_{false};
  std::jthread thread_;
};

}  // namespace helium::compute
