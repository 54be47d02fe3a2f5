#include "control/features/merges/base_lookup.h"

#include <fmt/format.h>

#include "control/features/jobs/diffs.h"
#include "control/features/merges/merge_program.h"
#include "control/features/merges/merge_store.h"

namespace helium::merges {
namespace {

// A request that may have committed counts too, because its row is visible before its record is stored. The requests
// are read first, so that none is missed while it ends.
Result<std::vector<MergeRecord>> records_of_database(const state::Cluster& cluster, const TenantId& tenant,
                                                     const std::string& database) {
  HELIUM_ASSIGN(const std::vector<ListedRequest> open, list_requests(cluster, tenant, /*only_open=*/true));
  HELIUM_ASSIGN(std::vector<MergeRecord> records, load_merge_records(cluster, tenant));
  for (const auto& [number, request] : open)
    if (request.may_have_committed && request.kind == RequestKind::kMerge) records.push_back(record_of(request));
  std::erase_if(records, [&](const MergeRecord& each) { return each.database != database; });
  return records;
}

// PostgreSQL writes WAL even when it is idle. So two branches that were created one after the other can have a fork
// that is later than a merged state's, but has nothing more.
bool adds_nothing(jobs::Job& job, const state::TenantConfig& tenant, const MergeBase& base, const MergeBase& other) {
  const std::optional<jobs::State> fork = jobs::find_fork(tenant, base.state, other.state);
  const Result<json> changes = fork ? jobs::find_changed_blocks(job, *fork, base.state) : Result<json>(json());
  return changes && changes->is_object() && changes->at("all_blocks") == false && changes->at("files").empty() &&
         changes->at("late_transactions") == 0;
}

Error refusal_for(const UnclearBase& unclear) {
  return {
      .code = kNotAllowed,
      .message = "the merge is refused, because " + unclear.reason,
      .hint = fmt::format("{} With --accept unclear-base, Helium merges anyway, and may repeat some earlier changes.",
                          unclear.advice)};
}

// Removes the forged rows of a head, which were read through `connection`. A remaining row proves that its merge has
// committed, so this completes the record of each one whose outcome was unknown.
Status verify_rows_and_complete_records(jobs::Job& job, state::Cluster& cluster,
                                        const std::vector<MergeRecord>& records, const jobs::Connection& connection,
                                        Head& head) {
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, find_project(cluster, job.tenant()));
  remove_forged_rows(*tenant, records, head);
  for (const MergeRecord& each : records) {
    if (each.outcome != MergeOutcome::kUnknown || !head.contained.contains(each.request_id)) continue;
    HELIUM_ASSIGN(const MergedIdentities identities, read_merge_identities(job, connection, each));
    HELIUM_TRY(complete_merge_record(cluster, job.tenant(), each.request_id, identities));
  }
  return {};
}

}  // namespace

Result<Head> read_head(jobs::Job& job, const jobs::State& state, const jobs::Login& login) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  HELIUM_ASSIGN(const std::vector<MergeRecord> records, records_of_database(*cluster, job.tenant(), login.database));
  Head head{state, {}};
  job.set_progress({"base", "finding the merge base"});
  HELIUM_ASSIGN(jobs::StateCompute compute, jobs::StateCompute::start(job, state));
  if (login.database != "postgres" && !compute.catalog().databases.contains(login.database)) return head;
  HELIUM_ASSIGN(const jobs::Connection connection, compute.connect(login));
  HELIUM_ASSIGN(const MergeLog log, read_merge_log(job, connection));
  for (const MergeRecord& each : records)
    if (log.xids.contains(each.request_id)) head.contained.insert(each.request_id);
  head.rows = log.rows;
  HELIUM_TRY(verify_rows_and_complete_records(job, *cluster, records, connection, head));
  compute.remove();
  return head;
}

Result<Head> live_head(jobs::Job& job, const jobs::State& now, const jobs::Connection& target, const MergeLog& log) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  HELIUM_ASSIGN(const std::vector<MergeRecord> records,
                records_of_database(*cluster, job.tenant(), target.login.database));
  Head head{{now.tenant, now.timeline, Lsn::max()}, log.request_ids(), log.rows};
  HELIUM_TRY(verify_rows_and_complete_records(job, *cluster, records, target, head));
  return head;
}

Result<MergeBase> choose_merge_base(jobs::Job& job, const Head& source, const Head& target, const jobs::Login& login,
                                    const Choices& choices) {
  const bool accepts_unclear_base = choices.accepted.contains(kUnclearBase);
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  HELIUM_ASSIGN(const std::vector<MergeRecord> records, records_of_database(*cluster, job.tenant(), login.database));
  // These are read after the records, so that none is missed while it is removed.
  HELIUM_ASSIGN(const std::set<std::string> removed, load_removed_record_ids(*cluster, job.tenant()));
  HELIUM_TRY(cluster->refresh());  // The timelines must be at least as new as the records.
  HELIUM_ASSIGN(const state::TenantConfig* tenant, find_project(*cluster, job.tenant()));
  if (!jobs::find_fork(*tenant, source.state, target.state))
    return fail(kNotAllowed, "the two branches have no common history");
  MergeBases bases = find_merge_bases(*tenant, records, removed, source, target);
  if (choices.planted_bug == "ignores_earlier_merges")
    bases = {.lowest = {bases.fork}, .fork = bases.fork, .overlapping_request_id = ""};
  for (size_t i = bases.lowest.size(); i-- > 0 && bases.lowest.size() > 1;) {
    const MergeBase& base = bases.lowest[i];
    if (std::ranges::any_of(bases.lowest,
                            [&](auto& other) { return &other != &base && adds_nothing(job, *tenant, base, other); }))
      bases.lowest.erase(bases.lowest.begin() + i);
  }

  if (const std::optional<UnclearBase> unclear = find_unclear_base(bases); unclear && !accepts_unclear_base)
    return fail(refusal_for(*unclear));
  if (accepts_unclear_base) bases.lowest.push_back(bases.fork);
  for (MergeBase& base : bases.lowest) {
    const Result<jobs::State> leased = jobs::lease_state(*cluster, base.state);
    if (!leased && leased.error().code == kInvalidRequest) continue;
    HELIUM_ASSIGN(base.state, leased);
    if (base.unverified_request_id.empty()) return std::move(base);
    return fail(kNotAllowed, fmt::format("the earlier merge {} is not verified yet", base.unverified_request_id),
                "Try again when that merge request is no longer merging. If it is closed, run 'helium diff TARGET "
                "--base-with SOURCE' for its branches first.");
  }
  return fail(
      refusal_for({"the merge base is no longer stored: its branch was deleted, or it has left the restore window"}));
}

}  // namespace helium::merges
