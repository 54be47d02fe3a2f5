// Handler for major version upgrades. control/features/upgrade has the rules and the steps.
#include "common/state/endpoint.h"
#include "control/api/call.h"
#include "control/api/views.h"
#include "control/core/branch_rules.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/operations/effects.h"
#include "control/features/upgrade/upgrade.h"
#include "control/features/upgrade/upgrade_rules.h"
#include "control/store/endpoint_records.h"

namespace helium::api {
namespace {

// Gives the endpoint that the operation's last step creates the settings of the branch's primary, so that the copy is
// tested with them.
void use_settings_of_primary(Call& call, control::Operation& operation) {
  const std::optional<state::Endpoint> primary = call.find_primary(call.branch());
  if (!primary) return;
  state::Endpoint endpoint = or_throw(state::decode_endpoint(operation.steps.back().input));
  endpoint.settings = primary->settings;
  endpoint.api_settings.max_units = std::max(endpoint.api_settings.max_units, primary->api_settings.max_units);
  endpoint.settings.erase("archive_mode");  // The copy must not write to the branch's WAL archive.
  operation.steps.back() = control::put_endpoint_step(endpoint);
}

void upgrade_branch(Call& call) {
  const control::UpgradeOptions options{
      .pg_version = static_cast<int>(call.body["pg_version"].required().integer(0, 99, 0)),
      .is_dry_run = call.body["dry_run"].flag(),
      .is_forced = call.body["force"].flag()};
  const TimelineId source_id = call.branch().id;
  or_throw(control::check_upgrade_programs(call.cluster, options.pg_version));
  const BranchSource source = choose_source(call, call.branch(), {}, {});
  if (source.catalog.adoption.is_pending)
    reject_request(kNotAllowed, "the data of a source cannot be upgraded before a read-write endpoint has run on it",
                   "Connect to a child of the followed branch once, and upgrade that child.");
  call.submit([&](control::Operation& operation, state::Instant) {
    if (call.branch().id != source_id)
      reject_request(kObjectLocked, "another request has just changed the branch", "Try again.");
    or_throw(control::check_is_permanent(call.branch()));
    // The copy inherits roles and passwords by the same rules as a child branch.
    or_throw(control::plan_branch(call.project(), operation, source.spec));
    const state::TimelineConfig& copy = initialize_new_timeline(call, source);
    or_reject(control::plan_upgrade(call.project(), operation, source_id, options, call.body["name"].text()));
    plan_endpoint(call, operation, copy, {});
    use_settings_of_primary(call, operation);
    or_throw(control::finish_upgrade_plan(call.project(), operation));
    // Reject settings that the new version lacks before any endpoint is stopped.
    for (state::Endpoint endpoint : or_throw(control::endpoints_on(call.cluster, {operation.tenant, source_id}))) {
      if (endpoint.mode == EndpointMode::kStatic ||
          control::effective_pg_settings(call.cluster.config, endpoint.tenant, endpoint.settings).empty())
        continue;
      endpoint.pg_version = options.pg_version;
      check_settings(call, endpoint);
    }
  });
}

// Returns the branch that has the new version once the operation has finished, and the id of the backup branch.
json upgrade_response(Call& call) {
  const control::Operation& operation = call.operation;
  const control::Step& step = *operation.find_step(control::StepKind::kUpgrade);
  // A failed dry run has discarded its copy.
  const state::TimelineConfig* timeline = control::find_branch_by_id(call.project(), operation.branch_id);
  json response = with_operation(call, "branch", branch_view(call, timeline != nullptr ? *timeline : call.branch()));
  if (operation.steps.back().kind == control::StepKind::kSwap && !operation.has_failed)
    response["backup_branch_id"] = state::readable_id("br", to_string(step.timeline));
  return response;
}

}  // namespace

Routes upgrade_routes() { return {{"POST", "B/upgrade", Permission::kChange, upgrade_response, upgrade_branch}}; }

}  // namespace helium::api
