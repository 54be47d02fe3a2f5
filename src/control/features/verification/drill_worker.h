// Implements `helium_control --drill DIR`, which restores one project into DIR/drill and checks its branches.
//
// It is a process of its own, because a process belongs to one cluster directory. Its stdin is a socket to the leader.
// It reads a DrillRequest from it, and writes DrillMessages, each as a line of JSON. When the work ends or the leader
// closes the socket, it kills all its descendants and removes the directory.

#pragma once

#include "control/features/backup/verification.h"

namespace helium::verification {

struct DrillRequest {
  std::string cluster_key;
  backup::DrillTarget target;
  // By timeline id, the LSN up to which the safekeepers have uploaded. The store alone cannot show that its end is
  // lost.
  std::map<std::string, uint64_t> uploaded_lsns{};
};
HELIUM_FIELDS(DrillRequest, cluster_key, target, uploaded_lsns)

struct DrillMessage {
  std::string progress{}, error{};
  std::optional<uint64_t> checked_branches{};  // Only the last message of a successful drill has it.
};
HELIUM_FIELDS(DrillMessage, progress, error, checked_branches)

// Call it before any thread is started, with HELIUM_REPO_DIR set to the live cluster. Returns the exit status.
int run_drill_worker();

// Removes the scratch directory, unless a worker uses it. Daemons that still run there then exit by themselves.
Status remove_abandoned_drill(const state::ClusterDir& live);

}  // namespace helium::verification
