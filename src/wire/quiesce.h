// Quiesce: how an agent and its proxies agree that PostgreSQL may stop, so that no client is left in doubt.
//
// A proxy agrees when all that it passed on is answered, and from then on passes nothing on until the agent opens again. No clock
// ends that promise, nor does the end of the link. The agent stops only when every proxy that it has opened to agrees in this
// epoch. Pure; one thread each. docs/protocols/proxy.md; quiesce_test.cc is the model.

#pragma once

#include <cstdint>
#include <optional>
#include <set>

#include "wire/proxy_link.h"

namespace helium::wire {

// The agent's side. While it is under way the agent opens to nobody; afterwards to everybody, unless it stops.
class Quiesce {
 public:
  enum class State { kOff, kAsking, kAgreed, kRefused };

  LinkQuiesce begin(std::set<int> proxies) {
    undecided_ = std::move(proxies);
    state_ = undecided_.empty() ? State::kAgreed : State::kAsking;
    return {++epoch_};
  }
  void on_vote(int proxy, const LinkVote& vote) {
    if (state_ == State::kOff || vote.epoch != epoch_) return;
    if (!vote.agrees) state_ = State::kRefused;
    on_gone(proxy);
  }
  void on_gone(int proxy) {  // and its clients with it
    undecided_.erase(proxy);
    if (state_ == State::kAsking && undecided_.empty()) state_ = State::kAgreed;
  }
  void end() { state_ = State::kOff; }
  State state() const { return state_; }

 private:
  State state_ = State::kOff;
  uint64_t epoch_ = 0;
  std::set<int> undecided_;
};

// A proxy's side.
class Gate {
 public:
  bool is_open() const { return is_open_; }  // only then anything goes to PostgreSQL

  void on_open() {
    is_open_ = true;
    agreed_.reset();
  }
  // `is_busy`: some session logs in, waits for an answer, or is inside a transaction.
  LinkVote on_quiesce(const LinkQuiesce& quiesce, bool is_busy) {
    if (!is_busy) {
      is_open_ = false;
      agreed_ = quiesce.epoch;
    }
    return {quiesce.epoch, !is_busy};
  }
  // A client waits at the closed gate: the agent is asked, once, to stay. That may come too late, so the gate stays closed.
  std::optional<LinkVote> on_knock() {
    if (!agreed_) return std::nullopt;
    return LinkVote{*std::exchange(agreed_, std::nullopt), false};
  }

 private:
  bool is_open_ = false;
  std::optional<uint64_t> agreed_;
};

}  // namespace helium::wire
