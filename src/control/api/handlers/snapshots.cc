// Handlers for snapshots, which are unlisted branches without endpoints. Restoring a snapshot creates a branch from it.
// Finalizing the restore swaps that branch with the one that it is meant to replace.
#include "control/state/names.h"
#include "control/api/handlers/protection.h"
#include "control/api/views.h"

namespace helium::control_api {
namespace {

TimelineConfig& snapshot_of(Call& call, const std::string& id) {
  TimelineConfig* timeline = timeline_of(call.project(), id);
  if (!timeline || !timeline->branch.is_snapshot() || timeline->branch.deleted) refuse(kNoSuchObject, "snapshot not found");
  return *timeline;
}

json snapshot_view(const TimelineConfig& timeline) {
  const Branch& branch = timeline.branch;
  json view{{"id", branch.id}, {"name", branch.label}, {"source_branch_id", branch.meant_to_replace},
            {"manual", branch.annotation.empty()},
            {"lsn", to_string(timeline.creation ? timeline.creation->ancestor_lsn : timeline.start_lsn)},
            {"created_at", rfc3339(branch.created_at)}};
  if (branch.expires_at != 0) view["expires_at"] = rfc3339(branch.expires_at);
  return view;
}

json list_snapshots(Call& call) {
  json views = json::array();
  for (const TimelineConfig& each : call.project().timelines) {
    if (each.branch.is_snapshot() && !each.branch.deleted) views.push_back(snapshot_view(each));
  }
  return {{"snapshots", views}};
}

void read_snapshot_options(Call& call, TimelineConfig& timeline, const Input& wanted, Instant now) {
  Branch& branch = timeline.branch;
  must(made_public(
      check_label("snapshot", branch.label = wanted["name"].text(branch.label.empty() ? branch.id : branch.label))));
  must(made_public(set_lifetime(call.project(), timeline, false,
                    wanted["expires_at"].is_null() ? 0 : wanted["expires_at"].time(branch.expires_at), now)));
}

void create_snapshot(Call& call) {
  const Source source = choose_source(call, call.branch(), call.query["lsn"], call.query["timestamp"]);
  call.submit([&](Operation& operation, Instant now) {
    read_snapshot_options(call, order_snapshot(call, operation, source), call.query, now);
  });
}

void update_snapshot(Call& call) {
  call.submit([&](Operation& operation, Instant now) {
    operation.shares = {operation.branch_id = call.path["snapshot"]};
    read_snapshot_options(call, snapshot_of(call, operation.branch_id), call.body["snapshot"].required(), now);
  });
}

void delete_snapshot(Call& call) {
  call.submit([&](Operation& operation, Instant now) {
    TimelineConfig& timeline = snapshot_of(call, call.path["snapshot"]);
    must(order_deletion(call.project(), operation, timeline, now));
    timeline.branch.is_purging = true;
  });
}

std::string name_for_the_old(const TimelineConfig& target, Instant now) { return target.branch_name + "_old_" + rfc3339(now.at); }

void restore_snapshot(Call& call) {
  const TimelineConfig& snapshot = snapshot_of(call, call.path["snapshot"]);
  const std::string target_id = call.body["target_branch_id"].text(snapshot.branch.meant_to_replace);
  const Input none(nullptr, ""), name = call.body["name"] ? call.body["name"] : call.query["name"];
  const Source source = choose_source(call, snapshot, none, none);
  call.submit([&](Operation& operation, Instant now) {
    if (call.body["finalize_restore"].flag()) {
      const TimelineConfig target = call.branch(target_id);
      require_owner_if_protected(call, target);
      must(made_public(
          order_restore(call.project(), operation, target.id, source.offshoot, name_for_the_old(target, now), now)));
      admit_timeline(call, source, target.id);
      return;
    }
    if (call.body["target_branch_id"]) call.branch(target_id);
    must(order_branch(call.project(), operation, source.offshoot));
    // Use the target's passwords, so that one replaced since the snapshot does not work again. A protected target's
    // passwords are never copied.
    const TimelineConfig* target = timeline_of(call.project(), target_id);
    const bool lends_passwords = target != nullptr && !target->branch.is_protected;
    TimelineConfig& timeline = admit_timeline(call, source, lends_passwords ? std::optional(target->id) : std::nullopt);
    timeline.branch.meant_to_replace = target_id;
    must(made_public(rename_branch(call.project(), timeline, name.text(timeline.branch_name))));
    order_endpoint(call, operation, timeline, none);
  });
}

void finalize_restore(Call& call) {
  call.submit([&](Operation& operation, Instant now) {
    TimelineConfig& restored = call.branch();
    if (restored.branch.meant_to_replace.empty())
      refuse(kNotAllowed, "this branch was not restored from a snapshot, or its restore is already finalized");
    const TimelineConfig& target = call.branch(std::exchange(restored.branch.meant_to_replace, ""));
    require_owner_if_protected(call, target);
    must(order_swap(operation, target, restored));
    must(made_public(rename_branch(call.project(), restored, call.body["name"].text(name_for_the_old(target, now)))));
    restored.branch.expires_at = 0;
    const Catalog catalog = must(observe_catalog(call.cluster, {call.project().id, restored.id}));
    must(inherit_catalog(call.cluster, call.project(), restored, catalog, target.id));
  });
}

json changed_snapshot_answer(Call& call) {
  return with_operation(call, "snapshot", snapshot_view(snapshot_of(call, call.operation.branch_id)));
}
json operations_answer(Call& call) { return {{"operations", json::array({operation_view(call.operation)})}}; }

}  // namespace

TimelineConfig& order_snapshot(Call& call, Operation& operation, const Source& source) {
  must(order_branch(call.project(), operation, source.offshoot, /*as_snapshot=*/true));
  TimelineConfig& timeline = admit_timeline(call, source);
  timeline.branch.meant_to_replace = call.path["branch"];
  return timeline;
}

Routes snapshot_routes() {
  return {
      {"GET", "P/snapshots", list_snapshots},
      {"POST", "B/snapshot", changed_snapshot_answer, create_snapshot, 200, Needs::kAnyWriter},
      {"PATCH", "P/snapshots/:snapshot", changed_snapshot_answer, update_snapshot},
      {"DELETE", "P/snapshots/:snapshot", operations_answer, delete_snapshot, 202},
      {"POST", "P/snapshots/:snapshot/restore", new_branch_answer, restore_snapshot, 200, Needs::kAnyWriter},
      {"POST", "B/finalize_restore", operations_answer, finalize_restore},
  };
}

}  // namespace helium::control_api
