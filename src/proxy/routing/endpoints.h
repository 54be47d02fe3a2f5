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

// Returns the error message for a disabled route. A branch's route, which serves point-in-time connections, is disabled
// when the branch's primary endpoint is, so the message then names that endpoint.
std::string disabled_message(const Target& target, const wire::Route& route);

class Endpoints {
 public:
  using Link = std::shared_ptr<AgentLink>;
  Endpoints(asio::io_context& io, Shared& shared) : io_(io), shared_(shared) {}

  // Returns an open link to the agent of the target's compute. The compute must run the timeline that the target's
  // route currently names. Wakes the endpoint if necessary.
  Task<ClientResult<Link>> connect(const Target& target, Clock::time_point deadline);
  // Looks up a role at the running agent, or else in the copy of the roles that the agent saved. The endpoint is woken
  // only if neither is available.
  Task<ClientResult<wire::LinkRole>> fetch_role(const Target& target, const std::string& name,
                                                Clock::time_point deadline);
  // Returns when no operation of the control plane is creating or changing the role or the database of that name.
  // `list` is Route::pending_roles or Route::pending_databases.
  using PendingList = std::vector<std::string> wire::Route::*;
  Task<ClientResult<void>> wait_while_pending(const Target& target, PendingList list, const std::string& name,
                                              Clock::time_point deadline);

 private:
  struct Wake {
    std::string id;
    Signal done;
    size_t waiters = 0;
    // The directory of the endpoint that was woken, or the error. kInvalid means that a retry is pointless.
    Result<std::string> dir = fail(ErrorCode::kTimeout, "timed out waiting for it to start");
  };

  ClientResult<wire::Route> route_of(const std::string& id) const;
  // Returns the open link to the route's endpoint, or null if it is not running.
  Task<Link> link_if_running(const wire::Route& route, Clock::time_point deadline, AgentLink::Requester requester);
  Task<> run_link(Link link);
  Task<std::optional<wire::LinkRole>> role_without_wake(const wire::Route& route, const std::string& hex_name,
                                                        Clock::time_point deadline);
  Task<Result<std::string>> wake(const Target& target, Clock::time_point deadline);
  Task<> send_wake_request(std::string request, std::shared_ptr<Wake> wake);

  asio::io_context& io_;
  Shared& shared_;
  std::map<std::string, Link> links_;                   // keyed by endpoint directory
  std::map<std::string, std::shared_ptr<Wake>> wakes_;  // keyed by the text of the wake request
};

}  // namespace helium::proxy
