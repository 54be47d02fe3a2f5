#include "control/merges/application.h"

#include "control/core/public_error.h"
#include "control/merges/merge_program.h"
#include "control/merges/merge_store.h"
#include "common/base/failpoint.h"

namespace helium::merges {
namespace {

Result<bool> query_target(jobs::Job& job, const MergeRequest& request) {
  HELIUM_ASSIGN(const PrimaryConnection target,
                connect_to_branch(job, request.target_branch_id, {request.database, request.role}));
  HELIUM_ASSIGN(const json row, find_committed_merge(job, target.connection, request.id));
  return !row.is_null();
}

}  // namespace

Status apply_request(jobs::Job& job, MergeRequest request) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  const int64_t run = request.run;
  hit_failpoint(Failpoint::kMergeDiesAt, "before merge");
  HELIUM_ASSIGN(request.plan->diff_id, provide_diff(job, request, *request.plan));
  job.set_progress({"start", "connecting to the target"});
  HELIUM_ASSIGN(const PrimaryConnection target,
                connect_to_branch(job, request.target_branch_id, {request.database, request.role}));
  HELIUM_ASSIGN(const json input,
                prepare_merge_input(job, request, target.connection, MergeMode::kCommit, request.is_approved()));
  HELIUM_TRY(change_request(*cluster, request.tenant, request.id, [&](MergeRequest& stored) -> Status {
    HELIUM_ASSIGN(const state::TimelineConfig* branch,
                  find_listed_branch(*cluster, stored.tenant, stored.target_branch_id));
    HELIUM_TRY(record_merge_start(stored, run, *branch));
    stored.plan->diff_id = request.plan->diff_id;
    return {};
  }));
  hit_failpoint(Failpoint::kMergeDiesAt, "before program");
  HELIUM_ASSIGN(const json result, run_merge(job, input, target.connection));
  hit_failpoint(Failpoint::kMergeDiesAt, "after commit");
  HELIUM_TRY(change_request(*cluster, request.tenant, request.id, [&](MergeRequest& stored) {
    return record_merge_result(stored, run, result, job.id(), state::unix_millis());
  }));
  hit_failpoint(Failpoint::kMergeDiesAt, "after merge");
  return {};
}

Status verify_request(jobs::Job& job, const MergeRequest& request) {
  job.set_progress({"verify", "checking whether the interrupted merge has committed"});
  const Result<bool> has_committed = query_target(job, request);
  hit_failpoint(Failpoint::kMergeDiesAt, "after verification");
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  if (!has_committed) {
    HELIUM_ASSIGN(const state::TenantConfig* tenant, find_project(*cluster, request.tenant));
    // An error that stays, such as a dropped database, ends the attempts only if a user has closed the request.
    const bool is_hopeless = is_branch_gone(*tenant, request.target_branch_id) ||
                             (request.wants_close && control::is_public(has_committed.error()) &&
                              !control::is_retryable(has_committed.error()));
    if (!is_hopeless) return fail(has_committed.error());
  }
  const std::optional<bool> outcome = has_committed ? std::optional(*has_committed) : std::nullopt;
  HELIUM_TRY(change_request(*cluster, request.tenant, request.id, [&](MergeRequest& stored) {
    return record_verification(stored, request.run, outcome, state::unix_millis());
  }));
  return {};
}

}  // namespace helium::merges
