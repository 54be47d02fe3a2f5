#include "compute/vfs/cache/relation_resolver.h"

#include <numeric>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"

namespace helium::vfs {
namespace {

// One job creates the files of at most this many relations, so that the worker can serve new requests in between.
constexpr int kRelationsPerJob = 64;

uint64_t database_id(const EntryKey& key) { return uint64_t{key.spcnode} << 32 | key.dbnode; }
uint32_t init_blocks(const ForkSizes& sizes) { return sizes[static_cast<size_t>(pg::Fork::kInit)].value_or(0); }

}  // namespace

template <typename Response>
std::function<void(Response)> RelationResolver::post_response_to(std::function<void(Response)> next) {
  ++outstanding_;
  return [this, next](Response response) {
    post_([next, result = std::move(response)]() mutable { next(std::move(result)); });
    --outstanding_;
  };
}

void RelationResolver::make_known(const Waiter& waiter, const Arena::KeyedEntry& target) {
  {
    const MutexLock lock(mutex_);
    const auto [position, is_first] = waiters_.try_emplace(target.ref);
    position->second.push_back(waiter);
    if (!is_first) return;
  }
  const Done done = [this, target](const Status& outcome) { reply_to_waiters(target, outcome); };
  if (target.key.kind == EntryKind::kRelation)
    resolve(target, done);
  else
    list_database(target.key, done);
}

void RelationResolver::reply_to_waiters(const Arena::KeyedEntry& target, const Status& outcome) {
  if (!outcome && outcome.error().code != ErrorCode::kCanceled) {
    ++errors_;
    log::warn("could not look up relations in storage",
              {{"database", target.key.dbnode}, {"relation", target.key.relnode}, {"error", outcome.error()}});
  }
  MutexLock lock(mutex_);
  const auto waiting = waiters_.extract(target.ref);
  lock.unlock();
  for (const Waiter& waiter : waiting.mapped())
    mailboxes_.reply(waiter, outcome ? 0 : Mailboxes::errno_of(outcome.error()));
  if (target.key.kind == EntryKind::kRelation && outcome) maybe_list_database(target.key);
}

// --- Relations ---

// Returns whether the relation has been looked up in storage. The database is checked second, because the relation's
// entry is freed when the whole database has been listed, which may happen between the two checks.
bool RelationResolver::is_known(const EntryKey& relation) const {
  return (arena_.flags_of(relation) & kFlagResolved) != 0 || arena_.is_database_known(relation);
}

void RelationResolver::resolve(const Arena::KeyedEntry& relation, const Done& done) {
  if (const std::optional<ForkSizes> sizes = sizes_from_listing(relation.key))
    return make_relation_known(relation, *sizes, done);
  ++rel_infos_;
  source_->request_rel_info(relation.key.spcnode, relation.key.dbnode, relation.key.relnode, Lsn(),
                            post_response_to<Result<ForkSizes>>([this, relation, done](const Result<ForkSizes>& sizes) {
                              if (sizes)
                                make_relation_known(relation, *sizes, done);
                              else
                                done(fail(sizes.error()));
                            }));
}

std::optional<ForkSizes> RelationResolver::sizes_from_listing(const EntryKey& relation) {
  // The relation's files are already in the arena, so the caller will ignore the returned sizes.
  if (is_known(relation)) return ForkSizes{};
  const MutexLock lock(mutex_);
  DatabaseState& state = databases_[database_id(relation)];
  ++state.lookups;
  if (!state.listing) return std::nullopt;
  const auto known = state.listing->find(relation.relnode);
  return known == state.listing->end() ? ForkSizes{} : known->second;
}

void RelationResolver::make_relation_known(const Arena::KeyedEntry& relation, const ForkSizes& sizes,
                                           const Done& done) {
  if (init_blocks(sizes) == 0) return done(files_.make_relation_known(relation, sizes, {}));
  const pg::RelTag init{relation.key.spcnode, relation.key.dbnode, relation.key.relnode, pg::Fork::kInit};
  std::vector<uint32_t> blknos(init_blocks(sizes));
  std::iota(blknos.begin(), blknos.end(), 0);
  const auto on_pages = post_response_to<PagesByBlock>([this, relation, sizes, init, done](PagesByBlock pages) {
    Bytes fork;
    for (auto& [blkno, page] : pages) {
      if (page) {
        fork.insert(fork.end(), page->begin(), page->end());
      } else if (!is_known(relation.key)) {
        // A page of the init fork could not be fetched. That is ignored if another lookup has made the relation known
        // meanwhile, because PostgreSQL may have dropped the relation since.
        return accept_if_dropped(relation, std::move(page).error().context("init fork " + pg::to_string(init)), done);
      }
    }
    done(files_.make_relation_known(relation, sizes, fork));
  });
  collect_pages(*source_, init, blknos, Lsn(), Priority::kAwaited, on_pages);
}

// PostgreSQL commits the drop of a relation before it touches the files, so storage may have dropped the init fork
// since it reported the sizes. If storage confirms that, the relation becomes known as one without files.
void RelationResolver::accept_if_dropped(const Arena::KeyedEntry& relation, const Error& error, const Done& done) {
  if (error.code != ErrorCode::kNotFound) return done(fail(error));
  ++rel_infos_;
  source_->request_rel_info(
      relation.key.spcnode, relation.key.dbnode, relation.key.relnode, Lsn(),
      post_response_to<Result<ForkSizes>>([this, relation, error, done](const Result<ForkSizes>& sizes) {
        if (!sizes)
          done(fail(sizes.error()));
        else if (*sizes != ForkSizes{})
          done(fail(error));
        else
          done(files_.make_relation_known(relation, {}, {}));
      }));
}

// --- Databases ---

void RelationResolver::list_database(const EntryKey& database, const Done& done) {
  if (arena_.is_database_known(database)) return done({});
  request_listing(database, [this, database, done](const Result<Listing>& listing) {
    if (listing)
      make_remaining_known(database, *listing, (*listing)->begin(), done);
    else
      done(fail(listing.error()));
  });
}

// Reduces the requests to storage for a database whose relations are being looked up one by one, in two steps. First,
// after a few lookups, it fetches the list of all relations of the database, which serves further lookups. Second, when
// there have been more lookups than the list has relations (many are then for new relations), it creates the files of
// all listed relations, which costs about as much as the lookups so far. Afterwards the database needs no more lookups,
// and no arena entries that record them.
void RelationResolver::maybe_list_database(const EntryKey& relation) {
  const EntryKey database = database_key(relation.spcnode, relation.dbnode);
  const uint64_t id = database_id(relation);
  Listing known;
  {
    const MutexLock lock(mutex_);
    DatabaseState& state = databases_[id];
    if (state.lookups < state.next_step_at) return;
    // If the request or job started below fails, it is tried again when the number of lookups has doubled.
    state.next_step_at = state.lookups * 2;
    known = state.listing;
  }
  if (known) {
    return make_remaining_known(database, known, known->begin(), [this, id](const Status& outcome) {
      const MutexLock lock(mutex_);
      if (outcome) databases_.erase(id);
    });
  }
  request_listing(database, [this, id](const Result<Listing>& listing) {
    if (!listing) return;
    const MutexLock lock(mutex_);
    databases_[id].next_step_at = (*listing)->size() + 1;
    databases_[id].listing = *listing;
  });
}

void RelationResolver::request_listing(const EntryKey& database, const std::function<void(Result<Listing>)>& done) {
  source_->request_rels(database.spcnode, database.dbnode,
                        post_response_to<Result<RelSizes>>([this, done](const Result<RelSizes>& rels) {
                          if (!rels) return done(fail(rels.error()));
                          Relations relations;
                          for (const auto& [rel, nblocks] : *rels)
                            relations[rel.relnode][static_cast<size_t>(rel.forknum)] = nblocks;
                          done(std::make_shared<const Relations>(std::move(relations)));
                          ++listings_;
                        }));
}

void RelationResolver::make_remaining_known(const EntryKey& database, const Listing& listing,
                                            Relations::const_iterator next, const Done& done) {
  for (int made = 0; next != listing->end(); ++next, ++made) {
    if (made == kRelationsPerJob) return post_([=, this] { make_remaining_known(database, listing, next, done); });
    const EntryKey key = relation_key(database.spcnode, database.dbnode, next->first);
    if (is_known(key)) continue;
    const Arena::KeyedEntry relation{arena_.find_or_add(key), key};
    if (!relation.ref) return done(fail(ErrorCode::kNoSpace, "the cache's shared memory is full"));
    if (init_blocks(next->second) != 0) {
      return make_relation_known(relation, next->second, [=, this](const Status& outcome) {
        if (outcome)
          make_remaining_known(database, listing, std::next(next), done);
        else
          done(outcome);
      });
    }
    if (const Status known = files_.make_relation_known(relation, next->second, {}); !known) return done(known);
  }
  files_.mark_database_known(database);
  done({});
}

void RelationResolver::add_metrics(CacheMetrics& metrics) const {
  metrics.rel_infos = rel_infos_.load();
  metrics.list_rels = listings_.load();
  metrics.fetch_errors += errors_.load();
}

}  // namespace helium::vfs
