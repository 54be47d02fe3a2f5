#include "control/core/branch_rules.h"

#include <fmt/format.h>

#include <algorithm>

#include "control/state/names.h"

namespace helium::control {
namespace {

Status refuse_branch(const TimelineConfig& timeline, std::string_view problem, std::string hint = "") {
  return fail(kNotAllowed, fmt::format("branch '{}' {}", timeline.branch_name, problem), std::move(hint));
}

bool has_listed_children(const TenantConfig& tenant, const TimelineConfig& timeline) {
  return std::ranges::any_of(tenant.timelines,
                             [&](const auto& each) { return each.ancestor_id == timeline.id && each.branch.is_listed(); });
}

void take_branch(Operation& operation, const char* action, const TimelineConfig& timeline) {
  operation.action = action;
  operation.branch_id = timeline.branch.id;
  operation.holds.insert(timeline.branch.id);
}

void take_project(Operation& operation, const char* action) {
  operation.action = action;
  operation.holds.insert(to_string(operation.tenant));
}

void give_name(TenantConfig& tenant, TimelineConfig& timeline, const std::string& name) {
  for (TimelineConfig& each : tenant.timelines) {
    if (each.parent_name == timeline.branch_name) each.parent_name = name;
  }
  timeline.branch_name = name;
}

Status add_offshoot(TenantConfig& tenant, Operation& operation, const Offshoot& offshoot, const char* prefix) {
  const TimelineConfig* ancestor = tenant.find_timeline(offshoot.ancestor);
  if (ancestor == nullptr || ancestor->creation || ancestor->branch.deleted)
    return fail(kLocked, "the source branch is still being created, or another request has just changed it", "Try again.");
  operation.shares.insert(ancestor->branch.id);
  TimelineConfig& timeline = tenant.timelines.emplace_back(ancestor->offshoot(offshoot.id, offshoot.creation));
  timeline.branch_name = timeline.branch.id = readable_id(prefix, to_string(timeline.id));
  take_branch(operation, "create_branch", timeline);
  operation.steps.push_back({StepKind::kCreateTimeline, timeline.id});
  return {};
}

}  // namespace

TimelineConfig* timeline_of(TenantConfig& tenant, std::string_view branch_id) {
  const auto found = std::ranges::find_if(tenant.timelines, [&](const auto& each) { return each.branch.id == branch_id; });
  return found == tenant.timelines.end() ? nullptr : &*found;
}

const TimelineConfig& default_branch(const TenantConfig& tenant) {
  const TimelineConfig* best = &tenant.timelines.at(0);
  for (const TimelineConfig& each : tenant.timelines) {
    if (each.branch.id == tenant.project.default_branch) return each;
    if (each.branch_name == "main" || !best->branch.is_listed()) best = &each;
  }
  return *best;
}

const TimelineConfig* parent_of(const TenantConfig& tenant, const TimelineConfig& timeline) {
  const TimelineConfig* at = timeline.parent_name.empty() ? nullptr : tenant.find_branch(timeline.parent_name);
  if (at != nullptr && at->branch.is_listed()) return at == &timeline ? nullptr : at;
  for (at = &timeline; at->ancestor_id;) {
    at = tenant.find_timeline(*at->ancestor_id);
    if (at == nullptr || at->branch.is_listed()) return at;
  }
  return nullptr;
}

Status check_may_start(const TenantConfig& tenant, const TimelineConfig& timeline) {
  if (tenant.project.deleted || timeline.branch.deleted)
    return refuse_branch(timeline, "or its project is deleted", "Recover it first.");
  if (timeline.branch.is_snapshot()) return refuse_branch(timeline, "is a snapshot and cannot run an endpoint",
                                                         "Restore the snapshot to a branch first.");
  if (!timeline.branch.is_closed) return {};
  return fail(kLocked,
              fmt::format("branch '{}' is being restored", timeline.branch_name),
              "Try again when the restore has finished.");
}

Status check_unprotected(const TimelineConfig& timeline) {
  if (!timeline.branch.is_protected) return {};
  return refuse_branch(timeline, "is protected", "Set its 'protected' field to false through the API first.");
}

Status check_may_have_children(const TimelineConfig& timeline) {
  if (timeline.branch.deleted) return refuse_branch(timeline, "is deleted", "Recover it first.");
  if (timeline.branch.expires_at == 0 || timeline.branch.is_snapshot()) return {};
  return refuse_branch(timeline, "has an expiry time, so it cannot have child branches or snapshots",
                       "Set its 'expires_at' field to null first.");
}

Status rename_branch(TenantConfig& tenant, TimelineConfig& timeline, const std::string& name) {
  if (name == timeline.branch_name) return {};
  HELIUM_TRY(check_label("branch", name));
  if (tenant.find_branch(name) != nullptr || (name != timeline.branch.id && timeline_of(tenant, name) != nullptr))
    return fail(kConflict, fmt::format("branch '{}' already exists", name), "Choose another name.");
  // Pin the default branch by id, because so far it may have been chosen by its name.
  tenant.project.default_branch = default_branch(tenant).branch.id;
  give_name(tenant, timeline, name);
  return {};
}

Status set_default_branch(TenantConfig& tenant, const TimelineConfig& timeline) {
  if (timeline.branch.expires_at != 0) return refuse_branch(timeline, "has an expiry time, so it cannot be the default branch",
                                                            "Set its 'expires_at' field to null first.");
  tenant.project.default_branch = timeline.branch.id;
  return {};
}

Status set_lifetime(const TenantConfig& tenant, TimelineConfig& timeline, bool is_protected, UnixMillis expires_at, Instant now) {
  if (expires_at != 0 && is_protected) return refuse_branch(timeline, "cannot both be protected and have an expiry time");
  if (expires_at != 0 && expires_at != timeline.branch.expires_at) {
    if (expires_at <= now.at) return fail(kBadRequest, "expires_at has already passed", "Choose a time in the future.");
    if (&default_branch(tenant) == &timeline) return refuse_branch(timeline, "is the default branch, so it cannot have an expiry time");
    if (timeline.branch.is_listed() && has_listed_children(tenant, timeline))
      return refuse_branch(timeline, "has child branches, so it cannot have an expiry time");
  }
  timeline.branch.is_protected = is_protected;
  timeline.branch.expires_at = expires_at;
  return {};
}

void mark_deleted(TenantConfig& tenant, TimelineConfig& timeline, Instant now) {
  if (timeline.branch.is_listed()) timeline.branch.label = timeline.branch_name;
  timeline.branch.deleted = now;
  give_name(tenant, timeline, timeline.branch.id);
}

Status order_branch(TenantConfig& tenant, Operation& operation, const Offshoot& offshoot, bool as_snapshot) {
  HELIUM_TRY(add_offshoot(tenant, operation, offshoot, as_snapshot ? "snap" : "br"));
  return check_may_have_children(*tenant.find_timeline(offshoot.ancestor));
}

Status order_restore(TenantConfig& tenant, Operation& operation, TimelineId target, const Offshoot& offshoot,
                     const std::string& keep_as, Instant now) {
  HELIUM_TRY(add_offshoot(tenant, operation, offshoot, "br"));
  TimelineConfig &old = *tenant.find_timeline(target), &fresh = tenant.timelines.back();
  HELIUM_TRY(order_swap(operation, old, fresh));
  if (offshoot.ancestor != target) HELIUM_TRY(check_may_have_children(*tenant.find_timeline(offshoot.ancestor)));
  // Until the swap, the new timeline carries the branch record that the swap will give to the old timeline.
  fresh.branch.is_closed = true;
  if (!keep_as.empty()) return rename_branch(tenant, fresh, keep_as);
  if (has_listed_children(tenant, old))
    return refuse_branch(old, "needs a backup of its current state for this restore, because it has child branches or is "
                              "restored from its own history",
                         "Pass preserve_under_name (CLI: --preserve-under-name NAME) to name the backup branch.");
  mark_deleted(tenant, fresh, now);
  fresh.branch.label = old.branch_name + "_old";
  return {};
}

Status order_swap(Operation& operation, const TimelineConfig& target, const TimelineConfig& other) {
  for (const TimelineConfig* each : {&other, &target}) {
    HELIUM_TRY(check_unprotected(*each));
    take_branch(operation, "create_branch", *each);
    if (each == &other && other.creation) continue;  // A new timeline is created closed.
    operation.steps.push_back({StepKind::kClose, each->id});
    operation.steps.push_back({StepKind::kStopEndpoints, each->id});
  }
  operation.steps.push_back({StepKind::kSwap, target.id, other.id});
  return {};
}

Status order_deletion(TenantConfig& tenant, Operation& operation, TimelineConfig& timeline, Instant now) {
  HELIUM_TRY(check_unprotected(timeline));
  if (&default_branch(tenant) == &timeline) return refuse_branch(timeline, "is the default branch and cannot be deleted",
                                                                  "Make another branch the default first.");
  if (timeline.branch.is_listed() && has_listed_children(tenant, timeline))
    return refuse_branch(timeline, "has child branches and cannot be deleted", "Delete its child branches first.");
  mark_deleted(tenant, timeline, now);
  take_branch(operation, "delete_timeline", timeline);
  operation.steps.push_back({StepKind::kRemoveEndpoints, timeline.id});
  return {};
}

Status order_recovery(TenantConfig& tenant, Operation& operation, TimelineConfig& timeline) {
  Branch& branch = timeline.branch;
  if (!branch.deleted) return refuse_branch(timeline, "is not deleted, so there is nothing to recover");
  if (branch.is_purging) return refuse_branch(timeline, "is permanently deleted and cannot be recovered");
  take_branch(operation, "apply_config", timeline);
  // If the name is taken, the branch keeps its id as its name.
  (void)rename_branch(tenant, timeline, std::exchange(branch.label, ""));
  branch.deleted = {};
  branch.expires_at = 0;
  return {};
}

Status order_project_deletion(TenantConfig& tenant, Operation& operation, Instant now) {
  for (const TimelineConfig& timeline : tenant.timelines) HELIUM_TRY(check_unprotected(timeline));
  tenant.project.deleted = now;
  take_project(operation, "suspend_compute");
  operation.steps.push_back({StepKind::kRemoveEndpoints});
  return {};
}

Status order_project_recovery(TenantConfig& tenant, Operation& operation) {
  if (!tenant.project.deleted) return fail(kNotAllowed, "the project is not deleted, so there is nothing to recover");
  if (tenant.project.is_purging) return fail(kNotAllowed, "the project is permanently deleted and cannot be recovered");
  tenant.project.deleted = {};
  take_project(operation, "apply_config");
  return {};
}

std::vector<Chore> due_chores(const TenantConfig& tenant, Instant now, int64_t recovery_ms) {
  const auto is_over = [&](const auto& thing) {
    return thing.is_purging ||
           (thing.deleted && std::min(now.at - thing.deleted.at, now.ran_ms - thing.deleted.ran_ms) >= recovery_ms);
  };
  if (tenant.moving_to) return {};
  if (tenant.project.deleted) return is_over(tenant.project) ? std::vector<Chore>{{.purges = true}} : std::vector<Chore>();
  std::set<std::optional<TimelineId>> ancestors;
  for (const TimelineConfig& each : tenant.timelines) ancestors.insert(each.ancestor_id);
  std::vector<Chore> due;
  for (const TimelineConfig& each : tenant.timelines) {
    const Branch& branch = each.branch;
    if (is_over(branch) && !ancestors.contains(each.id)) due.push_back({true, each.id});
    if (!branch.deleted && branch.expires_at != 0 && branch.expires_at <= now.at) due.push_back({false, each.id});
  }
  return due;
}

Status order_chore(TenantConfig& tenant, Operation& operation, const Chore& chore, Instant now) {
  TimelineConfig* timeline = tenant.find_timeline(chore.timeline);
  if (!chore.purges) return order_deletion(tenant, operation, *timeline, now);
  (timeline ? timeline->branch.is_purging : tenant.project.is_purging) = true;
  if (timeline) take_branch(operation, "delete_timeline", *timeline);
  else take_project(operation, "tenant_detach");
  operation.steps = {{StepKind::kRemoveEndpoints, chore.timeline}, {StepKind::kPurge, chore.timeline}};
  return {};
}

}  // namespace helium::control
