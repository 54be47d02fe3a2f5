// Plans the operations that make a schema-only or anonymized copy of a branch. Does no I/O.
//
// A copy is a new root timeline. Its record keeps `creation` until the kCopy step has imported the complete cluster, so
// nothing can start on it or branch from it before. The step is never retried: after a failure, a cancellation or a
// crash, the timeline is purged. Errors: those of branch_rules.h.
#pragma once

#include "control/core/operations/operation.h"

namespace helium::control {

// The input of a kCopy step. The source may be in another project than the operation.
struct CopyStep {
  std::string source_project_id, source_branch_id;
  std::string source_lsn{}, source_time{};
  bool has_rows = false;          // False for a schema-only copy.
  bool keeps_unlisted = false;    // Whether columns without a rule are kept. Otherwise they stop the run.
  std::string process_id{};       // The process that has planned the step. Another one does not resume it.
  bool allows_unmasking = false;  // Whether a refresh may copy a column unchanged that the last generation has masked.
};
HELIUM_FIELDS(CopyStep, source_project_id, source_branch_id, source_lsn, source_time, has_rows, keeps_unlisted,
              process_id, allows_unmasking)

// Plans a copy as a new branch. Its timeline is appended to the tenant, with its branch id as its name.
Status plan_copy(state::TenantConfig& tenant, Operation& operation, int pg_version, CopyStep step);

// Plans a copy that replaces the data of the branch on the timeline `target`. The branch accepts no connections until
// the operation ends. Its old timeline is then purged, because it has the values that the new rules mask.
Status plan_replacing_copy(state::TenantConfig& tenant, Operation& operation, TimelineId target, int pg_version,
                           CopyStep step, state::Instant now);

// Plans a copy that becomes the next generation (refresh.h) of the branch on the timeline `target`. The branch serves
// clients and can get children until the copy is complete. Its old timeline is purged when nothing descends from it.
Status plan_refresh(state::TenantConfig& tenant, Operation& operation, TimelineId target, int pg_version, CopyStep step,
                    state::Instant now);

// Returns the random id that this process stores in the kCopy and kUpgrade steps that it plans.
const std::string& planning_process_id();

}  // namespace helium::control
