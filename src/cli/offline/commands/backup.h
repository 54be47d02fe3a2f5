// The parts of `helium init`, `start`, `stop`, `status` and `doctor` that concern the backup of the control plane's
// state.
#pragma once

#include <nlohmann/json.hpp>
#include <string>

#include "cli/offline/commands/commands.h"
#include "control/features/backup/cluster_key.h"
#include "control/store/cluster.h"

namespace helium::cli {

// Reads a file with the output of `helium cluster key`.
Result<backup::ClusterKey> read_cluster_key(const std::string& file);
// Adds the option whose value restore::with_key_if_encrypted() takes.
void add_required_encryption_option(const Command& command, std::string& encryption);
// Creates the cluster key if there is none, and then tells the operator to keep it.
Status create_cluster_key(const state::Cluster& cluster);

// Prints a note if the object store of a new cluster has the backup of another one, which the user may want to restore.
void note_other_backup(const state::Cluster& cluster);

// Uploads the state if this process has opened a cluster, the state has changed, and helium_control, which would upload
// it, does not run. It waits a few seconds at most.
Status upload_state_without_daemon();
// Takes the result of upload_state_without_daemon(), and prints a warning if it is an error.
void warn_if_not_uploaded(const Status& uploaded);

// Returns {"status": text for people, "lag_seconds": number or null, "is_late": bool, "expiry_is_paused": bool}.
nlohmann::json state_backup_overview(const state::Cluster& cluster);

// Returns {"summary": text for people, "succeeded_at" and "failed_at": time or null, "error", "is_overdue"}.
nlohmann::json drill_overview(const state::Cluster& cluster);

}  // namespace helium::cli
