#include "control/api/merges/id_reservation.h"

#include "control/api/access/authorize.h"
#include "control/core/branch_rules.h"
#include "control/features/merges/merge_runner.h"
#include "control/features/merges/reserved_ids.h"

namespace helium::api {
namespace {

constexpr int64_t kReservedIdsMin = 2;  // A sequence's MINVALUE must be less than its MAXVALUE.
constexpr int64_t kReservedIdsMax = 1'000'000'000'000;

// Returns true if the branch was deleted.
bool delete_new_branch(Call& call) {
  const auto plan = [&](control::Operation& operation, state::Instant now) -> Status {
    state::TimelineConfig& timeline = call.branch(call.operation.branch_id);
    timeline.branch.is_protected = false;
    timeline.branch.is_purging = true;
    return control::plan_deletion(call.project(), operation, timeline, now);
  };
  return call.engine.submit(call.cluster, {.tenant = call.operation.tenant}, plan).has_value();
}

}  // namespace

void plan_id_reservation(Call& call, const control::Operation& operation, const std::string& parent_id) {
  const Input count = call.body["branch"]["reserve_ids"];
  if (!count) return;
  // A failed reservation deletes the new branch, and by then the old one would be deleted too.
  if (call.body["branch"]["replaces"]) count.reject("cannot be combined with replaces. Delete the old branch first");
  const state::TimelineConfig& parent = call.branch(parent_id);
  authorize(call, Permission::kChange, {.timeline = &parent});  // The reservation advances the parent's sequences.
  call.primary_of(parent);
  const auto is_primary = [](const Input& endpoint) { return endpoint["type"].text() == "read_write"; };
  if (std::ranges::none_of(call.body["endpoints"].items(10), is_primary))
    count.reject("needs a read_write endpoint on the new branch");
  merges::stage_id_reservation(call.cluster, operation.tenant, operation.branch_id, parent_id,
                               count.integer(kReservedIdsMin, kReservedIdsMax, 0));
  call.timeout = std::chrono::seconds(30);
}

json created_branch_response(Call& call) {
  if (!call.body["branch"]["reserve_ids"]) return new_branch_response(call);
  const Result<json> reserved =
      merges::reserve_ids(call.engine, call.cluster, call.operation.tenant, call.operation.branch_id);
  if (!reserved) {
    const std::string hint =
        delete_new_branch(call) ? "The branch was not created." : "Delete the new branch, and try again.";
    reject_request(kNotAllowed, "could not reserve ids: " + control::public_text(reserved.error()), hint);
  }
  or_throw(call.cluster.refresh());
  json response = new_branch_response(call);
  if (!reserved->is_null()) response["reserved_ids"] = *reserved;
  return response;
}

}  // namespace helium::api
