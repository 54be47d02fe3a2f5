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
  // Sends the round's requests, or ends the round after waiting a few steps.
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
