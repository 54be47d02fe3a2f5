// Rebuilds a cluster in an empty directory from its object store and its key (docs/operations/backup.md).
#pragma once

#include <string>
#include <vector>

#include "control/features/backup/cluster_key.h"
#include "control/restore/restored_config.h"
#include "control/features/backup/state_archive.h"
#include "control/store/state_store.h"

namespace helium::restore {

struct RestoreOptions {
  MachineOptions machine;
  backup::ClusterKey key;
  bool accepts_loss = false, skips_damaged = false;
  // This machine as the new first node, if other nodes have survived. An empty zone means that of the lost first node.
  state::NodeConfig node{};
  std::vector<std::string> projects_without_wal{};  // The names or ids of projects whose stored WAL is not replayed.
  std::string encryption = "on";                    // See with_key_if_encrypted().
};

struct RestoreReport {
  // Project, branch, time of the last commit, LSN and outcome.
  std::vector<std::vector<std::string>> branches;
  // Tenant id, timeline id, time of the last commit and LSN of each timeline that only the object store has.
  std::vector<std::vector<std::string>> unknown_timelines;
  std::vector<std::string> problems{};  // Missing or damaged objects. See `skips_damaged`.
};

// Returns `location`, with a key file if that store is encrypted. Returns kInvalid for a wrong key, and for a plain
// store unless `encryption` is "off". Only the operator knows that a plain store is right, because a state from before
// a conversion stays authentic.
Result<StoreLocation> with_key_if_encrypted(StoreLocation location, const backup::ClusterKey& key,
                                            std::string_view encryption);

// Opens `copy` in memory, fills it with the downloaded state, and returns the configuration with all tenants.
Result<state::ClusterConfig> load_downloaded_state(const backup::DownloadedState& downloaded, state::StateStore& copy);

// Reads and verifies all objects that a restore needs, and reports what a restore without safekeepers would recover. It
// needs no cluster directory, and claims and changes nothing.
Result<RestoreReport> preview_restore(RestoreOptions options);

// Restores into the cluster directory of this process, and leaves all daemons stopped. It blocks and prints its
// progress. If it is interrupted, the same call continues the work. An error of the checks that come first, such as a
// wrong key, a missing object or a running original, changes nothing.
Result<RestoreReport> restore_cluster(RestoreOptions options);

}  // namespace helium::restore
