// Simulates the assignment of one primary to three nodes, with the real assignment_protocol.h and endpoint_machine.h.
//
// Leaders start, stop, move and end the endpoint, and watch the nodes. Between any two of their calls, a leader can
// crash, or be replaced without knowing it. Orders are lost, repeated and delayed, nodes are cut off or crash between
// two steps, disks are full, and clients wake the endpoint and commit. The store and the safekeepers are reduced to
// their rules.

#pragma once

#include <cstdint>
#include <string>

namespace helium::control_sim {

// The simulated hosts plant these bugs, by changing what the real code is told or what it has decided.
enum class EndpointBug {
  kNone,
  kNoFence,
  kFenceWithOldNumber,
  kOrderBeforeCommit,
  kFormerLeaderReservesNumbers,
  kWatchWithoutCommit,
  kReadsAssignmentBeforeList,
  kTargetNotCleared,
  kAcceptsOutdatedOrders,
  kEndNotSaved,
  kEndWithoutKill,
  kIgnoresFullDisk,
  kLaunchBeforeSave,
  kStartBesideOldAgent,
  kWakeBesideAgent,
  kWakeAfterEnd,
  kCount
};

struct EndpointOutcome {
  std::string violation;  // The first broken invariant, or empty.
  uint64_t commits = 0, moves = 0, fences = 0, late_orders = 0;
};

// Runs one schedule. The outcome depends only on the arguments. Thread safe.
EndpointOutcome simulate_endpoint(uint32_t seed, EndpointBug bug = EndpointBug::kNone);

}  // namespace helium::control_sim
