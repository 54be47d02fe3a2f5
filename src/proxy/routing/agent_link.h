// AgentLink is a worker's connection to the agent of a running endpoint (common/wire/proxy_link.h). It also holds the
// gate (wire::Gate), which determines whether the worker may send to that endpoint's PostgreSQL. The gate closes when
// the worker agrees to a suspend of the endpoint, so that no query reaches a server that is about to stop.
//
// The sessions that were opened through the link share its ownership. The link ends when the agent exits. Use it only
// on its worker's thread.

#pragma once

#include <deque>
#include <memory>

#include "proxy/routing/directory.h"
#include "proxy/session/stream.h"
#include "common/wire/quiesce.h"

namespace helium::proxy {

class AgentLink {
 public:
  // Connects to the agent of the endpoint in `dir`. `id` names its route, and is empty for a point in time. Returns
  // null if the endpoint is not running. With a relay, that may also show only later, as the end of the link.
  static std::shared_ptr<AgentLink> connect(asio::io_context& io, const Directory& directory, const std::string& id,
                                            const std::string& dir);
  AgentLink(asio::io_context& io, const Directory& directory, std::string dir, std::string relay_name, Fd socket_dir,
            Fd socket)
      : directory_(directory),
        dir_(std::move(dir)),
        relay_name_(std::move(relay_name)),
        socket_dir_(std::move(socket_dir)),
        stream_(io, std::move(socket)) {}

  Task<> run();  // processes the agent's messages until the link ends
  bool has_ended() const { return has_ended_; }

  // Returns whether the worker may send clients' messages to PostgreSQL, which it must not do after it has agreed to a
  // suspend of the endpoint. After this check, the caller must hold a BusyGuard for as long as it sends. While a
  // BusyGuard exists, the worker refuses the agent's requests to suspend.
  bool is_open() const { return gate_.is_open(); }
  // wait_until_open() waits until is_open() is true. It returns false at the deadline, or if the link has ended. For an
  // authenticated client, it also asks the agent to cancel a pending suspend. An unauthenticated client cannot keep the
  // endpoint awake in this way.
  enum class Requester { kAuthenticated, kUnauthenticated };
  Task<bool> wait_until_open(Clock::time_point deadline, Requester requester = Requester::kAuthenticated);
  class BusyGuard {
   public:
    explicit BusyGuard(AgentLink& link) : link_(link) { ++link_.busy_; }
    ~BusyGuard() { --link_.busy_; }
    BusyGuard(const BusyGuard&) = delete;

   private:
    AgentLink& link_;
  };

  // Returns PostgreSQL's port and timeline as the agent reported them. Valid once is_open() has been true.
  const wire::LinkOpen& postgres() const { return postgres_; }
  const std::string& dir() const { return dir_; }
  const std::string& relay_name() const { return relay_name_; }  // the link's name at the relays, or empty
  Result<Fd> connect_to_postgres() const;
  // Requests a role from the agent, which reads it from pg_authid after this call began, so the result is never stale.
  // `hex_name` is the role's name in hexadecimal. Returns nullopt if the agent gives no result, or if too many requests
  // are waiting.
  Task<std::optional<wire::LinkRole>> fetch_role(const std::string& hex_name, Clock::time_point deadline);

  // Waits until this client may start its login to PostgreSQL. Only a few clients log in at a time, in arrival order,
  // because PostgreSQL forks a backend for each, and a thousand concurrent forks would slow all of them down.
  Task<> acquire_login_slot();
  void release_login_slot();
  void record_login() { last_login_ = Clock::now(); }
  Clock::time_point last_login() const { return last_login_; }

 private:
  struct RoleRequest {
    std::string name;
    Signal completed;
    std::optional<wire::LinkRole> role;
  };
  bool handle_message(const wire::LinkMessage& message);
  void send_message(const wire::LinkMessage& message);
  void send_role_requests();

  const Directory& directory_;
  const std::string dir_, relay_name_;
  const Fd socket_dir_;
  Stream stream_;
  bool has_ended_ = false;
  wire::LinkOpen postgres_;

  wire::Gate gate_;
  Signal opened_;
  size_t busy_ = 0;

  std::deque<std::shared_ptr<RoleRequest>> role_requests_;
  size_t requests_sent_ = 0;  // the first requests_sent_ entries of role_requests_ have been sent

  size_t free_login_slots_ = 4;
  Signal login_slot_freed_;
  Clock::time_point last_login_;
};

}  // namespace helium::proxy
