// Decides what a node does with one endpoint when an order or a wake arrives (docs/protocols/computes.md).
//
// The functions are pure. Their host holds the endpoint's lock, observes it, and performs the steps in order until one
// fails. It may crash between any two. compute_host.cc is the real host, and control/sim is another.

#pragma once

#include <string>
#include <vector>

#include "node/endpoints/compute_messages.h"

namespace helium::node {

struct SavedAssignment {
  uint64_t start_number = 0;   // The highest that any order for the endpoint has had.
  bool is_ended = true;        // If so, the file remains only to refuse orders that arrive late.
  std::string registration{};  // Empty after the endpoint's directory has been removed.
};

struct ObservedEndpoint {
  SavedAssignment saved;
  bool has_agent = false;          // A frozen or exiting agent counts.
  bool has_other_primary = false;  // Only a wake uses it.
  bool has_foreign_files =
      false;  // The files are those of a deleted endpoint with the same name. Only a start uses it.
};

struct EndpointStep {
  enum class Kind {
    kSave,            // Saves `saved` durably.
    kSaveIfPossible,  // The same, but an error does not stop the further steps.
    kSaveCredentials,
    kRestoreSettings,  // Those of ALTER SYSTEM.
    kLaunch,           // Launches the agent with the registration in `saved`.
    kSignal,           // Tells the agent to stop.
    kKill,             // Returns when the agent has exited.
    kRemoveRoles,      // The copy that the proxy uses while the endpoint sleeps.
    kDiscardFiles,
    kRemoveCredentials,
    kThaw,  // Stops the agent instead if its registration is not the one in `saved`.
  };
  Kind kind;
  SavedAssignment saved{};
};
using EndpointSteps = std::vector<EndpointStep>;

// Plans kStart, kUpdate, kThaw, kStop or kEnd. Returns kExists if the order is outdated.
Result<EndpointSteps> plan_order(const ObservedEndpoint& observed, const ComputeOrder& order);

// Plans a wake without the leader. Returns kNotFound if the assignment has ended, and kExists for another primary.
Result<EndpointSteps> plan_wake(const ObservedEndpoint& observed, const std::string& name);

}  // namespace helium::node
