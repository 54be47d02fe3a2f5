#include "control/features/upgrade/upgrade_rules.h"

#include <fmt/format.h>

#include "common/state/error_codes.h"
#include "control/core/branch_rules.h"
#include "control/features/copies/copy_rules.h"
#include "control/store/documents.h"

namespace helium::control {

Status plan_upgrade(state::TenantConfig& tenant, Operation& operation, TimelineId source, UpgradeOptions options,
                    std::string name) {
  state::TimelineConfig &old_timeline = *tenant.find_timeline(source), &new_timeline = tenant.timelines.back();
  HELIUM_TRY(check_has_no_source(old_timeline));
  if (options.pg_version <= old_timeline.pg_version) {
    return fail(kNotAllowed,
                fmt::format("branch '{}' already has PostgreSQL {}", old_timeline.branch_name, old_timeline.pg_version),
                "Choose a newer version. To undo an upgrade, restore the branch from its backup branch.");
  }
  if (tenant.is_moving()) return fail(kObjectLocked, "the project is moving to another pageserver", "Try again later.");
  if (name.empty()) {
    const int version = options.is_dry_run ? options.pg_version : old_timeline.pg_version;
    const std::string base = fmt::format("{}_pg{}", old_timeline.branch_name, version);
    name = base;
    for (int number = 2; tenant.find_branch(name) != nullptr; ++number) name = fmt::format("{}_{}", base, number);
  }
  HELIUM_TRY(rename_branch(tenant, new_timeline, name));
  new_timeline.ancestor_id.reset();
  new_timeline.parent_name = old_timeline.branch_name;
  new_timeline.pg_version = options.pg_version;
  new_timeline.system_id.clear();
  new_timeline.creation = state::PendingCreation();
  options.process_id = planning_process_id();
  operation.steps.clear();
  if (!options.is_dry_run) operation.steps = {{StepKind::kClose, source}, {StepKind::kStopEndpoints, source}};
  operation.steps.push_back(
      {.kind = StepKind::kUpgrade, .timeline = new_timeline.id, .other = source, .input = json_text(options)});
  return {};
}

Status finish_upgrade_plan(const state::TenantConfig& tenant, Operation& operation) {
  const Step upgrade = *operation.find_step(StepKind::kUpgrade);
  HELIUM_ASSIGN(const UpgradeOptions options, decode_document<UpgradeOptions>("upgrade", upgrade.input));
  const std::string endpoint = operation.steps.back().endpoint;
  operation.steps.push_back({.kind = StepKind::kStart, .endpoint = endpoint});
  if (!options.is_dry_run) {
    // The endpoint has shown that the new version starts. The branch's own endpoints replace it.
    const state::TimelineConfig& source = *tenant.find_timeline(upgrade.other);
    HELIUM_TRY(check_unprotected(source));
    operation.holds.insert(operation.branch_id = source.branch.id);
    operation.endpoint_id.clear();
    operation.steps.insert(operation.steps.end(), {{StepKind::kClose, upgrade.timeline},
                                                   {StepKind::kRemoveEndpoints, upgrade.timeline},
                                                   {StepKind::kSwap, upgrade.other, upgrade.timeline}});
  }
  operation.action = "import_data";  // Neon's clients accept only the actions that Neon has.
  return {};
}

}  // namespace helium::control
