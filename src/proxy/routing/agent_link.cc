#include "proxy/routing/agent_link.h"

#include <sys/socket.h>

#include "common/auth/random.h"
#include "common/io/unix_socket.h"

namespace helium::proxy {
namespace {

// The maximum number of role requests that await the agent's response. It is small enough that the requests and their
// responses always fit into the socket buffer.
constexpr size_t kMaxRequestsInFlight = 32;
constexpr size_t kMaxRequestsQueued = 4096;

}  // namespace

std::shared_ptr<AgentLink> AgentLink::connect(asio::io_context& io, const Directory& directory, const std::string& id,
                                              const std::string& dir) {
  const std::string name = directory.uses_relay() ? auth::random_password() : "";
  Result<Fd> socket_dir = directory.uses_relay() ? Result<Fd>(Fd()) : directory.socket_dir(dir);
  if (!socket_dir) return nullptr;
  Result<Fd> socket =
      directory.uses_relay()
          ? directory.connect_to_relay({.kind = wire::RelayKind::kLink, .id = id, .dir = dir, .link = name})
          : connect_in(*socket_dir, wire::kAgentSocket);
  if (!socket) return nullptr;
  return std::make_shared<AgentLink>(io, directory, dir, name, std::move(*socket_dir), std::move(*socket));
}

Task<> AgentLink::run() {
  std::string received;
  while (true) {
    const auto message = wire::take_link_message(received);
    if (!message || (*message && !handle_message(**message))) break;
    if (*message) continue;
    const std::string_view bytes = co_await stream_.read_some();
    if (bytes.empty()) break;
    received += bytes;
  }
  stream_.shut_down();
  has_ended_ = true;
  opened_.notify_all();
  for (const std::shared_ptr<RoleRequest>& request : role_requests_) request->completed.notify_all();
}

// Handles a message from the agent. Returns false if the message violates the protocol.
bool AgentLink::handle_message(const wire::LinkMessage& message) {
  if (const auto* open = std::get_if<wire::LinkOpen>(&message)) {
    postgres_ = *open;
    gate_.on_open();
    opened_.notify_all();
    return true;
  }
  if (const auto* quiesce = std::get_if<wire::LinkQuiesce>(&message)) {
    send_message(gate_.on_quiesce(*quiesce, busy_ > 0));
    return true;
  }
  if (requests_sent_ == 0) return false;
  if (const auto* role = std::get_if<wire::LinkRole>(&message)) role_requests_.front()->role = *role;
  role_requests_.front()->completed.notify_all();
  role_requests_.pop_front();
  --requests_sent_;
  send_role_requests();
  return true;
}

void AgentLink::send_message(const wire::LinkMessage& message) {
  const std::string line = wire::encode_link_message(message);
  if (::send(stream_.descriptor(), line.data(), line.size(), MSG_NOSIGNAL) != std::ssize(line)) stream_.shut_down();
}

Task<bool> AgentLink::wait_until_open(Clock::time_point deadline, Requester requester) {
  while (!is_open() && !has_ended_ && Clock::now() < deadline) {
    if (const std::optional<wire::LinkVote> vote =
            requester == Requester::kAuthenticated ? gate_.on_client_waiting() : std::nullopt)
      send_message(*vote);
    co_await opened_.wait(deadline);
  }
  co_return is_open() && !has_ended_;
}

Result<Fd> AgentLink::connect_to_postgres() const {
  if (directory_.uses_relay())
    return directory_.connect_to_relay(
        {.kind = wire::RelayKind::kPostgres, .link = relay_name_, .port = postgres_.port});
  return connect_in(socket_dir_, wire::postgres_socket(postgres_.port));
}

void AgentLink::send_role_requests() {
  while (requests_sent_ < std::min(role_requests_.size(), kMaxRequestsInFlight))
    send_message(wire::LinkRoleRequest{role_requests_[requests_sent_++]->name});
}

Task<std::optional<wire::LinkRole>> AgentLink::fetch_role(const std::string& hex_name, Clock::time_point deadline) {
  if (has_ended_ || role_requests_.size() >= kMaxRequestsQueued) co_return std::nullopt;
  const bool can_join = role_requests_.size() > requests_sent_ && role_requests_.back()->name == hex_name;
  if (!can_join) role_requests_.emplace_back(std::make_shared<RoleRequest>())->name = hex_name;
  const std::shared_ptr<RoleRequest> request = role_requests_.back();
  send_role_requests();
  co_await request->completed.wait(deadline);
  co_return request->role;
}

Task<> AgentLink::acquire_login_slot() {
  if (free_login_slots_ == 0)
    co_await login_slot_freed_.wait(kNever);
  else
    --free_login_slots_;
}

void AgentLink::release_login_slot() {
  if (!login_slot_freed_.notify_oldest()) ++free_login_slots_;
}

}  // namespace helium::proxy
