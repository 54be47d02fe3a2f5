// RelationResolver looks up relations and databases in storage, and records their files and file sizes in the arena. A
// relation or database is called *known* once that is done.
//
// Concurrent requests for the same relation or database are merged. No method waits for storage. Instead, each response
// from storage is posted as a job for a worker.
//
// Ownership: The objects passed in must outlive it. It must be idle when it is destroyed. Jobs may be dropped at
// shutdown.
// Errors: An error is logged and becomes the waiter's errno.
// Threads: Thread-safe.

#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <unordered_map>
#include <vector>

#include "common/base/threads/mutex.h"
#include "compute/vfs/cache/cache_files.h"
#include "compute/vfs/cache/mailboxes.h"

namespace helium::vfs {

class RelationResolver {
 public:
  using Job = std::function<void()>;
  RelationResolver(Arena arena, CacheFiles& files, Mailboxes& mailboxes, std::function<void(Job)> post)
      : arena_(arena), files_(files), mailboxes_(mailboxes), post_(std::move(post)) {}
  void start(PageSource* source) { source_ = source; }
  bool is_idle() const { return outstanding_.load() == 0; }

  // Looks up the relation or database in storage, and replies to the waiter when its files are in the arena.
  void make_known(const Waiter& waiter, const Arena::KeyedEntry& target);  // `target` is a relation or a database.
  void add_metrics(CacheMetrics& metrics) const;

 private:
  using Done = std::function<void(Status)>;
  using Relations = std::unordered_map<uint32_t, ForkSizes>;  // The relations of one database, by relnode.
  using Listing = std::shared_ptr<const Relations>;

  // Returns a response callback for the PageSource, which must call it exactly once. The callback posts a job that runs
  // `next` with the response on a worker thread.
  template <typename Response>
  std::function<void(Response)> post_response_to(std::function<void(Response)> next);
  void reply_to_waiters(const Arena::KeyedEntry& target, const Status& outcome);

  bool is_known(const EntryKey& relation) const;
  void resolve(const Arena::KeyedEntry& relation, const Done& done);
  std::optional<ForkSizes> sizes_from_listing(const EntryKey& relation);
  void make_relation_known(const Arena::KeyedEntry& relation, const ForkSizes& sizes, const Done& done);
  void accept_if_dropped(const Arena::KeyedEntry& relation, const Error& error, const Done& done);

  void list_database(const EntryKey& database, const Done& done);
  void maybe_list_database(const EntryKey& relation);  // Lists the database once it has had enough lookups.
  void request_listing(const EntryKey& database, const std::function<void(Result<Listing>)>& done);
  void make_remaining_known(const EntryKey& database, const Listing& listing, Relations::const_iterator next,
                            const Done& done);

  const Arena arena_;
  CacheFiles& files_;
  Mailboxes& mailboxes_;
  const std::function<void(Job)> post_;
  PageSource* source_ = nullptr;
  std::atomic<size_t> outstanding_ = 0;  // Requests that the PageSource has not responded to yet.
  std::atomic<uint64_t> rel_infos_ = 0, listings_ = 0, errors_ = 0;

  // Storage's list of the relations of a database. It is requested when the database is in use, and saves one request
  // per relation. It never becomes stale, because a relation that this compute has not touched is still as it was at
  // startup.
  struct DatabaseState {
    size_t lookups = 0;
    // The number of lookups at which to take the next step: first fetch the list, later create the files of all listed
    // relations.
    size_t next_step_at = 8;
    Listing listing;
  };
  Mutex mutex_;
  std::map<EntryRef, std::vector<Waiter>> waiters_ GUARDED_BY(mutex_);
  std::unordered_map<uint64_t, DatabaseState> databases_ GUARDED_BY(mutex_);  // Keyed by spcnode << 32 | dbnode.
};

}  // namespace helium::vfs
