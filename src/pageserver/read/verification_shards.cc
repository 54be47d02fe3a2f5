// Implements the requests between the shards of a Verification.

#include "common/base/text/percent_encoding.h"
#include "common/wire/json_reader.h"
#include "pageserver/format.h"
#include "pageserver/read/verification.h"

namespace helium::pageserver {
namespace {

constexpr std::chrono::milliseconds kVerifiedShardPoll{50};
constexpr std::chrono::seconds kVerifiedShardTimeout{20};

std::unexpected<Error> verification_canceled() { return fail(ErrorCode::kCanceled, "the verification was canceled"); }

}  // namespace

Status wait_for_shard_ingest(Timeline& timeline, Lsn lsn, const std::function<bool()>& is_canceled) {
  Clock::time_point deadline;
  for (Lsn reached; timeline.readable_lsn() < lsn; std::this_thread::sleep_for(kVerifiedShardPoll)) {
    if (is_canceled()) return verification_canceled();
    timeline.signal_demand();
    if (reached < timeline.readable_lsn()) {
      reached = timeline.readable_lsn();
      deadline = Clock::now() + kVerifiedShardTimeout;
    }
    if (Clock::now() > deadline)
      return fail(ErrorCode::kUnavailable, fmt::format("ingest has stopped at {}, before {}", reached, lsn));
  }
  return {};
}

// It retries for a while, because a shard may not have a new branch yet.
Result<nlohmann::json> Verification::call_shard(uint32_t number, ShardCall call) const {
  call.path = fmt::format("/timeline/{}/verify{}", timeline_->id().timeline, call.path);
  for (const auto deadline = Clock::now() + kVerifiedShardTimeout;;
       std::this_thread::sleep_for(4 * kVerifiedShardPoll)) {
    const std::shared_ptr<Tenant> tenant = tenant_.lock();
    if (!tenant) return verification_canceled();
    Result<nlohmann::json> response = tenant->call_shard(number, call);
    if (response || response.error().code != ErrorCode::kUnavailable || call.method == "DELETE" ||
        Clock::now() > deadline)
      return response;
    if (canceled()) return verification_canceled();
  }
}

Status Verification::start_other_shards() const {
  nlohmann::json body = {{"from_lsn", to_string(from_lsn_)},
                         {"to_lsn", to_string(to_lsn_)},
                         {"records", request_.records},
                         {"pages", request_.pages},
                         {"shard_count", ownership_.striping.count}};
  for (const HostPort& source : sources_) body["safekeepers"].push_back(to_string(source));
  for (uint32_t number = 1; number < ownership_.striping.count; ++number)
    HELIUM_TRY(call_shard(number, {"POST", "", body}));
  return {};
}

Status Verification::wait_for_other_shards() {
  for (uint32_t number = 1; number < ownership_.striping.count;) {
    if (canceled()) return verification_canceled();
    HELIUM_ASSIGN(const nlohmann::json report, call_shard(number, {"GET", ""}));
    HELIUM_ASSIGN(const std::string phase, wire::json_field<std::string>(report, "state"));
    if (phase == "records" || phase == "pages") {
      std::this_thread::sleep_for(kVerifiedShardPoll);
      continue;
    }
    // If the shard has moved, its pageserver may still have the report of an earlier run.
    if (wire::json_field(report, "from_lsn", parse_lsn) != from_lsn_ ||
        wire::json_field(report, "to_lsn", parse_lsn) != to_lsn_)
      return fail(ErrorCode::kUnavailable, fmt::format("shard {} has verified another range", number), "Run it again.");
    const MutexLock lock(mutex_);
    state_.other_shards.push_back(report);
    if (phase != "done")
      return fail(ErrorCode::kUnavailable,
                  fmt::format("shard {}: {}", number, wire::json_field<std::string>(report, "error").value_or(phase)));
    ++number;
  }
  return {};
}

Result<layer::SharedBytes> Verification::fetch_map_page(const pg::RelTag& map, uint32_t blkno) const {
  const nlohmann::json body = {{"spcnode", map.spcnode},
                               {"dbnode", map.dbnode},
                               {"relnode", map.relnode},
                               {"block", blkno},
                               {"lsn", to_string(to_lsn_)}};
  HELIUM_ASSIGN(const nlohmann::json response, call_shard(0, {"POST", "/map_page", body}));
  HELIUM_ASSIGN(const std::string page, wire::json_field(response, "page", percent_decode));
  if (!page.empty() && page.size() != pg::kBlockSize)
    return fail(ErrorCode::kCorrupt, fmt::format("shard 0 has sent a page of {} bytes", page.size()));
  return layer::SharedBytes::copy_of(as_bytes(page));
}

}  // namespace helium::pageserver
