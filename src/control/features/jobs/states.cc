#include "control/features/jobs/states.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>
#include <vector>

#include "common/base/threads/backoff.h"
#include "common/base/timestamp.h"
#include "control/clients/storage_api.h"
#include "control/core/storage_errors.h"
#include "control/store/history_timelines.h"

namespace helium::jobs {
namespace {

// The pageserver stores only two leases at a time, and refuses further requests meanwhile.
Result<State> lease_with_retries(const state::Cluster& cluster, const TenantId& tenant,
                                 const state::TimelineConfig& timeline, const clients::BranchPoint& point) {
  constexpr Backoff kBackoff{Timeout(5), Timeout(200)};
  constexpr uint64_t kAttempts = 15;
  for (uint64_t attempt = 0;; ++attempt) {
    const Result<clients::LeasedPoint> leased = clients::lease_point(cluster.config, tenant, timeline, point);
    if (leased) return State{tenant, timeline.id, leased->renewal_lsn};
    if (leased.error().code != ErrorCode::kUnavailable || attempt == kAttempts) return fail(leased.error());
    std::this_thread::sleep_for(kBackoff.at(attempt));
  }
}

Result<State> resolve_on(const state::Cluster& cluster, const TenantId& tenant, const state::TimelineConfig& branch,
                         clients::PointInTime moment) {
  if (branch.branch.is_snapshot()) moment = {.lsn = to_string(branch.start_lsn), .time = ""};
  HELIUM_ASSIGN(const clients::BranchPoint point, clients::choose_branch_point(cluster.config, tenant, branch, moment));
  const state::TimelineConfig& timeline = *cluster.config.find_timeline({tenant, point.ancestor_id});
  // Access to a branch does not grant access to the history of its parent. The pageserver rejects an earlier time.
  if (moment.time.empty() && point.lsn < timeline.start_lsn) {
    return fail(kInvalidRequest,
                fmt::format("the requested LSN is before the start of branch '{}' at {}", branch.branch_name,
                            to_string(timeline.start_lsn)),
                "Use the parent branch to read earlier data.");
  }
  return lease_with_retries(cluster, tenant, timeline, point);
}

// A timeline that a state descends from, and the last state of it that the state contains. That state is named on the
// descendant that starts there, because a timeline retains its start for as long as it exists.
struct Inherited {
  TimelineId timeline;
  State last;
};

std::vector<Inherited> inherited_by(const state::TenantConfig& tenant, State state) {
  std::vector<Inherited> path;
  const state::TimelineConfig* timeline = tenant.find_timeline(state.timeline);
  while (timeline != nullptr) {
    path.push_back({timeline->id, state});
    if (timeline->start_lsn < state.lsn) state = {tenant.id, timeline->id, timeline->start_lsn};
    timeline = timeline->ancestor_id ? tenant.find_timeline(*timeline->ancestor_id) : nullptr;
  }
  return path;
}

}  // namespace

Result<State> resolve_state(const state::Cluster& cluster, const TenantId& tenant, const std::string& branch_id,
                            const clients::PointInTime& moment) {
  const TenantTimelineId id = cluster.state().find_branch(branch_id).value_or(TenantTimelineId());
  const state::TimelineConfig* branch = id.tenant == tenant ? cluster.config.find_timeline(id) : nullptr;
  if (branch == nullptr || branch->branch.id != branch_id || branch->branch.deleted || branch->branch.is_history())
    return fail(kObjectNotFound, "branch not found");
  if (branch->creation || branch->branch.is_closed) {
    return fail(kObjectLocked,
                fmt::format("branch '{}' is being created, restored, upgraded or deleted", branch->branch_name),
                "Try again when that has finished.");
  }
  if (branch->branch.is_snapshot() && !(moment.lsn.empty() && moment.time.empty()))
    return fail(kInvalidRequest, "a snapshot has only one state", "Leave out the time or LSN.");
  Result<State> state = resolve_on(cluster, tenant, *branch, moment);
  if (state) return state;
  Error error = control::branch_point_error(cluster.config, tenant, state.error());
  // The pageserver knows only the id of the timeline.
  const std::string_view prefix = "history of timeline ";
  if (const size_t at = error.message.find(prefix); at != std::string::npos) {
    error.message.replace(at, prefix.size() + to_string(branch->id).size(),
                          fmt::format("history of branch '{}'", branch->branch_name));
  }
  return fail(std::move(error));
}

Result<State> lease_state(const state::Cluster& cluster, const State& state) {
  const state::TimelineConfig* timeline = cluster.config.find_timeline({state.tenant, state.timeline});
  if (timeline == nullptr) return fail(kInvalidRequest, "the branch of this state no longer exists");
  Result<State> leased = lease_with_retries(cluster, state.tenant, *timeline, {state.timeline, state.lsn, false, {}});
  if (leased) return leased;
  if (leased.error().code == ErrorCode::kLsnTooOld) {
    return fail(kInvalidRequest,
                fmt::format("the state at LSN {} is older than the retained history", to_string(state.lsn)));
  }
  return fail(control::diagnose_outage(cluster.config, state.tenant, leased.error()));
}

std::optional<State> find_fork(const state::TenantConfig& tenant, const State& a, const State& b) {
  const std::vector<Inherited> of_b = inherited_by(tenant, b);
  for (const Inherited& by_a : inherited_by(tenant, a)) {
    const auto by_b = std::ranges::find(of_b, by_a.timeline, &Inherited::timeline);
    if (by_b != of_b.end()) return by_b->last.lsn < by_a.last.lsn ? by_b->last : by_a.last;
  }
  return std::nullopt;
}

State state_in_history(const state::TenantConfig& tenant, const State& state, Lsn lsn) {
  const state::TimelineConfig* timeline = tenant.find_timeline(state.timeline);
  while (timeline != nullptr && timeline->ancestor_id && lsn < timeline->start_lsn)
    timeline = tenant.find_timeline(*timeline->ancestor_id);
  return {tenant.id, timeline != nullptr ? timeline->id : state.timeline, lsn};
}

Result<Transaction> find_transaction(const state::Cluster& cluster, const State& state, uint64_t xid) {
  const std::string path = fmt::format(
      "{}/transaction/{}?lsn={}", clients::timeline_path({state.tenant, state.timeline}), xid, to_string(state.lsn));
  HELIUM_ASSIGN(
      const nlohmann::json response,
      control::diagnose_outage(cluster.config, state.tenant, clients::call_pageserver(cluster.config, "GET", path)));
  Transaction transaction{.xid = clients::number_field(response, "xid"), .status = response.value("status", "")};
  if (!transaction.is_committed()) return transaction;
  const auto read_state = [&](const char* timeline_field, const char* lsn_field) -> Result<State> {
    HELIUM_ASSIGN(const TimelineId timeline, parse_timeline_id(response.value(timeline_field, "")));
    HELIUM_ASSIGN(const Lsn lsn, clients::lsn_field(response, lsn_field));
    return State{state.tenant, timeline, lsn};
  };
  HELIUM_ASSIGN(transaction.after, read_state("timeline_id", "commit_lsn"));
  HELIUM_ASSIGN(transaction.before, read_state("before_timeline_id", "before_lsn"));
  const state::TimelineConfig* const owner = cluster.config.find_timeline({state.tenant, transaction.after.timeline});
  const bool is_from_source = response.contains("source_time") && owner != nullptr &&
                              transaction.after.lsn <= owner->logically_followed_until();
  HELIUM_ASSIGN(const Timestamp time,
                parse_timestamp(response.value(is_from_source ? "source_time" : "commit_time", "")));
  const std::string text = format_timestamp(time);
  transaction.committed_at = text.substr(0, 10) + "T" + text.substr(11, text.find('+') - 11) + "Z";
  return transaction;
}

Result<Transaction> find_transaction_to_undo(const state::Cluster& cluster, const State& state, uint64_t xid) {
  HELIUM_ASSIGN(Transaction transaction, find_transaction(cluster, state, xid));
  const state::TimelineConfig& branch = *cluster.config.find_timeline({state.tenant, state.timeline});
  if (!transaction.is_committed()) {
    const std::string& status = transaction.status;
    const char* reason = status == "aborted"       ? "was rolled back"
                         : status == "in_progress" ? "has not committed"
                         : status == "too_old"     ? "is older than the retained history"
                                                   : "does not exist";
    return fail(kInvalidRequest, fmt::format("transaction {} of branch '{}' {}", xid, branch.branch_name, reason));
  }
  // As for a diff, access to a branch does not grant access to the history of its parent.
  const state::TimelineConfig& first = state::first_timeline_of(*cluster.config.find_tenant(state.tenant), branch);
  if (transaction.after.lsn > first.start_lsn) return transaction;
  return fail(kInvalidRequest, fmt::format("transaction {} committed before branch '{}' was created or restored", xid,
                                           branch.branch_name));
}

}  // namespace helium::jobs
