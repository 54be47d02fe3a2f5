// Changer simulates a command that replaces one member of the timeline with another, round by round. Not thread safe.

#pragma once

#include "safekeeper/sim/network.h"
#include "common/walclient/membership_change.h"

namespace helium::sim {

class World;

class Changer {
 public:
  Changer(World& world, Address address, walclient::MembershipChange::Config config);

  Address address() const { return address_; }
  const walclient::MembershipChange& change() const { return change_; }
  const walclient::MembershipChange::Config& config() const { return config_; }
  // Advances the membership change by one simulation step. It sends the next round of requests to the safekeepers or,
  // if they are already sent, waits a few steps for responses and then ends the round.
  void step();

 private:
  World& world_;
  const Address address_;
  const walclient::MembershipChange::Config config_;
  walclient::MembershipChange change_;
  bool requests_sent_ = false;
  int steps_to_wait_ = 0;
};

}  // namespace helium::sim
