// Simulates an agent, three proxies and their clients under seeded schedules. Any of them may pause for any length of
// time, and proxies may crash.

#include "common/wire/quiesce.h"

#include <gtest/gtest.h>

#include <array>
#include <deque>
#include <random>

namespace helium::wire {
namespace {

enum class SuspendBug {
  kNone,
  kOldVoteCounts,
  kAgreesWhileBusy,
  kWaitingClientOpens,
  kEndOfLinkOpens,
  kOpensToNewcomer,
  kSilenceAgrees
};

class SuspendModel {
 public:
  SuspendModel(uint32_t seed, SuspendBug bug) : random_(seed), bug_(bug) {}

  // Returns false if PostgreSQL stops while a connected client is waiting for a response.
  bool run() {
    for (int step = 0, after = 0; step < 600 && after < 50; ++step, after += stopped_) {
      const int number = static_cast<int>(random_() % proxies_.size());
      Proxy& proxy = proxies_[number];
      const auto dice = random_() % 100;
      if (dice < 20)
        client_sends(proxy);
      else if (dice < 35)
        proxy.unanswered = false;
      else if (dice < 60)
        proxy_reads(proxy);
      else if (dice < 62)
        replace(number);
      else if (dice < 80 && !stopped_)
        agent_reads(number);
      else if (step > 20 && !stopped_)
        agent_acts();
      for (const Proxy& each : proxies_) {
        if (stopped_ && each.unanswered) return false;
      }
    }
    return true;
  }
  // Checks that no proxy stays blocked forever. Returns true if PostgreSQL has stopped, or if every proxy forwards
  // traffic again after the agent has ended the quiesce and all its messages have been delivered.
  bool settles() {
    if (stopped_) return true;
    quiesce_.end();
    open_to_all();
    for (Proxy& proxy : proxies_) {
      while (!proxy.inbox.empty()) proxy_reads(proxy);
      if (!proxy.gate.is_open()) return false;
    }
    return true;
  }
  bool stopped() const { return stopped_; }

 private:
  struct Proxy {
    Gate gate;
    bool unanswered = false;
    bool opened = false;  // The agent has sent LinkOpen to this proxy.
    std::deque<LinkMessage> inbox;
    std::deque<LinkVote> outbox;
  };

  void client_sends(Proxy& proxy) {
    if (proxy.gate.is_open()) {
      proxy.unanswered = true;
    } else if (const auto vote = proxy.gate.on_client_waiting()) {
      proxy.outbox.push_back(*vote);
      if (bug_ == SuspendBug::kWaitingClientOpens) proxy.gate.on_open();
    }
  }
  void proxy_reads(Proxy& proxy) {
    if (stopped_ && bug_ == SuspendBug::kEndOfLinkOpens) proxy.gate.on_open();
    if (proxy.inbox.empty()) return;
    if (const auto* quiesce = std::get_if<LinkQuiesce>(&proxy.inbox.front())) {
      proxy.outbox.push_back(proxy.gate.on_quiesce(*quiesce, proxy.unanswered && bug_ != SuspendBug::kAgreesWhileBusy));
    } else {
      proxy.gate.on_open();
    }
    proxy.inbox.pop_front();
  }
  void replace(int number) {
    proxies_[number] = Proxy();
    quiesce_.on_disconnected(number);
    if (bug_ == SuspendBug::kOpensToNewcomer && !stopped_) proxies_[number].inbox.emplace_back(LinkOpen());
  }
  void agent_reads(int number) {
    std::deque<LinkVote>& votes = proxies_[number].outbox;
    if (votes.empty()) return;
    if (bug_ == SuspendBug::kOldVoteCounts) votes.front().epoch = quiesce_request_.epoch;
    quiesce_.on_vote(number, votes.front());
    votes.pop_front();
  }
  void open_to_all() {
    for (Proxy& proxy : proxies_) {
      if (!std::exchange(proxy.opened, true)) proxy.inbox.emplace_back(LinkOpen());
    }
  }
  void request_votes() {
    std::set<int> polled_proxies;
    for (int number = 0; number < std::ssize(proxies_); ++number) {
      if (std::exchange(proxies_[number].opened, false)) polled_proxies.insert(number);
    }
    quiesce_request_ = quiesce_.begin(polled_proxies);
    for (const int number : polled_proxies) proxies_[number].inbox.emplace_back(quiesce_request_);
  }
  void agent_acts() {
    using enum Quiesce::State;
    const Quiesce::State state = quiesce_.state();
    if (state == kOff) {
      open_to_all();
      if (random_() % 8 == 0) request_votes();
    } else if (state != kVoting || random_() % 16 == 0) {  // At random, the agent times out while it waits for votes.
      stopped_ = state == kAgreed || (state == kVoting && bug_ == SuspendBug::kSilenceAgrees);
      quiesce_.end();
    }
  }

  std::minstd_rand random_;
  const SuspendBug bug_;
  std::array<Proxy, 3> proxies_;
  Quiesce quiesce_;
  LinkQuiesce quiesce_request_;
  bool stopped_ = false;
};

constexpr uint32_t kSuspendSchedules = 10'000;

TEST(Quiesce, LeavesNoClientWaitingOrWithAnUnknownOutcome) {
  uint32_t sleeps = 0;
  for (uint32_t seed = 1; seed <= kSuspendSchedules; ++seed) {
    SuspendModel model(seed, SuspendBug::kNone);
    ASSERT_TRUE(model.run() && model.settles()) << "seed " << seed;
    sleeps += model.stopped();
  }
  EXPECT_GT(sleeps, kSuspendSchedules / 20);
}

TEST(Quiesce, TheModelFindsEachPlantedBug) {
  using enum SuspendBug;
  for (const SuspendBug bug :
       {kOldVoteCounts, kAgreesWhileBusy, kWaitingClientOpens, kEndOfLinkOpens, kOpensToNewcomer, kSilenceAgrees}) {
    uint32_t seed = 1;
    while (seed < kSuspendSchedules && SuspendModel(seed, bug).run()) ++seed;
    EXPECT_LT(seed, kSuspendSchedules) << "bug " << static_cast<int>(bug);
  }
}

}  // namespace
}  // namespace helium::wire
