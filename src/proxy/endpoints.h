// Endpoints: how a worker gets to one: by its link if it runs, else by one request to the control plane for all who wait.
//
// Errors: kCannotConnectNow with the control plane's reason; kTooManyConnections. Threads: its worker's.

#pragma once

#include <map>
#include <memory>

#include "proxy/agent_link.h"
#include "proxy/greeting.h"
#include "proxy/shared.h"

namespace helium::proxy {

// What a client is told when the route is disabled. A branch's route is disabled when its primary is.
std::string disabled_message(const Target& target, const wire::Route& route);

class Endpoints {
 public:
  using Link = std::shared_ptr<AgentLink>;
  Endpoints(asio::io_context& io, Shared& shared) : io_(io), shared_(shared) {}

  // An open link, to a compute of the timeline that the route names now.
  Task<Verdict<Link>> reach(const Target& target, Clock::time_point deadline);
  // From a running agent, else from the copy that it left. Only when there is neither, the endpoint is woken for it.
  Task<Verdict<wire::LinkRole>> role(const Target& target, const std::string& name, Clock::time_point deadline);
  // Returns when no operation of the control plane is creating or changing the role or the database of that name.
  // `list` is Route::pending_roles or Route::pending_databases.
  using PendingList = std::vector<std::string> wire::Route::*;
  Task<Verdict<void>> wait_while_pending(const Target& target, PendingList list, const std::string& name,
                                         Clock::time_point deadline);

 private:
  struct Wake {
    std::string id;
    Signal done;
    size_t waiters = 0;
    Result<std::string> folder = fail(ErrorCode::kTimeout, "it is still starting");  // kInvalid: asking again is of no use
  };

  Verdict<wire::Route> route_of(const std::string& id) const;
  Task<Link> running(const wire::Route& route, Clock::time_point deadline, AgentLink::For whom);  // or null
  Task<> keep(Link link);
  Task<std::optional<wire::LinkRole>> role_without_wake(const wire::Route& route, const std::string& hex_name,
                                                        Clock::time_point deadline);
  Task<Result<std::string>> wake(const Target& target, Clock::time_point deadline);
  Task<> ask_control(std::string request, std::shared_ptr<Wake> wake);

  asio::io_context& io_;
  Shared& shared_;
  std::map<std::string, Link> links_;                   // by folder
  std::map<std::string, std::shared_ptr<Wake>> wakes_;  // by request
};

}  // namespace helium::proxy
