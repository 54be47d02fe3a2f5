#include "proxy/routing/agent_link.h"

#include <sys/socket.h>

#include "common/io/unix_socket.h"

namespace helium::proxy {
namespace {

// The most requests in flight. It is small enough that they and their responses always fit into the socket buffer.
constexpr size_t kQuestionsAsked = 32;
constexpr size_t kQuestionsWaiting = 4096;

}  // namespace

Task<> AgentLink::run() {
  std::string received;
  while (true) {
    const auto message = wire::take_link_message(received);
    if (!message || (*message && !hear(**message))) break;
    if (*message) continue;
    const std::string_view bytes = co_await stream_.read_some();
    if (bytes.empty()) break;
    received += bytes;
  }
  stream_.end();
  has_ended_ = true;
  opened_.notify_all();
  for (const std::shared_ptr<Question>& question : questions_) question->answered.notify_all();
}

// Handles a message from the agent. Returns false if the message violates the protocol.
bool AgentLink::hear(const wire::LinkMessage& message) {
  if (const auto* open = std::get_if<wire::LinkOpen>(&message)) {
    postgres_ = *open;
    gate_.on_open();
    opened_.notify_all();
    return true;
  }
  if (const auto* quiesce = std::get_if<wire::LinkQuiesce>(&message)) {
    say(gate_.on_quiesce(*quiesce, busy_ > 0));
    return true;
  }
  if (asked_ == 0) return false;
  if (const auto* role = std::get_if<wire::LinkRole>(&message)) questions_.front()->role = *role;
  questions_.front()->answered.notify_all();
  questions_.pop_front();
  --asked_;
  ask_more();
  return true;
}

void AgentLink::say(const wire::LinkMessage& message) {
  const std::string line = wire::encode_link_message(message);
  if (::send(stream_.descriptor(), line.data(), line.size(), MSG_NOSIGNAL) != std::ssize(line)) stream_.end();
}

Task<bool> AgentLink::wait_until_open(Clock::time_point deadline, For whom) {
  while (!is_open() && !has_ended_ && Clock::now() < deadline) {
    if (const std::optional<wire::LinkVote> vote = whom == For::kClient ? gate_.on_knock() : std::nullopt) say(*vote);
    co_await opened_.wait(deadline);
  }
  co_return is_open() && !has_ended_;
}

Result<Fd> AgentLink::connect_to_postgres() const { return connect_in(socket_folder_, wire::postgres_socket(postgres_.port)); }

void AgentLink::ask_more() {
  while (asked_ < std::min(questions_.size(), kQuestionsAsked)) say(wire::LinkAsk{questions_[asked_++]->name});
}

Task<std::optional<wire::LinkRole>> AgentLink::role(const std::string& hex_name, Clock::time_point deadline) {
  if (has_ended_ || questions_.size() >= kQuestionsWaiting) co_return std::nullopt;
  const bool can_join = questions_.size() > asked_ && questions_.back()->name == hex_name;
  if (!can_join) questions_.emplace_back(std::make_shared<Question>())->name = hex_name;
  const std::shared_ptr<Question> question = questions_.back();
  ask_more();
  co_await question->answered.wait(deadline);
  co_return question->role;
}

Task<> AgentLink::take_turn() {
  if (free_turns_ == 0) co_await turn_.wait(kNever);
  else --free_turns_;
}

void AgentLink::end_turn() {
  if (!turn_.notify_oldest()) ++free_turns_;
}

}  // namespace helium::proxy
