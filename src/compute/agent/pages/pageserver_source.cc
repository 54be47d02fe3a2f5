#include "compute/agent/pages/pageserver_source.h"

#include <algorithm>

#include "common/base/threads/backoff.h"
#include "common/pg/wal/wal_position.h"

namespace helium::compute {
namespace {

constexpr Backoff kListBackoff{std::chrono::milliseconds(20), std::chrono::milliseconds(1000)};

bool may_be_cured(ErrorCode code) {
  return code == ErrorCode::kUnavailable || code == ErrorCode::kTimeout || code == ErrorCode::kCanceled;
}

}  // namespace

wire::ReadAt PageserverSource::read_at(Lsn not_modified_since) const {
  const Lsn needed = std::max(options_.in_storage(pg::as_record_end(not_modified_since)), options_.start_lsn);
  return {std::max(needed, options_.shipped_lsn()), needed};
}

void PageserverSource::ask_rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since, SizesDone done) {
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
  fetch({file, std::move(blknos), not_modified_since, priority, std::move(done), {}});
}

// The pageserver ingests only committed WAL, so an LSN that it has received is committed.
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
    return on_answer(asked, fail(ErrorCode::kCorrupt, "the pageserver returned the wrong number of pages"));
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
  retry.delay = kListBackoff.next(retry.delay);
  if (retry.first_id == 0) retry.first_id = reply->request_id;
  fetch({asked.file, std::move(again), asked.not_modified_since, asked.priority, asked.done, std::move(retry)});
}

PageClient::Metrics PageserverSource::client_metrics() const {
  const PageClient::Metrics a = options_.client->metrics();
  const PageClient::Metrics b = options_.ahead_client ? options_.ahead_client->metrics() : PageClient::Metrics();
  return {a.requests + b.requests, a.answers + b.answers, a.connects + b.connects, a.retries + b.retries,
          a.in_flight + b.in_flight};
}

PageserverSource::Metrics PageserverSource::metrics() const { return {pages_fetched_.load(), page_errors_.load()}; }

}  // namespace helium::compute
