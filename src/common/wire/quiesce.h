// Quiesce is the protocol by which an endpoint's agent and its proxies agree that PostgreSQL may stop, so that no
// client is left unsure whether its statement ran.
//
// A proxy agrees once everything that it forwarded has received a response. It then forwards nothing until the agent
// sends LinkOpen again. Neither a timeout nor the loss of the connection ends that promise. The agent stops PostgreSQL
// only if every proxy that received its LinkOpen agrees in the current epoch (each attempt to stop has a new epoch
// number).
// The classes do no I/O and are not thread safe. See docs/protocols/proxy.md, and the model in quiesce_test.cc.

#pragma once

#include <cstdint>
#include <optional>
#include <set>

#include "common/wire/proxy_link.h"

namespace helium::wire {

// The agent's side of the protocol. During a quiesce, the agent must not send LinkOpen to any proxy. Afterwards it
// sends LinkOpen to all of them, unless it stops PostgreSQL.
class Quiesce {
 public:
  enum class State { kOff, kVoting, kAgreed, kRefused };

  LinkQuiesce begin(std::set<int> proxies) {
    undecided_ = std::move(proxies);
    state_ = undecided_.empty() ? State::kAgreed : State::kVoting;
    return {++epoch_};
  }
  void on_vote(int proxy, const LinkVote& vote) {
    if (state_ == State::kOff || vote.epoch != epoch_) return;
    if (!vote.agrees) state_ = State::kRefused;
    on_disconnected(proxy);
  }
  void on_disconnected(int proxy) {  // The proxy has disconnected, and so have its clients.
    undecided_.erase(proxy);
    if (state_ == State::kVoting && undecided_.empty()) state_ = State::kAgreed;
  }
  void end() { state_ = State::kOff; }
  State state() const { return state_; }

 private:
  State state_ = State::kOff;
  uint64_t epoch_ = 0;
  std::set<int> undecided_;
};

// A proxy's side of the quiesce protocol. It tracks whether the proxy may forward client traffic to PostgreSQL.
class Gate {
 public:
  bool is_open() const { return is_open_; }  // The proxy may forward to PostgreSQL only while this is true.

  void on_open() {
    is_open_ = true;
    agreed_.reset();
  }
  // Returns the proxy's vote. `is_busy` means that a session is logging in, waiting for a response, or in a
  // transaction.
  LinkVote on_quiesce(const LinkQuiesce& quiesce, bool is_busy) {
    if (!is_busy) {
      is_open_ = false;
      agreed_ = quiesce.epoch;
    }
    return {quiesce.epoch, !is_busy};
  }
  // Called when a client has something to send while is_open() is false. The first call returns a vote that withdraws
  // the proxy's agreement to stop PostgreSQL. That vote may reach the agent too late, so the proxy still must not
  // forward anything.
  std::optional<LinkVote> on_client_waiting() {
    if (!agreed_) return std::nullopt;
    return LinkVote{*std::exchange(agreed_, std::nullopt), false};
  }

 private:
  bool is_open_ = false;
  std::optional<uint64_t> agreed_;
};

}  // namespace helium::wire
