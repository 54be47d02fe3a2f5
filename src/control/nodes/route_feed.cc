#include "control/nodes/route_feed.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/file.h>

#include <algorithm>
#include <future>
#include <set>
#include <utility>

#include "common/auth/random.h"
#include "common/base/log.h"
#include "common/http/client.h"
#include "common/io/durable_file.h"
#include "common/wire/route.h"
#include "control/election/leadership.h"
#include "control/nodes/node_api.h"
#include "node/daemons/relay_client.h"
#include "control/core/computes/assignments.h"
#include "control/nodes/partial_failures.h"

namespace helium::nodes {
namespace {

constexpr Timeout kRoutesPollTimeout{1000};
constexpr Timeout kLeaseWatchInterval{200};
constexpr Timeout kRefusalTimeout{1000}, kRefusalRetryDelay{50};
// A longer gap between two checks means that the leader itself was paused or overloaded.
constexpr node::LeaseTime kLeaderPause{2500};
// wait_until_applied() does not wait for a node that has been silent for longer.
constexpr node::LeaseTime kWaitForComputeNode{15'000}, kWaitForOtherNode{2000};

node::LeaseTime feed_time() {
  return std::chrono::duration_cast<node::LeaseTime>(std::chrono::steady_clock::now().time_since_epoch());
}

Result<node::LeaseResponse> grant_lease(control::Engine& engine, node::LeaseGrantor& grantor,
                                        const http::Request& request) {
  HELIUM_ASSIGN(const auto lease, node::decode_message<node::LeaseRequest>(request.body));

  HELIUM_ASSIGN(const auto cluster, engine.borrow_cluster());
  return grantor.respond(lease, cluster->config.nodes);
}

Status store_exclusion(state::Cluster& cluster, state::NodeId id, bool is_excluded) {
  return cluster.update(TenantId(), [&](state::ClusterConfig& config) -> Status {
    if (state::NodeConfig* const stored = config.find_node(id)) {
      stored->is_excluded = is_excluded;
      if (is_excluded) ++stored->exclusions;
    }
    return {};
  });
}

}  // namespace

void RouteFeed::add_routes(http::Server& server) {
  const auto routes = [this](const http::Request& request) -> Result<node::RoutesResponse> {
    HELIUM_ASSIGN(const auth::Caller caller, http::authenticate_request(request));
    HELIUM_ASSIGN(const auto message, node::decode_message<node::RoutesRequest>(request.body));
    HELIUM_ASSIGN(node::RoutesResponse response, serve_routes(caller.claims ? caller.claims->node : 0, message));
    if (!election::is_leader()) return fail(ErrorCode::kUnavailable, "this control node is not the leader");
    return response;
  };
  server.route(
      "POST", node::kRoutesPath, [routes](const http::Request& request) { return message_response(routes(request)); },
      auth::Action::kCallAsNode);
  const auto lease = [this](const http::Request& request) {
    return message_response(grant_lease(engine_, grantor_, request));
  };
  server.route("POST", node::kLeasePath, lease, auth::Action::kCallAsNode);
  server.route("POST", node::kLeaseEndPath, lease);
}

Status RouteFeed::claim_routes(const state::Cluster& cluster) {
  if (!cluster.config.has_network()) return {};
  const std::filesystem::path path = cluster.dir() / wire::kRoutesDir;
  HELIUM_TRY(make_dirs(path));
  HELIUM_ASSIGN(const Fd dir, open_file(path, O_RDONLY | O_DIRECTORY));
  if (::flock(dir.get(), LOCK_EX) != 0) return fail_errno("lock the directory of routes", errno);
  // On a full disk this fails, but then the relay cannot write routes either.
  if (const Result<Fd> file = open_file(path / node::kPublisherFile, O_CREAT | O_WRONLY))
    (void)pwrite_all(*file, as_bytes(auth::random_password()), 0);
  return {};
}

Status RouteFeed::start(state::Cluster& cluster) {
  if (!cluster.config.has_network()) return {};
  HELIUM_ASSIGN(RouteLog log, RouteLog::open(cluster.dir() / wire::kRoutesDir));
  const int events = log.descriptor();
  {
    const MutexLock lock(mutex_);
    log_ = std::move(log);
  }
  HELIUM_TRY(watch_leases(cluster));
  log_task_ = {Timeout(1), PeriodicTask::FirstRun::kImmediately, [this, events] {
                 pollfd readable{events, POLLIN, 0};
                 if (::poll(&readable, 1, static_cast<int>(kRoutesPollTimeout.count())) <= 0) return;
                 const MutexLock lock(mutex_);
                 (void)update_log();  // The next request repeats it, and reports the error.
               }};
  engine_.add_reconciler("node leases", kLeaseWatchInterval, std::bind_front(&RouteFeed::watch_leases, this));
  return {};
}

Status RouteFeed::update_log() {
  const uint64_t before = log_->head();
  const Status updated = log_->update();
  if (log_->head() != before) changed_.notify_all();
  return updated;
}

RouteFeed::Follower& RouteFeed::follower(state::NodeId node) {
  const node::LeaseTime now = feed_time();
  return followers_.try_emplace(node, Follower{node::LeaseWatch(now), now}).first->second;
}

Result<node::RoutesResponse> RouteFeed::serve_routes(state::NodeId node, const node::RoutesRequest& request) {
  MutexLock lock(mutex_);
  if (!log_) return fail(ErrorCode::kUnavailable, "this control node is not the leader");
  // Routes contain the passwords of the roles for tokens, so a node that only stores data does not get them.
  if (!followers_.contains(node)) return fail(ErrorCode::kUnavailable, "the leader does not know this node's relay");
  HELIUM_TRY(update_log());
  if (request.is_probe) return node::RoutesResponse{log_->name(), log_->head()};
  if (request.feed == log_->name()) {
    Follower& sender = follower(node);
    // A node that cannot store routes repeats its position, and counts as silent.
    const node::LeaseTime now = feed_time();
    if (std::exchange(sender.position, request.position) != request.position || request.position == log_->head())
      sender.confirmed_at = now;
    // A partial position confirms nothing, because the log lists a route only at its latest change.
    if (request.is_partial)
      sender.watch.on_pause(sender.confirmed_at);
    else
      sender.watch.on_position(now, request.position, log_->head());
    changed_.notify_all();
    changed_.wait_for(lock, kRoutesPollTimeout, [&]() REQUIRES(mutex_) { return log_->head() != request.position; });
    HELIUM_TRY(update_log());
  }
  return log_->changes_after(request);
}

uint64_t RouteFeed::position() {
  const MutexLock lock(mutex_);
  if (!log_) return 0;
  (void)update_log();
  return log_->head();
}

void RouteFeed::wait_until_applied(uint64_t since) {
  MutexLock lock(mutex_);
  if (!log_) return;
  (void)update_log();
  const uint64_t head = log_->head();
  const Result<node::RoutesResponse> changes = log_->changes_after({log_->name(), since});
  std::set<state::NodeId> affected;  // The node 0 stands for all, because a removed route does not name its node.
  if (!changes || changes->has_more) {
    affected.insert(0);
  } else {
    for (const auto& [id, text] : changes->routes)
      affected.insert(wire::parse_route(text).value_or(wire::Route()).node);
  }
  const auto is_settled = [&](const auto& entry) {
    mutex_.assume_held();
    const Follower& each = entry.second;
    const node::LeaseTime now = feed_time();
    const bool may_serve_old_routes = each.needs_lease && (affected.contains(0) || affected.contains(entry.first));
    return each.watch.is_complete(now, head, grantors_) ||
           now - each.confirmed_at > (may_serve_old_routes ? kWaitForComputeNode : kWaitForOtherNode);
  };
  const node::LeaseTime deadline = feed_time() + kWaitForComputeNode;
  while (!std::ranges::all_of(followers_, is_settled) && feed_time() < deadline)
    changed_.wait_for(lock, kLeaseWatchInterval);
}

bool RouteFeed::wait_for_node(state::NodeId node, Timeout timeout) {
  MutexLock lock(mutex_);
  if (!log_) return true;  // There is no other node.
  if (!update_log()) return false;
  const uint64_t head = log_->head();
  for (const node::LeaseTime deadline = feed_time() + timeout; feed_time() < deadline;
       changed_.wait_for(lock, kRefusalRetryDelay)) {
    const node::LeaseWatch& watch =
        followers_.contains(node) ? follower(node).watch : removed_.try_emplace(node, feed_time()).first->second;
    if (watch.is_complete(feed_time(), head, grantors_)) return true;
  }
  return false;
}

Status RouteFeed::watch_leases(state::Cluster& cluster) {
  std::vector<state::NodeConfig> nodes = cluster.config.nodes;
  std::erase_if(nodes, [](const state::NodeConfig& each) { return !node::runs_relay(each); });
  std::map<state::NodeId, node::LeaseWatch> removed;
  {
    const MutexLock lock(mutex_);
    std::erase_if(followers_, [&](const auto& each) { return cluster.config.find_node(each.first) == nullptr; });
    removed = removed_;
    grantors_ = node::lease_grantors(cluster.config.nodes);
    for (const state::NodeConfig& each : nodes) follower(each.id).needs_lease = node::needs_lease(nodes, each.id);
  }
  for (const auto& [id, watch] : removed)
    if (cluster.config.find_node(id) == nullptr) request_refusals(cluster.config, watch, {id, node::kRemovalExclusion});
  control::ComputeNodeRecords records = control::load_compute_nodes(cluster);
  const std::set<state::NodeId> cut_off = find_cut_off_nodes(cluster.config, reports_.recent());
  for (const state::NodeConfig& each : nodes) {
    if (each.is_excluded || node::holds_lease(nodes, each.id))
      watch_lease(cluster, each, records[each.id].has_failed && records[each.id].is_silent, cut_off.contains(each.id));
  }
  return {};
}

void RouteFeed::watch_lease(state::Cluster& cluster, const state::NodeConfig& node, bool has_failed, bool is_cut_off) {
  using enum node::LeaseWatch::Action;
  MutexLock lock(mutex_);
  const node::LeaseTime now = feed_time();
  if (now - std::exchange(watched_at_, now) > kLeaderPause) {
    for (auto& [id, each] : followers_) {
      const state::NodeConfig* const stored = cluster.config.find_node(id);
      if (stored != nullptr && !stored->is_excluded) each.watch.on_pause(now);
    }
  }
  // The other nodes' probes lag behind a start.
  if (!is_cut_off) follower(node.id).reachable_at = now;
  is_cut_off &= node.is_excluded || now - follower(node.id).reachable_at > kLeaderPause;
  const node::LeaseWatch::Action action =
      follower(node.id).watch.decide(now, node.is_excluded, log_->head(), has_failed, is_cut_off);
  const node::LeaseWatch watch = follower(node.id).watch;
  // If most nodes are silent, the fault is probably the leader's. Those that have all routes may keep serving.
  const auto silent = std::ranges::count_if(
      followers_, [&](const auto& each) { return now - each.second.confirmed_at > kLeaderPause; });
  if (action == kExclude && 2 * silent > std::ssize(followers_) && watch.is_complete(now, log_->head(), grantors_))
    return;
  lock.unlock();
  if (action != kNone) {
    if (!store_exclusion(cluster, node.id, action == kExclude)) return;  // The next check repeats it.
    log::info(action == kReadmit ? "readmitted a node"
              : is_cut_off       ? "excluded a node whose ports are blocked"
                                 : "excluded a node that does not confirm routes",
              {{"node", node.name}});
  }
  const state::ClusterConfig& config = cluster.config;
  const state::NodeConfig* const stored = config.find_node(node.id);
  if (stored != nullptr && stored->is_excluded) request_refusals(config, watch, {node.id, stored->exclusions});
}

void RouteFeed::request_refusals(const state::ClusterConfig& config, const node::LeaseWatch& watch,
                                 const node::LeaseRequest& request) {
  const std::set<node::Grantor> grantors = node::lease_grantors(config.nodes);
  if (watch.is_complete(feed_time(), UINT64_MAX, grantors)) return;
  for (const node::Grantor& grantor : grantors) {
    if (watch.has_refusal_of(grantor)) continue;
    const state::NodeConfig& host = *config.find_node(grantor.second);
    const HostPort address{host.host,
                           grantor.first == state::NodeRole::kControl ? config.control.listen.http_port : host.port};
    engine_.queue().submit_if_idle(
        {"lease refusals"}, fmt::format("{} {}", request.node, to_string(address)),
        std::bind_front(&RouteFeed::request_refusal, this, address, grantor, request, watch.round()));
  }
}

void RouteFeed::request_refusal(const HostPort& address, node::Grantor grantor, const node::LeaseRequest& request,
                                uint64_t round) {
  for (int attempt = 0; attempt < 4; ++attempt, std::this_thread::sleep_for(kRefusalRetryDelay)) {
    const auto body = http::expect_ok(
        http::request(address, "POST", node::kLeaseEndPath, node::encode_message(request), kRefusalTimeout));
    const auto response = node::decode_message<node::LeaseResponse>(body.value_or(""));
    if (!response) return;
    if (!response->lost_in_ms) continue;  // The grantor is about to get the new state.
    const MutexLock lock(mutex_);
    node::LeaseWatch& watch =
        request.exclusion == node::kRemovalExclusion ? removed_.at(request.node) : follower(request.node).watch;
    watch.on_refusal(feed_time(), round, grantor, node::LeaseTime(*response->lost_in_ms));
    return changed_.notify_all();
  }
}

}  // namespace helium::nodes
