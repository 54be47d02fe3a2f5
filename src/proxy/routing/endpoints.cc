#include "proxy/routing/endpoints.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "common/base/log.h"
#include "common/io/unix_socket.h"

namespace helium::proxy {
namespace {

constexpr std::chrono::milliseconds kAfterFailedWake{500};
constexpr std::chrono::milliseconds kAfterMissedAgent{20};
constexpr std::chrono::milliseconds kPendingPoll{100};
// The most points in time of one branch that may start at once. Each occupies a thread of the control plane.
constexpr ptrdiff_t kPointsStarting = 8;

std::string wake_request(const Target& target) {
  const std::string body = fmt::format(R"({{"id":"{}","lsn":"{}","timestamp":"{}"}})", target.id, target.lsn, target.timestamp);
  return fmt::format("POST /wake HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{}", body.size(),
                     body);
}

Result<std::string> folder_in_answer(const std::string& answer) {
  const nlohmann::json body =
      nlohmann::json::parse(answer.substr(std::min(answer.find("\r\n\r\n"), answer.size())), nullptr, false);
  if (!body.is_object()) return fail(ErrorCode::kUnavailable, "the control plane did not respond");
  if (answer.starts_with("HTTP/1.1 200")) return body.value("folder", "");
  // 423 means that an operation has locked the endpoint, which is retryable.
  const bool is_final = answer.starts_with("HTTP/1.1 4") && !answer.starts_with("HTTP/1.1 423");
  return fail(is_final ? ErrorCode::kInvalid : ErrorCode::kUnavailable, body.value("message", ""));
}

}  // namespace

std::string disabled_message(const Target& target, const wire::Route& route) {
  return fmt::format("endpoint {} is disabled", target.is_in_the_past() ? route.roles_from : target.id);
}

Task<Verdict<void>> Endpoints::wait_while_pending(const Target& target, PendingList list, const std::string& name,
                                                  Clock::time_point deadline) {
  const std::string hex_name = wire::hex_name(name);
  while (Clock::now() < deadline) {
    HELIUM_CO_ASSIGN(const wire::Route route, route_of(target.id));
    if (std::ranges::count(route.*list, hex_name) == 0) co_return Verdict<void>();
    co_await rest_for(kPendingPoll);
  }
  co_return refuse(kCannotConnectNow, fmt::format("\"{}\" is still being created or changed", printable(name)),
                   "Try again when the API operation has finished.");
}

Verdict<wire::Route> Endpoints::route_of(const std::string& id) const {
  Result<wire::Route> route = shared_.directory.route(id);
  if (!route) return refuse(kCannotConnectNow, fmt::format("{} no longer exists", id));
  return std::move(*route);
}

Task<Endpoints::Link> Endpoints::running(const wire::Route& route, Clock::time_point deadline, AgentLink::For whom) {
  if (route.gated || route.folder.empty()) co_return nullptr;
  if (!links_.contains(route.folder)) {
    Result<Fd> folder = shared_.directory.socket_folder(route.folder);
    if (!folder) co_return nullptr;
    Result<Fd> socket = connect_in(*folder, wire::kAgentSocket);
    if (!socket) co_return nullptr;
    spawn(io_, keep(links_[route.folder] = std::make_shared<AgentLink>(io_, route.folder, std::move(*folder), std::move(*socket))));
  }
  const Link link = links_.at(route.folder);
  const bool is_open = co_await link->wait_until_open(deadline, whom);
  if (!is_open || link->postgres().timeline != route.timeline) co_return nullptr;
  co_return link;
}

Task<> Endpoints::keep(Link link) {
  co_await link->run();
  links_.erase(link->folder());
}

Task<Verdict<Endpoints::Link>> Endpoints::reach(const Target& target, Clock::time_point deadline) {
  std::string reason = "timed out waiting for it to start", woken;
  while (Clock::now() < deadline) {
    HELIUM_CO_ASSIGN(wire::Route route, route_of(target.id));
    if (route.disabled) co_return refuse(kCannotConnectNow, disabled_message(target, route));
    if (target.is_in_the_past()) route.folder = woken;
    const Link link = co_await running(route, deadline, AgentLink::For::kClient);
    if (link) co_return link;
    if (!woken.empty()) co_await rest_for(kAfterMissedAgent);
    const Result<std::string> folder = co_await wake(target, deadline);
    woken = folder.value_or("");
    if (!folder && folder.error().code != ErrorCode::kTimeout) reason = folder.error().message;
    if (!folder && folder.error().code == ErrorCode::kInvalid) break;
  }
  co_return refuse(kCannotConnectNow, fmt::format("{} did not start: {}", target.id, reason));
}

Task<Result<std::string>> Endpoints::wake(const Target& target, Clock::time_point deadline) {
  const std::string request = wake_request(target);
  if (!wakes_.contains(request)) {
    const auto is_of_target = [&target](const auto& each) { return each.second->id == target.id; };
    if (std::ranges::count_if(wakes_, is_of_target) >= kPointsStarting)
      co_return fail(ErrorCode::kInvalid, "too many points in time of this branch are starting at once");
    (wakes_[request] = std::make_shared<Wake>())->id = target.id;
    spawn(io_, ask_control(request, wakes_[request]));
  }
  const std::shared_ptr<Wake> wake = wakes_.at(request);
  if (wake->waiters >= shared_.limits.sessions_per_endpoint) co_return fail(ErrorCode::kInvalid, "too many clients are waiting for it");
  ++wake->waiters;
  co_await wake->done.wait(deadline);
  --wake->waiters;
  co_return wake->folder;
}

Task<> Endpoints::ask_control(std::string request, std::shared_ptr<Wake> wake) {
  const Clock::time_point began = Clock::now();
  std::string answer;
  if (Result<Fd> socket = shared_.directory.connect_to_control()) {
    Stream control(io_, std::move(*socket));
    control.end_at(began + 2 * shared_.patience());
    for (bool goes_on = co_await control.write(request); goes_on;) {
      const std::string_view bytes = co_await control.read_some();
      answer += bytes;
      goes_on = !bytes.empty();
    }
  }
  wake->folder = folder_in_answer(answer);
  if (wake->folder) shared_.metrics.wake_seconds.Observe(std::chrono::duration<double>(Clock::now() - began).count());
  else if (wake->folder.error().code != ErrorCode::kInvalid) co_await rest_for(kAfterFailedWake);
  wakes_.erase(request);
  wake->done.notify_all();
}

Task<std::optional<wire::LinkRole>> Endpoints::role_without_wake(const wire::Route& route, const std::string& hex_name,
                                                                 Clock::time_point deadline) {
  Link link = co_await running(route, deadline, AgentLink::For::kStranger);
  if (!link) {
    const Result<wire::Route> keeper = shared_.directory.route(route.roles_from);
    if (!keeper || keeper->gated || route.gated) co_return std::nullopt;
    if (keeper->folder != route.folder) link = co_await running(*keeper, deadline, AgentLink::For::kStranger);
    if (!link) co_return shared_.directory.kept_role(*keeper, hex_name);
  }
  co_return co_await link->role(hex_name, deadline);
}

Task<Verdict<wire::LinkRole>> Endpoints::role(const Target& target, const std::string& name, Clock::time_point deadline) {
  const std::string hex_name = wire::hex_name(name);
  std::string reason = "the endpoint's agent could not read pg_authid";
  for (int round = 0; Clock::now() < deadline; ++round) {
    if (round > 1) co_await rest_for(kAfterMissedAgent * round);
    HELIUM_CO_ASSIGN(const wire::Route route, route_of(target.id));
    const std::optional<wire::LinkRole> found = co_await role_without_wake(route, hex_name, deadline);
    if (found) co_return *found;
    Target present;
    present.id = target.is_in_the_past() ? route.roles_from : target.id;
    const Verdict<Link> link = co_await reach(present, deadline);
    if (link) continue;
    reason = link.error().full_text();
    break;
  }
  // The reason is only logged, because it may quote PostgreSQL's log and this client is not authenticated.
  [&] { log::info("could not read the roles of an endpoint", {{"endpoint", target.id}, {"why", reason}}); }();
  co_return refuse(kCannotConnectNow, fmt::format("{} did not start", target.id), "See the proxy's log for the reason.");
}

}  // namespace helium::proxy
