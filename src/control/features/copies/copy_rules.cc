#include "control/features/copies/copy_rules.h"

#include "common/state/error_codes.h"
#include "control/core/branch_parents.h"
#include "control/core/branch_rules.h"
#include "control/store/documents.h"

namespace helium::control {

Status plan_copy(state::TenantConfig& tenant, Operation& operation, int pg_version, CopyStep step) {
  if (tenant.is_moving()) return fail(kObjectLocked, "the project is moving to another pageserver", "Try again later.");
  const auto id = random_id<TimelineId>();
  state::TimelineConfig& timeline = tenant.timelines.emplace_back(
      state::TimelineConfig{.id = id, .pg_version = pg_version, .creation = state::PendingCreation(), .copy_root = id});
  operation.branch_id = timeline.branch_name = timeline.branch.id = state::readable_id("br", to_string(id));
  operation.action = "create_branch";
  // The source is not locked, so that a long copy cannot delay its restore. Such a restore makes the copy fail.
  operation.holds.insert(timeline.branch.id);
  step.process_id = planning_process_id();
  operation.steps.push_back({.kind = StepKind::kCopy, .timeline = id, .input = json_text(step)});
  return {};
}

Status plan_refresh(state::TenantConfig& tenant, Operation& operation, TimelineId target, int pg_version, CopyStep step,
                    state::Instant now) {
  HELIUM_TRY(plan_copy(tenant, operation, pg_version, std::move(step)));
  state::TimelineConfig &old_timeline = *tenant.find_timeline(target), &new_timeline = tenant.timelines.back();
  new_timeline.copy_root = old_timeline.copy_root;  // This allows resets between the generations.
  HELIUM_TRY(plan_swap(operation, old_timeline, new_timeline));
  operation.holds.erase(operation.branch_id);
  operation.shares.insert(operation.branch_id);
  // The new timeline gets the passwords that the branch has now, so the swap would undo a later change.
  operation.holds.insert("catalog of " + operation.branch_id);
  // The swap gives this record to the old timeline.
  mark_deleted(tenant, new_timeline, now);
  new_timeline.branch.is_closed = new_timeline.branch.is_purging = true;
  return {};
}

Status plan_replacing_copy(state::TenantConfig& tenant, Operation& operation, TimelineId target, int pg_version,
                           CopyStep step, state::Instant now) {
  if (const state::TimelineConfig& branch = *tenant.find_timeline(target); !listed_children(tenant, branch).empty()) {
    return fail(kNotAllowed,
                fmt::format("branch '{}' has child branches, which would keep its current values", branch.branch_name),
                "Delete them first, or create another anonymized branch.");
  }
  HELIUM_TRY(plan_refresh(tenant, operation, target, pg_version, std::move(step), now));
  operation.holds.insert(operation.branch_id);
  // The copy reads the branch itself, so it must come after the steps that stop all writes.
  operation.steps.front().other = target;
  std::rotate(operation.steps.begin(), operation.steps.begin() + 1, operation.steps.end() - 1);
  return {};
}

const std::string& planning_process_id() {
  static const auto* const id = new std::string(hex(random_id_bytes()));  // Threads may use it after main() returns.
  return *id;
}

}  // namespace helium::control
