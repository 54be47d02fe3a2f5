// The simulated network. It loses, duplicates, delays and reorders messages, and can cut a link in one direction. Not
// thread safe.

#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <set>
#include <utility>

#include "safekeeper/sim/random.h"

namespace helium::sim {

// Identifies an endpoint. Safekeepers use their ids, which are below 100. All others use unique numbers from 100 up.
using Address = int;

class Network {
 public:
  explicit Network(Random& random) : random_(random) {}

  // Queues a message. `deliver` runs at the receiver zero or more times.
  void send(Address from, Address to, std::function<void()> deliver) {
    if (!connected(from, to)) return;
    messages_.push_back({from, to, std::move(deliver)});
    if (messages_.size() > kMaxQueuedMessages)
      messages_.erase(messages_.begin(), messages_.begin() + kMaxQueuedMessages / 2);
  }
  bool empty() const { return messages_.empty(); }
  size_t size() const { return messages_.size(); }

  // Delivers one message, usually the oldest. A message for a `busy` receiver is requeued.
  void deliver_one(const std::function<bool(Address)>& busy) {
    const size_t index = faults_stopped_ || random_.chance(75) ? 0 : random_.below(messages_.size());
    Message message = std::move(messages_[index]);
    messages_.erase(messages_.begin() + static_cast<ptrdiff_t>(index));
    if (!faults_stopped_) {
      if (busy(message.to)) return messages_.push_back(std::move(message));
      if (random_.chance(5)) return;                        // The message is lost.
      if (random_.chance(5)) messages_.push_back(message);  // A duplicate arrives later.
    }
    message.deliver();
  }

  bool connected(Address from, Address to) const { return !cut_.contains({from, to}) && !held_.contains({from, to}); }
  void cut(Address from, Address to) { cut_.insert({from, to}); }
  void heal() { cut_.clear(); }                                      // Restores the links that cut() broke.
  void hold(Address from, Address to) { held_.insert({from, to}); }  // Like cut(), but heal() does not undo it.
  void release() { held_.clear(); }                                  // Restores the links that hold() broke.
  void drop_all_messages() { messages_.clear(); }
  void stop_faults() { faults_stopped_ = true; }  // Stops all faults.

 private:
  static constexpr size_t kMaxQueuedMessages = 300;
  struct Message {
    Address from, to;
    std::function<void()> deliver;
  };
  Random& random_;
  std::deque<Message> messages_;
  std::set<std::pair<Address, Address>> cut_, held_;
  bool faults_stopped_ = false;
};

}  // namespace helium::sim
