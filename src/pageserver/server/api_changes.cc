// The management API routes that diffs, merges and undo use (docs/protocols/pageserver-api.md).

#include <atomic>
#include <charconv>
#include <cstdlib>
#include <sstream>
#include <thread>

#include "pageserver/changes/changed_blocks.h"
#include "pageserver/changes/transactions.h"
#include "pageserver/server/api_support.h"
#include "common/base/failpoint.h"
#include "common/pg/wal/wal_position.h"
#include "pageserver/changes/same_rows.h"
#include "pageserver/read/source_times.h"

namespace helium::pageserver {
namespace {

// A search occupies one of the API's few threads. One that takes longer than this reports that all blocks count, or
// that the remaining rows are pending.
constexpr auto kSearchTimeout = std::chrono::seconds(20);
// While this many long searches run, another one gets the shorter time, so that other requests still find a thread.
constexpr int kLongSearchesMax = 2;
constexpr auto kBusySearchTimeout = std::chrono::seconds(1);
constexpr auto kShardWalTimeout = std::chrono::seconds(30);

struct RunningSearch {
  RunningSearch() {
    if (!is_long) --long_count;
  }
  RunningSearch(const RunningSearch&) = delete;
  ~RunningSearch() {
    if (is_long) --long_count;
  }

  static inline std::atomic<int> long_count = 0;
  const bool is_long = ++long_count <= kLongSearchesMax;
  const Clock::time_point deadline = Clock::now() + (is_long ? kSearchTimeout : kBusySearchTimeout);
};

// A request can plant a bug only in a pageserver that a test has started with Failpoint::kPlantedBugs.
Result<ChangedBlocksBug> parse_planted_bug(const json& body) {
  if (!body.contains("planted_bug")) return ChangedBlocksBug::kNone;
  const std::map<std::string, ChangedBlocksBug> bugs = {
      {"ignores_late_transactions", ChangedBlocksBug::kIgnoresLateTransactions},
      {"ignores_expired_floor", ChangedBlocksBug::kIgnoresExpiredFloor},
      {"scans_only_b", ChangedBlocksBug::kScansOnlyB},
      {"ignores_sizes", ChangedBlocksBug::kIgnoresSizes},
      {"trusts_file_numbers", ChangedBlocksBug::kTrustsFileNumbers}};
  HELIUM_ASSIGN(const std::string name, string_field(body, "planted_bug"));
  if (!failpoint_is_set(Failpoint::kPlantedBugs) || !bugs.contains(name)) {
    return fail(ErrorCode::kInvalid, "the field 'planted_bug' is only for tests");
  }
  return bugs.at(name);
}

struct RequestedState {
  std::shared_ptr<Timeline> timeline;
  Lsn lsn;
};

Result<RequestedState> parse_requested_state(Tenants& tenants, const ShardId& shard, const json& body,
                                             const char* name) {
  if (!body.contains(name) || !body.at(name).is_object()) {
    return fail(ErrorCode::kInvalid,
                fmt::format("the field '{}' must be an object with a timeline_id and an lsn", name));
  }
  HELIUM_ASSIGN(const std::string id_text, string_field(body.at(name), "timeline_id"));
  HELIUM_ASSIGN(const std::string lsn_text, string_field(body.at(name), "lsn"));
  HELIUM_ASSIGN(const TimelineId id, parse_timeline_id(id_text));
  RequestedState state;
  HELIUM_ASSIGN(state.lsn, parse_lsn(lsn_text));
  HELIUM_ASSIGN(state.timeline, tenants.find(shard, id));
  return state;
}

CallShard shard_caller(Tenants& tenants, const TenantId& id, const char* path) {
  return [&tenants, id, path](uint32_t number, const json& body) -> Result<json> {
    HELIUM_ASSIGN(const auto tenant, tenants.tenant(id));
    return tenant->call_shard(number, {"POST", path, body, kShardWalTimeout + 2 * kSearchTimeout});
  };
}

// Repeats a comparison for a few seconds while a shard is unavailable. That happens briefly at the end of a split,
// during a move, and until the shard has a new branch.
template <typename Compare>
auto compare_with_retries(const Timeline& timeline, Compare compare) {
  for (std::optional<Clock::time_point> failed_at;; std::this_thread::sleep_for(std::chrono::milliseconds(200))) {
    const RunningSearch search;
    auto result = compare(search.deadline);
    if (result || result.error().code != ErrorCode::kUnavailable || timeline.shard_count() == 1) return result;
    if (!failed_at) failed_at = Clock::now();
    if (Clock::now() - *failed_at > std::chrono::seconds(5)) return result;
  }
}

// Serves a request of shard 0, once this shard has ingested both states.
using ShardPart = Result<json> (*)(const TimelineState& a, const TimelineState& b, const json& request);
Result<json> serve_shard_part(Tenants& tenants, const http::Request& request, ShardPart part) try {
  HELIUM_ASSIGN(const ShardId shard, parse_path_shard(request));
  HELIUM_ASSIGN(const json body, parse_body(request));
  HELIUM_ASSIGN(const RequestedState a, parse_requested_state(tenants, shard, body, "a"));
  HELIUM_ASSIGN(const RequestedState b, parse_requested_state(tenants, shard, body, "b"));
  const Clock::time_point deadline = Clock::now() + kShardWalTimeout;
  for (const RequestedState& state : {a, b}) {
    const auto waited = std::make_shared<std::promise<Status>>();
    std::future<Status> readable = waited->get_future();
    state.timeline->when_readable(pg::as_record_end(state.lsn), deadline,
                                  [waited](Status status) { waited->set_value(std::move(status)); });
    if (readable.wait_until(deadline) != std::future_status::ready || !readable.get())
      return fail(ErrorCode::kUnavailable,
                  fmt::format("the WAL up to {} has not been ingested yet", to_string(state.lsn)));
  }
  return part({a.timeline.get(), a.lsn}, {b.timeline.get(), b.lsn}, body);
} catch (const json::exception& error) {
  return fail(ErrorCode::kInvalid, error.what());
}

json changed_blocks_json(const ChangedBlocks& changes) {
  json response{{"fork", nullptr}, {"all_blocks", !changes.all_blocks_reason.empty()}, {"files", json::array()}};
  if (const auto& fork = changes.fork) {
    response["fork"] = {{"timeline_id", to_string(fork->state.timeline->id().timeline)},
                        {"lsn", to_string(fork->state.lsn)},
                        {"next_xid", fork->next_full_xid},
                        {"next_oid", fork->next_oid},
                        {"is_linear", fork->is_linear}};
  }
  if (!changes.all_blocks_reason.empty()) {
    response["reason"] = changes.all_blocks_reason;
    return response;
  }
  response["late_transactions"] = changes.late_transactions;
  response["floor_xid"] = changes.floor_xid;
  response["floor_lsn"] = to_string(changes.floor_lsn);
  for (const auto& [rel, file] : changes.files) {
    json blocks = json::array();
    for (const auto& [first, end] : file.blocks.ranges()) {
      blocks.push_back(first);
      blocks.push_back(end);
    }
    response["files"].push_back({{"tablespace", rel.spcnode},
                                 {"database", rel.dbnode},
                                 {"file", rel.relnode},
                                 {"whole", file.is_whole},
                                 {"blocks", std::move(blocks)}});
  }
  return response;
}

Result<json> show_changed_blocks(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(request.params.at("tenant_id")));
  HELIUM_ASSIGN(const json body, parse_body(request));
  HELIUM_ASSIGN(const RequestedState a, parse_requested_state(tenants, tenant, body, "a"));
  HELIUM_ASSIGN(const RequestedState b, parse_requested_state(tenants, tenant, body, "b"));
  ChangedBlocksOptions options;
  HELIUM_ASSIGN(options.planted_bug, parse_planted_bug(body));
  options.call_shard = shard_caller(tenants, tenant, "/changed_blocks/part");
  const auto compare = [&](Clock::time_point deadline) {
    options.deadline = deadline;
    return find_changed_blocks({a.timeline.get(), a.lsn}, {b.timeline.get(), b.lsn}, options);
  };
  HELIUM_ASSIGN(const ChangedBlocks changes, compare_with_retries(*a.timeline, compare));
  return changed_blocks_json(changes);
}

Result<TuplesOfState> parse_tuples(const RequestedState& state, const json& fields) try {
  TuplesOfState side{{state.timeline.get(), state.lsn}, fields.at("merges").get<std::vector<CopiedRows>>(), {}};
  if (fields.contains("columns")) fields.at("columns").get_to(side.columns);
  std::istringstream text(fields.at("tuples").get<std::string>());
  while (!(text >> std::ws).eof()) {
    auto& [rel, tid, xmin] = side.tuples.emplace_back();
    if (!(text >> rel.spcnode >> rel.dbnode >> rel.relnode >> tid.block >> tid.offset >> xmin))
      return fail(ErrorCode::kInvalid, "the field 'tuples' must have six numbers for each tuple");
  }
  return side;
} catch (const json::exception& error) {
  return fail(ErrorCode::kInvalid, fmt::format("each state needs valid 'merges' and 'tuples': {}", error.what()));
}

Result<json> show_same_rows(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(request.params.at("tenant_id")));
  HELIUM_ASSIGN(const json body, parse_body(request));
  HELIUM_ASSIGN(const RequestedState a, parse_requested_state(tenants, tenant, body, "a"));
  HELIUM_ASSIGN(const RequestedState b, parse_requested_state(tenants, tenant, body, "b"));
  HELIUM_ASSIGN(const TuplesOfState in_a, parse_tuples(a, body.at("a")));
  HELIUM_ASSIGN(const TuplesOfState in_b, parse_tuples(b, body.at("b")));
  const auto compare = [&](Clock::time_point deadline) {
    return match_rows(in_a, in_b, deadline, shard_caller(tenants, tenant, "/same_rows/part"));
  };
  HELIUM_ASSIGN(const std::vector<RowMatch> matches, compare_with_retries(*a.timeline, compare));
  std::string letters;
  for (const RowMatch match : matches) letters += static_cast<char>(match);
  return json{{"matches", letters}};
}

const char* outcome_name(TransactionOutcome::Kind kind) {
  switch (kind) {
    case TransactionOutcome::Kind::kCommitted: return "committed";
    case TransactionOutcome::Kind::kAborted: return "aborted";
    case TransactionOutcome::Kind::kInProgress: return "in_progress";
    case TransactionOutcome::Kind::kTooOld: return "too_old";
    case TransactionOutcome::Kind::kUnknown: break;
  }
  return "unknown";
}

Result<json> show_transaction(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const TenantTimelineId id, parse_path_ids(request));
  HELIUM_ASSIGN(const auto timeline, tenants.find(id));
  const std::string& text = request.params.at("xid");
  uint64_t xid = 0;
  if (const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), xid);
      error != std::errc() || end != text.data() + text.size()) {
    return fail(ErrorCode::kInvalid, "the transaction id must be a number");
  }
  HELIUM_ASSIGN(const Lsn lsn, request.query.contains("lsn") ? parse_lsn(request.query.at("lsn"))
                                                             : Result<Lsn>(timeline->readable_lsn()));
  HELIUM_ASSIGN(const TransactionOutcome outcome, find_transaction({timeline.get(), lsn}, xid));
  json response{{"xid", outcome.full_xid}, {"status", outcome_name(outcome.kind)}};
  if (outcome.kind != TransactionOutcome::Kind::kCommitted) return response;
  response["timeline_id"] = to_string(outcome.commit.timeline->id().timeline);
  response["commit_lsn"] = to_string(outcome.commit.lsn);
  response["before_timeline_id"] = response["timeline_id"];
  response["before_lsn"] = to_string(outcome.before_lsn);
  response["commit_time"] = format_timestamp(outcome.commit_time);
  HELIUM_ASSIGN(const SourceBatch batch, source_batch_at(*outcome.commit.timeline->store(), outcome.commit.lsn));
  if (batch.commit_lsn == outcome.commit.lsn) response["source_time"] = format_timestamp(batch.last());
  return response;
}

}  // namespace

void add_change_routes(http::Server& server, Tenants& tenants) {
  server.route("POST", "/v1/tenant/:tenant_id/changed_blocks", [&tenants](const http::Request& request) {
    return json_response(show_changed_blocks(tenants, request));
  });
  server.route("POST", "/v1/tenant/:tenant_id/same_rows",
               [&tenants](const http::Request& request) { return json_response(show_same_rows(tenants, request)); });
  const auto add_part = [&](const char* pattern, ShardPart part) {
    server.route(
        "POST", pattern,
        [&tenants, part](const http::Request& request) {
          return json_response(serve_shard_part(tenants, request, part));
        },
        auth::Action::kCallShard);
  };
  add_part("/v1/tenant/:tenant_id/changed_blocks/part", scan_blocks_of_shard);
  add_part("/v1/tenant/:tenant_id/same_rows/part", [](const TimelineState& a, const TimelineState&, const json& body) {
    return read_tuples_of_shard(a, body);
  });
  server.route("GET", "/v1/tenant/:tenant_id/timeline/:timeline_id/transaction/:xid",
               [&tenants](const http::Request& request) { return json_response(show_transaction(tenants, request)); });
}

}  // namespace helium::pageserver
