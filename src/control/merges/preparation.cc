#include "control/merges/preparation.h"

#include <fmt/format.h>

#include <algorithm>

#include "control/clients/pageserver_call.h"
#include "control/jobs/commits.h"
#include "control/merges/base_lookup.h"
#include "control/merges/hidden_timelines.h"
#include "control/merges/merge_program.h"
#include "control/merges/merge_store.h"
#include "common/base/failpoint.h"

namespace helium::merges {
namespace {

// Returns the next OID and transaction id at the fork of two states, or null if it is no longer retained.
Result<json> describe_fork(state::Cluster& cluster, const jobs::State& a, const jobs::State& b) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, find_project(cluster, a.tenant));
  const std::optional<jobs::State> fork = jobs::find_fork(*tenant, a, b);
  const Result<jobs::State> leased =
      fork ? jobs::lease_state(cluster, *fork) : fail(control::kInvalidRequest, "no fork");
  if (!leased) return leased.error().code == control::kInvalidRequest ? Result<json>(json()) : fail(leased.error());
  const json side{{"timeline_id", to_string(leased->timeline)}, {"lsn", to_string(leased->lsn)}};
  HELIUM_ASSIGN(const json response,
                clients::call_pageserver(cluster.config, "POST", clients::tenant_path(a.tenant) + "/changed_blocks",
                                         {{"a", side}, {"b", side}}));
  return response.at("fork");
}

Status plan_merge(jobs::Job& job, state::Cluster& cluster, const MergeRequest& request, const jobs::Connection& target,
                  Plan& plan) {
  HELIUM_TRY(find_listed_branch(cluster, request.tenant, request.source_branch_id));
  HELIUM_ASSIGN(plan.source, jobs::resolve_state(cluster, request.tenant, request.source_branch_id));
  // The rows are read before the target's state is chosen, so that the state contains every merge that they name.
  HELIUM_ASSIGN(const json rows, read_merges(job, target));
  HELIUM_ASSIGN(const jobs::State now, jobs::resolve_state(cluster, request.tenant, request.target_branch_id));
  HELIUM_ASSIGN(const MergeBase base, find_merge_base(job, plan.source, now, target.login, request_ids_of(rows)));
  plan.base = base.state;
  plan.base_request_id = base.request_id;
  plan.base_branch_id = base.is_from_target ? request.target_branch_id : request.source_branch_id;
  plan.is_base_in_target = base.request_id.empty() || base.is_from_target;
  if (!plan.is_base_in_target) {
    HELIUM_ASSIGN(plan.fork, describe_fork(cluster, plan.source, now));
  }
  const auto previous = std::find_if(rows.begin(), rows.end(), [&](const json& row) {
    return row.at("source").at("branch_id") == request.source_branch_id;
  });
  if (previous != rows.end()) previous->at("request_id").get_to(plan.previous_request_id);
  HELIUM_ASSIGN(const std::vector<MergeRecord> records, load_merge_records(cluster, request.tenant));
  for (const MergeRecord& each : records) plan.generation = std::max(plan.generation, each.generation);
  ++plan.generation;

  const state::TimelineConfig* existing =
      request.plan ? cluster.config.find_timeline({request.tenant, request.plan->snapshot}) : nullptr;
  if (existing != nullptr && !existing->branch.is_purging && request.plan->source == plan.source) {
    plan.snapshot = existing->id;
    return {};
  }
  HELIUM_ASSIGN(plan.snapshot, create_merge_snapshot(job, request, plan.source));
  hit_failpoint(Failpoint::kMergeDiesAt, "after snapshot");
  return {};
}

Status plan_table_restore(state::Cluster& cluster, const MergeRequest& request, Plan& plan) {
  HELIUM_ASSIGN(plan.source, jobs::resolve_state(cluster, request.tenant, request.target_branch_id,
                                                 {request.lsn, request.timestamp}));
  HELIUM_ASSIGN(plan.base, jobs::resolve_state(cluster, request.tenant, request.target_branch_id));
  return {};
}

Error explain_uncommitted(const jobs::Transaction& transaction, uint64_t xid, const std::string& branch_name) {
  const std::string& status = transaction.status;
  const std::string reason = status == "aborted"       ? "was rolled back"
                             : status == "in_progress" ? "has not committed"
                             : status == "too_old"     ? "is older than the retained history"
                                                       : "does not exist";
  return {.code = control::kInvalidRequest,
          .message = fmt::format("transaction {} of branch '{}' {}", xid, branch_name, reason)};
}

Status plan_reversal(state::Cluster& cluster, const MergeRequest& request, uint64_t xid, Plan& plan) {
  HELIUM_ASSIGN(const jobs::State now, jobs::resolve_state(cluster, request.tenant, request.target_branch_id));
  HELIUM_ASSIGN(const jobs::Transaction transaction, jobs::find_transaction(cluster, now, xid));
  if (!transaction.is_committed()) return fail(explain_uncommitted(transaction, xid, request.target_name));
  // As for a diff, access to a branch does not grant access to the history of its parent.
  if (transaction.after.lsn <= cluster.config.find_timeline({now.tenant, now.timeline})->start_lsn) {
    return fail(
        control::kInvalidRequest,
        fmt::format("transaction {} committed before branch '{}' was created or restored", xid, request.target_name));
  }
  plan.base = transaction.after;
  plan.source = transaction.before;
  return {};
}

// The id comes from the target's own row, because after a restore another transaction may have the merge's old id.
Result<uint64_t> transaction_of_merge(jobs::Job& job, const MergeRequest& request, const jobs::Connection& target) {
  HELIUM_ASSIGN(const json row, find_committed_merge(job, target, request.reverted_request_id));
  if (!row.is_null()) return row.at("xid").get<uint64_t>();
  return fail(control::kObjectConflict,
              fmt::format("branch '{}' no longer contains merge {}", request.target_name, request.reverted_request_id));
}

Result<Plan> choose_states(jobs::Job& job, state::Cluster& cluster, const MergeRequest& request,
                           const PrimaryConnection& target) {
  HELIUM_TRY(cluster.refresh());
  Plan plan{.target_timeline = target.endpoint.timeline, .base_branch_id = request.target_branch_id};
  if (request.kind == RequestKind::kMerge) {
    HELIUM_TRY(plan_merge(job, cluster, request, target.connection, plan));
  } else if (request.kind == RequestKind::kRestoreTable) {
    HELIUM_TRY(plan_table_restore(cluster, request, plan));
  } else {
    HELIUM_ASSIGN(const uint64_t xid, request.kind == RequestKind::kRevertMerge
                                          ? transaction_of_merge(job, request, target.connection)
                                          : Result<uint64_t>(request.xid));
    HELIUM_TRY(plan_reversal(cluster, request, xid, plan));
  }
  if (request.plan && request.plan->source == plan.source && request.plan->base == plan.base)
    plan.diff_id = request.plan->diff_id;
  return plan;
}

Result<json> rehearse(jobs::Job& job, state::Cluster& cluster, const MergeRequest& request) {
  job.set_progress({"rehearsal", "starting a temporary copy of the target"});
  const jobs::Login login{request.database, request.role};
  // The target may have been suspended during the diff. Its copy needs the passwords that a start applies.
  HELIUM_ASSIGN(const PrimaryConnection target, connect_to_branch(job, request.target_branch_id, login));
  HELIUM_ASSIGN(const control::Endpoint copy, create_rehearsal_branch(job, request, target.endpoint));
  hit_failpoint(Failpoint::kMergeDiesAt, "after rehearsal branch");
  HELIUM_ASSIGN(const jobs::Connection connection, jobs::connect_to_primary(cluster, copy, login));
  HELIUM_ASSIGN(const json input, prepare_merge_input(job, request, connection, MergeMode::kRehearse));
  Result<json> result = run_merge(job, input, connection);
  hit_failpoint(Failpoint::kMergeDiesAt, "after rehearsal");
  return result;
}

}  // namespace

Status prepare_request(jobs::Job& job, MergeRequest request) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  const int64_t run = request.run;
  job.set_progress({"start", "connecting to the target"});
  HELIUM_ASSIGN(const PrimaryConnection target,
                connect_to_branch(job, request.target_branch_id, {request.database, request.role}));
  // New choices keep the pinned source, and so cannot repair a request whose target has moved to another timeline.
  if (!request.needs_new_plan && request.plan->target_timeline != target.endpoint.timeline)
    return fail(target_was_replaced(request));
  HELIUM_ASSIGN(Plan plan,
                request.needs_new_plan ? choose_states(job, *cluster, request, target) : Result<Plan>(*request.plan));
  HELIUM_ASSIGN(plan.diff_id, provide_diff(job, request, plan));
  hit_failpoint(Failpoint::kMergeDiesAt, "after diff");
  HELIUM_ASSIGN(request, change_request(*cluster, request.tenant, request.id,
                                        [&](MergeRequest& stored) { return record_plan(stored, run, plan); }));
  HELIUM_ASSIGN(const json result, rehearse(job, *cluster, request));
  HELIUM_TRY(change_request(*cluster, request.tenant, request.id,
                            [&](MergeRequest& stored) { return record_rehearsal(stored, run, result, job.id()); }));
  return {};
}

}  // namespace helium::merges
