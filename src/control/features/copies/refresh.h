// The settings and the generations of an anonymized branch that refreshes. Does no I/O.
//
// Each refresh copies the branch's origin into a new root timeline, a *generation*, and then moves the branch there.
// Child branches stay on their generation. A timeline belongs to the generation whose system identifier it has, because
// each copy starts with initdb (docs/decisions/0094-refreshes-and-repair-scripts.md).

#pragma once

#include "common/state/config.h"
#include "control/core/schedule.h"
#include "control/features/copies/masking_rules.h"

namespace helium::control {

struct Generation {
  int64_t number = 0;  // The first copy has the number 1.
  std::string system_id;
  state::UnixMillis created_at = 0;   // When its copy began, which is about the time of its data.
  state::UnixMillis replaced_at = 0;  // When the next generation was complete, or 0.
  bool has_weaker_rules = false;      // It has values that the rules of a later generation mask.
  bool is_expired = false;            // It was replaced more than the maximum age ago.
  // The branches that were deleted because of the maximum age. One that somebody recovers is not deleted again.
  std::vector<std::string> deleted_branch_ids{};
  friend bool operator==(const Generation&, const Generation&) = default;
};

struct Refresh {
  std::string project_id, branch_id;
  Schedule schedule{};
  // The caller who set the schedule. Each scheduled refresh has the rights that this caller has at that time.
  int64_t key_id = 0;
  std::string user_id{}, address{};
  int64_t max_age_seconds = 0;  // 0 means that the branches on a replaced generation are never deleted.
  bool is_writable = false;
  std::string sealed_hash_key{};          // From encrypt_password(). If it is empty, each generation gets a random key.
  std::vector<Generation> generations{};  // Oldest first.
  state::UnixMillis failed_at = 0;        // 0 unless the latest refresh has failed.
  bool may_retry = false;  // True if that failure may go away without a change of the rules or of permissions.

  // True if a scheduled time has passed, or if a temporary failure of a branch with a schedule is an hour old.
  bool is_due(state::UnixMillis now) const;
};

// Appends a generation that is about to replace the one with `serving_system_id`.
void add_generation(Refresh& refresh, Generation added, const std::string& serving_system_id, bool has_stricter_rules,
                    state::UnixMillis now);
// Returns the generations without those that are purged, and with a current `is_expired`.
std::vector<Generation> review_generations(const Refresh& refresh, const state::TenantConfig& tenant,
                                           state::UnixMillis now);
// Returns the branches and snapshots that users have on a generation, newest first.
std::vector<const state::TimelineConfig*> branches_on(const state::TenantConfig& tenant, const Generation& generation);
// Returns true if `after` may hide something that a copy with the rules `before` has.
bool are_rules_stricter(const std::vector<MaskingRule>& before, const std::vector<MaskingRule>& after);

}  // namespace helium::control
