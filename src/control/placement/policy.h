// The times and limits of failure detection and placement. docs/concepts/placement.md explains them.

#pragma once

#include <chrono>
#include <cstddef>

namespace helium::placement {

// A duration, or a point in time on a monotonic clock with any origin.
using Millis = std::chrono::milliseconds;

inline constexpr size_t kMembersPerTimeline = 3;

struct Policy {
  // Without a good report for this long, something is not up any more, and gets no new work.
  Millis suspect_after{2500};
  Millis down_after = std::chrono::seconds(5);
  // A longer gap between two updates of a Detector means that the control plane was not listening.
  Millis pause_after = std::chrono::seconds(2);
  Millis clock_error_max = std::chrono::minutes(1);
  // What returns after being down gets no work for this long. The time doubles with each recent failure.
  Millis return_delay = std::chrono::minutes(1);
  Millis failures_forgotten_after = std::chrono::hours(1);

  // A safekeeper or a secondary that has been down for this long is replaced.
  Millis replace_after = std::chrono::minutes(5);
  // The wait when more than half of a role's nodes look down.
  Millis mass_failure_delay = std::chrono::minutes(1);
  // A tenant that has failed over twice within this time waits as long again. The wait doubles, up to 16 times that,
  // for as long as it fails again soon after each failover.
  Millis failover_window = std::chrono::seconds(30);
  Millis new_safekeeper_interval = std::chrono::minutes(10);  // For each node, and for each replaced safekeeper.
  Millis migration_retry_delay = std::chrono::minutes(1);     // After a migration was called off.

  // The numbers of moves that run at the same time. Gradual moves are those that no failure or drain requires.
  size_t failovers_max = 32, repairs_max = 8, gradual_moves_max = 2;
  // After this many failed attempts, a change of members is aborted and a tenant goes back to its pageserver.
  unsigned attempts_max = 3;
  // A failover that has not finished after this long tries another target. The time doubles with each target, because a
  // large tenant may only be slow.
  Millis failover_timeout = std::chrono::seconds(8);

  bool replaces_safekeepers = true;  // If false, a member that is down or has lost its copy is not replaced.
  bool is_paused = false;            // If true, no move begins. Moves in progress finish or are aborted.
  // If true, the operator decides which storage daemons run, and what is on them. The only move is then the replacement
  // of a safekeeper that has lost WAL.
  bool is_manual = false;
  friend bool operator==(const Policy&, const Policy&) = default;
};

}  // namespace helium::placement
