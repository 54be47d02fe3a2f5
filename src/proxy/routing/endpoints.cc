#include "proxy/routing/endpoints.h"

#include <fmt/format.h>

#include "common/auth/base64.h"
#include "common/base/log.h"
#include "proxy/routing/control_request.h"
#include "proxy/routing/relay_request.h"

namespace helium::proxy {
namespace {

constexpr std::chrono::milliseconds kFailedWakeDelay{500};
constexpr std::chrono::milliseconds kAgentRetryDelay{20};
constexpr std::chrono::milliseconds kPendingPollInterval{100};
// If the control plane has not responded to a wake request after this time, the endpoint's node is asked too.
constexpr std::chrono::seconds kNodeWakeDelay{1};
// While a node does not confirm a route, it is asked again at this interval, even if a wake is still in progress.
constexpr std::chrono::milliseconds kConfirmInterval{500};
// The maximum number of point-in-time computes (read-only computes at a past LSN or time) that may be starting at once
// for one branch. Each start occupies a thread of the control plane.
constexpr ptrdiff_t kMaxPointsInTimeStarting = 8;

std::string wake_request(const Target& target) {
  return fmt::format(R"({{"id":"{}","lsn":"{}","timestamp":"{}"}})", target.id, target.lsn, target.timestamp);
}

wire::LinkRole role_of_route(const wire::Route& route, const std::string& hex_name) {
  const auto found = route.roles.find(hex_name);
  if (found == route.roles.end()) return {.name = hex_name};
  return {.name = hex_name, .oid = found->second.oid, .valid_until = INT64_MAX, .verifier = found->second.verifier};
}

}  // namespace

std::string disabled_message(const Target& target, const wire::Route& route) {
  return fmt::format("endpoint {} is disabled", target.is_point_in_time() ? route.roles_from : target.id);
}

Task<ClientResult<void>> Endpoints::wait_while_pending(const Target& target, PendingList list, const std::string& name,
                                                       Clock::time_point deadline) {
  const std::string hex_name = wire::hex_name(name);
  while (Clock::now() < deadline) {
    HELIUM_CO_ASSIGN(const wire::Route route, route_of(target.id));
    if (std::ranges::count(route.*list, hex_name) == 0) co_return ClientResult<void>();
    co_await sleep_for(kPendingPollInterval);
  }
  co_return refuse(kCannotConnectNow, fmt::format("\"{}\" is still being created or changed", printable(name)),
                   "Try again when the API operation has finished.");
}

ClientResult<wire::Route> Endpoints::route_of(const std::string& id) const {
  Result<wire::Route> route = shared_.directory.route(id);
  if (!route) return refuse(kCannotConnectNow, fmt::format("{} no longer exists", id));
  return std::move(*route);
}

Task<wire::RelayResponse> Endpoints::request_from_relay(wire::RelayKind kind, const std::string& id,
                                                        const std::string& argument, Clock::time_point deadline) {
  wire::RelayRequest request;
  request.kind = kind;
  request.id = id;
  request.argument = argument;
  co_return co_await call_relay(io_, shared_.directory, request, deadline);
}

Task<Result<wire::Route>> Endpoints::find_route(const std::string& id) {
  Result<wire::Route> route = shared_.directory.route(id);
  if (route || !shared_.directory.uses_relay()) co_return route;
  const std::string no_argument;
  co_await request_from_relay(wire::RelayKind::kConfirmRoute, id, no_argument, Clock::now() + shared_.login_timeout());
  co_return shared_.directory.route(id);
}

Task<ClientResult<wire::Route>> Endpoints::confirm_route(const Target& target, Clock::time_point deadline) {
  const std::string no_argument;
  std::string reason;
  for (int round = 0; Clock::now() < deadline && (round == 0 || shared_.is_ready); ++round) {
    const wire::RelayResponse response =
        co_await request_from_relay(wire::RelayKind::kConfirmRoute, target.id, no_argument, deadline);
    // The route is read after the response, so it is at least as new as the one that was confirmed.
    HELIUM_CO_ASSIGN(const wire::Route route, route_of(target.id));
    if (response.is_ok() || route.disabled) co_return route;
    if (Clock::now() < deadline) reason = response.body;
    if (response.status == wire::RelayStatus::kUnavailable) {
      Target endpoint;
      endpoint.id = target.is_point_in_time() ? route.roles_from : target.id;
      const Clock::time_point next_attempt = std::min(deadline, Clock::now() + kConfirmInterval);
      (void)co_await wake(endpoint, next_attempt);  // The next round shows whether it has worked.
    }
    co_await sleep_for(kAgentRetryDelay * std::min(round, 5));
  }
  [&] { log::info("could not confirm the route of an endpoint", {{"endpoint", target.id}, {"why", reason}}); }();
  co_return refuse(kCannotConnectNow, fmt::format("the node of {} is not available", target.id),
                   "The server's operator can find the reason with 'helium node list' and in the proxy's log.");
}

Task<std::optional<std::string>> Endpoints::claims_key(const std::string& id, const wire::Route& route) {
  if (!shared_.directory.uses_relay()) co_return shared_.directory.claims_key(route);
  const std::string no_argument;
  const wire::RelayResponse response =
      co_await request_from_relay(wire::RelayKind::kClaimsKey, id, no_argument, Clock::now() + shared_.wait_timeout());
  const Bytes key = auth::from_base64(response.body).value_or(Bytes());
  if (!response.is_ok() || key.size() != wire::kClaimsKeyBytes) co_return std::nullopt;
  co_return std::string(as_text(key));
}

Task<std::optional<wire::LinkRole>> Endpoints::saved_role(const std::string& id, const wire::Route& route,
                                                          const std::string& hex_name, Clock::time_point deadline) {
  if (!shared_.directory.uses_relay()) co_return shared_.directory.saved_role(route, hex_name);
  wire::RelayResponse response = co_await request_from_relay(wire::RelayKind::kSavedRole, id, hex_name, deadline);
  if (!response.is_ok()) co_return std::nullopt;
  auto message = wire::take_link_message(response.body);
  wire::LinkRole* const role = message && *message ? std::get_if<wire::LinkRole>(&**message) : nullptr;
  if (role == nullptr) co_return std::nullopt;
  role->is_from_copy = true;
  co_return *role;
}

Task<Endpoints::Link> Endpoints::link_if_running(const std::string& id, const wire::Route& route,
                                                 Clock::time_point deadline, AgentLink::Requester requester) {
  const Link link = co_await open_link(id, route, deadline, requester);
  if (!link || link->postgres().timeline != route.timeline) co_return nullptr;
  co_return link;
}

Task<Endpoints::Link> Endpoints::open_link(const std::string& id, const wire::Route& route, Clock::time_point deadline,
                                           AgentLink::Requester requester) {
  if (route.gated || route.dir.empty()) co_return nullptr;
  if (!links_.contains(route.dir)) {
    const Link opened = AgentLink::connect(io_, shared_.directory, id, route.dir);
    if (!opened) co_return nullptr;
    spawn(io_, run_link(links_[route.dir] = opened));
  }
  const Link link = links_.at(route.dir);
  const bool is_open = co_await link->wait_until_open(deadline, requester);
  if (!is_open) co_return nullptr;
  co_return link;
}

Task<> Endpoints::run_link(Link link) {
  co_await link->run();
  links_.erase(link->dir());
}

Task<ClientResult<Endpoints::Link>> Endpoints::connect(const Target& target, Clock::time_point deadline) {
  std::string reason = "timed out waiting for it to start", woken_dir, woken_for_timeline;
  const char* sqlstate = kCannotConnectNow;
  const std::string link_id = target.is_point_in_time() ? "" : target.id;
  while (Clock::now() < deadline) {
    HELIUM_CO_ASSIGN(wire::Route route, route_of(target.id));
    if (route.disabled) co_return refuse(kCannotConnectNow, disabled_message(target, route));
    // A point in time from before a recovery is on an earlier timeline of the branch, which the control plane chooses.
    // Its choice is valid while the branch stays on the same timeline.
    if (target.is_point_in_time()) route.dir = woken_for_timeline == route.timeline ? woken_dir : "";
    woken_for_timeline = route.timeline;
    const Link link = co_await open_link(link_id, route, deadline, AgentLink::Requester::kAuthenticated);
    if (link && (target.is_point_in_time() || link->postgres().timeline == route.timeline)) co_return link;
    if (!woken_dir.empty()) co_await sleep_for(kAgentRetryDelay);
    const Result<std::string> dir = co_await wake(target, deadline);
    woken_dir = dir.value_or("");
    if (!dir && dir.error().code != ErrorCode::kTimeout) {
      reason = dir.error().message;
      sqlstate = dir.error().code == ErrorCode::kNoSpace ? kInsufficientResources : kCannotConnectNow;
    }
    if (!dir && dir.error().code == ErrorCode::kInvalid) break;
  }
  co_return refuse(sqlstate, fmt::format("{} did not start: {}", target.id, reason));
}

Task<Result<std::string>> Endpoints::wake(const Target& target, Clock::time_point deadline) {
  const std::string request = wake_request(target);
  if (!wakes_.contains(request)) {
    const auto is_for_target = [&target](const auto& each) { return each.second->id == target.id; };
    if (std::ranges::count_if(wakes_, is_for_target) >= kMaxPointsInTimeStarting)
      co_return fail(ErrorCode::kInvalid, "too many points in time of this branch are starting at once");
    (wakes_[request] = std::make_shared<Wake>())->id = target.id;
    spawn(io_, send_wake_request(request, wakes_[request]));
    if (shared_.directory.uses_relay() && !target.is_point_in_time())
      spawn(io_, wake_without_control(request, wakes_[request]));
  }
  const std::shared_ptr<Wake> wake = wakes_.at(request);
  if (wake->waiters >= shared_.limits.sessions_per_endpoint)
    co_return fail(ErrorCode::kInvalid, "too many clients are waiting for it");
  ++wake->waiters;
  co_await wake->done.wait(deadline);
  --wake->waiters;
  co_return wake->dir;
}

Task<> Endpoints::send_wake_request(std::string request, std::shared_ptr<Wake> wake) {
  const Clock::time_point start_time = Clock::now();
  const Clock::time_point deadline = start_time + 2 * shared_.wait_timeout();
  Result<ControlResponse> response = co_await post_to_control(io_, shared_.directory, "/wake", request, deadline);
  Result<std::string> dir = response ? Result<std::string>((*response)["folder"]) : std::unexpected(response.error());
  if (wake->is_done) co_return;
  wake->dir = dir;  // A client whose deadline passes during the delay gets this reason.
  if (dir) {
    shared_.metrics.wake_seconds.Observe(std::chrono::duration<double>(Clock::now() - start_time).count());
  } else if (dir.error().code != ErrorCode::kInvalid) {
    wake->control_failed.notify_all();
    co_await sleep_for(kFailedWakeDelay);
  }
  finish_wake(request, *wake, std::move(dir));
}

// The endpoint's node refuses these requests while it is in contact with a leader.
Task<> Endpoints::wake_without_control(std::string request, std::shared_ptr<Wake> wake) {
  const std::string no_argument;
  while (!wake->is_done) {
    co_await wake->control_failed.wait(Clock::now() + kNodeWakeDelay);
    if (wake->is_done) break;
    const wire::RelayResponse response = co_await request_from_relay(wire::RelayKind::kWake, wake->id, no_argument,
                                                                     Clock::now() + shared_.wait_timeout());
    if (response.is_ok()) finish_wake(request, *wake, response.body);
  }
}

void Endpoints::finish_wake(const std::string& request, Wake& wake, Result<std::string> dir) {
  if (std::exchange(wake.is_done, true)) return;
  wake.dir = std::move(dir);
  wakes_.erase(request);
  wake.done.notify_all();
}

Task<std::optional<wire::LinkRole>> Endpoints::role_without_wake(const std::string& id, const wire::Route& route,
                                                                 const std::string& hex_name,
                                                                 Clock::time_point deadline) {
  Link link = co_await link_if_running(id, route, deadline, AgentLink::Requester::kUnauthenticated);
  if (!link) {
    const Result<wire::Route> roles_route = shared_.directory.route(route.roles_from);
    if (!roles_route || roles_route->gated || route.gated) co_return std::nullopt;
    if (roles_route->dir != route.dir)
      link = co_await link_if_running(route.roles_from, *roles_route, deadline, AgentLink::Requester::kUnauthenticated);
    if (!link) co_return co_await saved_role(route.roles_from, *roles_route, hex_name, deadline);
  }
  co_return co_await link->fetch_role(hex_name, deadline);
}

Task<ClientResult<wire::LinkRole>> Endpoints::fetch_role(const Target& target, const std::string& name,
                                                         Clock::time_point deadline) {
  const std::string hex_name = wire::hex_name(name);
  std::string reason = "the endpoint's agent could not read pg_authid";
  for (int round = 0; Clock::now() < deadline; ++round) {
    if (round > 1) co_await sleep_for(kAgentRetryDelay * round);
    HELIUM_CO_ASSIGN(const wire::Route route, route_of(target.id));
    if (!route.roles.empty()) co_return role_of_route(route, hex_name);
    const std::optional<wire::LinkRole> found = co_await role_without_wake(target.id, route, hex_name, deadline);
    if (found) co_return *found;
    Target current_target;
    current_target.id = target.is_point_in_time() ? route.roles_from : target.id;
    const ClientResult<Link> link = co_await connect(current_target, deadline);
    if (link) continue;
    if (link.error().sqlstate == kInsufficientResources) co_return std::unexpected(link.error());  // It quotes no log.
    reason = link.error().full_text();
    break;
  }
  // Log why the endpoint did not start, but do not send that reason to the client. It may quote PostgreSQL's log, and
  // the client is not authenticated yet.
  [&] { log::info("could not read the roles of an endpoint", {{"endpoint", target.id}, {"why", reason}}); }();
  co_return refuse(kCannotConnectNow, fmt::format("{} did not start", target.id),
                   "The server's operator can find the reason in the logs of the proxy and the control plane.");
}

}  // namespace helium::proxy
