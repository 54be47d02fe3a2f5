#include "control/clients/storage_api.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <thread>

#include "common/base/failpoint.h"
#include "common/base/text/json.h"
#include "common/base/threads/for_each.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "common/state/names.h"
#include "common/state/notice.h"
#include "common/wire/json_reader.h"
#include "common/wire/membership_json.h"

namespace helium::clients {

HELIUM_FIELDS(SafekeeperTimeline, log_term, flush_lsn, commit_lsn, term_history, filling, term)

namespace {

using nlohmann::json;

constexpr Timeout kQuickTimeout = std::chrono::seconds(2);
constexpr std::string_view kStartHint = "Start it with 'helium start'.";
constexpr auto kStragglerGrace = std::chrono::milliseconds(50);

Error unexpected_server_error(const HostPort& server, std::string_view what) {
  return Error{.code = ErrorCode::kInvalid,
               .message = fmt::format("the server at {} is not {}", to_string(server), what),
               .hint = "Check whether another program uses that port."};
}

Result<json> call(const HostPort& server, std::string_view what, std::string_view method, const std::string& path,
                  const std::string& body, Timeout timeout, std::string_view hint = "",
                  ClusterIdentity* responder = nullptr) {
  if (method != "GET") hit_cli_failpoint();
  const Result<http::Response> response = http::request(server, method, path, body, timeout);
  Result<std::string> reply = http::expect_ok(response);
  if (method != "GET") hit_cli_failpoint();
  if (!reply) {
    Error error = std::move(reply).error();
    if (!response) {
      error.message = fmt::format("{} does not respond at {} ({})", what, to_string(server), error.message);
      if (error.code == ErrorCode::kUnavailable) error.hint = hint;
    }
    if (response && http::is_foreign_error(*response)) return fail(unexpected_server_error(server, what));
    return fail(std::move(error));
  }
  if (responder != nullptr) *responder = response->cluster;
  if (reply->empty()) return json();
  json parsed = try_parse_json(*reply);
  if (parsed.is_discarded()) return fail(unexpected_server_error(server, what));
  return parsed;
}

Result<const state::SafekeeperConfig*> require_safekeeper(const state::ClusterConfig& config, uint64_t id) {
  if (const state::SafekeeperConfig* found = config.find_safekeeper(id)) return found;
  return fail(ErrorCode::kNotFound, fmt::format("there is no safekeeper {}", id));
}

Result<json> call_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id, std::string_view method,
                             const std::string& path, const json& body, Timeout timeout) {
  HELIUM_ASSIGN(const state::SafekeeperConfig* safekeeper, require_safekeeper(config, safekeeper_id));
  return call(config.direct_address(*safekeeper).http(), fmt::format("safekeeper {}", safekeeper_id), method, path,
              body.is_null() ? std::string() : body.dump(), timeout);
}

Result<PageserverTimeline> decode_timeline(const json& response) {
  HELIUM_ASSIGN(PageserverTimeline timeline, decode_response<PageserverTimeline>(response, {"timeline_id"}));
  if (timeline.state == "Broken")
    return fail(ErrorCode::kCorrupt,
                fmt::format("the pageserver cannot use timeline {}: {}", to_string(timeline.id), timeline.reason));
  for (const char* key :
       {timeline.ancestor_id ? "ancestor_lsn" : "initdb_lsn", "last_record_lsn", "readable_lsn", "disk_consistent_lsn"})
    HELIUM_TRY(lsn_field(response, key));
  if (!response.contains("known_commit_lsn")) timeline.known_commit_lsn = timeline.last_record_lsn;
  return timeline;
}

// Creates a timeline. If it already exists, or a request from an interrupted command is still creating it, that
// timeline is returned.
Result<PageserverTimeline> create_timeline(const state::ClusterConfig& config, const TenantTimelineId& id,
                                           const json& request) {
  const auto deadline = std::chrono::steady_clock::now() + kCreateTimeout;
  while (true) {
    const Result<json> response = call_pageserver(config, "POST", tenant_path(id.tenant) + "/timeline", request);
    if (response) return decode_timeline(*response);
    if (response.error().code != ErrorCode::kExists) return fail(response.error());
    Result<PageserverTimeline> present = pageserver_timeline(config, id);
    if (present || present.error().code != ErrorCode::kNotFound || std::chrono::steady_clock::now() >= deadline)
      return present;
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
}

// Queries several safekeepers in parallel, each on its own thread. A thread that waits for an unresponsive member may
// outlive the call, so it shares ownership of everything that it uses.
template <typename Response, typename Query>
std::vector<Response> query_in_parallel(const std::vector<uint64_t>& members, Query query) {
  struct Round {
    Mutex mutex;
    CondVar changed;
    std::vector<Response> responses GUARDED_BY(mutex);
    size_t finished GUARDED_BY(mutex) = 0;
  };
  const state::WaitNotice notice("a majority of the safekeepers to respond");
  const auto round = std::make_shared<Round>();
  for (const uint64_t member : members) {
    const auto run_query = [round, member, query] {
      Result<Response> response = query(member);
      const MutexLock lock(round->mutex);
      if (response) round->responses.push_back(std::move(*response));
      ++round->finished;
      round->changed.notify_all();
    };
    if (Result<std::thread> thread = start_thread(run_query))
      thread->detach();
    else
      run_query();
  }
  MutexLock lock(round->mutex);
  const auto all_finished = [&]() REQUIRES(round->mutex) { return round->finished == members.size(); };
  const auto has_majority = [&]() REQUIRES(round->mutex) { return round->responses.size() > members.size() / 2; };
  round->changed.wait(lock, [&]() REQUIRES(round->mutex) { return all_finished() || has_majority(); });
  round->changed.wait_for(lock, kStragglerGrace, all_finished);
  return round->responses;
}

}  // namespace

Result<json> call_pageserver(const state::ClusterConfig& config, uint64_t pageserver_id, std::string_view method,
                             const std::string& path, const json& body, Timeout timeout) {
  HELIUM_ASSIGN(const state::PageserverConfig pageserver, config.find_pageserver(pageserver_id));
  const state::WaitNotice notice(config.pageserver_name(pageserver_id) + " to respond");
  return call(config.http_address(pageserver), config.pageserver_name(pageserver_id), method, path,
              body.is_null() ? std::string() : body.dump(), timeout, kStartHint);
}

Result<json> call_pageserver(const state::ClusterConfig& config, std::string_view method, const std::string& path,
                             const json& body, Timeout timeout) {
  constexpr std::string_view kPrefix = "/v1/tenant/";
  const std::string rest = path.starts_with(kPrefix) ? path.substr(kPrefix.size()) : "";
  const Result<ShardId> id = parse_shard_id(rest.substr(0, rest.find_first_of("/?")));
  if (const state::ShardConfig* shard = id ? config.find_shard(*id) : nullptr)
    return call_pageserver(config, shard->pageserver, method, path, body, timeout);
  HELIUM_ASSIGN(const uint64_t any, choose_pageserver(config));
  return call_pageserver(config, any, method, path, body, timeout);
}

Result<Lsn> lsn_field(const json& object, const char* name) {
  Result<Lsn> lsn = wire::json_field(object, name, parse_lsn);
  if (!lsn)
    return fail(std::move(lsn).error().context(fmt::format("invalid response {}", object.dump().substr(0, 200))));
  return lsn;
}

uint64_t number_field(const json& object, const char* name) {
  return object.contains(name) && object[name].is_number() ? object[name].get<uint64_t>() : 0;
}

Status delete_on_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id, const TenantTimelineId& id) {
  return without_value(
      unless_missing(call_safekeeper(config, safekeeper_id, "DELETE", timeline_path(id), nullptr, 5 * kQuickTimeout)));
}

std::string migration_command(const state::TenantConfig& tenant, uint32_t shard_number, uint64_t pageserver) {
  return fmt::format("helium tenant migrate {}{} --to {}", to_string(tenant.id),
                     tenant.shards.size() == 1 ? "" : fmt::format(" --shard {}", shard_number), pageserver);
}

std::map<TenantId, TenantProblem> find_tenant_problems(const state::ClusterConfig& config) {
  std::map<ShardId, TenantProblem> problems;
  for (const state::PageserverConfig& pageserver : config.pageservers) {
    const auto list = decode_response<std::vector<PageserverTenant>>(
        call_pageserver(config, pageserver.id, "GET", "/v1/tenant", nullptr, kQuickTimeout));
    if (!list) continue;
    for (const state::TenantConfig& tenant : config.tenants) {
      if (tenant.timelines.empty() || tenant.timelines.front().creation) continue;
      for (uint32_t number = 0; number < tenant.shard_map.serving_count(); ++number) {
        if (tenant.shards[number].pageserver != pageserver.id) continue;
        problems[tenant.shard_map.shard(tenant.id, number)] = {
            "detached", "the pageserver does not have it. Run 'helium tenant attach' to load it from the object store"};
      }
    }
    for (const auto& [id, state, reason] : *list) {
      if (config.pageserver_of(id).id != pageserver.id || (id.number != 0 && !config.find_shard(id))) continue;
      problems[id] = {state == "Broken" ? "broken" : "unattached", reason};
      if (reason.empty()) problems.erase(id);
    }
  }
  for (const state::TenantConfig& tenant : config.tenants) {
    for (const ShardId& id : tenant.shard_ids()) {
      if (const std::optional<uint64_t> target = tenant.shards[id.number].moving_to)
        problems[id] = {"moving", fmt::format("if the migration was interrupted, run '{}' to resume it",
                                              migration_command(tenant, id.number, *target))};
    }
  }
  std::map<TenantId, TenantProblem> first_problems;
  for (auto& [id, problem] : problems) {
    // A tenant is detached on purpose only together with its shard 0.
    if (id.number != 0 && problem.state == "detached") problem.state = "unattached";
    if (id.number != 0) problem.reason = fmt::format("shard {}: {}", id.number, problem.reason);
    first_problems.try_emplace(id.tenant, problem);
  }
  return first_problems;
}

InactiveTimelines find_inactive_timelines(const state::ClusterConfig& config, const TenantId& tenant) {
  InactiveTimelines found;
  const auto list = decode_response<std::vector<PageserverTimeline>>(
      call_pageserver(config, "GET", tenant_path(tenant) + "/timeline", nullptr, kQuickTimeout));
  for (const PageserverTimeline& each : list.value_or(std::vector<PageserverTimeline>())) {
    if (!each.reason.empty()) found.broken[to_string(each.id)] = each.reason;
    if (each.is_archived) found.archived.insert(to_string(each.id));
  }
  const state::TenantConfig* known = list ? config.find_tenant(tenant) : nullptr;
  for (uint32_t number = 1; known != nullptr && number < known->shard_map.serving_count(); ++number) {
    const auto other = decode_response<std::vector<PageserverTimeline>>(call_pageserver(
        config, "GET", tenant_path(known->shard_map.shard(tenant, number)) + "/timeline", nullptr, kQuickTimeout));
    if (!other) break;
    for (const PageserverTimeline& each : *other)
      if (!each.reason.empty())
        found.broken.emplace(to_string(each.id), fmt::format("shard {}: {}", number, each.reason));
  }
  return found;
}

Result<ClusterIdentity> check_pageserver(const state::ClusterConfig& config, uint64_t pageserver_id) {
  HELIUM_ASSIGN(const state::PageserverConfig pageserver, config.find_pageserver(pageserver_id));
  const state::WaitNotice notice(config.pageserver_name(pageserver_id) + " to respond");
  ClusterIdentity identity;
  HELIUM_TRY(call(config.http_address(pageserver), config.pageserver_name(pageserver_id), "GET", "/v1/status", "",
                  kQuickTimeout, kStartHint, &identity));
  return identity;
}

Result<ClusterIdentity> check_pageserver(const state::ClusterConfig& config, const TenantId& tenant) {
  return check_pageserver(config, config.pageserver_of(tenant).id);
}

Result<uint64_t> choose_pageserver(const state::ClusterConfig& config, std::optional<uint64_t> except) {
  Error reason{.code = ErrorCode::kNotFound,
               .message = "there is no other pageserver",
               .hint = "Add one with 'helium admin pageserver add'."};
  for (const uint64_t id : config.pageservers_by_shard_count()) {
    if (id == except) continue;
    const Result<ClusterIdentity> response = check_pageserver(config, id);
    if (response) return id;
    reason = response.error();
  }
  return fail(std::move(reason));
}

Status create_empty_tenant(const state::ClusterConfig& config, const TenantId& tenant) {
  const Result<json> created = call_pageserver(config, config.pageserver_of(tenant).id, "POST", "/v1/tenant",
                                               {{"new_tenant_id", to_string(tenant)}});
  return created || created.error().code == ErrorCode::kExists ? Status() : fail(created.error());
}

Result<PageserverTimeline> create_root_timeline(const state::ClusterConfig& config, const TenantId& tenant,
                                                const state::TimelineConfig& root) {
  HELIUM_TRY(create_empty_tenant(config, tenant));
  json request{{"new_timeline_id", to_string(root.id)}, {"pg_version", root.pg_version}};
  if (root.creation->data_checksums) request["data_checksums"] = *root.creation->data_checksums;
  // Only a project of the API starts with a database and its owner.
  if (root.awaits_catalog) request["from_template"] = true;
  return create_timeline(config, {tenant, root.id}, request);
}

Result<PageserverTimeline> create_branch(const state::ClusterConfig& config, const TenantTimelineId& id,
                                         const BranchPoint& at) {
  json request{{"new_timeline_id", to_string(id.timeline)},
               {"ancestor_timeline_id", to_string(at.ancestor_id)},
               {"ancestor_start_lsn", to_string(at.lsn)},
               {"exact", at.exact},
               {"safekeepers", json::array()}};
  for (const HostPort& safekeeper : at.safekeepers) request["safekeepers"].push_back(to_string(safekeeper));
  return create_timeline(config, id, request);
}

Result<PageserverTimeline> pageserver_timeline(const state::ClusterConfig& config, const TenantTimelineId& id) {
  HELIUM_ASSIGN(PageserverTimeline combined, timeline_on_all_shards(config, id));
  return combined;
}

Result<PageserverTimeline> pageserver_timeline(const state::ClusterConfig& config, const ShardId& shard,
                                               const TimelineId& timeline) {
  HELIUM_ASSIGN(const json response,
                call_pageserver(config, "GET", timeline_path(shard, timeline), nullptr, kQuickTimeout));
  return decode_timeline(response);
}

Result<CombinedTimeline> timeline_on_all_shards(const state::ClusterConfig& config, const TenantTimelineId& id) {
  const state::TenantConfig* tenant = config.find_tenant(id.tenant);
  std::vector<PageserverTimeline> shards(tenant != nullptr ? tenant->shard_map.serving_count() : 1);
  HELIUM_ASSIGN(shards[0], pageserver_timeline(config, id.tenant, id.timeline));
  if (shards.size() == 1) return combine_shards(shards);
  HELIUM_TRY(for_each_concurrently(shards.size() - 1, shards.size(), [&](size_t index) -> Status {
    const uint32_t number = index + 1;
    Result<PageserverTimeline> found =
        pageserver_timeline(config, tenant->shard_map.shard(id.tenant, number), id.timeline);
    if (!found && found.error().code == ErrorCode::kNotFound) found.error().code = ErrorCode::kUnavailable;
    if (!found) return fail(std::move(found).error().context(fmt::format("shard {}", number)));
    shards[number] = std::move(*found);
    return {};
  }));
  return combine_shards(shards);
}

CombinedTimeline combine_shards(std::span<const PageserverTimeline> shards) {
  CombinedTimeline all{shards.front()};
  const PageserverTimeline& furthest = *std::ranges::max_element(shards, {}, &PageserverTimeline::last_record_lsn);
  all.history = furthest.history;
  all.furthest_record_lsn = furthest.last_record_lsn;
  for (size_t number = 1; number < shards.size(); ++number) {
    const PageserverTimeline& each = shards[number];
    all.last_record_lsn = std::min(all.last_record_lsn, each.last_record_lsn);
    all.readable_lsn = std::min(all.readable_lsn, each.readable_lsn);
    all.disk_consistent_lsn = std::min(all.disk_consistent_lsn, each.disk_consistent_lsn);
    all.known_commit_lsn = std::max(all.known_commit_lsn, each.known_commit_lsn);
    all.latest_term = std::max(all.latest_term, each.latest_term);
    if (all.ingest_error.empty() && !each.ingest_error.empty())
      all.ingest_error = fmt::format("shard {}: {}", number, each.ingest_error);
  }
  return all;
}

Status request_rebuild(const state::ClusterConfig& config, const TenantTimelineId& id, const std::string& body) {
  const state::WaitNotice notice("the pageserver to check that all the WAL can be read");
  return without_value(call_pageserver(config, "POST", timeline_path(id) + "/rebuild", parse_json(body), kBulkTimeout));
}

std::vector<uint64_t> reachable_safekeepers(const state::ClusterConfig& config, std::vector<uint64_t> members) {
  if (members.empty()) members = config.active_safekeepers();
  return query_in_parallel<uint64_t>(members, [config = config.only_safekeepers()](uint64_t id) -> Result<uint64_t> {
    HELIUM_TRY(get_json_from_safekeeper(config, id, "/v1/status"));
    return id;
  });
}

Status check_safekeeper_majority(const state::ClusterConfig& config, std::vector<uint64_t> members) {
  const std::vector<uint64_t> reachable = reachable_safekeepers(config, members);
  // With automatic placement, a new timeline has three members, however many safekeepers there are.
  if (members.empty() && !config.is_placement_manual() && reachable.size() >= 2) return {};
  if (members.empty()) members = config.active_safekeepers();
  if (reachable.size() > members.size() / 2) return {};
  std::vector<std::string> unresponsive;
  for (const uint64_t id : members) {
    if (std::ranges::find(reachable, id) == reachable.end()) unresponsive.push_back(std::to_string(id));
  }
  return fail(ErrorCode::kUnavailable,
              fmt::format("no majority of safekeepers is available: {} of {} respond (not responding: {})",
                          reachable.size(), members.size(), state::join_names(unresponsive)),
              "Start them with 'helium start'.");
}

Status create_on_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id, const TenantId& tenant,
                            const state::TimelineConfig& timeline) {
  // Check first that the safekeeper responds. Otherwise the creation could block for long, and could take effect after
  // the caller has given up on it.
  HELIUM_TRY(get_json_from_safekeeper(config, safekeeper_id, "/v1/status"));
  for (const uint64_t id : timeline.members) HELIUM_TRY(require_safekeeper(config, id));
  const json body{{"tenant_id", to_string(tenant)},
                  {"timeline_id", to_string(timeline.id)},
                  {"pg_version", timeline.pg_version},
                  {"system_id", timeline.system_id},
                  {"start_lsn", to_string(timeline.start_lsn)},
                  {"members", config.as_members(timeline.members)},
                  {"generation", timeline.generation}};
  return without_value(call_safekeeper(config, safekeeper_id, "POST", "/v1/tenant/timeline", body, kCreateTimeout));
}

Result<SafekeeperTimeline> query_safekeeper(const state::ClusterConfig& config, uint64_t member,
                                            const TenantTimelineId& id, Timeout timeout) {
  HELIUM_ASSIGN(json response, call_safekeeper(config, member, "GET", timeline_path(id), nullptr, timeout));
  HELIUM_ASSIGN(auto timeline, decode_response<SafekeeperTimeline>(response, {"flush_lsn", "commit_lsn"}));
  HELIUM_ASSIGN(timeline.membership, wire::decode_membership_json(response["membership"].dump()));
  timeline.safekeeper_id = member;
  return timeline;
}

std::vector<SafekeeperTimeline> query_first_majority(const state::ClusterConfig& config,
                                                     const std::vector<uint64_t>& members, const TenantTimelineId& id) {
  std::vector<SafekeeperTimeline> responses;
  for (const uint64_t member : std::span(members).first(std::min(members.size(), members.size() / 2 + 1))) {
    const Result<SafekeeperTimeline> response = query_safekeeper(config, member, id, kStragglerGrace);
    if (!response) break;
    responses.push_back(*response);
  }
  return responses;
}

std::vector<SafekeeperTimeline> query_safekeepers(const state::ClusterConfig& config,
                                                  const std::vector<uint64_t>& members, const TenantTimelineId& id) {
  return query_in_parallel<SafekeeperTimeline>(members, [config = config.only_safekeepers(), id](uint64_t member) {
    return query_safekeeper(config, member, id, kQuickTimeout);
  });
}

Result<json> get_json_from_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id,
                                      const std::string& path) {
  return call_safekeeper(config, safekeeper_id, "GET", path, nullptr, kQuickTimeout);
}

Status catch_up_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id, const TenantTimelineId& id,
                           const SafekeeperTimeline& donor, Lsn upto) {
  HELIUM_ASSIGN(const state::SafekeeperConfig* peer, require_safekeeper(config, donor.safekeeper_id));
  const json body{{"peer", to_string(config.advertised_address(*peer).pg())},
                  {"log_term", donor.log_term},
                  {"term_history", donor.term_history},
                  {"upto_lsn", to_string(upto)}};
  return without_value(
      call_safekeeper(config, safekeeper_id, "POST", timeline_path(id) + "/catch_up", body, std::chrono::seconds(20)));
}

}  // namespace helium::clients
