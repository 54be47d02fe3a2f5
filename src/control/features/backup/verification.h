// The stored results of scrubs and drills, and the rules of their schedules (docs/operations/verify-backups.md).
//
// Only the functions that take a Cluster do I/O. Times are 0 for "never".

#pragma once

#include <string>
#include <vector>
#include "common/base/text/fields.h"
#include "control/store/cluster.h"

namespace helium::backup {

struct DamagedObject {
  TenantId tenant{};      // It is invalid for the copy of the state.
  TimelineId timeline{};  // It is invalid if the whole tenant could not be checked.
  std::string key{};      // The object's key in the store, or its prefix.
  std::string problem{};
  bool blocks_restore = true;  // False for WAL that the layers already have, and for the settings of history retention.
};
HELIUM_FIELDS(DamagedObject, tenant, timeline, key, problem, blocks_restore)

struct ScrubRecord {
  state::UnixMillis finished_at = 0;     // When a scrub of all projects last ended.
  TenantId position{};                   // The last tenant that an unfinished scheduled scrub has checked.
  std::vector<DamagedObject> damaged{};  // These could not be repaired.
};
HELIUM_FIELDS(ScrubRecord, finished_at, position, damaged)

// The branches of one project that a drill checks.
struct DrillTarget {
  TenantId tenant{};
  std::vector<std::string> branch_ids{};
  std::string error{};  // Why the drill has failed for them.
};
HELIUM_FIELDS(DrillTarget, tenant, branch_ids, error)

struct DrillRecord {
  state::UnixMillis scheduled_since = 0, started_at = 0, succeeded_at = 0, failed_at = 0;
  uint64_t checked_branches = 0;                      // By the last successful drill.
  uint64_t default_position = 0, other_position = 0;  // See choose_drill_targets().
  std::vector<DrillTarget> failed{};                  // A project stays here until a drill of it succeeds.
};
HELIUM_FIELDS(DrillRecord, scheduled_since, started_at, succeeded_at, failed_at, checked_branches, default_position,
              other_position, failed)

// Errors: kCorrupt, and those of the state. Loading leaves out the entries of projects that no longer exist.
Result<ScrubRecord> load_scrub_record(const state::Cluster& cluster);
Result<DrillRecord> load_drill_record(const state::Cluster& cluster);
Status store_record(const state::Cluster& cluster, const ScrubRecord& record);
Status store_record(const state::Cluster& cluster, const DrillRecord& record);

// Replaces the tenant's entries. The record has at most 10 for a tenant and 100 in all, and prefers those that block a
// restore.
void set_damage(ScrubRecord& record, const TenantId& tenant, std::vector<DamagedObject> damaged);

// The first scrub is due one interval after the creation of the first project. With damage, one is due every day.
bool is_scrub_due(const state::ClusterConfig& config, const ScrubRecord& record, state::UnixMillis now);
// A drill that has failed or was interrupted is repeated after at most six hours.
bool is_drill_due(const state::ClusterConfig& config, const DrillRecord& record, state::UnixMillis now);

// Chooses the branches of the next drill, among those of `only_tenant` if that is valid. Those of earlier failures are
// always included. The others take turns, for which the record's positions advance, and default branches get at least
// half of the turns.
std::vector<DrillTarget> choose_drill_targets(const state::ClusterConfig& config, DrillRecord& record,
                                              const TenantId& only_tenant);

struct VerificationStatus {
  std::vector<DamagedObject> damaged{};
  state::UnixMillis scrubbed_at = 0, drill_succeeded_at = 0, drill_failed_at = 0;
  uint64_t drilled_branches = 0;
  std::string drill_error{};  // It names the project. It is empty, and drill_failed_at is 0, if no failure remains.
  // True if the work is scheduled, and has not succeeded for two intervals and an hour.
  bool is_scrub_overdue = false, is_drill_overdue = false;
};
VerificationStatus verification_status(const state::ClusterConfig& config, const ScrubRecord& scrub,
                                       const DrillRecord& drill, state::UnixMillis now);
// Reads two documents, and sends no request. A document that cannot be read counts as empty.
VerificationStatus verification_status(const state::Cluster& cluster);

}  // namespace helium::backup
