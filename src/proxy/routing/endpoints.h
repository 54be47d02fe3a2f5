// Endpoints connects a worker to endpoints. A running endpoint is reached through its AgentLink. Otherwise all waiting
// clients share one wake request to the control plane.
//
// Errors: kCannotConnectNow with the control plane's reason, and kTooManyConnections. Use it only on its worker's
// thread.

#pragma once

#include <map>
#include <memory>

#include "proxy/routing/agent_link.h"
#include "proxy/session/greeting.h"
#include "proxy/shared.h"

namespace helium::proxy {

// Returns the error message for a client whose target (an endpoint or a branch) is marked as disabled in its route
// file. Clients target a branch to read its past state. A branch is disabled whenever its primary endpoint is, so the
// message for a branch names that endpoint.
std::string disabled_message(const Target& target, const wire::Route& route);

class Endpoints {
 public:
  using Link = std::shared_ptr<AgentLink>;
  Endpoints(asio::io_context& io, Shared& shared) : io_(io), shared_(shared) {}

  // Returns an open link to the agent of the target's compute. The compute must run the timeline that the target's
  // route currently names, unless the target is a point in time. Wakes the endpoint if necessary.
  Task<ClientResult<Link>> connect(const Target& target, Clock::time_point deadline);
  // Looks up a role by querying the endpoint's agent if it is running, or else in the file of roles that the agent
  // saved when the endpoint suspended. The endpoint is woken only if neither source is available.
  Task<ClientResult<wire::LinkRole>> fetch_role(const Target& target, const std::string& name,
                                                Clock::time_point deadline);
  // Returns the route, or the errors of Directory::route(). On a node, it first waits briefly for the leader's latest
  // routes if the id is unknown.
  Task<Result<wire::Route>> find_route(const std::string& id);
  // Waits until the endpoint's node has a lease and the same route as this node, and returns that route. If that node
  // does not respond, it wakes the endpoint, which lets the control plane move it. Call it only with a relay.
  Task<ClientResult<wire::Route>> confirm_route(const Target& target, Clock::time_point deadline);
  // Works like Directory::claims_key(), for an endpoint on any node.
  Task<std::optional<std::string>> claims_key(const std::string& id, const wire::Route& route);
  // wait_while_pending() waits until no operation of the control plane is creating or changing the role or database
  // `name`. `list` is Route::pending_roles for a role, or Route::pending_databases for a database.
  using PendingList = std::vector<std::string> wire::Route::*;
  Task<ClientResult<void>> wait_while_pending(const Target& target, PendingList list, const std::string& name,
                                              Clock::time_point deadline);

 private:
  struct Wake {
    std::string id;
    Signal done, control_failed;
    bool is_done = false;
    size_t waiters = 0;
    // The result of the wake request: the directory of the woken endpoint, or an error. The error code kInvalid means
    // that repeating the request would fail again.
    Result<std::string> dir = fail(ErrorCode::kTimeout, "timed out waiting for it to start");
  };

  ClientResult<wire::Route> route_of(const std::string& id) const;
  // Returns the open link to the route's endpoint, or null if it is not running.
  Task<Link> link_if_running(const std::string& id, const wire::Route& route, Clock::time_point deadline,
                             AgentLink::Requester requester);
  // Like link_if_running(), but accepts a compute on any timeline. `id` is empty for a point in time.
  Task<Link> open_link(const std::string& id, const wire::Route& route, Clock::time_point deadline,
                       AgentLink::Requester requester);
  Task<> run_link(Link link);
  Task<std::optional<wire::LinkRole>> saved_role(const std::string& id, const wire::Route& route,
                                                 const std::string& hex_name, Clock::time_point deadline);
  Task<std::optional<wire::LinkRole>> role_without_wake(const std::string& id, const wire::Route& route,
                                                        const std::string& hex_name, Clock::time_point deadline);
  Task<Result<std::string>> wake(const Target& target, Clock::time_point deadline);
  Task<> send_wake_request(std::string request, std::shared_ptr<Wake> wake);
  Task<> wake_without_control(std::string request, std::shared_ptr<Wake> wake);
  void finish_wake(const std::string& request, Wake& wake, Result<std::string> dir);
  Task<wire::RelayResponse> request_from_relay(wire::RelayKind kind, const std::string& id, const std::string& argument,
                                               Clock::time_point deadline);

  asio::io_context& io_;
  Shared& shared_;
  std::map<std::string, Link> links_;                   // keyed by endpoint directory
  std::map<std::string, std::shared_ptr<Wake>> wakes_;  // keyed by the text of the wake request
};

}  // namespace helium::proxy
