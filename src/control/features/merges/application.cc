#include "control/features/merges/application.h"

#include "common/base/failpoint.h"
#include "control/core/public_error.h"
#include "control/features/merges/base_lookup.h"
#include "control/features/merges/merge_program.h"
#include "control/features/merges/merge_store.h"

namespace helium::merges {
namespace {

constexpr int kBaseAttempts = 5;                     // for a merge that other merges overtake without changing its base
constexpr uint64_t kVerificationsBeforeClosing = 5;  // The pauses between them add up to about 15 seconds.

struct Verification {
  std::optional<bool> has_committed{};  // It is empty if the target cannot tell.
  MergedIdentities identities{};
};

Result<Verification> query_target(jobs::Job& job, const MergeRequest& request) {
  HELIUM_ASSIGN(const PrimaryConnection target,
                connect_to_branch(job, request.target_branch_id, {request.database, request.role}));
  HELIUM_ASSIGN(MergeLog log, read_merge_log(job, target.connection, &request));
  if (log.awaited) return Verification{true, std::move(*log.awaited)};
  // After a restore or a reset, the row may be on the earlier timeline, from which the branch can be restored again.
  return target.connection.timeline == request.plan->target_timeline ? Verification{false} : Verification();
}

// Any merge into the target can change the base. This checks that none has, and returns the fields of the job that make
// it stop if yet another merge comes first.
Result<json> check_base(jobs::Job& job, state::Cluster& cluster, const MergeRequest& request,
                        const jobs::Connection& target) {
  if (request.kind != RequestKind::kMerge) return json::object();
  const Plan& plan = *request.plan;
  HELIUM_ASSIGN(const MergeLog log, read_merge_log(job, target));
  HELIUM_ASSIGN(const jobs::State source, lease_source(cluster, plan));
  HELIUM_ASSIGN(const jobs::State now, jobs::resolve_state(cluster, request.tenant, request.target_branch_id));
  if (now.timeline != plan.target_timeline) return fail(target_was_replaced(request));
  HELIUM_ASSIGN(const Head head, live_head(job, now, target, log));
  Result<MergeBase> base = choose_merge_base(job, {source, plan.in_source}, head, target.login, request.choices);
  if (!base) {
    // A row of helium.merges without a record stops the merge only if one side lacks it. The plan does not list such
    // rows of the source. Reading them needs a compute, so that is done only now.
    HELIUM_ASSIGN(const Head with_rows, read_head(job, source, target.login));
    HELIUM_ASSIGN(base, choose_merge_base(job, with_rows, head, target.login, request.choices));
  }
  HELIUM_ASSIGN(const state::TenantConfig* tenant, find_project(cluster, request.tenant));
  if (lineage_of(*tenant, base->state) == lineage_of(*tenant, plan.base))
    return json{{"expected_previous", log.last_request_id}};
  return fail(kObjectConflict, "the merge base has changed, because another merge into the target came first",
              "Update the merge request, and review it again.");
}

}  // namespace

Status apply_request(jobs::Job& job, MergeRequest request) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  const int64_t run = request.run;
  hit_failpoint(Failpoint::kMergeDiesAt, "before merge");
  HELIUM_TRY(provide_diff(job, request, *request.plan));
  job.set_progress({"start", "connecting to the target"});
  HELIUM_ASSIGN(const PrimaryConnection target,
                connect_to_branch(job, request.target_branch_id, {request.database, request.role}));
  HELIUM_ASSIGN(json expected, check_base(job, *cluster, request, target.connection));
  request.signing_key = hex(random_id_bytes());
  HELIUM_ASSIGN(MergeRun merge,
                MergeRun::prepare(job, request, target.connection, MergeRun::Mode::kCommit, request.is_approved()));
  HELIUM_TRY(change_request(*cluster, request.tenant, request.id, [&](MergeRequest& stored) -> Status {
    HELIUM_ASSIGN(const state::TimelineConfig* branch,
                  find_listed_branch(*cluster, stored.tenant, stored.target_branch_id));
    HELIUM_TRY(record_merge_start(stored, run, *branch));
    stored.plan->diff_id = request.plan->diff_id;
    stored.signing_key = request.signing_key;
    return {};
  }));
  hit_failpoint(Failpoint::kMergeDiesAt, "before program");
  HELIUM_ASSIGN(json result, merge.run(expected));
  for (int attempt = 1; attempt < kBaseAttempts && result.value("/problems/0/kind"_json_pointer, "") == "base_changed";
       ++attempt) {
    const Result<json> checked = check_base(job, *cluster, request, target.connection);
    if (!checked) break;
    HELIUM_ASSIGN(result, merge.run(*checked));
  }
  hit_failpoint(Failpoint::kMergeDiesAt, "after commit");
  HELIUM_TRY(change_request(*cluster, request.tenant, request.id, [&](MergeRequest& stored) {
    return record_merge_result(stored, run, result, job.id(), state::unix_millis());
  }));
  hit_failpoint(Failpoint::kMergeDiesAt, "after merge");
  return {};
}

Status verify_request(jobs::Job& job, const MergeRequest& request, uint64_t earlier_failures) {
  job.set_progress({"verify", "checking whether the interrupted merge has committed"});
  const Result<Verification> logged = query_target(job, request);
  hit_failpoint(Failpoint::kMergeDiesAt, "after verification");
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  if (!logged) {
    HELIUM_ASSIGN(const state::TenantConfig* tenant, find_project(*cluster, request.tenant));
    // An error that stays, such as a dropped database, ends the attempts only if a user has closed the request. Many
    // refusals of a login stay too, but look like those of a server that is starting.
    const bool stays = earlier_failures >= kVerificationsBeforeClosing ||
                       (control::is_public(logged.error()) && !is_retryable(logged.error()));
    const bool is_hopeless = is_branch_gone(*tenant, request.target_branch_id) || (request.wants_close && stays);
    if (!is_hopeless) return fail(logged.error());
  }
  const Verification found = logged.value_or(Verification());
  HELIUM_TRY(change_request(*cluster, request.tenant, request.id, [&](MergeRequest& stored) {
    return record_verification(stored, request.run, found.has_committed, state::unix_millis(), found.identities);
  }));
  return {};
}

}  // namespace helium::merges
