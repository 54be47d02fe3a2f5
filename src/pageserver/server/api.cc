#include "pageserver/server/api.h"

#include "common/base/text/percent_encoding.h"
#include "common/io/pg_distribution.h"
#include "common/io/pg_platform.h"
#include "pageserver/server/api_support.h"

namespace helium::pageserver {
namespace {

json to_api_json(const TimelineEntry& entry) {
  json info = {{"tenant_id", to_string(entry.id.tenant)}, {"timeline_id", to_string(entry.id.timeline)}};
  if (entry.ancestor_id) info["ancestor_timeline_id"] = to_string(*entry.ancestor_id);
  if (!entry.timeline) {
    info["state"] = "Broken";
    info["reason"] = entry.broken_reason;
    return info;
  }
  const Timeline& timeline = *entry.timeline;
  const layer::StoreStats stats = timeline.store()->stats();
  info["state"] = "Active";
  if (timeline.ancestor())
    info["ancestor_lsn"] = to_string(timeline.ancestor_lsn());
  else
    info["initdb_lsn"] = to_string(timeline.start_lsn());
  info["is_archived"] = timeline.is_archived();
  info["pg_version"] = timeline.pg_version();
  if (const Result<bool> checksums = timeline.data_checksums()) info["data_checksums"] = *checksums;
  info["system_identifier"] = std::to_string(timeline.system_identifier());
  info["last_record_lsn"] = to_string(timeline.last_record_lsn());
  info["readable_lsn"] = to_string(timeline.readable_lsn());
  info["disk_consistent_lsn"] = to_string(timeline.disk_consistent_lsn());
  info["remote_consistent_lsn"] = to_string(std::min(
      timeline.store()->remote().uploaded_lsn(),
      timeline.shard_id().number == 0 && timeline.shard_count() > 1 ? timeline.other_shards_lsn() : Lsn::max()));
  info["oldest_lsn"] = to_string(timeline.oldest_lsn());
  info["known_commit_lsn"] = to_string(timeline.known_commit_lsn());
  // Read the term history after last_record_lsn, so that the history covers all WAL up to the reported LSN.
  info["term_history"] = json::array();
  for (const TermSwitch& each : timeline.term_history())
    info["term_history"].push_back({{"term", each.term}, {"lsn", to_string(each.lsn)}});
  info["latest_term"] = timeline.fence().latest_term();
  info["wal_source"] = entry.receiver->source();
  info["ingest_error"] = timeline.ingest_error();
  info["layers"] = {{"open_bytes", stats.open_bytes},    {"frozen", stats.frozen_layers},
                    {"level0", stats.level0_layers},     {"delta", stats.delta_layers},
                    {"image", stats.image_layers},       {"file_bytes", stats.layer_file_bytes},
                    {"flush_errors", stats.flush_errors}};
  return info;
}

json to_api_json(const Tenant& tenant) {
  json info = {{"id", to_string(tenant.shard_id())}, {"state", "Active"}, {"generation", tenant.generation()}};
  if (const Status active = tenant.check_active(); !active) {
    info["state"] = tenant.is_broken() ? "Broken" : active.error().code == ErrorCode::kFenced ? "Stale" : "Attaching";
    info["reason"] = tenant.is_broken() ? tenant.broken_reason() : active.error().full_text();
    if (const std::string reason = tenant.attach_error(); info["state"] == "Attaching" && !reason.empty())
      info["reason"] = active.error().message + " (" + reason + ")";
  }
  return info;
}

Result<json> create_tenant(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const json body, parse_body(request));
  HELIUM_ASSIGN(const std::string text, string_field(body, "new_tenant_id"));
  HELIUM_ASSIGN(const TenantId id, parse_tenant_id(text));
  HELIUM_TRY(tenants.create_tenant(id));
  return json(to_string(id));
}

Result<json> list_timelines(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const ShardId tenant, parse_path_shard(request));
  HELIUM_ASSIGN(const auto entries, tenants.list_timelines(tenant));
  json list = json::array();
  for (const TimelineEntry& entry : entries) list.push_back(to_api_json(entry));
  return list;
}

Result<std::vector<HostPort>> parse_safekeepers(const json& list) {
  if (!list.is_array()) return fail(ErrorCode::kInvalid, "safekeepers must be an array of \"HOST:PORT\" strings");
  std::vector<HostPort> safekeepers;
  for (const json& address : list) {
    if (!address.is_string())
      return fail(ErrorCode::kInvalid, "each element of safekeepers must be a \"HOST:PORT\" string");
    HELIUM_ASSIGN(HostPort safekeeper, parse_host_port(address.get<std::string>()));
    safekeepers.push_back(std::move(safekeeper));
  }
  return safekeepers;
}

Result<NewTimeline> parse_new_timeline(const json& body) {
  NewTimeline parsed;
  HELIUM_ASSIGN(const std::string id, string_field(body, "new_timeline_id"));
  HELIUM_ASSIGN(parsed.id, parse_timeline_id(id));
  const auto has_field = [&](const char* name) { return body.contains(name) && !body[name].is_null(); };
  if (has_field("pg_version")) {
    if (!body["pg_version"].is_number_integer())
      return fail(ErrorCode::kInvalid, "pg_version must be an integer, for example 15");
    parsed.pg_version = body["pg_version"].get<int>();
    HELIUM_TRY(check_pg_version(*parsed.pg_version));
  }
  if (has_field("data_checksums")) {
    if (!body["data_checksums"].is_boolean()) return fail(ErrorCode::kInvalid, "data_checksums must be true or false");
    parsed.data_checksums = body["data_checksums"].get<bool>();
  }
  if (has_field("from_template")) {
    if (!body["from_template"].is_boolean()) return fail(ErrorCode::kInvalid, "from_template must be true or false");
    parsed.from_template = body["from_template"].get<bool>();
  }
  if (has_field("ancestor_timeline_id")) {
    HELIUM_ASSIGN(const std::string ancestor, string_field(body, "ancestor_timeline_id"));
    HELIUM_ASSIGN(parsed.ancestor_id, parse_timeline_id(ancestor));
  }
  if (has_field("ancestor_start_lsn")) {
    HELIUM_ASSIGN(const std::string lsn, string_field(body, "ancestor_start_lsn"));
    HELIUM_ASSIGN(parsed.ancestor_start_lsn, parse_lsn(lsn));
  }
  if (has_field("exact")) {
    if (!body["exact"].is_boolean()) return fail(ErrorCode::kInvalid, "exact must be true or false");
    parsed.exact = body["exact"].get<bool>();
  }
  if (has_field("safekeepers")) {
    HELIUM_ASSIGN(parsed.safekeepers, parse_safekeepers(body["safekeepers"]));
  }
  return parsed;
}

Result<json> create_timeline(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(request.params.at("tenant_id")));
  HELIUM_ASSIGN(const json body, parse_body(request));
  HELIUM_ASSIGN(const NewTimeline parsed, parse_new_timeline(body));
  HELIUM_TRY(tenants.create_timeline(tenant, parsed));
  HELIUM_ASSIGN(const auto entry, tenants.find_entry({tenant, parsed.id}));
  return to_api_json(entry);
}

Result<json> show_postgres(Tenants& tenants, const http::Request& request) {
  const int pg_version = std::atoi(request.params.at("pg_version").substr(0, 4).c_str());
  HELIUM_ASSIGN(const std::filesystem::path bin_dir,
                find_pg_bin_dir(tenants.options().pg_distrib_dir, pg_version, tenants.options().pg_records_dir));
  HELIUM_ASSIGN(const std::string platform, describe_pg_platform(bin_dir, pg_version));
  return json{{"platform", platform}};
}

Result<json> show_timeline(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const ShardId shard, parse_path_shard(request));
  HELIUM_ASSIGN(const TimelineId id, parse_timeline_id(request.params.at("timeline_id")));
  HELIUM_ASSIGN(const auto entry, tenants.find_entry(shard, id));
  return to_api_json(entry);
}

Result<json> checkpoint(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const ShardId shard, parse_path_shard(request));
  HELIUM_ASSIGN(const TimelineId id, parse_timeline_id(request.params.at("timeline_id")));
  HELIUM_ASSIGN(const auto timeline, tenants.find(shard, id));
  HELIUM_TRY(timeline->checkpoint());
  HELIUM_TRY(forward_to_other_shards(tenants, request));
  return json{{"disk_consistent_lsn", to_string(timeline->disk_consistent_lsn())}};
}

Result<json> catch_up(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const ShardId shard, parse_path_shard(request));
  HELIUM_ASSIGN(const TimelineId id, parse_timeline_id(request.params.at("timeline_id")));
  HELIUM_ASSIGN(const json body, parse_body(request));
  HELIUM_ASSIGN(const std::string text, string_field(body, "upto_lsn"));
  HELIUM_ASSIGN(const Lsn upto, parse_lsn(text));
  HELIUM_ASSIGN(const auto safekeepers, parse_safekeepers(body.value("safekeepers", json())));
  for (const HostPort& safekeeper : safekeepers) tenants.hint_source(shard, id, safekeeper, upto);
  return show_timeline(tenants, request);
}

Result<json> rebuild(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const ShardId shard, parse_path_shard(request));
  HELIUM_ASSIGN(const TimelineId id, parse_timeline_id(request.params.at("timeline_id")));
  std::vector<HostPort> safekeepers;
  if (!request.body.empty()) {
    HELIUM_ASSIGN(const json body, parse_body(request));
    for (const auto& [name, value] : body.items()) {
      if (name != "safekeepers")
        return fail(ErrorCode::kInvalid, fmt::format("unknown field '{}': the only field is safekeepers", name));
      HELIUM_ASSIGN(safekeepers, parse_safekeepers(value));
    }
  }
  HELIUM_ASSIGN(const auto ids, tenants.rebuild(shard, id, std::move(safekeepers)));
  json timelines = json::array();
  for (const TimelineId& timeline : ids) timelines.push_back(to_string(timeline));
  return json{{"timelines", timelines}};
}

// Returns the counts for each record type, and their totals.
json to_api_json(const std::map<std::string, Oracle::Count>& counts) {
  json types = json::object();
  Oracle::Count sum;
  for (const auto& [type, count] : counts) {
    sum.compared += count.compared;
    sum.differences += count.differences;
    sum.failed += count.failed;
    sum.unchecked += count.unchecked;
    types[type] = {{"compared", count.compared},
                   {"differences", count.differences},
                   {"refused", count.failed},
                   {"unchecked", count.unchecked}};
    if (count.differences > 0) types[type]["first_difference"] = count.first_difference;
  }
  return {{"compared", sum.compared},
          {"differences", sum.differences},
          {"refused", sum.failed},
          {"unchecked", sum.unchecked},
          {"records", types}};
}

// Adds the counts and lists in another shard's report to `sum`. Texts keep their first value.
void add_findings(json& sum, const json& report) {
  if (sum.is_null()) {
    sum = report;
  } else if (sum.is_number() && report.is_number()) {
    sum = sum.get<uint64_t>() + report.get<uint64_t>();
  } else if (sum.is_array() && report.is_array()) {
    sum.insert(sum.end(), report.begin(), report.end());
  } else if (sum.is_object() && report.is_object()) {
    for (const auto& [name, value] : report.items())  // All shards read the same WAL.
      if (name != "records_read" && name != "wal_bytes_read") add_findings(sum[name], value);
  }
}

Result<json> show_redo_check(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const auto tenant, find_request_tenant(tenants, request));
  HELIUM_ASSIGN(const auto timeline, find_request_timeline(tenants, request));
  if (!timeline->oracle())
    return fail(ErrorCode::kInvalid, "this pageserver does not check redo during ingest",
                "Start it with --check-redo, or check the stored WAL with 'helium verify'.");
  if (const auto awaited = request.query.find("lsn"); awaited != request.query.end()) {
    HELIUM_ASSIGN(const Lsn awaited_lsn, parse_lsn(awaited->second));
    HELIUM_TRY(wait_for_shard_ingest(*timeline, awaited_lsn, [&] { return timeline->is_closed(); }));
  }
  const Lsn lsn = timeline->last_record_lsn();
  json response = to_api_json(timeline->oracle()->counts());
  response["last_record_lsn"] = to_string(lsn);
  const ShardCall call{"GET", fmt::format("/timeline/{}/oracle?lsn={}", timeline->id().timeline, lsn), nullptr,
                       std::chrono::hours(1)};
  HELIUM_ASSIGN(const std::vector<json> reports, tenant->call_other_shards(timeline->shard_count(), call));
  for (const json& report : reports) add_findings(response, report);
  return response;
}

const char* phase_name(VerifyState::Phase phase) {
  switch (phase) {
    case VerifyState::Phase::kRecords: return "records";
    case VerifyState::Phase::kPages: return "pages";
    case VerifyState::Phase::kDone: return "done";
    case VerifyState::Phase::kFailed: return "failed";
    case VerifyState::Phase::kCanceled: return "canceled";
  }
  return "";
}

json to_api_json(const VerifyState& state) {
  json response = {{"state", phase_name(state.phase)},
                   {"from_lsn", to_string(state.from_lsn)},
                   {"to_lsn", to_string(state.to_lsn)},
                   {"done", state.done},
                   {"all", state.total}};
  if (!state.error.empty()) response["error"] = state.error;
  json first_differences = json::array();
  uint64_t differences = 0;
  if (state.request.records) {
    json records = to_api_json(state.records);
    differences += records["differences"].get<uint64_t>();
    records["records_read"] = state.records_read;
    records["wal_bytes_read"] = state.wal_bytes_read;
    response["records"] = std::move(records);
    response["sizes"] = {{"differences", state.size_differences}};
    differences += state.size_differences;
    for (const auto& difference_list : {state.first_size_differences, state.record_differences})
      for (const Oracle::Difference& difference : difference_list)
        first_differences.push_back({{"what", difference.location},
                                     {"lsn", to_string(difference.record_end_lsn)},
                                     {"record", difference.type},
                                     {"detail", difference.detail}});
  }
  if (state.request.pages) {
    const PageFindings& findings = state.pages;
    constexpr const char* kForks[] = {"main", "fsm", "vm", "init"};
    json forks = json::object(), slru = json::object();
    for (size_t fork = 0; fork < findings.pages.size(); ++fork)
      if (fork != static_cast<size_t>(pg::Fork::kFsm)) forks[kForks[fork]] = findings.pages[fork];
    for (const auto& [dir, pages] : findings.slru_pages) slru[dir] = pages;
    differences += findings.differences;
    response["pages"] = {{"forks", findings.forks},       {"by_fork", forks},
                         {"zero", findings.zero_pages},   {"slru", slru},
                         {"map_bits", findings.map_bits}, {"differences", findings.differences}};
    for (const PageFindings::Difference& difference : findings.first_differences)
      first_differences.push_back(
          {{"what", difference.location}, {"lsn", to_string(state.to_lsn)}, {"detail", difference.detail}});
  }
  response["differences"] = differences;
  response["first_differences"] = first_differences;
  for (const json& report : state.other_shards)
    for (const char* name : {"records", "sizes", "pages", "differences", "first_differences"})
      if (report.contains(name)) add_findings(response[name], report[name]);
  return response;
}

Result<VerifyRequest> parse_verify_request(const http::Request& request) {
  VerifyRequest parsed;
  if (request.body.empty()) return parsed;
  HELIUM_ASSIGN(const json body, parse_body(request));
  for (const auto& [name, value] : body.items()) {
    if (name == "from_lsn" || name == "to_lsn") {
      HELIUM_ASSIGN(const std::string text, string_field(body, name.c_str()));
      HELIUM_ASSIGN((name == "from_lsn" ? parsed.from_lsn : parsed.to_lsn), parse_lsn(text));
    } else if (name == "records" || name == "pages") {
      if (!value.is_boolean()) return fail(ErrorCode::kInvalid, name + " must be true or false");
      (name == "records" ? parsed.records : parsed.pages) = value.get<bool>();
    } else if (name == "shard_count") {
      HELIUM_ASSIGN(parsed.shard_count, wire::json_field<uint32_t>(body, "shard_count"));
    } else if (name == "safekeepers") {
      HELIUM_ASSIGN(parsed.safekeepers, parse_safekeepers(value));
    } else {
      return fail(ErrorCode::kInvalid, fmt::format("unknown field '{}': expected from_lsn, to_lsn, records, pages "
                                                   "or safekeepers",
                                                   name));
    }
  }
  return parsed;
}

Result<json> show_map_page(Tenants& tenants, const http::Request& request) {
  HELIUM_ASSIGN(const auto timeline, find_request_timeline(tenants, request));
  HELIUM_ASSIGN(const json body, parse_body(request));
  wire::JsonReader in(body);
  const pg::RelTag map{in.get<uint32_t>("spcnode"), in.get<uint32_t>("dbnode"), in.get<uint32_t>("relnode"),
                       pg::Fork::kVm};
  const uint32_t blkno = in.get<uint32_t>("block");
  const Lsn lsn = in.parsed("lsn", parse_lsn);
  HELIUM_TRY(in.status());
  if (lsn > timeline->readable_lsn())
    return fail(ErrorCode::kUnavailable, fmt::format("the WAL up to {} has not been ingested yet", lsn));
  HELIUM_ASSIGN(const layer::SharedBytes page, PageCheck::maps_of(timeline->reader(), lsn)(map, blkno));
  return json{{"page", percent_encode(as_text(page.view()))}};
}

Result<Verifications::Id> parse_verification_id(const http::Request& request) {
  HELIUM_ASSIGN(const ShardId shard, parse_path_shard(request));
  HELIUM_ASSIGN(const TimelineId timeline, parse_timeline_id(request.params.at("timeline_id")));
  return std::pair(shard, timeline);
}

Result<json> start_verification(Verifications& verifications, const http::Request& request) {
  HELIUM_ASSIGN(const Verifications::Id id, parse_verification_id(request));
  HELIUM_ASSIGN(const VerifyRequest parsed, parse_verify_request(request));
  HELIUM_TRY(verifications.start(id, parsed));
  HELIUM_ASSIGN(const VerifyState state, verifications.state(id));
  return to_api_json(state);
}

Result<json> show_verification(Verifications& verifications, const http::Request& request) {
  HELIUM_ASSIGN(const Verifications::Id id, parse_verification_id(request));
  HELIUM_ASSIGN(const VerifyState state, verifications.state(id));
  return to_api_json(state);
}

Result<json> cancel_verification(Verifications& verifications, const http::Request& request) {
  HELIUM_ASSIGN(const Verifications::Id id, parse_verification_id(request));
  HELIUM_TRY(verifications.cancel(id));
  return json::object();
}

}  // namespace

void add_routes(http::Server& server, Tenants& tenants, Verifications& verifications, uint64_t pageserver_id) {
  server.set_status([&tenants, pageserver_id] {
    return json{{"id", pageserver_id}, {"status", "running"}, {"tenants", tenants.count()}}.dump();
  });
  server.route("GET", "/v1/tenant", [&tenants](const http::Request&) {
    json list = json::array();
    std::set<ShardId> unloaded = tenants.unloaded_tenants();  // It is read first, so that no tenant is missed.
    for (const auto& tenant : tenants.tenants()) {
      list.push_back(to_api_json(*tenant));
      unloaded.erase(tenant->shard_id());
    }
    for (const ShardId& id : unloaded) list.push_back({{"id", to_string(id)}, {"state", "Unloaded"}});
    return json_response(200, list);
  });
  server.route("POST", "/v1/tenant", [&tenants](const http::Request& request) {
    return json_response(create_tenant(tenants, request), 201);
  });
  server.route("GET", "/v1/tenant/:tenant_id/timeline",
               [&tenants](const http::Request& request) { return json_response(list_timelines(tenants, request)); });
  server.route("POST", "/v1/tenant/:tenant_id/timeline", [&tenants](const http::Request& request) {
    return json_response(create_timeline(tenants, request), 201);
  });
  server.route("GET", "/v1/tenant/:tenant_id/timeline/:timeline_id",
               [&tenants](const http::Request& request) { return json_response(show_timeline(tenants, request)); });
  server.route(
      "PUT", "/v1/tenant/:tenant_id/timeline/:timeline_id/checkpoint",
      [&tenants](const http::Request& request) { return json_response(checkpoint(tenants, request)); },
      auth::Action::kCallShard);
  server.route(
      "GET", "/v1/tenant/:tenant_id/timeline/:timeline_id/oracle",
      [&tenants](const http::Request& request) { return json_response(show_redo_check(tenants, request)); },
      auth::Action::kCallShard);
  server.route(
      "POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/rebuild",
      [&tenants](const http::Request& request) { return json_response(rebuild(tenants, request), 202); },
      auth::Action::kCallShard);
  server.route("POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/catch_up",
               [&tenants](const http::Request& request) { return json_response(catch_up(tenants, request), 202); });
  server.route("GET", "/v1/postgres/:pg_version",
               [&tenants](const http::Request& request) { return json_response(show_postgres(tenants, request)); });
  add_engine_routes(server, tenants);
  add_change_routes(server, tenants);
  add_shard_routes(server, tenants);
  add_secondary_routes(server, tenants);
  constexpr const char* kVerifyPath = "/v1/tenant/:tenant_id/timeline/:timeline_id/verify";
  server.route(
      "POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/verify/map_page",
      [&tenants](const http::Request& request) { return json_response(show_map_page(tenants, request)); },
      auth::Action::kCallShard);
  server.route(
      "POST", kVerifyPath,
      [&verifications](const http::Request& request) {
        return json_response(start_verification(verifications, request), 202);
      },
      auth::Action::kCallShard);
  server.route(
      "GET", kVerifyPath,
      [&verifications](const http::Request& request) {
        return json_response(show_verification(verifications, request));
      },
      auth::Action::kCallShard);
  server.route(
      "DELETE", kVerifyPath,
      [&verifications](const http::Request& request) {
        return json_response(cancel_verification(verifications, request), 202);
      },
      auth::Action::kCallShard);
}

}  // namespace helium::pageserver
