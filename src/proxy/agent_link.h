// AgentLink: a worker's link to the agent of a running endpoint (wire/proxy_link.h), and the gate to its PostgreSQL.
//
// Ownership: shared by the sessions that came by it; it ends with the agent. Threads: its worker's.

#pragma once

#include <deque>
#include <memory>

#include "proxy/stream.h"
#include "wire/quiesce.h"

namespace helium::proxy {

class AgentLink {
 public:
  AgentLink(asio::io_context& io, std::string folder, Fd socket_folder, Fd socket)
      : folder_(std::move(folder)), socket_folder_(std::move(socket_folder)), stream_(io, std::move(socket)) {}

  Task<> run();  // until the link ends
  bool has_ended() const { return has_ended_; }

  // Nothing goes to PostgreSQL unless the gate is open, and the sender holds a Busy since it saw that.
  bool is_open() const { return gate_.is_open(); }
  // False also at the link's end. Only for an authenticated client the agent is asked to stay.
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

  // Once it has been open.
  const wire::LinkOpen& postgres() const { return postgres_; }
  const std::string& folder() const { return folder_; }
  Result<Fd> connect_to_postgres() const;
  // As pg_authid has it after this call began. Nothing: no answer, or too many questions wait.
  Task<std::optional<wire::LinkRole>> role(const std::string& hex_name, Clock::time_point deadline);

  // A few log in at a time, in the order of their coming: a thousand forks at once would serve nobody.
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
  size_t asked_ = 0;  // the first of them

  size_t free_turns_ = 4;
  Signal turn_;
  Clock::time_point last_login_;
};

}  // namespace helium::proxy
