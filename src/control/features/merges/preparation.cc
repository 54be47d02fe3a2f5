#include "control/features/merges/preparation.h"

#include <fmt/format.h>

#include "common/base/failpoint.h"
#include "common/state/endpoint.h"
#include "control/core/branch_rules.h"
#include "control/features/jobs/diffs.h"
#include "control/features/jobs/states.h"
#include "control/features/merges/base_lookup.h"
#include "control/features/merges/hidden_timelines.h"
#include "control/features/merges/merge_program.h"
#include "control/features/merges/merge_store.h"

namespace helium::merges {
namespace {

// Returns the next OID and transaction id at the fork of two states, or null if it is no longer retained.
Result<json> describe_fork(jobs::Job& job, state::Cluster& cluster, const jobs::State& a, const jobs::State& b) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, find_project(cluster, a.tenant));
  const std::optional<jobs::State> fork = jobs::find_fork(*tenant, a, b);
  const Result<jobs::State> leased = fork ? jobs::lease_state(cluster, *fork) : fail(kInvalidRequest, "no fork");
  if (!leased) return leased.error().code == kInvalidRequest ? Result<json>(json()) : fail(leased.error());
  HELIUM_ASSIGN(const json response, jobs::find_changed_blocks(job, *leased, *leased));
  return response.at("fork");
}

Result<Lineage> read_lineage(state::Cluster& cluster, const jobs::State& state) {
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, find_project(cluster, state.tenant));
  return lineage_of(*tenant, state);
}

Status plan_merge(jobs::Job& job, state::Cluster& cluster, const MergeRequest& request, const jobs::Connection& target,
                  Plan& plan) {
  HELIUM_TRY(find_listed_branch(cluster, request.tenant, request.source_branch_id));
  HELIUM_ASSIGN(plan.source, jobs::resolve_state(cluster, request.tenant, request.source_branch_id));
  HELIUM_ASSIGN(const Head source, read_head(job, plan.source, target.login));
  // The rows are read before the target's state is chosen, so that the state contains every merge that they name.
  HELIUM_ASSIGN(const MergeLog log, read_merge_log(job, target));
  HELIUM_ASSIGN(const jobs::State now, jobs::resolve_state(cluster, request.tenant, request.target_branch_id));
  HELIUM_ASSIGN(const Head head, live_head(job, now, target, log));
  HELIUM_ASSIGN(MergeBase base, choose_merge_base(job, source, head, target.login, request.choices));
  plan.base = base.state;
  plan.target_lsn = now.lsn;
  plan.in_source = source.contained;
  plan.in_base = std::move(base.contained);
  plan.lost_in_source = std::move(base.lost_in_source);
  plan.base_request_id = base.request_id;
  plan.base_branch_id = base.is_in_target && !base.is_in_source ? request.target_branch_id : request.source_branch_id;
  plan.is_base_in_target = base.is_in_target;
  plan.partial_effects = std::move(base.partial_effects);
  plan.to_source = std::move(base.to_source);
  plan.to_target = std::move(base.to_target);

  const state::TimelineConfig* existing =
      request.plan ? cluster.config.find_timeline({request.tenant, request.plan->snapshot}) : nullptr;
  const bool can_reuse = existing != nullptr && !existing->branch.is_purging && request.plan->source == plan.source;
  HELIUM_ASSIGN(const jobs::State snapshot, (can_reuse ? jobs::State{request.tenant, existing->id, existing->start_lsn}
                                                       : create_merge_snapshot(job, request, plan.source)));
  hit_failpoint(Failpoint::kMergeDiesAt, "after snapshot");
  plan.snapshot = snapshot.timeline;
  HELIUM_ASSIGN(plan.source_lineage, read_lineage(cluster, snapshot));
  return {};
}

Status plan_reversal(state::Cluster& cluster, const MergeRequest& request, uint64_t xid, Plan& plan) {
  HELIUM_ASSIGN(const jobs::State now, jobs::resolve_state(cluster, request.tenant, request.target_branch_id));
  HELIUM_ASSIGN(const jobs::Transaction transaction, jobs::find_transaction_to_undo(cluster, now, xid));
  plan.reverted_xid = transaction.xid;
  plan.base = transaction.after;
  plan.source = transaction.before;
  return {};
}

// The id comes from the target's own row, because after a restore another transaction may have the merge's old id.
Result<uint64_t> transaction_of_merge(jobs::Job& job, const MergeRequest& request, const jobs::Connection& target) {
  HELIUM_ASSIGN(const MergeLog log, read_merge_log(job, target));
  if (log.xids.contains(request.reverted_request_id)) return log.xids.at(request.reverted_request_id);
  return fail(kObjectConflict,
              fmt::format("branch '{}' no longer contains merge {}", request.target_name, request.reverted_request_id));
}

Result<Plan> choose_states(jobs::Job& job, state::Cluster& cluster, const MergeRequest& request,
                           const PrimaryConnection& target) {
  HELIUM_TRY(cluster.refresh());
  Plan plan{.target_timeline = target.endpoint.timeline, .base_branch_id = request.target_branch_id};
  if (request.kind == RequestKind::kMerge) {
    HELIUM_TRY(plan_merge(job, cluster, request, target.connection, plan));
  } else if (request.kind == RequestKind::kRestoreTable) {
    const clients::PointInTime moment{request.lsn, request.timestamp};
    HELIUM_ASSIGN(plan.source, jobs::resolve_state(cluster, request.tenant, request.target_branch_id, moment));
    HELIUM_ASSIGN(plan.base, jobs::resolve_state(cluster, request.tenant, request.target_branch_id));
  } else {
    HELIUM_ASSIGN(const uint64_t xid, request.kind == RequestKind::kRevertMerge
                                          ? transaction_of_merge(job, request, target.connection)
                                          : Result<uint64_t>(request.xid));
    HELIUM_TRY(plan_reversal(cluster, request, xid, plan));
  }
  HELIUM_ASSIGN(plan.fork, describe_fork(job, cluster, plan.base, {request.tenant, plan.target_timeline, Lsn::max()}));
  if (request.plan && request.plan->source == plan.source && request.plan->base == plan.base) {
    plan.copy = request.plan->copy;
    plan.diff_id = request.plan->diff_id;
    plan.has_schema_changes = request.plan->has_schema_changes;
  }
  return plan;
}

// Starts a rehearsal branch at `base`, or else at the target's newest state.
Result<PrimaryConnection> start_copy(jobs::Job& job, state::Cluster& cluster, const MergeRequest& request,
                                     const std::optional<jobs::State>& base) {
  const jobs::Login login{request.database, request.role};
  // The target may have been suspended during the diff. Its copy needs the passwords that a start applies.
  HELIUM_ASSIGN(const PrimaryConnection target, connect_to_branch(job, request.target_branch_id, login));
  HELIUM_ASSIGN(const state::Endpoint copy, create_rehearsal_branch(job, request, target.endpoint, base));
  hit_failpoint(Failpoint::kMergeDiesAt, "after rehearsal branch");
  HELIUM_ASSIGN(jobs::Connection connection, jobs::connect_to_primary(cluster, copy, login));
  return PrimaryConnection{copy, std::move(connection)};
}

Result<json> merge_into(jobs::Job& job, const MergeRequest& request, const jobs::Connection& copy,
                        MergeRun::Mode mode) {
  HELIUM_ASSIGN(MergeRun run, MergeRun::prepare(job, request, copy, mode));
  return run.run();
}

// Applies the request's migration, or else the part of the source that it merges, to a copy of the base. Sets
// Plan::copy and returns null, or returns the result that blocks the request.
Result<json> change_copy_of_base(jobs::Job& job, state::Cluster& cluster, MergeRequest& request) {
  job.set_progress({"base", "changing a temporary copy of the merge base"});
  HELIUM_ASSIGN(const jobs::State base, jobs::lease_state(cluster, request.plan->base));
  HELIUM_ASSIGN(const PrimaryConnection copy, start_copy(job, cluster, request, base));
  HELIUM_ASSIGN(json result, request.choices.migration.empty()
                                 ? merge_into(job, request, copy.connection, MergeRun::Mode::kCopyOfBase)
                                 : run_migration(job, request, copy.connection));
  if (result.at("outcome") != "merged") return result;
  BaseCopy& changed = request.plan->copy;
  HELIUM_ASSIGN(changed.state, create_snapshot_of_copy(job, request, copy.endpoint));
  HELIUM_ASSIGN(changed.lineage, read_lineage(cluster, changed.state));
  if (request.choices.migration.empty()) {
    changed.to_source = result.at("identities").get<MergedIdentities>().base_to_source;
  } else {
    changed.to_base = result.at("to_base").get<Identities>();
    changed.partial_effects = result.value("partial_effects", json::array());
  }
  changed.has_other_schema = result.value("changes_schema", false);
  hit_failpoint(Failpoint::kMergeDiesAt, "after copy of base");
  return json();
}

Status store_plan(state::Cluster& cluster, const MergeRequest& request) {
  HELIUM_TRY(change_request(cluster, request.tenant, request.id,
                            [&](MergeRequest& stored) { return record_plan(stored, request.run, *request.plan); }));
  return {};
}

// The base can be a state of a third branch, and the diff, the conflicts and a migration's errors all show its rows.
Status check_may_read_base(state::Cluster& cluster, const MergeRequest& request) {
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(state::TenantConfig * tenant, find_project(cluster, request.tenant));
  const state::TimelineConfig* timeline = tenant->find_timeline(request.plan->base.timeline);
  const state::TimelineConfig* origin = timeline != nullptr ? control::protected_origin(*tenant, *timeline) : nullptr;
  if (origin == nullptr || request.may_copy_protected) return {};
  return fail(
      kNotAllowed,
      fmt::format(
          "the merge is refused, because its base is a state of the protected branch '{}', which you cannot copy",
          origin->branch_name),
      "Ask an admin to merge.");
}

// Completes and stores the request's plan, and returns the result of its rehearsal.
Result<json> rehearse(jobs::Job& job, state::Cluster& cluster, MergeRequest& request) {
  const bool lacks_copy = !request.plan->copy.state.timeline.is_valid();
  if (lacks_copy && !request.choices.migration.empty()) {
    HELIUM_ASSIGN(json blocked, change_copy_of_base(job, cluster, request));
    HELIUM_TRY(store_plan(cluster, request));
    if (!blocked.is_null()) return blocked;
  }
  HELIUM_TRY(provide_diff(job, request, *request.plan));
  hit_failpoint(Failpoint::kMergeDiesAt, "after diff");
  HELIUM_TRY(store_plan(cluster, request));

  job.set_progress({"rehearsal", "starting a temporary copy of the target"});
  HELIUM_ASSIGN(const PrimaryConnection copy, start_copy(job, cluster, request, std::nullopt));
  HELIUM_ASSIGN(json result, merge_into(job, request, copy.connection, MergeRun::Mode::kRehearse));
  hit_failpoint(Failpoint::kMergeDiesAt, "after rehearsal");
  json partial_effects = result.value("partial_effects", json::array());
  result.erase("partial_effects");
  if (request.choices.migration.empty() && request.is_partial_merge() && result.at("outcome") == "ready") {
    request.plan->copy.partial_effects = std::move(partial_effects);  // They depend on the target.
    HELIUM_ASSIGN(json blocked, lacks_copy ? change_copy_of_base(job, cluster, request) : Result<json>(json()));
    if (!blocked.is_null()) {
      for (json& problem : blocked.at("problems")) {
        problem["message"] =
            "this part of the source cannot be applied to the merge base by itself: " + problem.value("message", "");
        problem["hint"] =
            "Merge the other changes with it, or pass statements that also prepare the rows with --migration FILE.";
      }
      result.update({{"outcome", "blocked"}, {"problems", blocked.at("problems")}});
    }
    HELIUM_TRY(store_plan(cluster, request));
  }
  return result;
}

}  // namespace

Status prepare_request(jobs::Job& job, MergeRequest request) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  job.set_progress({"start", "connecting to the target"});
  HELIUM_ASSIGN(const PrimaryConnection target,
                connect_to_branch(job, request.target_branch_id, {request.database, request.role}));
  // New choices keep the pinned source, and so cannot repair a request whose target has moved to another timeline.
  if (!request.needs_new_plan && request.plan->target_timeline != target.endpoint.timeline)
    return fail(target_was_replaced(request));
  if (request.needs_new_plan) {
    HELIUM_ASSIGN(request.plan, choose_states(job, *cluster, request, target));
  }
  HELIUM_TRY(check_may_read_base(*cluster, request));
  HELIUM_ASSIGN(request.plan->rules, load_merge_rules(*cluster, request.tenant));
  HELIUM_ASSIGN(const json result, rehearse(job, *cluster, request));
  HELIUM_TRY(change_request(*cluster, request.tenant, request.id, [&](MergeRequest& stored) {
    return record_rehearsal(stored, request.run, result, job.id());
  }));
  return {};
}

}  // namespace helium::merges
