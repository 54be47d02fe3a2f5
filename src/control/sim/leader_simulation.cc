#include "control/sim/leader_simulation.h"

#include <unistd.h>
#include <thread>
#include "common/auth/node_identity.h"
#include "common/base/log.h"
#include "common/base/output.h"
#include "common/base/text/json.h"
#include "common/state/json_documents.h"
#include "common/io/pg_distribution.h"
#include "common/io/pg_platform.h"
#include "common/state/postgres_builds.h"
#include "control/api/api.h"
#include "control/api/reconcilers.h"
#include "control/controller/controller.h"
#include "control/core/endpoints/fence.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/routes.h"
#include "control/core/operations/operation_store.h"
#include "control/core/operations/split.h"
#include "control/store/endpoint_records.h"
#include "control/core/computes/replaced_primaries.h"

namespace helium::control {
namespace {

namespace fs = std::filesystem;
using namespace std::chrono_literals;

LeaderSimulation* running_simulation = nullptr;

void copy_directory(const fs::path& from, const fs::path& to) {
  fs::remove_all(to);
  fs::copy(from, to, fs::copy_options::recursive);
  fs::remove(to / "control.db-shm");
}

// Requests that are sent in parallel are no steps, because a seed could not repeat their order.
bool is_serial_change(const HostPort& server, std::string_view method, const std::string& path,
                      const std::string& body) {
  if (path == node::kComputeOrderPath) return !body.contains(R"("start_number":0)");
  if (server.port == SimulatedDaemons::kSafekeeperPort) return method == "DELETE";
  return method != "GET" && !path.ends_with("/secondary") && !path.ends_with("/heat_map");
}

}  // namespace

struct LeaderSimulation::Leader {
  std::vector<WorkQueue::Task> tasks;
  prometheus::Registry metrics;
  nodes::NodeReports reports;
  WorkQueue queue;
  Engine engine{queue};
  controller::Controller controller{engine, reports, metrics};

  explicit Leader(LeaderSimulation& simulation)
      : queue({.execute = [this](WorkQueue::Task task) { tasks.push_back(std::move(task)); },
               .wait =
                   [&simulation](const std::shared_future<void>& ended, Timeout limit) {
                     simulation.run_until(limit, [&] { return ended.wait_for(0s) == std::future_status::ready; });
                   }}) {}
};

LeaderSimulation::LeaderSimulation(uint32_t seed, size_t node_count, Bug bug)
    : system_(seed), seed_(seed), bug_(bug), random_(seed) {
  std::error_code error;
  std::string dir = fs::space("/dev/shm", error).available > (uint64_t{1} << 30) && !error ? "/dev/shm" : "/tmp";
  dir_ = ::mkdtemp(dir.append("/helium-sim-XXXXXX").data());
  ::setenv("HELIUM_REPO_DIR", (dir_ / "cluster").c_str(), 1);
  if (std::getenv("HELIUM_LOG") == nullptr) log::set_level(log::Level::kError);
  output_to_log = true;
  running_simulation = this;
  http::simulated_transport = &transport_;
  simulated_election = [](const TenantTimelineId& id, uint64_t number) {
    return running_simulation->elect(id, number);
  };
  wait_for_routes_at = [](state::NodeId, Timeout) { return true; };  // failover_model_test.cc has the leases.
  create_cluster(node_count);
  state::Cluster::on_change = [](const state::Cluster& cluster, const state::StateChanges& changes) {
    running_simulation->count_step();
    write_derived_files(cluster, changes);
  };
  start_leader();
  run_for(2s);
  if (bug_ == Bug::kCommitIsNotDurable) copy_directory(dir_ / "cluster", dir_ / "crashed");
}

LeaderSimulation::~LeaderSimulation() {
  leader_.reset();
  http::simulated_transport = nullptr;
  simulated_election = nullptr;
  state::Cluster::on_change = nullptr;
  fs::remove_all(dir_);
}

void LeaderSimulation::create_cluster(size_t node_count) {
  using enum state::NodeRole;
  state::Cluster cluster = state::Cluster::locate().value();
  state::ClusterConfig& config = cluster.config;
  config.cluster_id = state::new_cluster_id();
  config.auth = true;
  config.control.recovery_seconds = 20;
  config.control.replaces_safekeepers = false;
  config.pageservers.clear();
  config.nodes.clear();
  const auth::NodeIdentity identity = auth::new_node_identity(1);
  for (state::NodeId id = 1; id <= node_count; ++id) {
    const std::string host = std::to_string(id);
    config.nodes.push_back({.id = id,
                            .name = "n" + host,
                            .host = host,
                            .zone = std::to_string(id % 3),
                            .roles = {id == 1 ? kControl : kCompute},
                            .keys = {identity.key.public_key()}});
    daemons.nodes[id];
    if (id == 1 || id > 1 + (node_count - 1) / 3 * 3) continue;  // The zones have equal storage.
    config.nodes.back().roles.insert({kSafekeeper, kPageserver});
    config.safekeepers.push_back({.id = id,
                                  .pg_port = 1,
                                  .http_port = SimulatedDaemons::kSafekeeperPort,
                                  .advertised = {{host, 1, SimulatedDaemons::kSafekeeperPort}},
                                  .node = id});
    config.pageservers.push_back(
        {.id = id, .http_port = SimulatedDaemons::kPageserverPort, .advertised = {{host, 2}}, .node = id});
  }
  config.last_node_id = config.last_pageserver_id = node_count;
  auth::Keyring::create(keys_dir(cluster), "password").value();
  auth::write_node_identity(keys_dir(cluster), identity).value();
  cluster.store().value();
  static const int version = newest_pg_version("").value();
  static const std::string platform =
      describe_pg_platform(state::find_postgres(cluster, version).value(), version).value();
  daemons.platforms = {{version, platform}};
}

void LeaderSimulation::start_leader() {
  leader_ = std::make_unique<Leader>(*this);
  const auto cluster = leader_->engine.borrow_cluster().value();
  sync_derived_files(*cluster).value();
  publish_routes_at_start(*cluster).value();
  if (bug_ != Bug::kNoResume) api::add_state_reconcilers(leader_->engine);
  api::add_reconcilers(leader_->engine, leader_->metrics, [](const Endpoint&, double) {});
  leader_->controller.start_detection();
  if (bug_ != Bug::kNoController || crashes == 0) leader_->controller.start();
}

void LeaderSimulation::count_step() {
  if (steps_until_crash < 0 || steps_until_crash-- > 0) return;
  // The running task continues to its end, but none of its further requests or commits has an effect.
  has_crashed_ = true;
  if (bug_ != Bug::kCommitIsNotDurable) copy_directory(dir_ / "cluster", dir_ / "crashed");
}

bool LeaderSimulation::restart_if_crashed() {
  if (!std::exchange(has_crashed_, false)) return false;
  log::info("simulation: the leader has crashed");
  ++crashes;
  leader_.reset();
  copy_directory(dir_ / "crashed", dir_ / "cluster");
  start_leader();
  return true;
}

Result<http::Response> LeaderSimulation::deliver(const HostPort& server, std::string_view method,
                                                 const std::string& path, const std::string& body) {
  // The leader's requests to itself, for its findings.
  if (path == "/v1/node/reports") return fail(ErrorCode::kUnavailable, "the management port is not simulated");
  const MutexLock lock(mutex_);
  const bool is_step = is_serial_change(server, method, path, body);
  if (is_step) count_step();
  const state::NodeId node = std::stoull(server.host);
  std::mt19937& random = link_random_.try_emplace(server, seed_ + 65537 * node + server.port).first->second;
  enum Fault { kLost, kLate, kNoResponse, kNone };
  const Fault fault = random() % 100 < fault_percent ? static_cast<Fault>(random() % kNone) : kNone;
  daemons.nodes[node].has_missed_requests |= cut_off.contains(node) || fault != kNone;
  if (has_crashed_ || cut_off.contains(node) || fault == kLost) return fail(ErrorCode::kUnavailable, "no connection");
  if (bug_ == Bug::kEndHasNoEffect && body.contains(R"("action":"end")")) return http::Response{200, "{}\n"};
  if (bug_ == Bug::kRoutesAreNotSent && body.contains("/v1/pageserver"))
    return http::Response{200, node::encode_compute_reply(node::ComputeReply{.status = 200})};
  if (bug_ == Bug::kCancelTakesNoEpoch && path.ends_with("/split/cancel")) {
    falsely_canceled_ = {.epoch = parse_json(body)["epoch"].get<uint32_t>() + 1};
    return fail(ErrorCode::kTimeout, "no response");
  }
  if (falsely_canceled_ && path.ends_with("/shards"))
    return http::Response{200, json_text({{"map", *std::exchange(falsely_canceled_, std::nullopt)}})};
  if (no_store.contains(node) && path.ends_with("/attach"))
    return fail(ErrorCode::kTimeout, "the object store does not respond");
  const auto serve = [=, this, verb = std::string(method)] { return daemons.serve(server, verb, path, body); };
  if (fault == kLate) late_requests_.emplace(std::chrono::steady_clock::now() + Timeout(random() % 5000), serve);
  const http::Response response = fault == kLate ? http::Response() : serve();
  if (is_step)
    log::debug("simulation: request", {{"node", node},
                                       {"path", path},
                                       {"body", body.substr(0, 24)},
                                       {"fault", int{fault}},
                                       {"status", response.status}});
  ++requests;
  transferred_bytes += body.size() + response.body.size();
  if (is_step) count_step();
  if (fault != kNone || has_crashed_) return fail(ErrorCode::kTimeout, "no response");
  return response;
}

Result<Lsn> LeaderSimulation::elect(const TenantTimelineId& id, uint64_t start_number) {
  count_step();
  if (has_crashed_ || cut_off.size() > 1) return fail(ErrorCode::kTimeout, "no majority");
  ++fences;
  if (daemons.timelines.contains(id) && bug_ != Bug::kFenceHasNoEffect) {
    expect(std::exchange(daemons.timelines[id].elected_start, start_number) < start_number,
           "a start number is used again");
  }
  count_step();
  return Lsn();
}

void LeaderSimulation::send_reports() {
  for (const auto& [id, host] : daemons.nodes) {
    if (cut_off.contains(id)) continue;
    leader_->reports.add(
        id, {.clock_ms = state::unix_millis(),
             .daemons = {{fmt::format("safekeeper-{}", id), true}, {fmt::format("pageserver-{}", id), true}},
             .node = id,
             .store_silent_seconds = reports_no_store && no_store.contains(id) ? 60u : 0,
             .store_working_seconds = no_store.contains(id) ? 0 : 60u});
  }
}

void LeaderSimulation::run_until(Timeout limit, const std::function<bool()>& is_done) {
  const Time deadline = std::chrono::steady_clock::now() + limit;
  for (std::vector<WorkQueue::Task>& tasks = leader_->tasks; !has_crashed_ && !is_done();) {
    const Time now = std::chrono::steady_clock::now();
    while (!late_requests_.empty() && late_requests_.begin()->first <= now)
      late_requests_.extract(late_requests_.begin()).mapped()();
    if (!tasks.empty()) {
      std::swap(tasks[random_below(tasks.size())], tasks.back());
      const WorkQueue::Task task = std::move(tasks.back());
      tasks.pop_back();
      task();
      continue;
    }
    commit_on_all_primaries();
    if (now >= deadline) return;
    std::this_thread::sleep_for(1s);
    send_reports();
    leader_->queue.start_due();
  }
}

void LeaderSimulation::run_for(Timeout duration) {
  do run_until(duration, [] { return false; });
  while (restart_if_crashed());
}

nlohmann::json LeaderSimulation::call(const std::string& method, const std::string& path, const nlohmann::json& body) {
  const http::Target target = http::parse_target("/api/v2/" + path).value();
  const http::Response response = api::serve_admin(
      leader_->engine, {.method = method, .path = target.path, .query = target.query, .body = body.dump()});
  log::info("simulation: call", {{"method", method}, {"path", path}, {"status", response.status}});
  if (restart_if_crashed()) return {{"status", 0}};
  expect(response.status != 500, fmt::format("{} {} has an internal error", method, path));
  commit_on_all_primaries();
  nlohmann::json result = parse_json(response.body.empty() ? "{}" : response.body);
  result["status"] = response.status;
  return result;
}

bool LeaderSimulation::wake(const std::string& endpoint_id) {
  const int status =
      api::serve_proxy(leader_->engine, {.method = "POST", .path = {"wake"}, .body = json_text({{"id", endpoint_id}})})
          .status;
  log::info("simulation: wake", {{"endpoint", endpoint_id}, {"status", status}});
  return !restart_if_crashed() && status == 200;
}

state::ClusterConfig LeaderSimulation::state() { return leader_->engine.borrow_cluster().value()->config; }

void LeaderSimulation::expect(bool holds, const std::string& violation) {
  if (holds || !daemons.violation.empty()) return;
  log::info("simulation: " + violation);
  daemons.violation = violation;
}

void LeaderSimulation::commit_on_all_primaries() {
  const std::shared_ptr<const state::Cluster> cluster = leader_->engine.borrow_cluster().value();
  for (const auto& [node, host] : daemons.nodes) {
    for (const auto& [name, agent] : host.agents) {
      if (!daemons.can_commit(agent)) continue;
      const TenantTimelineId id{agent.endpoint.tenant, agent.endpoint.timeline};
      daemons.timelines[id].end = Lsn(daemons.timelines[id].end.bytes() + 8);
      const state::TimelineConfig* const timeline = cluster->config.find_timeline(id);
      expect(timeline && timeline->branch.id == agent.endpoint.branch_id,
             name + " commits on a timeline that its branch has left");
      const std::optional<Assignment> assignment = load_assignment(*cluster, name).value();
      expect(assignment && assignment->covers(node, agent.start_number), name + " commits without an assignment");
    }
  }
}

std::string LeaderSimulation::find_unsettled() {
  const std::shared_ptr<const state::Cluster> cluster = leader_->engine.borrow_cluster().value();
  const state::ClusterConfig& config = cluster->config;
  for (const ReconcilerStatus& each : leader_->queue.statuses())
    if (!each.error.empty()) return each.name + ": " + each.error;
  for (const state::TenantConfig& tenant : config.tenants) {
    if (const auto open = open_operations(*cluster, tenant.id).value(); !open.empty())
      return "an operation stays open: " + encode_operation(open[0]);
    if (const Split split = load_split(*cluster, tenant.id).value(); split.is_running() || tenant.is_splitting())
      return "a split stays unfinished: " + json_text(split);
    if (tenant.shard_map != daemons.shards[tenant.id].map) return "the state has an outdated shard map";
    for (const ShardId& id : tenant.shard_ids()) {
      const state::ShardConfig& shard = tenant.shards[id.number];
      if (shard.moving_to || !daemons.claims.contains(id) || daemons.claims[id].pageserver != shard.pageserver)
        return "a shard is not on its pageserver";
    }
    for (const state::TimelineConfig& each : tenant.timelines) {
      if (!daemons.timelines.contains({tenant.id, each.id})) return "a timeline is lost";
      if (each.creation || (each.branch.is_closed && !each.branch.deleted)) return "a branch stays unfinished";
      for (const uint64_t member : each.members)
        if (!daemons.nodes[member].wal.contains({tenant.id, each.id})) return "a safekeeper lacks a timeline";
    }
  }
  for (const auto& [id, timeline] : daemons.timelines)
    if (!config.find_timeline(id)) return "a pageserver has a timeline that nobody knows";
  for (const auto& [node, host] : daemons.nodes) {
    for (const TenantTimelineId& id : host.wal)
      if (!config.find_timeline(id)) return "a safekeeper has a timeline that nobody knows";
    for (const auto& [name, agent] : host.agents)
      if (daemons.can_commit(agent) && agent.routed_shards != daemons.shards[agent.endpoint.tenant].map.count())
        return name + " lacks the routes to some shards";
    for (const auto& [name, saved] : host.saved) {
      const std::optional<Assignment> assignment = load_assignment(*cluster, name).value();
      if (saved.is_ended) continue;
      if (!assignment || !assignment->covers(node, saved.start_number)) return "a node may still wake " + name;
      if (assignment->is_running != host.agents.contains(name))
        return "the leader is wrong about whether this runs: " + name;
    }
  }
  for (const auto& [id, record] : load_compute_nodes(*leader_->engine.borrow_cluster().value()))
    if (!record.is_up) return fmt::format("node {} does not count as up", id);
  return "";
}

std::string LeaderSimulation::finish() {
  cut_off.clear();
  no_store.clear();
  fault_percent = 0;
  steps_until_crash = -1;
  run_for(late_requests_.empty() ? 2s : 6s);
  for (int round = 0; round < 30 && daemons.violation.empty() && !find_unsettled().empty(); ++round) run_for(3s);
  expect(find_unsettled().empty(), find_unsettled());
  const std::vector<Endpoint> endpoints = load_endpoints(*leader_->engine.borrow_cluster().value()).value();
  for (const Endpoint& each : std::span(endpoints).first(std::min<size_t>(endpoints.size(), 20))) {
    const auto serves_it = [&](const auto& node) {
      return node.second.agents.contains(each.name) && daemons.can_commit(node.second.agents.at(each.name));
    };
    if (daemons.violation.empty())
      expect(wake(each.id()) && std::ranges::count_if(daemons.nodes, serves_it) == 1, each.name + " cannot be woken");
  }
  commit_on_all_primaries();
  return daemons.violation;
}

void LeaderSimulation::add_sleeping_projects(size_t count) {
  const auto cluster = leader_->engine.borrow_cluster().value();
  const auto add = [&](state::ClusterConfig& config) {
    const size_t nodes = config.pageservers.size();
    for (size_t i = 0; i < count; ++i) {
      const uint64_t home = 2 + i % nodes, first_member = 2 + 3 * i % nodes;
      const std::vector members{first_member, first_member + 1, first_member + 2};
      state::TenantConfig& tenant = config.tenants.emplace_back({.id = random_id<TenantId>(), .shards = {{home}}});
      daemons.claims[tenant.id] = {home};
      controller::stage_secondary(*cluster, tenant.id, 2 + (i + 1) % nodes);
      for (int branch = 0; branch < 10; ++branch) {
        const TenantTimelineId id{tenant.id, random_id<TimelineId>()};
        tenant.timelines.push_back({.id = id.timeline,
                                    .branch_name = std::to_string(branch),
                                    .start_lsn = SimulatedDaemons::kInitdbLsn,
                                    .pg_version = daemons.platforms.begin()->first,
                                    .members = members,
                                    .confirmed_by = members,
                                    .branch = {.id = "br-" + to_string(id.timeline)}});
        daemons.timelines[id].members = members;
        for (const uint64_t member : members) {
          daemons.nodes[member].wal.insert(id);
          daemons.nodes[member].wal_changes.push_back(id);
        }
      }
      Endpoint endpoint{.name = "ep-" + to_string(tenant.id),
                        .tenant = tenant.id,
                        .api_settings = {.created_at = 1, .suspend_timeout_seconds = 0},
                        .node = home};
      endpoint.set_branch(tenant.timelines.front());
      cluster->stage(endpoint_document(endpoint));
      cluster->stage(
          assignment_document({endpoint.name, to_string(tenant.id), to_string(endpoint.timeline), home, 1, 1}));
      daemons.nodes[home].saved[endpoint.name] = {1, false, "{}"};
    }
    return Status();
  };
  cluster->update(add).value();
}

}  // namespace helium::control
