// Checks that the object store has every object that the state's branches need. It changes nothing in the store.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/object_store/object_store.h"
#include "control/restore/recovery.h"

namespace helium::restore {

struct BackupCheck {
  // What a restore without any safekeeper would do with each timeline in the store, and with those that only the state
  // has. The kind is kContinued, kMovedBack, kNotCreated or kDamaged. Projects that are being purged are left out.
  std::map<TenantTimelineId, Recovery> timelines;
  std::vector<std::string> problems;  // One line for each damaged timeline that the state has.
};

// Runs `pageserver --check-backup` for each tenant of the state, and for each other tenant of this cluster in the
// store. It blocks and prints its progress.
Result<BackupCheck> check_backup(const state::ClusterConfig& config, const StoreLocation& location, ObjectStore& store);

}  // namespace helium::restore
