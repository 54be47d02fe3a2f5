#include "control/core/branch_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "common/state/endpoint.h"
#include "common/state/error_codes.h"
#include "control/clients/storage_api.h"
#include "common/state/names.h"
#include "control/core/branch_parents.h"
#include "control/core/hidden_snapshots.h"
#include "control/store/history_timelines.h"

namespace helium::control {
namespace {

Status refuse_branch(const state::TimelineConfig& timeline, std::string_view problem, std::string hint = "") {
  return fail(kNotAllowed, fmt::format("branch '{}' {}", timeline.branch_name, problem), std::move(hint));
}

bool has_listed_children(const state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
  return !listed_children(tenant, timeline).empty();
}

// `object` is a Branch or a Project.
bool is_purge_due(const auto& object, state::Instant now, int64_t recovery_ms) {
  return object.is_purging || (object.deleted && std::min(now.at - object.deleted.at,
                                                          now.uptime_ms - object.deleted.uptime_ms) >= recovery_ms);
}

// Hidden snapshots can descend from each other. This returns the one of those that descends from a branch.
const state::TimelineConfig& first_hidden_ancestor(const state::TenantConfig& tenant,
                                                   const state::TimelineConfig& snapshot) {
  const state::TimelineConfig* ancestor = snapshot.ancestor_id ? tenant.find_timeline(*snapshot.ancestor_id) : nullptr;
  return ancestor != nullptr && is_hidden_snapshot(ancestor->branch) ? first_hidden_ancestor(tenant, *ancestor)
                                                                     : snapshot;
}

// Returns true for a hidden snapshot whose state is in the history of no timeline that will stay. It would otherwise
// prevent the purge of its ancestor.
bool is_orphaned_hidden_snapshot(const state::TenantConfig& tenant, const state::TimelineConfig& snapshot,
                                 state::Instant now, int64_t recovery_ms) {
  if (!is_hidden_snapshot(snapshot.branch) || !snapshot.ancestor_id || snapshot.creation) return false;
  const state::TimelineConfig& first = first_hidden_ancestor(tenant, snapshot);
  const state::TimelineConfig* ancestor = first.ancestor_id ? tenant.find_timeline(*first.ancestor_id) : nullptr;
  if (ancestor == nullptr || !is_purge_due(ancestor->branch, now, recovery_ms)) return false;
  return std::ranges::none_of(tenant.timelines, [&](const state::TimelineConfig& each) {
    return each.ancestor_id == ancestor->id && !is_hidden_snapshot(each.branch) && each.start_lsn >= first.start_lsn;
  });
}

void plan_purge_of_hidden_snapshots(const state::TenantConfig& tenant, Operation& operation,
                                    const TimelineId& ancestor) {
  for (const state::TimelineConfig& each : tenant.timelines) {
    if (each.ancestor_id != ancestor || !is_hidden_snapshot(each.branch)) continue;
    plan_purge_of_hidden_snapshots(tenant, operation, each.id);
    operation.holds.insert(each.branch.id);
    operation.steps.insert(operation.steps.end(), {{StepKind::kRemoveEndpoints, each.id}, {StepKind::kPurge, each.id}});
  }
}

void lock_branch(Operation& operation, const char* action, const state::TimelineConfig& timeline) {
  operation.action = action;
  operation.branch_id = timeline.branch.id;
  operation.holds.insert(timeline.branch.id);
}

void lock_project(Operation& operation, const char* action) {
  operation.action = action;
  operation.holds.insert(to_string(operation.tenant));
}

void set_branch_name(state::TenantConfig& tenant, state::TimelineConfig& timeline, const std::string& name) {
  const auto names_it = [&](const state::TimelineConfig& each) { return each.parent_name == timeline.branch_name; };
  for (state::TimelineConfig& each : tenant.timelines.change_if(names_it)) each.parent_name = name;
  timeline.branch_name = name;
}

Status add_timeline(state::TenantConfig& tenant, Operation& operation, const BranchSpec& spec, const char* prefix) {
  const state::TimelineConfig* ancestor = tenant.find_timeline(spec.ancestor);
  if (ancestor == nullptr || ancestor->creation || ancestor->branch.deleted)
    return fail(kObjectLocked, "the source branch is still being created, or another request has just changed it",
                "Try again.");
  operation.shares.insert(ancestor->branch.id);
  state::TimelineConfig& timeline = tenant.timelines.emplace_back(ancestor->new_child(spec.id, spec.creation));
  timeline.branch_name = timeline.branch.id = state::readable_id(prefix, to_string(timeline.id));
  // Only the end of a branch is an exact point. That of a followed branch may be long ago.
  if (spec.creation.exact && !tenant.find_timeline(spec.ancestor)->branch.has_source)
    timeline.forked_at = operation.created_at;
  lock_branch(operation, "create_branch", timeline);
  operation.steps.push_back({StepKind::kCreateTimeline, timeline.id});
  return {};
}

Status check_may_delete(const state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
  HELIUM_TRY(check_unprotected(timeline));
  if (default_branch(tenant).id == timeline.id)
    return refuse_branch(timeline, "is the default branch and cannot be deleted",
                         "Make another branch the default first.");
  // Children must not delay an expiry, because it also ends the access of a restricted key. They keep their data.
  if (timeline.branch.is_listed() && timeline.branch.expires_at == 0 && has_listed_children(tenant, timeline))
    return refuse_branch(timeline, "has child branches and cannot be deleted", "Delete its child branches first.");
  return {};
}

}  // namespace

state::TimelineConfig* find_branch_by_id(state::TenantConfig& tenant, std::string_view branch_id) {
  const auto found =
      std::ranges::find_if(tenant.timelines, [&](const auto& each) { return each.branch.id == branch_id; });
  return found == tenant.timelines.end() ? nullptr : tenant.find_timeline(found->id);
}

const state::TimelineConfig& default_branch(const state::TenantConfig& tenant) {
  const state::TimelineConfig* best = &tenant.timelines.at(0);
  for (const state::TimelineConfig& each : tenant.timelines) {
    if (each.branch.id == tenant.project.default_branch) return each;
    if (each.branch_name == "main" || !best->branch.is_listed()) best = &each;
  }
  return *best;
}

Status check_may_start(const state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
  if (tenant.project.deleted || timeline.branch.deleted)
    return refuse_branch(timeline, "or its project is deleted", "Recover it first.");
  if (timeline.branch.is_history())
    return refuse_branch(timeline, "only has the history from before a recovery, and cannot run an endpoint");
  if (timeline.branch.is_snapshot() && !state::is_rehearsal_id(timeline.branch.id))
    return refuse_branch(timeline, "is a snapshot and cannot run an endpoint",
                         "Restore the snapshot to a branch first.");
  if (!timeline.branch.is_closed) return {};
  return fail(kObjectLocked, fmt::format("branch '{}' is being restored, upgraded or deleted", timeline.branch_name),
              "Try again when that has finished.");
}

Status check_unprotected(const state::TimelineConfig& timeline) {
  if (!timeline.branch.is_protected) return {};
  return refuse_branch(timeline, "is protected",
                       "Run 'helium branch unprotect' first, or set its 'protected' field to false through the API.");
}

Status check_has_no_source(const state::TimelineConfig& timeline) {
  if (!timeline.branch.has_source) return {};
  return refuse_branch(timeline, "has the data of an outside server, and is read-only",
                       "Create a branch of it, and use that.");
}

Status check_not_moving(const state::TenantConfig& tenant) {
  for (uint32_t number = 0; number < tenant.shards.size(); ++number) {
    if (const std::optional<uint64_t> target = tenant.shards[number].moving_to)
      return fail(ErrorCode::kInvalid, fmt::format("tenant {} is moving to another pageserver", to_string(tenant.id)),
                  fmt::format("Finish the migration with '{}'.", clients::migration_command(tenant, number, *target)));
  }
  return {};
}

Status check_is_permanent(const state::TimelineConfig& timeline) {
  if (timeline.branch.deleted) return refuse_branch(timeline, "is deleted", "Recover it first.");
  if (timeline.branch.expires_at == 0 || timeline.branch.is_snapshot()) return {};
  return refuse_branch(timeline, "has an expiry time, so it cannot be upgraded, or have snapshots or restricted keys",
                       "Set its 'expires_at' field to null first.");
}

Status rename_branch(state::TenantConfig& tenant, state::TimelineConfig& timeline, const std::string& name) {
  if (name == timeline.branch_name) return {};
  HELIUM_TRY(state::check_label("branch", name));
  if (tenant.find_branch(name) != nullptr || (name != timeline.branch.id && find_branch_by_id(tenant, name) != nullptr))
    return fail(kObjectConflict, fmt::format("branch '{}' already exists", name), "Choose another name.");
  // Record the current default branch by id before renaming. Without a recorded id, the default is the branch named
  // "main", so a rename could change it.
  tenant.project.default_branch = default_branch(tenant).branch.id;
  set_branch_name(tenant, timeline, name);
  return {};
}

Status set_default_branch(state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
  if (timeline.branch.expires_at != 0)
    return refuse_branch(timeline, "has an expiry time, so it cannot be the default branch",
                         "Set its 'expires_at' field to null first.");
  tenant.project.default_branch = timeline.branch.id;
  return {};
}

Status set_lifetime(const state::TenantConfig& tenant, state::TimelineConfig& timeline, bool is_protected,
                    state::UnixMillis expires_at, state::Instant now) {
  if (expires_at != 0 && is_protected)
    return refuse_branch(timeline, "cannot both be protected and have an expiry time");
  if (expires_at != 0 && expires_at != timeline.branch.expires_at) {
    if (expires_at <= now.at)
      return fail(kInvalidRequest, "expires_at has already passed", "Choose a time in the future.");
    if (default_branch(tenant).id == timeline.id)
      return refuse_branch(timeline, "is the default branch, so it cannot have an expiry time");
  }
  timeline.branch.is_protected = is_protected;
  timeline.branch.expires_at = expires_at;
  return {};
}

void mark_deleted(state::TenantConfig& tenant, state::TimelineConfig& timeline, state::Instant now) {
  if (timeline.branch.is_listed()) timeline.branch.label = timeline.branch_name;
  timeline.branch.deleted = now;
  set_branch_name(tenant, timeline, timeline.branch.id);
}

void plan_creation(Operation& operation, state::TimelineConfig& timeline) {
  if (timeline.branch.id.empty()) timeline.branch.id = state::readable_id("br", to_string(timeline.id));
  lock_branch(operation, timeline.ancestor_id ? "create_branch" : "create_timeline", timeline);
  operation.steps.push_back({StepKind::kCreateTimeline, timeline.id});
}

Status plan_branch(state::TenantConfig& tenant, Operation& operation, const BranchSpec& spec, bool as_snapshot) {
  HELIUM_TRY(add_timeline(tenant, operation, spec, as_snapshot ? "snap" : "br"));
  return as_snapshot ? check_is_permanent(*tenant.find_timeline(spec.ancestor)) : Status();
}

const state::TimelineConfig* protected_origin(state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
  const state::TimelineConfig& current = state::current_timeline_of(tenant, timeline);
  const state::TimelineConfig* origin =
      current.branch.is_snapshot() ? find_branch_by_id(tenant, current.branch.source_branch_id) : &current;
  return origin != nullptr && origin->branch.is_protected ? origin : nullptr;
}

Status plan_hidden_snapshot(state::TenantConfig& tenant, Operation& operation, const BranchSpec& spec,
                            std::string_view prefix, const std::string& branch_id, const std::string& request_id) {
  HELIUM_TRY(add_timeline(tenant, operation, spec, std::string(prefix).c_str()));
  tenant.timelines.back().branch.source_branch_id = branch_id;
  tenant.timelines.back().branch.label = request_id;
  return {};
}

Status plan_restore(state::TenantConfig& tenant, Operation& operation, TimelineId target, const BranchSpec& spec,
                    const std::string& backup_name, state::Instant now) {
  HELIUM_TRY(check_not_deleted(tenant));
  if (const state::TimelineConfig& replaced = *tenant.find_timeline(target); !replaced.branch.is_listed())
    return refuse_branch(replaced, "is a snapshot or is deleted, so its data cannot be replaced");
  HELIUM_TRY(add_timeline(tenant, operation, spec, "br"));
  state::TimelineConfig &old_timeline = *tenant.find_timeline(target), &new_timeline = tenant.timelines.back();
  HELIUM_TRY(plan_swap(operation, old_timeline, new_timeline));
  // The operation's swap step exchanges the branch records (id, name and flags) of the two timelines. So the record
  // that is prepared here on the new timeline ends up on the old one, as the backup or a deleted branch.
  new_timeline.branch.is_closed = true;
  if (!backup_name.empty()) return rename_branch(tenant, new_timeline, backup_name);
  if (has_listed_children(tenant, old_timeline))
    return refuse_branch(old_timeline,
                         "needs a backup of its current state for this restore, because it has child branches or is "
                         "restored from its own history",
                         "Pass preserve_under_name (CLI: --preserve-under-name NAME) to name the backup branch.");
  mark_deleted(tenant, new_timeline, now);
  new_timeline.branch.label = old_timeline.branch_name + "_old";
  return {};
}

Status plan_swap(Operation& operation, const state::TimelineConfig& target, const state::TimelineConfig& other) {
  if (target.copy_root != other.copy_root)
    return refuse_branch(target,
                         "cannot be restored from this source, because one of them is a schema-only or anonymized copy "
                         "that shares no history with the other",
                         "To get newer data, create an anonymized branch with --refresh.");
  for (const state::TimelineConfig* each : {&other, &target}) {
    HELIUM_TRY(check_has_no_source(*each));
    HELIUM_TRY(check_unprotected(*each));
    lock_branch(operation, "create_branch", *each);
    // A timeline that is still being created has no endpoints to stop, and `is_closed` already keeps any from starting.
    if (each->id == other.id && other.creation) continue;
    operation.steps.push_back({StepKind::kClose, each->id});
    operation.steps.push_back({StepKind::kStopEndpoints, each->id});
  }
  operation.steps.push_back({StepKind::kSwap, target.id, other.id});
  return {};
}

Status plan_deletion(state::TenantConfig& tenant, Operation& operation, state::TimelineConfig& timeline,
                     state::Instant now) {
  HELIUM_TRY(check_may_delete(tenant, timeline));
  mark_deleted(tenant, timeline, now);
  lock_branch(operation, "delete_timeline", timeline);
  operation.steps.push_back({StepKind::kRemoveEndpoints, timeline.id});
  return {};
}

Status plan_replacement(const state::TenantConfig& tenant, Operation& operation, const state::TimelineConfig& old) {
  HELIUM_TRY(check_may_delete(tenant, old));
  operation.holds.insert(old.branch.id);  // Nothing can now protect it or give it a child.
  const Step removal{StepKind::kRemoveEndpoints, old.id, operation.steps.at(0).timeline};
  operation.steps.insert(operation.steps.begin() + 1, removal);
  return {};
}

void apply_replacement(state::TenantConfig& tenant, const Operation& operation, state::Instant now) {
  const Step* removal = operation.find_step(StepKind::kRemoveEndpoints);
  if (removal == nullptr || !removal->other.is_valid()) return;
  state::TimelineConfig* old = tenant.find_timeline(removal->timeline);
  if (old == nullptr) return;
  const std::string name = old->branch_name;
  mark_deleted(tenant, *old, now);
  (void)rename_branch(tenant, *tenant.find_timeline(removal->other), name);  // It fails if the name was the old id.
}

Status plan_recovery(state::TenantConfig& tenant, Operation& operation, state::TimelineConfig& timeline) {
  state::Branch& branch = timeline.branch;
  if (!branch.deleted) return refuse_branch(timeline, "is not deleted, so there is nothing to recover");
  if (branch.is_purging) return refuse_branch(timeline, "is permanently deleted and cannot be recovered");
  lock_branch(operation, "apply_config", timeline);
  // Give the branch back the name that it had before its deletion. If another branch has that name by now, the
  // recovered branch stays named after its id.
  (void)rename_branch(tenant, timeline, std::exchange(branch.label, ""));
  branch.deleted = {};
  branch.expires_at = 0;
  return {};
}

Status plan_project_deletion(state::TenantConfig& tenant, Operation& operation, state::Instant now) {
  for (const state::TimelineConfig& timeline : tenant.timelines) HELIUM_TRY(check_unprotected(timeline));
  tenant.project.deleted = now;
  lock_project(operation, "suspend_compute");
  operation.steps.push_back({StepKind::kRemoveEndpoints});
  return {};
}

Status plan_project_recovery(state::TenantConfig& tenant, Operation& operation) {
  if (!tenant.project.deleted) return fail(kNotAllowed, "the project is not deleted, so there is nothing to recover");
  if (tenant.project.is_purging) return fail(kNotAllowed, "the project is permanently deleted and cannot be recovered");
  tenant.project.deleted = {};
  lock_project(operation, "apply_config");
  return {};
}

Status plan_immediate_deletion(state::TenantConfig& tenant, Operation& operation, const TimelineId& only) {
  for (state::TimelineConfig& timeline :
       tenant.timelines.change_if([&](const auto& each) { return !only.is_valid() || each.id == only; })) {
    HELIUM_TRY(check_unprotected(timeline));
    timeline.branch.is_closed = true;
    if (only.is_valid()) lock_branch(operation, "delete_timeline", timeline);
  }
  if (!only.is_valid()) lock_project(operation, "tenant_detach");
  operation.steps = {{StepKind::kStopEndpoints, only}};
  plan_purge_of_hidden_snapshots(tenant, operation, only);
  operation.steps.push_back({StepKind::kPurge, only});
  return {};
}

void record_promotion(state::TenantConfig& tenant, const TimelineId& promoted, const std::set<std::string>& children) {
  if (state::TimelineConfig* root = tenant.find_timeline(promoted))
    root->former_ancestors = ancestors_of(tenant, promoted);
  for (state::TimelineConfig& each : tenant.timelines.change_all()) {
    if (each.id != promoted && (each.ancestor_id == promoted || !children.contains(to_string(each.id)))) continue;
    // Record the original parent before ancestor_id changes, so that `timeline reset` still resets to that parent.
    each.parent_name = parent_name_of(tenant, each);
    each.ancestor_id = each.id == promoted ? std::nullopt : std::optional(promoted);
  }
}

std::vector<ExpiryTask> due_expiry_tasks(const state::TenantConfig& tenant, state::Instant now, int64_t recovery_ms) {
  if (tenant.is_moving()) return {};
  // The client must be able to read why the first copy of a source has failed.
  if (tenant.timelines.size() == 1 && tenant.timelines.front().branch.has_source &&
      tenant.timelines.front().branch.is_purging && now.at - tenant.project.deleted.at < 30'000)
    return {};
  if (tenant.project.deleted)
    return is_purge_due(tenant.project, now, recovery_ms) ? std::vector<ExpiryTask>{{.is_purge = true}}
                                                          : std::vector<ExpiryTask>();
  std::set<std::optional<TimelineId>> ancestors;
  for (const state::TimelineConfig& each : tenant.timelines) ancestors.insert(each.ancestor_id);
  std::vector<ExpiryTask> due;
  for (const state::TimelineConfig& each : tenant.timelines) {
    const state::Branch& branch = each.branch;
    const bool is_unwanted = is_purge_due(branch, now, recovery_ms) || branch.is_history() ||
                             is_orphaned_hidden_snapshot(tenant, each, now, recovery_ms);
    if (is_unwanted && !ancestors.contains(each.id)) due.push_back({true, each.id});
    if (!branch.deleted && branch.expires_at != 0 && branch.expires_at <= now.at) due.push_back({false, each.id});
  }
  return due;
}

std::vector<TimelineId> due_promotions(const state::TenantConfig& tenant, state::Instant now, int64_t recovery_ms) {
  std::vector<TimelineId> due;
  if (tenant.is_moving() || tenant.is_splitting() || tenant.project.deleted) return due;
  for (const state::TimelineConfig& each : tenant.timelines) {
    if (!is_purge_due(each.branch, now, recovery_ms)) continue;
    if (const state::TimelineConfig* restored = branch_to_promote_for_purge(tenant, each)) due.push_back(restored->id);
  }
  return due;
}

void plan_promotion(Operation& operation, const state::TimelineConfig& timeline) {
  lock_project(operation, "detach_parent_branch");
  operation.branch_id = timeline.branch.id;
  operation.steps = {{StepKind::kPromote, timeline.id}};
}

Status plan_expiry_task(state::TenantConfig& tenant, Operation& operation, const ExpiryTask& task, state::Instant now) {
  state::TimelineConfig* timeline = tenant.find_timeline(task.timeline);
  if (!task.is_purge) return plan_deletion(tenant, operation, *timeline, now);
  (timeline ? timeline->branch.is_purging : tenant.project.is_purging) = true;
  if (timeline)
    lock_branch(operation, "delete_timeline", *timeline);
  else
    lock_project(operation, "tenant_detach");
  operation.steps = {{StepKind::kRemoveEndpoints, task.timeline}, {StepKind::kPurge, task.timeline}};
  return {};
}

std::string branch_name_or_default(const state::TenantConfig& tenant, const std::string& name) {
  return name.empty() && !tenant.timelines.empty() ? default_branch(tenant).branch_name : name;
}

Status check_not_deleted(const state::TenantConfig& tenant) {
  if (!tenant.project.deleted) return {};
  return fail(kNotAllowed, "the project is deleted", "Run 'helium project recover' first.");
}

}  // namespace helium::control
