#include "compute/pageserver_source.h"

#include <algorithm>

#include "pg/wal_position.h"

namespace helium::compute {
namespace {

// What a new connection and a first simple query read, by the relfilenodes that initdb gives (they are the oids; a
// catalog that was rewritten since just starts cold). The big ones that neither touches (pg_proc, pg_depend,
// pg_description, …) would only take the pageserver's and PostgreSQL's time from the start.
// Source: PostgreSQL 15 catalog headers; seen with a cold cache after "SELECT 1".
constexpr uint32_t kHotSharedCatalogs[] = {
    1260, 2676, 2677,              // pg_authid
    1261, 2694, 2695,              // pg_auth_members
    1262, 2671, 2672,              // pg_database
    2964, 2965,                    // pg_db_role_setting
};
constexpr uint32_t kHotCatalogs[] = {
    1247, 2703, 2704,              // pg_type
    1249, 2658, 2659,              // pg_attribute
    1259, 2662, 2663,              // pg_class
    2601, 2651, 2652,              // pg_am
    2602, 2653, 2654, 2756,        // pg_amop
    2603, 2655, 2757,              // pg_amproc
    2610, 2678, 2679,              // pg_index
    2615, 2684, 2685,              // pg_namespace
    2616, 2686, 2687,              // pg_opclass
    2617, 2688, 2689,              // pg_operator
    2690,                          // pg_proc_oid_index
    2696,                          // pg_statistic's index
};
// Catalogs are small; one that grew beyond this is not worth fetching as a whole.
constexpr uint32_t kPrewarmBlocksMax = 256;

constexpr std::chrono::milliseconds kListRetryDelayMin{20};
constexpr std::chrono::milliseconds kListRetryDelayMax{1000};

bool may_be_cured(ErrorCode code) {
  return code == ErrorCode::kUnavailable || code == ErrorCode::kTimeout || code == ErrorCode::kCanceled;
}

}  // namespace

wire::ReadAt PageserverSource::read_at(Lsn not_modified_since) const {
  const Lsn needed = std::max(options_.in_storage(pg::as_record_end(not_modified_since)), options_.start_lsn);
  return {std::max(needed, options_.shipped_lsn()), needed};
}

void PageserverSource::ask_rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since, SizesDone done) {
  if (not_modified_since <= options_.start_lsn) {
    std::unique_lock lock(mutex_);
    if (const auto it = prewarmed_sizes_.find({spcnode, dbnode, relnode}); it != prewarmed_sizes_.end()) {
      const vfs::ForkSizes sizes = it->second;
      lock.unlock();
      return done(sizes);
    }
  }
  options_.client->send(wire::RelInfoRequest{0, spcnode, dbnode, relnode, read_at(not_modified_since)},
                        [done](Result<const wire::ServerMessage*> message) {
                          const auto reply = PageClient::reply_of<wire::RelInfoReply>(message);
                          if (reply) done(reply->nblocks);
                          else done(fail(reply.error()));
                        });
}

void PageserverSource::ask_rels(uint32_t spcnode, uint32_t dbnode, RelsDone done) {
  options_.client->send(wire::ListRelsRequest{0, spcnode, dbnode, read_at(Lsn())},
                        [done](Result<const wire::ServerMessage*> message) {
                          const auto reply = PageClient::reply_of<wire::ListRelsReply>(message);
                          if (!reply) return done(fail(reply.error()));
                          vfs::RelSizes rels;
                          for (const wire::RelSize& size : reply->rels) rels.emplace_back(size.rel, size.nblocks);
                          done(std::move(rels));
                        });
}

void PageserverSource::ask_pages(const vfs::BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since,
                                 vfs::Priority priority, PagesDone done) {
  if (not_modified_since <= options_.start_lsn) serve_prewarmed(file, blknos, done);
  fetch({file, std::move(blknos), not_modified_since, priority, std::move(done), {}});
}

// A pageserver takes committed WAL only.
bool PageserverSource::serves(Lsn lsn) {
  if (!options_.writes_are_stored()) return false;
  lsn = options_.in_storage(lsn);
  if (lsn <= options_.start_lsn || lsn <= options_.client->progress().received_lsn) return true;
  options_.client->ask_progress({});
  return false;
}

void PageserverSource::fetch(const Fetch& all) {
  const bool goes_apart = all.priority == vfs::Priority::kAhead && options_.ahead_client &&
                          (options_.ahead_client->connected() || !options_.client->connected());
  PageClient& client = goes_apart ? *options_.ahead_client : *options_.client;
  for (auto from = all.blknos.begin(); from != all.blknos.end();) {
    const auto to = from + std::min<ptrdiff_t>(all.blknos.end() - from, wire::kMaxPagesPerRequest);
    Fetch part{all.file, {from, to}, all.not_modified_since, all.priority, all.done, all.retry};
    client.send(
        wire::GetPagesRequest{0, all.file, read_at(all.not_modified_since), {from, to}},
        [this, asked = std::move(part)](Result<const wire::ServerMessage*> message) {
          on_answer(asked, PageClient::reply_of<wire::GetPagesReply>(message));
        },
        all.retry);
    from = to;
  }
}

void PageserverSource::on_answer(const Fetch& asked, const Result<wire::GetPagesReply>& reply) {
  if (reply && reply->pages.size() != asked.blknos.size())
    return on_answer(asked, fail(ErrorCode::kCorrupt, "the pageserver's answer does not fit the request"));
  std::vector<vfs::FetchedPage> pages;
  std::vector<uint32_t> again;
  PageRetry retry = asked.retry;
  for (size_t i = 0; i < asked.blknos.size(); ++i) {
    const std::optional<Error> error = reply ? reply->pages[i].error : std::optional(reply.error());
    if (!error) {
      pages_fetched_.fetch_add(1, std::memory_order_relaxed);
      pages.push_back({asked.blknos[i], reply->pages[i].page});
    } else if (reply && may_be_cured(error->code)) {
      again.push_back(asked.blknos[i]);
      retry.why = error->message;
    } else {
      page_errors_.fetch_add(1, std::memory_order_relaxed);
      pages.push_back({asked.blknos[i], fail(*error)});
    }
  }
  if (!pages.empty()) asked.done(pages);
  if (again.empty()) return;
  retry.delay = std::clamp(retry.delay * 2, kListRetryDelayMin, kListRetryDelayMax);
  if (retry.first_id == 0) retry.first_id = reply->request_id;
  fetch({asked.file, std::move(again), asked.not_modified_since, asked.priority, asked.done, std::move(retry)});
}

// ---- prewarm

void PageserverSource::serve_prewarmed(const vfs::BlockFile& file, std::vector<uint32_t>& blknos,
                                       const PagesDone& done) {
  std::vector<std::pair<uint32_t, Bytes>> served;
  {
    const std::lock_guard lock(mutex_);
    if (prewarmed_.empty()) return;
    std::erase_if(blknos, [&](uint32_t blkno) {
      const auto it = prewarmed_.find({file, blkno});
      if (it == prewarmed_.end() || it->second.waiter) return false;
      prewarm_hits_.fetch_add(1, std::memory_order_relaxed);
      if (it->second.page.empty()) {
        it->second.waiter = done;
      } else {
        served.emplace_back(blkno, std::move(it->second.page));
        prewarmed_.erase(it);
      }
      return true;
    });
  }
  std::vector<vfs::FetchedPage> pages;
  for (const auto& [blkno, page] : served) pages.push_back({blkno, ByteView(page)});
  if (!pages.empty()) done(pages);
}

void PageserverSource::prewarm(const std::vector<uint32_t>& databases) {
  {
    const std::lock_guard lock(mutex_);
    prewarming_ = true;
  }
  for (const uint32_t database : databases) {
    const uint32_t tablespace = database == 0 ? pg::kGlobalTablespace : pg::kDefaultTablespace;
    // One by one: a list of the database would take as long as that is large.
    for (const uint32_t relnode : database == 0 ? std::span<const uint32_t>(kHotSharedCatalogs) : kHotCatalogs) {
      const pg::RelTag rel{tablespace, database, relnode, pg::Fork::kMain};
      ask_rel_info(tablespace, database, relnode, Lsn(), [this, rel](const Result<vfs::ForkSizes>& sizes) {
        if (sizes) prewarm_pages(rel, *sizes);  // a warm start is a favour; whoever needs a page asks for it
      });
    }
  }
}

void PageserverSource::prewarm_pages(const pg::RelTag& rel, const vfs::ForkSizes& sizes) {
  std::vector<uint32_t> blknos;
  {
    const std::lock_guard lock(mutex_);
    if (!prewarming_) return;
    prewarmed_sizes_[{rel.spcnode, rel.dbnode, rel.relnode}] = sizes;
    const uint32_t nblocks = sizes[static_cast<size_t>(rel.forknum)].value_or(0);
    if (nblocks > kPrewarmBlocksMax) return;
    for (uint32_t blkno = 0; blkno < nblocks; ++blkno) prewarmed_.try_emplace({rel, blknos.emplace_back(blkno)});
  }
  const auto keep = [this, rel](std::span<const vfs::FetchedPage> pages) {
    for (const vfs::FetchedPage& each : pages) keep_prewarmed(rel, each);
  };
  fetch({rel, std::move(blknos), Lsn(), vfs::Priority::kAwaited, keep, {}});
}

void PageserverSource::keep_prewarmed(const pg::RelTag& rel, const vfs::FetchedPage& fetched) {
  PagesDone waiter;
  {
    const std::lock_guard lock(mutex_);
    const auto it = prewarmed_.find({rel, fetched.blkno});
    if (it == prewarmed_.end()) return;
    prewarm_pages_.fetch_add(1, std::memory_order_relaxed);
    waiter = std::move(it->second.waiter);
    if (waiter || !fetched.page || !prewarming_) prewarmed_.erase(it);
    else it->second.page.assign(fetched.page->begin(), fetched.page->end());
  }
  if (waiter) waiter(std::span(&fetched, 1));
}

void PageserverSource::drop_prewarmed() {
  const std::lock_guard lock(mutex_);
  prewarming_ = false;
  prewarmed_sizes_.clear();
  // A block on its way stays until its answer comes: somebody may wait for it.
  std::erase_if(prewarmed_, [](const auto& entry) { return !entry.second.page.empty(); });
}

PageClient::Metrics PageserverSource::client_metrics() const {
  const PageClient::Metrics a = options_.client->metrics();
  const PageClient::Metrics b = options_.ahead_client ? options_.ahead_client->metrics() : PageClient::Metrics();
  return {a.requests + b.requests, a.answers + b.answers, a.connects + b.connects, a.retries + b.retries,
          a.in_flight + b.in_flight};
}

PageserverSource::Metrics PageserverSource::metrics() const {
  return {pages_fetched_.load(), page_errors_.load(), prewarm_pages_.load(), prewarm_hits_.load()};
}

}  // namespace helium::compute
