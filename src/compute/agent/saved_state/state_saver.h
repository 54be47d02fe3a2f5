// StateSaver writes to a primary's WAL the state that PostgreSQL neither logs nor guarantees to be durable
// (docs/reference/saved-state.md):
//
//   within a second    the archiver's position, WAL summaries, a marker that a branch owns its subscriptions,
//                      and a marker that cloud_admin has a password
//   every 10 minutes   the list of hot blocks
//   every 15 minutes   statistics and free space maps
//   at a clean stop    the remaining changes to all of these, and the value of cache_token()
//
// Ownership: the constructor's arguments must stay valid until after stop().
// Errors: a failed attempt is logged, and the next one saves what it missed.
// Threads: it runs its own thread. start() is called before that thread exists, and the other methods from the main
// thread.

#pragma once

#include <condition_variable>
#include <mutex>
#include <set>
#include <thread>

#include "compute/agent/postgres/free_space_maps.h"
#include "compute/agent/postgres/local_files.h"
#include "compute/agent/wal/wal_summaries.h"
#include "compute/agent/postgres/pg_connection.h"

namespace helium::agent {

class StateSaver {
 public:
  StateSaver(const EndpointSpec& spec, const LocalFiles& files, vfs::CacheServer& cache, OldWal& old_wal)
      : spec_(spec), files_(files), cache_(cache), old_wal_(old_wal) {}

  // Converts the state restored from storage into the files that PostgreSQL expects. Call it before PostgreSQL starts.
  Status start(PageClient& client, Lsn start_lsn);
  // Returns true once clients may be let in. Before that, the thread makes one attempt to disable inherited
  // subscriptions, set cloud_admin's password, apply the owner's rights and save pending state. Call it repeatedly once
  // PostgreSQL accepts connections. The first call starts the thread.
  bool is_ready();
  // Returns the error of a failed adoption (adoption/adoption.h). is_ready() then never returns true.
  Status adoption_status();
  // Stops the thread. Call it after PostgreSQL has exited.
  void stop();
  // Returns the state to save at a clean stop, as the main data of logical message records that the caller appends to
  // WAL. Call it after stop().
  std::vector<Bytes> shutdown_messages(Lsn end_of_wal);
  // Returns the random number that is stored both in WAL and in the saved cache, to show that they belong together.
  uint64_t cache_token() const { return cache_token_; }
  // Returns the session that the start has used, if any, so that the first login needs no further one for the agent.
  // Any thread may call it.
  std::optional<PgConnection> take_connection();

 private:
  void run(const std::stop_token& stop);
  Status adopt(const std::stop_token& stop);
  bool may_lack_password() const;
  Status update_owner_rights();
  FileChanges pending_changes() const;
  FileChanges hot_blocks() const;
  Status write_to_wal(const FileChanges& changes, const std::stop_token& stop);
  Status save_statistics(const std::stop_token& stop);
  Status save_maps(const std::stop_token& stop);

  const EndpointSpec& spec_;
  const LocalFiles& files_;
  vfs::CacheServer& cache_;
  OldWal& old_wal_;

  bool awaits_owner_rights_ = spec_.owner_rights.applies_at_start;
  bool awaits_adoption_ = files_.needs_adoption();
  bool holds_subscriptions_ = false;
  // True until the WAL records that this branch has disabled the subscriptions inherited from its parent.
  bool inherits_subscriptions_ = false;
  // True if the WAL records that cloud_admin has a password. Later starts then need not query PostgreSQL to check that.
  bool saved_password_marker_ = files_.requirements().admin_has_password;
  bool has_password_ = saved_password_marker_ && !awaits_adoption_;
  std::optional<Lsn> saved_archive_lsn_;
  std::set<std::string> saved_statistics_;
  WalSummaries summaries_{kPgdata};
  FreeSpaceMaps maps_;
  Bytes saved_hot_blocks_ = files_.requirements().hot_blocks;
  const uint64_t cache_token_ = random_u64() | 1;  // Never 0, which means no token.

  bool has_served_ = false;  // PostgreSQL has accepted connections.
  std::atomic<bool> ready_{false};
  Mutex mutex_;
  std::optional<PgConnection> connection_ GUARDED_BY(mutex_);
  Status adoption_status_ GUARDED_BY(mutex_);
  std::jthread thread_;
};

}  // namespace helium::agent
