#include "compute/transfer/export_reader.h"

#include <fmt/format.h>

#include <numeric>

#include "common/http/client.h"
#include "common/pg/constants.h"
#include "common/base/output.h"

namespace helium::transfer {
namespace {

constexpr size_t kRunsInFlight = 8;
constexpr auto kResponseTimeout = std::chrono::minutes(2);
constexpr auto kRenewalPeriod = std::chrono::minutes(1);  // A lease lasts ten minutes.
static_assert(pg::kRelSegBlocks % wire::kMaxPagesPerRequest == 0);

// Sends a request. `extract` copies the needed data out of the reply, whose views are valid only during the callback.
template <typename Reply, typename Value = Reply, typename Request, typename Extract = std::identity>
std::future<Result<Value>> send_request(agent::PageClient& client, Request request, Extract extract = {}) {
  const auto response = std::make_shared<std::promise<Result<Value>>>();
  std::future<Result<Value>> future = response->get_future();
  client.send(std::move(request), [response, extract](Result<const wire::ServerMessage*> message) {
    if (!message)
      response->set_value(fail(std::move(message).error()));
    else if (const Reply* reply = std::get_if<Reply>(*message))
      response->set_value(extract(*reply));
    else
      response->set_value(fail(ErrorCode::kCorrupt, "the pageserver sent a response of an unexpected type"));
  });
  return future;
}

Result<Bytes> join_pages(const wire::GetPagesReply& reply, size_t count) {
  Bytes pages;
  pages.reserve(count * pg::kBlockSize);
  for (const wire::PageResult& response : reply.pages) {
    if (response.error) return fail(*response.error);
    pages.insert(pages.end(), response.page.begin(), response.page.end());
  }
  if (pages.size() != count * pg::kBlockSize)
    return fail(ErrorCode::kCorrupt, "the pageserver returned the wrong number of pages");
  return pages;
}

agent::PageClient::Options client_options(const ExportSource& source) {
  agent::PageClient::Options options;
  options.pageservers = {source.page_service};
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
  for (auto waited = kPollInterval; waited < kResponseTimeout; waited += kPollInterval) {
    if (interrupted_) return fail(ErrorCode::kCanceled, "the export was interrupted");
    renew_lease_if_due();
    if (response.wait_for(kPollInterval) == std::future_status::ready) return response.get();
    if (waited == std::chrono::seconds(5)) print_to(stderr, "Waiting for the pageserver ...\n");
  }
  return fail(ErrorCode::kTimeout, "the pageserver did not respond for two minutes",
              "Check that the pageserver and its object store are running, then export again.");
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
    const auto extract = [count](const wire::GetPagesReply& reply) { return join_pages(reply, count); };
    runs_.push_back({first, send_request<wire::GetPagesReply, Bytes>(client_, std::move(request), extract), consume});
    if (runs_.size() >= kRunsInFlight) HELIUM_TRY(consume_oldest_run());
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
