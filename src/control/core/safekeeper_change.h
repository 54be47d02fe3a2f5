// Adds safekeepers to the cluster, and replaces one safekeeper with another.
//
// The safekeepers store the memberships. The cluster's state records their addresses, and which of them are spare or
// retired. A replacement changes one timeline at a time, and repeating it resumes an interrupted one. The functions
// block, print their progress and reload the cluster. The caller must not hold the cluster lock.

#pragma once

#include <cstdint>
#include <optional>

#include "common/base/result.h"
#include "common/wire/membership.h"
#include "control/store/cluster.h"

namespace helium::control {

// Copies the result of a finished membership change to the timeline's record. Does no I/O.
void record_membership(state::TimelineConfig& timeline, const wire::Membership& membership);

struct SafekeeperAddOptions {
  std::optional<uint16_t> pg_port, http_port;  // If unset, the next free ports are used.
};
// Adds and starts a spare safekeeper, and returns its id.
Result<uint64_t> add_safekeeper(state::Cluster& cluster, const SafekeeperAddOptions& options);

struct SafekeeperReplaceOptions {
  uint64_t old_id = 0;
  uint64_t new_id = 0;  // If no safekeeper has this id, it is added.
  bool abort = false;   // Undo an unfinished replacement.
};
Status replace_safekeeper(state::Cluster& cluster, const SafekeeperReplaceOptions& options);

}  // namespace helium::control
