// Checks whether a tenant could be recovered from the object store alone, and up to where.
//
// It covers the shard map and all shards, except the new ones of a split that has not committed.
// For each timeline it reads the current index, checks the layers, and reads and verifies the WAL after them. It
// changes nothing, so the caller need not own the tenant, and the cluster may be running. The functions block and are
// thread safe.

#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/object_store/object_store.h"
#include "pageserver/recovery/recovery_end.h"

namespace helium::pageserver {

// Each depth includes the ones before it.
enum class CheckDepth {
  kSizes,    // The layers must exist with the right size.
  kContent,  // Reads every object that a restore needs, each with ObjectStore::get().
  kHistory,  // Also reads the retained WAL that is already in the layers.
};

struct BackupDamage {
  std::string key;  // The missing or damaged object, or its prefix. It is empty for a missing ancestor.
  std::string problem;
  bool blocks_restore = true;
};

struct BackupCheck {
  // If the WAL after the layers has no commit, last_commit_time is the time at which the pageserver last noted new WAL.
  RecoveryEnd end;
  std::vector<BackupDamage> damage;
  // The length of the longest record after the layers that exceeds the default StepLimits, or 0.
  uint32_t excess_record_bytes = 0;
  bool has_intact_layers = false;  // If true, the damage concerns only the WAL after the layers, or an ancestor.
};
using BackupChecks = std::map<TimelineId, BackupCheck>;

// Returns the store's errors, and kNotFound if the store has no timeline of the tenant.
Result<BackupChecks> check_backup(const std::shared_ptr<ObjectStore>& store, const TenantId& tenant, CheckDepth depth);
// Returns the JSON text that `pageserver --check-backup` prints.
std::string format_backup_checks(const BackupChecks& checks);

}  // namespace helium::pageserver
