// Checks whether a tenant could be recovered from the object store alone, and up to where.
//
// For each timeline it reads the current index, checks that all layers exist with the right size, and reads and
// verifies the WAL after them. It does not read the layers, which layer/remote/fsck.h does. It changes nothing, so the
// caller need not own the tenant, and the cluster may be running. The functions block and are thread safe.

#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/object_store/object_store.h"
#include "pageserver/recovery/recovery_end.h"

namespace helium::pageserver {

struct BackupCheck {
  // If the WAL after the layers has no commit, last_commit_time is the time at which the pageserver last noted new WAL.
  RecoveryEnd end;
  std::vector<std::string> problems;  // The missing and damaged objects of this timeline.
  bool has_intact_layers = false;     // If true, the problems concern only the WAL after the layers, or an ancestor.
};
using BackupChecks = std::map<TimelineId, BackupCheck>;

// Returns the store's errors, and kNotFound if the store has no timeline of the tenant.
Result<BackupChecks> check_backup(const std::shared_ptr<ObjectStore>& store, const TenantId& tenant);
// Returns the JSON text that `pageserver --check-backup` prints.
std::string format_backup_checks(const BackupChecks& checks);

}  // namespace helium::pageserver
