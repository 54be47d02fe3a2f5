#include "proxy/pool/lending.h"

#include <algorithm>
#include <utility>

namespace helium::proxy {

bool Lending::Group::needs_connection() const {
  return waiters.size() > idle.size() + opening && opening < kMaxOpeningPerGroup && (!is_paused || connections == 0);
}

// Returns whether this group must close an idle connection for `other`, which has waiting clients. Groups with nearly
// equal shares keep their connections, because opening one takes much longer than a short transaction.
bool Lending::Group::must_yield_to(const Group& other) const {
  if (idle.empty()) return false;
  if (idle.size() > waiters.size() || connections > other.connections + 1) return true;
  return other.connections == 0 && other.waiters.front().arrival < waiters.front().arrival;
}

void Lending::on_request(Id id, Id client, bool is_anonymous) {
  Group& group = groups_[id];
  group.is_anonymous = is_anonymous;
  group.waiters.push_back({client, ++last_number_});
}

void Lending::on_request_withdrawn(Id group, Id client) {
  std::deque<Waiter>& waiters = groups_[group].waiters;
  if (const auto found = std::ranges::find(waiters, client, &Waiter::client); found != waiters.end())
    waiters.erase(found);
  forget_if_unused(group);
}

void Lending::on_returned(Id group, Id connection, Id user) { groups_.at(group).idle.push_back({connection, user}); }

void Lending::on_opened(Id group, Id connection) {
  --groups_.at(group).opening;
  on_returned(group, connection, 0);
}

std::vector<Lending::Id> Lending::on_open_failed(Id id) {
  Group& group = groups_.at(id);
  --group.opening;
  --group.connections;
  --connection_count_;
  group.is_paused = true;
  std::vector<Id> refused;
  if (group.connections > 0) return refused;
  for (const Waiter& waiter : group.waiters) refused.push_back(waiter.client);
  groups_.erase(id);
  return refused;
}

void Lending::on_retry_time() {
  for (auto& [id, group] : groups_) group.is_paused = false;
}

void Lending::on_closed(Id id, Id connection) {
  Group& group = groups_.at(id);
  std::erase_if(group.idle, [connection](const Idle& idle) { return idle.connection == connection; });
  --group.connections;
  --connection_count_;
  forget_if_unused(id);
}

std::optional<Lending::Id> Lending::take_connection_of(Id id, Id user) {
  const auto group = groups_.find(id);
  if (group == groups_.end()) return std::nullopt;
  std::vector<Idle>& idle = group->second.idle;
  const auto found = std::ranges::find(idle, user, &Idle::user);
  if (found == idle.end()) return std::nullopt;
  const Id connection = found->connection;
  idle.erase(found);
  return connection;
}

std::optional<Lending::Action> Lending::next_action() {
  if (const std::optional<Action> action = resize()) return action;
  for (auto& [id, group] : groups_) {
    if (group.waiters.empty() || group.idle.empty()) continue;
    const Id client = group.waiters.front().client;
    group.waiters.pop_front();
    std::optional<Id> connection = take_connection_of(id, client);
    if (!connection) connection = take_connection_of(id, 0);
    if (!connection) connection = take_connection_of(id, group.idle.front().user);
    return Action{Action::Kind::kLend, id, *connection, client};
  }
  return std::nullopt;
}

// Opens a connection for the group that needs one and has the fewest, or first closes one of another group.
std::optional<Lending::Action> Lending::resize() {
  const auto rank = [](const Group& group) { return std::pair(group.connections, group.waiters.front().arrival); };
  Group* neediest = nullptr;
  Id neediest_id = 0;
  size_t anonymous_connections = 0;
  for (const auto& [id, group] : groups_) anonymous_connections += group.is_anonymous ? group.connections : 0;
  for (auto& [id, group] : groups_) {
    if (connection_count_ > limit_ && !group.idle.empty()) return close_one(id);
    if (group.is_anonymous && group.connections > 0 && anonymous_connections >= limit_ / 2) continue;
    if (!group.needs_connection() || (neediest != nullptr && rank(*neediest) < rank(group))) continue;
    neediest = &group;
    neediest_id = id;
  }
  if (neediest == nullptr) return std::nullopt;
  if (connection_count_ < limit_) {
    ++neediest->opening;
    ++neediest->connections;
    ++connection_count_;
    return Action{Action::Kind::kOpen, neediest_id, ++last_number_, 0};
  }
  for (auto& [id, group] : groups_) {
    if (id != neediest_id && group.must_yield_to(*neediest)) return close_one(id);
  }
  return std::nullopt;
}

Lending::Action Lending::close_one(Id id) {
  const Id connection = groups_.at(id).idle.front().connection;
  on_closed(id, connection);
  return {Action::Kind::kClose, id, connection, 0};
}

void Lending::forget_if_unused(Id id) {
  if (const Group& group = groups_.at(id); group.connections == 0 && group.waiters.empty()) groups_.erase(id);
}

size_t Lending::waiter_count() const {
  size_t count = 0;
  for (const auto& [id, group] : groups_) count += group.waiters.size();
  return count;
}

}  // namespace helium::proxy
