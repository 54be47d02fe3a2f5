#include "control/core/operations/step_outcome.h"

#include "common/state/error_codes.h"
#include "control/core/branch_rules.h"

namespace helium::control {
namespace {

// The retry limit of steps that start an endpoint or change a role or database. The retries take about 30 s in total.
constexpr int kStepFailuresMax = 20;

// Returns true if the failed step should not be retried. Steps that start an endpoint or change a role or database have
// a retry limit, because the API caller would not expect them to take effect hours later. Steps that change a branch
// have no limit, because the change must not stay half done.
bool is_permanent_failure(const Operation& operation, StepKind kind, const Error& error) {
  // These steps are a single request to the pageserver, which the operator can repeat.
  if (kind == StepKind::kAttach || kind == StepKind::kDetach || kind == StepKind::kPromote) return true;
  // A command deletes a branch without marking it as deleted first, so the branch stays if the pageserver refuses.
  if (kind == StepKind::kPurge && operation.is_command) return !is_retryable(error);
  // An interrupted restart gets one attempt.
  if (kind == StepKind::kStart && operation.is_command) return true;
  if (kind == StepKind::kStart || kind == StepKind::kChangeCatalog)
    return !is_retryable(error) || operation.failures >= kStepFailuresMax;
  return (kind == StepKind::kCreateTimeline || kind == StepKind::kPutEndpoint || kind == StepKind::kConfigure) &&
         !is_retryable(error);
}

// Gives up creating a timeline. Its record is marked for purging instead of being removed, because an earlier attempt
// whose response was lost may have created the timeline in storage, and the purge deletes that data.
void abandon_creation(state::TenantConfig& tenant, state::TimelineConfig& timeline, state::Instant now) {
  timeline.creation.reset();
  mark_deleted(tenant, timeline, now);
  timeline.branch.is_purging = true;
  timeline.branch.is_protected = false;
  if (tenant.timelines.size() > 1) return;
  tenant.project.deleted = now;
  tenant.project.is_purging = true;
}

void swap_branches(state::TenantConfig& tenant, state::TimelineConfig& old_timeline,
                   state::TimelineConfig& new_timeline, state::Instant now) {
  swap_names_keeping_parents(tenant, old_timeline, new_timeline);
  std::swap(old_timeline.branch, new_timeline.branch);
  old_timeline.branch.is_closed = new_timeline.branch.is_closed = false;
  new_timeline.branch.reset_at = new_timeline.branch.updated_at = now.at;
  if (old_timeline.branch.deleted) old_timeline.branch.deleted = now;
}

// Discards the timeline of a kUpgrade or kCopy step, and reopens the branch that it was to replace.
void abandon_copy(state::TenantConfig& tenant, const Operation& operation, const Step& step, state::Instant now) {
  state::TimelineConfig* source = tenant.find_timeline(step.other);
  if (source != nullptr && operation.steps.front().kind == StepKind::kClose) source->branch.is_closed = false;
  if (state::TimelineConfig* copy = tenant.find_timeline(step.timeline)) abandon_creation(tenant, *copy, now);
}

void remove_purged(state::ClusterConfig& config, state::TenantConfig& tenant, const TimelineId& only) {
  tenant.timelines.erase_if([&](const state::TimelineConfig& each) {
    if (only.is_valid() && each.id != only) return false;
    // A history timeline has no members, but a surviving safekeeper may have its WAL.
    if (!each.members.empty() || each.branch.is_history()) config.deletions.push_back({tenant.id, each.id});
    return true;
  });
  if (!only.is_valid()) config.remove_tenant(tenant.id);
}

// Undoes the plan of a command whose step was rejected. Its user can then repeat it with the same names and ids.
void undo_rejected_command(state::ClusterConfig& config, state::TenantConfig& tenant, const Step& step) {
  if (step.kind == StepKind::kCreateTimeline)
    remove_purged(config, tenant, tenant.timelines.size() > 1 ? step.timeline : TimelineId());
  if (step.kind != StepKind::kPurge) return;
  for (state::TimelineConfig& each : tenant.timelines.change_all()) {
    if (!step.timeline.is_valid() || each.id == step.timeline) each.branch.is_closed = false;
  }
}

}  // namespace

void apply_step_outcome(state::ClusterConfig& config, Operation& operation, const Result<Lsn>& outcome,
                        state::Instant now) {
  const Step& step = operation.steps.at(operation.next_step);
  state::TenantConfig* tenant = config.find_tenant(operation.tenant);
  state::TimelineConfig* timeline = tenant == nullptr ? nullptr : tenant->find_timeline(step.timeline);
  operation.updated_at = now.at;
  // kUncleanStop means that the endpoint has stopped but lost its unlogged tables. The suspend step then counts as done
  // and the operation continues, but it keeps the error so that the API client can see it.
  const bool is_unclean_stop = !outcome && step.kind == StepKind::kSuspend && outcome.error().code == kUncleanStop;
  if (is_unclean_stop) ++operation.failures;
  if (!outcome || operation.error.code != kUncleanStop) operation.error = outcome ? Error() : outcome.error();
  if (!tenant || (step.timeline.is_valid() && !timeline) ||
      (step.other.is_valid() && !tenant->find_timeline(step.other))) {
    // The step's tenant or timeline no longer exists.
    operation.has_failed = true;
    if (outcome) operation.error = {ErrorCode::kNotFound, "the operation's branch or project no longer exists"};
    return;
  }
  if (const Step* copy = step.kind == StepKind::kCopy || step.kind == StepKind::kCopySource
                             ? &step
                             : operation.find_step(StepKind::kUpgrade);
      copy && !outcome) {
    ++operation.failures;
    operation.has_failed = true;
    return abandon_copy(*tenant, operation, *copy, now);
  }
  const bool creates = step.kind == StepKind::kCreateTimeline || step.kind == StepKind::kUpgrade ||
                       step.kind == StepKind::kCopy || step.kind == StepKind::kCopySource;
  // A failed creation step counts as successful if the creation is already finished.
  if (!outcome && !is_unclean_stop && (!creates || timeline->creation)) {
    ++operation.failures;
    operation.has_failed = is_permanent_failure(operation, step.kind, outcome.error());
    if (operation.has_failed && operation.is_command)
      undo_rejected_command(config, *tenant, step.kind == StepKind::kPurge ? operation.steps.back() : step);
    else if (operation.has_failed && creates)
      abandon_creation(*tenant, *timeline, now);
    return;
  }
  ++operation.next_step;
  if (creates && std::exchange(timeline->creation, std::nullopt)) timeline->start_lsn = *outcome;
  if (creates) apply_replacement(*tenant, operation, now);
  if (step.kind == StepKind::kClose) timeline->branch.is_closed = true;
  if (step.kind == StepKind::kSwap) swap_branches(*tenant, *timeline, *tenant->find_timeline(step.other), now);
  if (step.kind == StepKind::kPurge) remove_purged(config, *tenant, step.timeline);
}

}  // namespace helium::control
