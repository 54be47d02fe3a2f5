#include "proxy/routing/endpoints.h"

#include <fmt/format.h>

#include "common/base/log.h"
#include "common/io/unix_socket.h"
#include "proxy/routing/control_request.h"

namespace helium::proxy {
namespace {

constexpr std::chrono::milliseconds kFailedWakeDelay{500};
constexpr std::chrono::milliseconds kAgentRetryDelay{20};
constexpr std::chrono::milliseconds kPendingPollInterval{100};
// The maximum number of point-in-time computes (read-only computes at a past LSN or time) that may be starting at once
// for one branch. Each start occupies a thread of the control plane.
constexpr ptrdiff_t kMaxPointsInTimeStarting = 8;

std::string wake_request(const Target& target) {
  return fmt::format(R"({{"id":"{}","lsn":"{}","timestamp":"{}"}})", target.id, target.lsn, target.timestamp);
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

Task<Endpoints::Link> Endpoints::link_if_running(const wire::Route& route, Clock::time_point deadline,
                                                 AgentLink::Requester requester) {
  const Link link = co_await open_link(route, deadline, requester);
  if (!link || link->postgres().timeline != route.timeline) co_return nullptr;
  co_return link;
}

Task<Endpoints::Link> Endpoints::open_link(const wire::Route& route, Clock::time_point deadline,
                                           AgentLink::Requester requester) {
  if (route.gated || route.dir.empty()) co_return nullptr;
  if (!links_.contains(route.dir)) {
    Result<Fd> dir = shared_.directory.socket_dir(route.dir);
    if (!dir) co_return nullptr;
    Result<Fd> socket = connect_in(*dir, wire::kAgentSocket);
    if (!socket) co_return nullptr;
    spawn(io_, run_link(links_[route.dir] =
                            std::make_shared<AgentLink>(io_, route.dir, std::move(*dir), std::move(*socket))));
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
  while (Clock::now() < deadline) {
    HELIUM_CO_ASSIGN(wire::Route route, route_of(target.id));
    if (route.disabled) co_return refuse(kCannotConnectNow, disabled_message(target, route));
    // A point in time from before a recovery is on an earlier timeline of the branch, which the control plane chooses.
    // Its choice is valid while the branch stays on the same timeline.
    if (target.is_point_in_time()) route.dir = woken_for_timeline == route.timeline ? woken_dir : "";
    woken_for_timeline = route.timeline;
    const Link link = co_await open_link(route, deadline, AgentLink::Requester::kAuthenticated);
    if (link && (target.is_point_in_time() || link->postgres().timeline == route.timeline)) co_return link;
    if (!woken_dir.empty()) co_await sleep_for(kAgentRetryDelay);
    const Result<std::string> dir = co_await wake(target, deadline);
    woken_dir = dir.value_or("");
    if (!dir && dir.error().code != ErrorCode::kTimeout) reason = dir.error().message;
    if (!dir && dir.error().code == ErrorCode::kInvalid) break;
  }
  co_return refuse(kCannotConnectNow, fmt::format("{} did not start: {}", target.id, reason));
}

Task<Result<std::string>> Endpoints::wake(const Target& target, Clock::time_point deadline) {
  const std::string request = wake_request(target);
  if (!wakes_.contains(request)) {
    const auto is_for_target = [&target](const auto& each) { return each.second->id == target.id; };
    if (std::ranges::count_if(wakes_, is_for_target) >= kMaxPointsInTimeStarting)
      co_return fail(ErrorCode::kInvalid, "too many points in time of this branch are starting at once");
    (wakes_[request] = std::make_shared<Wake>())->id = target.id;
    spawn(io_, send_wake_request(request, wakes_[request]));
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
  wake->dir = response ? Result<std::string>((*response)["folder"]) : std::unexpected(response.error());
  if (wake->dir)
    shared_.metrics.wake_seconds.Observe(std::chrono::duration<double>(Clock::now() - start_time).count());
  else if (wake->dir.error().code != ErrorCode::kInvalid)
    co_await sleep_for(kFailedWakeDelay);
  wakes_.erase(request);
  wake->done.notify_all();
}

Task<std::optional<wire::LinkRole>> Endpoints::role_without_wake(const wire::Route& route, const std::string& hex_name,
                                                                 Clock::time_point deadline) {
  Link link = co_await link_if_running(route, deadline, AgentLink::Requester::kUnauthenticated);
  if (!link) {
    const Result<wire::Route> roles_route = shared_.directory.route(route.roles_from);
    if (!roles_route || roles_route->gated || route.gated) co_return std::nullopt;
    if (roles_route->dir != route.dir)
      link = co_await link_if_running(*roles_route, deadline, AgentLink::Requester::kUnauthenticated);
    if (!link) co_return shared_.directory.saved_role(*roles_route, hex_name);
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
    const std::optional<wire::LinkRole> found = co_await role_without_wake(route, hex_name, deadline);
    if (found) co_return *found;
    Target current_target;
    current_target.id = target.is_point_in_time() ? route.roles_from : target.id;
    const ClientResult<Link> link = co_await connect(current_target, deadline);
    if (link) continue;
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
