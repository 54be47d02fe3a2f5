// AgentLink is a worker's connection to the agent of a running endpoint (common/wire/proxy_link.h). It also holds the gate,
// which determines whether the worker may send to that endpoint's PostgreSQL.
//
// The sessions that were opened through the link share its ownership. The link ends when the agent exits. Use it only
// on its worker's thread.

#pragma once

#include <deque>
#include <memory>

#include "proxy/session/stream.h"
#include "common/wire/quiesce.h"

namespace helium::proxy {

class AgentLink {
 public:
  AgentLink(asio::io_context& io, std::string folder, Fd socket_folder, Fd socket)
      : folder_(std::move(folder)), socket_folder_(std::move(socket_folder)), stream_(io, std::move(socket)) {}

  Task<> run();  // processes the agent's messages until the link ends
  bool has_ended() const { return has_ended_; }

  // A caller may send to PostgreSQL only if the gate is open, and only if it has held a Busy since it checked that.
  bool is_open() const { return gate_.is_open(); }
  // wait_until_open() returns false at the deadline, or if the link has ended. Only for an authenticated client
  // (kClient) does it ask the agent to cancel a pending suspend.
  enum class For { kClient, kStranger };
  Task<bool> wait_until_open(Clock::time_point deadline, For whom = For::kClient);
  class Busy {
   public:
    explicit Busy(AgentLink& link) : link_(link) { ++link_.busy_; }
    ~Busy() { --link_.busy_; }
    Busy(const Busy&) = delete;

   private:
    AgentLink& link_;
  };

  // Valid once the gate has been open.
  const wire::LinkOpen& postgres() const { return postgres_; }
  const std::string& folder() const { return folder_; }
  Result<Fd> connect_to_postgres() const;
  // Returns the role as read from pg_authid after this call began. Returns nullopt if the agent gives no result, or if
  // too many requests are waiting.
  Task<std::optional<wire::LinkRole>> role(const std::string& hex_name, Clock::time_point deadline);

  // Waits for a login slot. Only a few clients log in at a time, in arrival order, because a thousand concurrent forks
  // would slow all of them down.
  Task<> take_turn();
  void end_turn();
  void note_login() { last_login_ = Clock::now(); }
  Clock::time_point last_login() const { return last_login_; }

 private:
  struct Question {
    std::string name;
    Signal answered;
    std::optional<wire::LinkRole> role;
  };
  bool hear(const wire::LinkMessage& message);
  void say(const wire::LinkMessage& message);
  void ask_more();

  const std::string folder_;
  const Fd socket_folder_;
  Stream stream_;
  bool has_ended_ = false;
  wire::LinkOpen postgres_;

  wire::Gate gate_;
  Signal opened_;
  size_t busy_ = 0;

  std::deque<std::shared_ptr<Question>> questions_;
  size_t asked_ = 0;  // the first asked_ entries of questions_ have been sent

  size_t free_turns_ = 4;
  Signal turn_;
  Clock::time_point last_login_;
};

}  // namespace helium::proxy
