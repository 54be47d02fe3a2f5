#include "compute/agent/pages/pageserver_source.h"

#include <algorithm>

#include "common/base/threads/backoff.h"
#include "common/pg/wal/wal_position.h"

namespace helium::agent {
namespace {

constexpr Backoff kListBackoff{std::chrono::milliseconds(20), std::chrono::milliseconds(1000)};

bool is_retryable_page_error(ErrorCode code) {
  return code == ErrorCode::kUnavailable || code == ErrorCode::kTimeout || code == ErrorCode::kCanceled;
}

}  // namespace

wire::ReadAt PageserverSource::read_at(Lsn not_modified_since) const {
  const Lsn needed = std::max(options_.to_storage_lsn(pg::as_record_end(not_modified_since)), options_.start_lsn);
  return {std::max(needed, options_.shipped_lsn()), needed};
}

void PageserverSource::request_rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since,
                                        SizesDone done) {
  options_.client->send(wire::RelInfoRequest{0, spcnode, dbnode, relnode, read_at(not_modified_since)},
                        [done](Result<const wire::ServerMessage*> message) {
                          const auto reply = PageClient::reply_of<wire::RelInfoReply>(message);
                          if (reply)
                            done(reply->nblocks);
                          else
                            done(fail(reply.error()));
                        });
}

void PageserverSource::request_rels(uint32_t spcnode, uint32_t dbnode, RelsDone done) {
  options_.client->send(wire::ListRelsRequest{0, spcnode, dbnode, read_at(Lsn())},
                        [done](Result<const wire::ServerMessage*> message) {
                          const auto reply = PageClient::reply_of<wire::ListRelsReply>(message);
                          if (!reply) return done(fail(reply.error()));
                          vfs::RelSizes rels;
                          for (const wire::RelSize& size : reply->rels) rels.emplace_back(size.rel, size.nblocks);
                          done(std::move(rels));
                        });
}

void PageserverSource::request_pages(const vfs::BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since,
                                     vfs::Priority priority, PagesDone done) {
  fetch({file, not_modified_since, priority, std::move(done), {}}, std::move(blknos));
}

// The pageserver ingests only committed WAL, so an LSN that it has received is committed.
bool PageserverSource::can_serve(Lsn lsn) {
  if (!options_.writes_are_stored()) return false;
  lsn = options_.to_storage_lsn(lsn);
  if (lsn <= options_.start_lsn || lsn <= options_.client->received_by_all_lsn()) return true;
  options_.client->request_progress({});
  return false;
}

void PageserverSource::fetch(const Fetch& request, std::vector<uint32_t> blknos) {
  const bool uses_prefetch_client = request.priority == vfs::Priority::kPrefetch && options_.prefetch_connection &&
                                    (options_.prefetch_connection->connected() || !options_.client->connected());
  PageClient& client = uses_prefetch_client ? *options_.prefetch_connection : *options_.client;
  client.get_pages(
      {0, request.file, read_at(request.not_modified_since), std::move(blknos)},
      [this, request](std::span<const uint32_t> part, const auto& reply) { on_response(request, part, reply); },
      request.retry);
}

void PageserverSource::on_response(const Fetch& request, std::span<const uint32_t> blknos,
                                   const Result<const wire::GetPagesReply*>& reply) {
  std::vector<vfs::FetchedPage> pages;
  std::vector<uint32_t> retry_blknos;
  PageRetry retry = request.retry;
  for (size_t i = 0; i < blknos.size(); ++i) {
    const std::optional<Error> error = reply ? (*reply)->pages[i].error : std::optional(reply.error());
    if (!error) {
      pages_fetched_.fetch_add(1, std::memory_order_relaxed);
      pages.push_back({blknos[i], (*reply)->pages[i].page});
    } else if (reply && is_retryable_page_error(error->code)) {
      retry_blknos.push_back(blknos[i]);
      retry.reason = error->message;
    } else {
      page_errors_.fetch_add(1, std::memory_order_relaxed);
      pages.push_back({blknos[i], fail(*error)});
    }
  }
  if (!pages.empty()) request.done(pages);
  if (retry_blknos.empty()) return;
  retry.delay = kListBackoff.next(retry.delay);
  if (retry.first_id == 0) retry.first_id = (*reply)->request_id;
  fetch({request.file, request.not_modified_since, request.priority, request.done, std::move(retry)},
        std::move(retry_blknos));
}

PageClient::Metrics PageserverSource::client_metrics() const {
  PageClient::Metrics sum = options_.client->metrics();
  if (options_.prefetch_connection) sum += options_.prefetch_connection->metrics();
  return sum;
}

PageserverSource::Metrics PageserverSource::metrics() const { return {pages_fetched_.load(), page_errors_.load()}; }

}  // namespace helium::agent
