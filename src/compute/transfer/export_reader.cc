#include "compute/transfer/export_reader.h"

#include <fmt/format.h>

#include <cstring>
#include <numeric>

#include "common/http/client.h"
#include "common/pg/constants.h"
#include "common/base/output.h"

namespace helium::transfer {
namespace {

constexpr size_t kRunsInFlight = 8;  // for each shard
constexpr auto kResponseTimeout = std::chrono::minutes(2);
constexpr auto kRenewalPeriod = std::chrono::minutes(1);  // A lease lasts ten minutes.
static_assert(pg::kRelSegBlocks % wire::kMaxPagesPerRequest == 0);

template <typename Reply, typename Request>
std::future<Result<Reply>> send_request(agent::PageClient& client, Request request) {
  const auto response = std::make_shared<std::promise<Result<Reply>>>();
  std::future<Result<Reply>> future = response->get_future();
  client.send(std::move(request), [response](Result<const wire::ServerMessage*> message) {
    response->set_value(agent::PageClient::reply_of<Reply>(message));
  });
  return future;
}

// Requests consecutive blocks, and joins the responses of their shards.
std::future<Result<Bytes>> request_run(agent::PageClient& client, const wire::GetPagesRequest& request) {
  struct Parts {
    size_t missing GUARDED_BY(mutex);
    Result<Bytes> pages GUARDED_BY(mutex);
    std::promise<Result<Bytes>> response{};
    Mutex mutex{};
  };
  const auto parts = std::make_shared<Parts>(request.blknos.size(), Bytes(request.blknos.size() * pg::kBlockSize));
  std::future<Result<Bytes>> future = parts->response.get_future();
  client.get_pages(request, [parts, first = request.blknos.front()](std::span<const uint32_t> blknos,
                                                                    const auto& reply) {
    const MutexLock lock(parts->mutex);
    if (!reply) parts->pages = fail(reply.error());
    for (size_t i = 0; i < blknos.size() && parts->pages; ++i) {
      if (const wire::PageResult& result = (*reply)->pages[i]; result.error)
        parts->pages = fail(*result.error);
      else
        std::memcpy(parts->pages->data() + (blknos[i] - first) * pg::kBlockSize, result.page.data(), pg::kBlockSize);
    }
    if ((parts->missing -= blknos.size()) == 0) parts->response.set_value(std::move(parts->pages));
  });
  return future;
}

agent::PageClient::Options client_options(const ExportSource& source) {
  agent::PageClient::Options options;
  options.routes = source.routes;
  options.timeline = source.timeline;
  options.pg_version = source.pg_version;
  options.primary = false;
  return options;
}

}  // namespace

ExportReader::ExportReader(ExportSource source, const std::atomic<bool>& interrupted)
    : source_(std::move(source)), interrupted_(interrupted), client_(client_options(source_)) {}

template <typename Value>
Result<Value> ExportReader::await(std::future<Result<Value>> response) {
  constexpr auto kPollInterval = std::chrono::milliseconds(100);
  const Clock::time_point deadline = Clock::now() + kResponseTimeout;
  for (auto waited = kPollInterval; Clock::now() < deadline; waited += kPollInterval) {
    if (interrupted_) return fail(ErrorCode::kCanceled, "the export was interrupted");
    renew_lease_if_due();
    if (response.wait_for(kPollInterval) == std::future_status::ready) return response.get();
    if (waited % std::chrono::seconds(1) == waited.zero()) reload_routes();
    if (waited == std::chrono::seconds(5)) print_to(stderr, "Waiting for the pageserver ...\n");
  }
  const auto oldest = client_.oldest_outstanding();
  return fail(ErrorCode::kTimeout,
              "the pageserver did not respond for two minutes" + (oldest ? ": " + oldest->reason : ""),
              "Check that the pageserver and its object store are running, then export again.");
}

// A read may wait because the project has been split. Errors are ignored, because the next call tries again.
void ExportReader::reload_routes() {
  const std::string path = fmt::format("/v1/tenant/{}/shard_routes", to_string(source_.timeline.tenant));
  const auto body = http::expect_ok(http::request(source_.http, "GET", path, "", std::chrono::seconds(3)));
  const Result<agent::ShardRoutes> routes = agent::parse_shard_routes(body.value_or(""));
  if (routes && routes->shards.size() > routes_.shards.size() && routes_.update(*routes)) client_.set_routes(routes_);
}

void ExportReader::renew_lease_if_due() {
  if (Clock::now() - renewed_at_ < kRenewalPeriod) return;
  const std::string path = fmt::format("/v1/tenant/{}/timeline/{}/lsn_lease", to_string(source_.timeline.tenant),
                                       to_string(source_.timeline.timeline));
  const std::string body = fmt::format(R"({{"lsn":"{}"}})", to_string(source_.renewal_lsn));
  const auto renewed = http::expect_ok(http::request(source_.http, "POST", path, body));
  if (!renewed) print_to(stderr, "Could not renew the lease, retrying in a minute: {}\n", renewed.error().full_text());
  renewed_at_ = Clock::now();
}

Result<wire::BootstrapReply> ExportReader::bootstrap() {
  return await(send_request<wire::BootstrapReply>(client_, wire::BootstrapRequest{0, source_.lsn, ""}));
}

Result<wire::BootstrapFilesReply> ExportReader::files(const Bytes& cursor) {
  return await(send_request<wire::BootstrapFilesReply>(client_, wire::BootstrapFilesRequest{0, source_.lsn, cursor}));
}

Result<wire::ListRelsReply> ExportReader::list_rels(uint32_t spcnode, uint32_t dbnode) {
  return await(send_request<wire::ListRelsReply>(
      client_, wire::ListRelsRequest{0, spcnode, dbnode, {source_.lsn, source_.lsn}}));
}

Status ExportReader::read_pages(const wire::BlockOwner& owner, uint32_t nblocks, const PageConsumer& consume) {
  for (uint32_t first = 0; first < nblocks;) {
    const uint32_t count = std::min(nblocks - first, wire::kMaxPagesPerRequest);
    wire::GetPagesRequest request{0, owner, {source_.lsn, source_.lsn}, std::vector<uint32_t>(count)};
    std::iota(request.blknos.begin(), request.blknos.end(), first);
    runs_.push_back({first, request_run(client_, request), consume});
    if (runs_.size() >= kRunsInFlight * client_.shard_count()) HELIUM_TRY(consume_oldest_run());
    first += count;
  }
  return {};
}

Status ExportReader::consume_oldest_run() {
  Run run = std::move(runs_.front());
  runs_.pop_front();
  HELIUM_ASSIGN(const Bytes pages, await(std::move(run.pages)));
  return run.consume(run.first_blkno, pages);
}

Status ExportReader::finish_pages() {
  while (!runs_.empty()) HELIUM_TRY(consume_oldest_run());
  return {};
}

}  // namespace helium::transfer
