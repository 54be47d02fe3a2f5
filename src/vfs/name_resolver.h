// NameResolver: makes relations and databases known: which files storage has of them, and how long they are.
//
// Questions for one thing at one time are merged. Nothing here waits for storage: an answer becomes a job for a worker.
// Ownership: what it is given outlives it; it must be idle when it ends. Jobs may be dropped at the end.
// Errors: become the waiter's errno, and are logged. Threads: any.

#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <unordered_map>
#include <vector>

#include "vfs/cache_files.h"
#include "vfs/mailboxes.h"

namespace helium::vfs {

class NameResolver {
 public:
  using Job = std::function<void()>;
  NameResolver(Arena arena, CacheFiles& files, Mailboxes& mail, std::function<void(Job)> post)
      : arena_(arena), files_(files), mail_(mail), post_(std::move(post)) {}
  void start(PageSource* source) { source_ = source; }
  bool is_idle() const { return owed_.load() == 0; }

  void make_known(const Waiter& waiter, const Arena::Named& what);  // a relation or a database
  void add_metrics(CacheMetrics& metrics) const;

 private:
  using Done = std::function<void(Status)>;
  using Relations = std::unordered_map<uint32_t, ForkSizes>;  // of one database, by relnode
  using Listing = std::shared_ptr<const Relations>;

  // What the source is to call once, so that a worker goes on with `next`.
  template <typename Answer>
  std::function<void(Answer)> then(std::function<void(Answer)> next);
  void answer_all(const Arena::Named& what, const Status& outcome);

  bool is_known(const EntryKey& relation) const;
  void resolve(const Arena::Named& relation, const Done& done);
  std::optional<ForkSizes> learnt_sizes(const EntryKey& relation);
  void make_relation_known(const Arena::Named& relation, const ForkSizes& sizes, const Done& done);
  void accept_if_dropped(const Arena::Named& relation, const Error& error, const Done& done);

  void list(const EntryKey& database, const Done& done);
  void learn_database(const EntryKey& relation);  // once it is worth it
  void ask_for_listing(const EntryKey& database, const std::function<void(Result<Listing>)>& done);
  void make_rest_known(const EntryKey& database, const Listing& listing, Relations::const_iterator next, const Done& done);

  const Arena arena_;
  CacheFiles& files_;
  Mailboxes& mail_;
  const std::function<void(Job)> post_;
  PageSource* source_ = nullptr;
  std::atomic<size_t> owed_ = 0;  // answers of the source
  std::atomic<uint64_t> rel_infos_ = 0, listings_ = 0, errors_ = 0;

  // Storage's relations of a database, asked for when somebody works in it: spares a question per relation. It
  // does not age: what storage has of a relation nobody touched here is what it had at the start.
  struct Learnt {
    size_t questions = 0;
    size_t next_at = 8;  // so many questions are worth the next step: the list, then that all of it is known
    Listing listing;
  };
  std::mutex mutex_;  // guards what follows
  std::map<EntryRef, std::vector<Waiter>> waiters_;
  std::unordered_map<uint64_t, Learnt> learnt_;  // by spcnode << 32 | dbnode
};

}  // namespace helium::vfs
