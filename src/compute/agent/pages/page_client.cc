#include "compute/agent/pages/page_client.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace helium::agent {
namespace {

Result<const wire::GetPagesReply*> pages_reply_of(const Result<const wire::ServerMessage*>& message, size_t count) {
  if (!message) return fail(message.error());
  const auto* reply = std::get_if<wire::GetPagesReply>(*message);
  if (reply != nullptr && reply->pages.size() == count) return reply;
  return fail(ErrorCode::kCorrupt, "the pageserver returned the wrong number of pages");
}

}  // namespace

PageClient::PageClient(Options options) : options_(std::move(options)) { set_routes(options_.routes); }

void PageClient::set_routes(const ShardRoutes& routes) {
  const pg::Striping striping = routes.striping();
  {
    const MutexLock lock(mutex_);
    if (is_closed_) return;
    const uint32_t former_count = shard_count();
    CHECK(pg::is_valid_shard_count(striping.count) && striping.count >= former_count);
    for (uint32_t number = 0; number < former_count; ++number)
      connections_[number]->set_pageservers(routes.shards[number].pageservers);
    const auto last_terms = std::span(options_.history).last(std::min(options_.history.size(), wire::kMaxHelloTerms));
    for (uint32_t number = former_count; number < striping.count; ++number) {
      connections_[number] = std::make_unique<ShardConnection>(
          ShardConnection::Options{.pageservers = routes.shards[number].pageservers,
                                   .hello = {.timeline = options_.timeline,
                                             .term = options_.term,
                                             .primary = options_.primary,
                                             .history = {last_terms.begin(), last_terms.end()},
                                             .shard_number = number,
                                             .shard_split = routes.shards[number].split},
                                   .pg_version = options_.pg_version,
                                   .fails_if_refused = former_count == 0,
                                   .on_fatal_error = [this](const Error& error) { on_fatal_error(error); }});
    }
    striping_ = striping;
  }
  for (const auto& each : connections()) each->set_shard_count(striping.count);
}

// ---- Requests

void PageClient::send(wire::BootstrapRequest request, Callback done) {
  struct Responses {
    std::atomic<uint32_t> missing;
    Callback done;
    std::atomic<bool> has_failed = false;
    wire::ServerMessage of_first_shard{};
  };
  const uint32_t count = shard_count();
  const auto responses = std::make_shared<Responses>(count, std::move(done));
  for (uint32_t number = 0; number < count; ++number) {
    send_to(number, request, [responses, number](Result<const wire::ServerMessage*> message) {
      if (!message) {
        if (!responses->has_failed.exchange(true)) responses->done(std::move(message));
        return;
      }
      if (number == 0) responses->of_first_shard = **message;  // A BootstrapReply has no views.
      if (--responses->missing == 0) responses->done(&responses->of_first_shard);
    });
  }
}

void PageClient::route_pages(const wire::GetPagesRequest& request, const std::shared_ptr<PagesCallback>& done,
                             const PageRetry& retry) {
  const pg::Striping striping = striping_.load();
  std::array<std::vector<uint32_t>, pg::kShardsMax> unsent;
  const auto send_part = [&](uint32_t number) {
    const uint64_t id = next_id_.fetch_add(1);
    wire::GetPagesRequest part{id, request.owner, request.at, std::exchange(unsent[number], {})};
    Bytes frame = wire::encode(part);
    Callback on_response = [this, done, sent = std::move(part)](Result<const wire::ServerMessage*> message) {
      if (!message && message.error().code == ErrorCode::kUnavailable) return route_pages(sent, done, {});
      (*done)(sent.blknos, pages_reply_of(message, sent.blknos.size()));
    };
    connections_[number]->post(id, std::move(frame), std::move(on_response), retry, striping.count);
  };
  const auto* rel = std::get_if<pg::RelTag>(&request.owner);
  for (const uint32_t blkno : request.blknos) {
    const uint32_t number = rel != nullptr ? striping.owner_of(*rel, blkno) : 0;
    unsent[number].push_back(blkno);
    if (unsent[number].size() == wire::kMaxPagesPerRequest) send_part(number);
  }
  for (uint32_t number = 0; number < striping.count; ++number)
    if (!unsent[number].empty()) send_part(number);
}

// ---- State

void PageClient::request_progress(const wire::ProgressRequest& request) {
  for (const auto& each : connections()) each->request_progress(request);
}

wire::ProgressReply PageClient::progress() const {
  using Reply = wire::ProgressReply;
  Reply worst;
  for (const auto& each : connections()) {
    const Reply reply = each->progress();
    for (const auto lsn : {&Reply::received_lsn, &Reply::flushed_lsn, &Reply::uploaded_lsn})
      if ((reply.*lsn).is_valid() && (!(worst.*lsn).is_valid() || reply.*lsn < worst.*lsn)) worst.*lsn = reply.*lsn;
    worst.compaction_debt = std::max(worst.compaction_debt, reply.compaction_debt);
  }
  return worst;
}

const ShardConnection& PageClient::slowest_shard() const {
  return **std::ranges::min_element(connections(), {}, [](const auto& each) { return each->progress().received_lsn; });
}

Lsn PageClient::received_by_all_lsn() const {
  Lsn lowest = Lsn::max();
  for (const auto& each : connections()) lowest = std::min(lowest, each->progress().received_lsn);
  return lowest;
}

std::optional<PageClient::OutstandingRequest> PageClient::oldest_outstanding() const {
  std::optional<OutstandingRequest> oldest;
  for (uint32_t number = 0; number < shard_count(); ++number) {
    auto own = shard(number).oldest_outstanding();
    if (!own || (oldest && oldest->id <= own->id)) continue;
    oldest = std::move(own);
    oldest->shard = number;
  }
  return oldest;
}

bool PageClient::connected() const { return std::ranges::all_of(connections(), &ShardConnection::connected); }

PageClient::Metrics PageClient::metrics() const {
  Metrics sum;
  for (const auto& each : connections()) sum += each->metrics();
  return sum;
}

// ---- Stopping

void PageClient::on_fatal_error(const Error& error) {
  std::call_once(fatal_error_reported_, [&] {
    if (error.code == ErrorCode::kFenced && options_.on_fenced) options_.on_fenced();
    if (error.code == ErrorCode::kExists && options_.on_history_conflict) options_.on_history_conflict(error);
  });
  close_all(error);
}

void PageClient::close_all(const Error& error) {
  {
    const MutexLock lock(mutex_);
    is_closed_ = true;
  }
  for (const auto& each : connections()) each->close(error);
}

void PageClient::stop() {
  close_all({ErrorCode::kCanceled, "the compute is stopping"});
  for (const auto& each : connections()) each->join();
}

}  // namespace helium::agent
