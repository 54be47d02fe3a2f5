#include "control/sim/simulated_daemons.h"

#include "common/auth/credentials.h"
#include "common/http/server.h"
#include "common/wire/membership_json.h"
#include "common/wire/term_range.h"
#include "node/daemons/node_messages.h"

namespace helium::control {

using nlohmann::json;

namespace {

size_t count_routed_shards(const std::string& text) { return parse_json(text).at("shard_routes").at("shards").size(); }

}  // namespace

Error SimulatedDaemons::refuse(const std::string& what) {
  if (violation.empty()) violation = what;
  return {ErrorCode::kInternal, what};
}

http::Response SimulatedDaemons::serve(const HostPort& server, std::string_view method, const std::string& path,
                                       const std::string& body) {
  Call call{std::stoull(server.host), std::string(method)};
  if (path == "/v1/status") return {200, "{}"};
  if (path == node::kComputeOrderPath)
    return {200, node::encode_compute_reply(
                     serve_order(nodes.at(call.node), node::decode_message<node::ComputeOrder>(body).value()))};
  call.target = http::parse_target(path).value();
  if (!body.empty()) call.body = parse_json(body);
  for (size_t i = 1; i < call.target.path.size(); ++i) {
    const std::string& segment = call.target.path[i];
    const bool is_id = segment.size() >= 32;
    if (is_id && i == 2) call.id.tenant = (call.shard = parse_shard_id(segment).value()).tenant;
    if (is_id && i == 4) call.id.timeline = parse_timeline_id(segment).value();
    call.route += (i == 1 ? " " : "/") + (is_id ? "ID" : segment);
  }
  const Result<json> result = server.port == kPageserverPort ? serve_pageserver(call) : serve_safekeeper(call);
  return result ? http::Response{200, result->dump()} : http::error_response(result.error());
}

Result<json> SimulatedDaemons::serve_pageserver(const Call& call) {
  const std::string& route = call.route;
  Node& host = nodes.at(call.node);
  json result = json::object();
  if (route.starts_with("GET postgres/")) return json{{"platform", platforms.begin()->second}};
  if (route == "GET tenant") return json::array();  // It lists no problems.
  if (route == "POST tenant") {
    claims.try_emplace(parse_tenant_id(call.body.value("new_tenant_id", "")).value(), Claim{call.node});
    return result;
  }
  if (route == "GET secondary") {
    result = {{"secondaries", json::array()}, {"heat_maps", host.heat_maps}};
    for (const std::string& id : host.secondaries) result["secondaries"].push_back({{"tenant_id", id}});
    return result;
  }
  if (route.ends_with("/secondary") || route.ends_with("/heat_map")) {
    std::set<std::string>& ids = route.ends_with("/secondary") ? host.secondaries : host.heat_maps;
    ids.erase(to_string(call.shard));
    if (route.starts_with("PUT")) ids.insert(to_string(call.shard));
    return result;
  }
  Claim claim = claims.contains(call.shard) ? claims[call.shard] : Claim();
  const bool is_owner = claim.pageserver == call.node;
  if (route == "GET tenant/ID/claim") return json{{"assignment", claim.assignment}, {"is_owner", is_owner}};
  if (route == "POST tenant/ID/forget" && is_owner) return fail(ErrorCode::kExists, "this pageserver owns the tenant");
  if (route == "POST tenant/ID/forget") return result;
  const bool is_listed = claims.contains(call.id.tenant) && shards[call.id.tenant].map.lists(call.shard);
  if (route == "DELETE tenant/ID" && call.shard.number != 0 && is_listed)
    return fail(refuse("a shard is deleted although the map lists it"));
  if (route == "POST tenant/ID/attach" && is_listed) {
    if (call.body["assignment"] < claim.assignment) return fail(ErrorCode::kExists, "the order is outdated");
    claims[call.shard] = {call.node, call.body["assignment"]};
    return result;
  }
  if (claim.pageserver == 0) return fail(ErrorCode::kNotFound, "there is no such tenant");
  if (!is_owner) return fail(ErrorCode::kUnavailable, "another pageserver owns the tenant");
  if (route.ends_with("/config") || route.ends_with("/upload")) return result;
  if (route.ends_with("/shards") || route.contains("/split")) return serve_split(call);
  if (route != "DELETE tenant/ID") return serve_timeline(call);
  std::erase_if(claims, [&](const auto& each) { return each.first.tenant == call.id.tenant; });
  std::erase_if(timelines, [&](const auto& each) { return each.first.tenant == call.id.tenant; });
  return result;
}

Result<json> SimulatedDaemons::serve_split(const Call& call) {
  using enum SplitPhase;
  const TenantId& tenant = call.id.tenant;
  auto& [map, polls_until_ready] = shards[tenant];
  bool is_ready = map.phase == kCopying && --polls_until_ready <= 0;
  for (uint32_t number = 0; number < map.count(); ++number) is_ready &= claims.contains(map.shard(tenant, number));
  const std::string& order = call.target.path.back();
  if (order == "shards") return json{{"map", map}, {"is_ready", is_ready}};
  if (call.body["epoch"] != map.epoch) return fail(ErrorCode::kExists, "the map has another epoch");
  const bool is_first = order == "split" || (order == "cancel" && map.phase == kNone);
  if (map.phase != (is_first ? kNone : order == "finish" ? kSwitching : kCopying))
    return fail(refuse("an order does not fit the phase of the split: " + order));
  if (order == "commit" && !is_ready) return fail(ErrorCode::kUnavailable, "the new shards are not ready");
  ++map.epoch;
  polls_until_ready = 10;
  if (order == "split") map.splits.resize(call.body["shards"], map.epoch);
  if (order == "cancel") map.splits.resize(map.former_count());
  map.phase = order == "split" ? kCopying : order == "commit" ? kSwitching : kNone;
  std::erase_if(claims, [&](const auto& each) { return each.first.tenant == tenant && !map.lists(each.first); });
  for (const auto& [id, host] : nodes) {
    for (const auto& [name, agent] : host.agents) {
      if (order == "finish" && !host.has_missed_requests && agent.endpoint.tenant == tenant && can_commit(agent) &&
          agent.routed_shards != map.count())
        return fail(refuse("a split finishes before a compute has its routes"));
    }
  }
  return json{{"map", map}};
}

Result<json> SimulatedDaemons::serve_timeline(Call call) {
  const auto describe = [&](const TenantTimelineId& id) {
    const std::string start = to_string(timelines.at(id).start), end = to_string(timelines.at(id).end);
    return json{{"timeline_id", to_string(id.timeline)},
                {"initdb_lsn", start},
                {"last_record_lsn", end},
                {"readable_lsn", end},
                {"disk_consistent_lsn", end},
                {"system_identifier", "1"}};
  };
  if (call.route == "GET tenant/ID/usage") return json{{"timelines", json::object()}};
  if (call.route == "GET tenant/ID/timeline") {
    json list = json::array();
    for (const auto& [id, timeline] : timelines)
      if (id.tenant == call.id.tenant) list.push_back(describe(id));
    return list;
  }
  if (call.route == "POST tenant/ID/timeline") {
    Timeline created;
    if (const auto ancestor = parse_timeline_id(call.body.value("ancestor_timeline_id", ""))) {
      const Lsn point = parse_lsn(call.body.value("ancestor_start_lsn", "")).value();
      if (!timelines.contains({call.id.tenant, *ancestor})) return fail(refuse("a branch has lost its ancestor"));
      created = {*ancestor, point, point};
    }
    call.id.timeline = parse_timeline_id(call.body.value("new_timeline_id", "")).value();
    timelines.try_emplace(call.id, created);
    return describe(call.id);
  }
  if (!call.id.timeline.is_valid()) return fail(refuse("unknown request: " + call.route));
  if (!timelines.contains(call.id)) return fail(ErrorCode::kNotFound, "there is no such timeline");
  if (call.route == "GET tenant/ID/timeline/ID" || call.route.ends_with("/size") || call.route.ends_with("/catch_up"))
    return describe(call.id);
  if (call.route.ends_with("/promote")) return fail(ErrorCode::kUnavailable, "promotions are not simulated");
  if (call.route != "DELETE tenant/ID/timeline/ID") return fail(refuse("unknown request: " + call.route));
  for (const auto& [id, other] : timelines)
    if (other.ancestor == call.id.timeline) return fail(refuse("an ancestor is purged"));
  timelines.erase(call.id);
  return json::object();
}

json SimulatedDaemons::describe_wal(const Node& host, const TenantTimelineId& id) const {
  const Timeline timeline = timelines.contains(id) ? timelines.at(id) : Timeline();
  const std::string end = to_string(timeline.end);
  const uint64_t term = timeline.elected_start * wire::kTermsPerStart;
  return {{"tenant_id", to_string(id.tenant)},
          {"timeline_id", to_string(id.timeline)},
          {"state", host.wal.contains(id) ? "active" : "deleted"},
          {"generation", 1},
          {"term", term},
          {"log_term", term},
          {"flush_lsn", end},
          {"commit_lsn", end},
          {"remote_consistent_lsn", end}};
}

Result<json> SimulatedDaemons::serve_safekeeper(const Call& call) {
  Node& host = nodes.at(call.node);
  if (call.route == "GET recovery_point")
    return json{{"interval_ms", 60'000}, {"fence_reason", ""}, {"is_complete", true}, {"timelines", json::array()}};
  if (call.route == "GET timeline") {
    const std::string& cursor = call.target.query.at("cursor");
    json list = json::array();
    for (size_t i = cursor == "none" ? 0 : std::stoull(cursor); i < host.wal_changes.size(); ++i)
      list.push_back(describe_wal(host, host.wal_changes[i]));
    return json{{"timelines", std::move(list)},
                {"is_complete", cursor == "none"},
                {"cursor", std::to_string(host.wal_changes.size())}};
  }
  if (call.route == "POST tenant/timeline") {
    const TenantTimelineId id{parse_tenant_id(call.body.value("tenant_id", "")).value(),
                              parse_timeline_id(call.body.value("timeline_id", "")).value()};
    if (host.wal.insert(id).second) host.wal_changes.push_back(id);
    if (timelines.contains(id) && timelines[id].members.empty())
      for (const json& each : call.body["members"]) timelines[id].members.push_back(each["id"]);
    return json::object();
  }
  if (!call.route.ends_with(" tenant/ID/timeline/ID")) return fail(refuse("unknown request: " + call.route));
  if (!host.wal.contains(call.id)) return fail(ErrorCode::kNotFound, "there is no such timeline");
  if (call.route.starts_with("DELETE")) {
    if (timelines.contains(call.id)) return fail(refuse("the WAL of an existing timeline is deleted"));
    host.wal.erase(call.id);
    host.wal_changes.push_back(call.id);
  }
  wire::Membership membership;
  if (timelines.contains(call.id))
    for (const uint64_t id : timelines[call.id].members)
      membership.members.push_back({id, std::to_string(id), 1, kSafekeeperPort});
  json result = describe_wal(host, call.id);
  result["membership"] = parse_json(wire::encode_json(membership));
  return result;
}

bool SimulatedDaemons::can_commit(const Agent& agent) const {
  const auto timeline = timelines.find({agent.endpoint.tenant, agent.endpoint.timeline});
  return timeline != timelines.end() && timeline->second.elected_start == agent.start_number;
}

void SimulatedDaemons::perform(Node& host, const node::ComputeOrder& order, const node::EndpointSteps& steps) {
  using enum node::EndpointStep::Kind;
  for (const node::EndpointStep& step : steps) {
    if (step.kind == kSave || step.kind == kSaveIfPossible) host.saved[order.name] = step.saved;
    if (step.kind == kSaveCredentials)
      host.token_digests[order.name] = auth::token_digest(auth::decode_credentials(order.credentials).value().token);
    if (step.kind == kSignal || step.kind == kKill) host.agents.erase(order.name);
    if (step.kind != kLaunch) continue;
    const Agent agent{state::decode_endpoint(step.saved.registration).value(), step.saved.start_number,
                      count_routed_shards(step.saved.registration)};
    const auto timeline = timelines.find({agent.endpoint.tenant, agent.endpoint.timeline});
    if (timeline == timelines.end() || timeline->second.elected_start > agent.start_number) continue;
    timeline->second.elected_start = agent.start_number;
    host.agents[order.name] = agent;
  }
}

void SimulatedDaemons::wake(Node& host, const std::string& name) {
  if (const auto steps = node::plan_wake({host.saved.at(name), host.agents.contains(name)}, name))
    perform(host, {.name = name}, *steps);
}

Result<node::ComputeReply> SimulatedDaemons::serve_order(Node& host, const node::ComputeOrder& order) {
  using enum node::ComputeAction;
  std::erase_if(host.agents, [&](const auto& each) { return !can_commit(each.second); });  // A fenced agent exits.
  const bool has_agent = host.agents.contains(order.name);
  node::ComputeReply reply{.pid = has_agent ? static_cast<int64_t>(host.agents[order.name].start_number) : 0,
                           .status = 200,
                           .instance = std::to_string(host.boots)};
  reply.data = reply.state = has_agent ? "running" : "stopped";
  switch (order.action) {
    case kList:
      if (order.is_complete) reply.platforms = platforms;
      if (!order.is_complete && host.agents.empty()) return without_known_computes(reply, order);
      for (const auto& [name, saved] : host.saved) {
        const bool is_running = host.agents.contains(name);
        if (!saved.registration.empty() && (is_running || order.is_complete))
          reply.computes.push_back({name, saved.start_number, is_running, saved.is_ended, host.token_digests[name]});
      }
      return without_known_computes(reply, order);
    case kFind:
    case kState: return reply;
    case kRead: return fail(ErrorCode::kNotFound, "there is no such file");
    case kWait:
    case kCall:
      if (!has_agent)
        return fail(order.action == kWait ? ErrorCode::kInternal : ErrorCode::kUnavailable, "the agent has exited");
      if (order.path == "/v1/pageserver") {
        Agent& agent = host.agents[order.name];
        agent.routed_shards = std::max(agent.routed_shards, count_routed_shards(order.body));
        if (can_commit(agent) && agent.routed_shards > shards[agent.endpoint.tenant].map.serving_count())
          return fail(refuse("a compute reads from the shards of a split that is not committed"));
      }
      reply.data = R"({"lsn": "0/1", "roles": [], "databases": []})";
      return reply;
    default:
      HELIUM_ASSIGN(const node::EndpointSteps steps, node::plan_order({host.saved[order.name], has_agent}, order));
      perform(host, order, steps);
      return reply;
  }
}

}  // namespace helium::control
