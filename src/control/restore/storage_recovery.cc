#include "control/restore/storage_recovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <set>
#include <thread>

#include "common/base/output.h"
#include "common/http/client.h"
#include "common/state/error_codes.h"
#include "common/state/notice.h"
#include "common/wire/json_reader.h"
#include "common/wire/quorum.h"
#include "control/clients/branch_point.h"
#include "control/clients/history_check.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/operations/operation_store.h"
#include "control/store/etcd/client.h"
#include "control/store/history_timelines.h"
#include "node/daemons/daemons.h"

namespace helium::restore {
namespace {

using Kind = Recovery::Kind;

constexpr Timeout kStorageTimeout = std::chrono::seconds(60), kWalUploadTimeout = std::chrono::minutes(10);

// Repeats a request while it fails with a temporary error, for at most kStorageTimeout.
template <typename Request>
auto retry_request(Request request) {
  const auto deadline = std::chrono::steady_clock::now() + kStorageTimeout;
  while (true) {
    auto result = request();
    if (result || !is_retryable(result.error()) || std::chrono::steady_clock::now() >= deadline) return result;
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
  }
}

std::string describe_branch(const state::ClusterConfig& config, const TenantTimelineId& id) {
  return fmt::format("branch '{}' of project {}", config.find_timeline(id)->branch_name,
                     clients::project_label(config, id.tenant));
}

// A safekeeper on another node counts as stopped if it does not respond, because its process cannot be seen.
bool is_stopped(const state::Cluster& cluster, uint64_t safekeeper_id) {
  if (cluster.config.find_safekeeper(safekeeper_id)->node != cluster.config.own_node)
    return !clients::get_json_from_safekeeper(cluster.config, safekeeper_id, "/v1/status");
  const Result<node::Daemon> daemon = node::safekeeper_daemon(cluster, safekeeper_id);
  return !daemon || !node::find_daemon(*daemon);
}

// Returns the safekeeper's view of the timeline, or nothing if it has lost the timeline.
Result<std::optional<clients::SafekeeperTimeline>> query_copy(const state::Cluster& cluster, uint64_t safekeeper_id,
                                                              const TenantTimelineId& id, IfStopped if_stopped) {
  if (if_stopped == IfStopped::kCountAsLost && is_stopped(cluster, safekeeper_id)) return std::nullopt;
  const auto response =
      unless_missing(retry_request([&] { return clients::query_safekeeper(cluster.config, safekeeper_id, id); }));
  if (response || (response.error().code != ErrorCode::kCorrupt && response.error().code != ErrorCode::kInternal))
    return response;
  print_progress("warning: safekeeper {} cannot use its copy of {}: {}", safekeeper_id,
                 describe_branch(cluster.config, id), response.error().description());
  return std::nullopt;
}

state::TimelineConfig with_members_of(state::TimelineConfig timeline, const WalCopies& copies) {
  timeline.members.clear();
  for (const wire::Member& member : copies.membership.members) timeline.members.push_back(member.id);
  timeline.confirmed_by = timeline.members;
  return timeline;
}

// A deleted branch gets its endpoints back if it is recovered, and they are stored under the id of its timeline.
Status move_removed_endpoints(state::Cluster& cluster, const TenantId& tenant, const Recovery& recovery) {
  const Result<state::Document> old = cluster.state().find(state::kRemovedEndpointsKind, to_string(recovery.timeline));
  if (!old) return old.error().code == ErrorCode::kNotFound ? Status() : fail(old.error());
  cluster.stage({state::kRemovedEndpointsKind, to_string(recovery.successor_id()), to_string(tenant), old->body});
  cluster.stage({state::kRemovedEndpointsKind, old->id});
  return {};
}

// The state of one timeline before anything is decided.
struct Survey {
  const state::TimelineConfig* timeline = nullptr;
  clients::PageserverTimeline stored{};
  WalCopies copies{};
};

class TenantRecovery {
 public:
  TenantRecovery(const state::Cluster& cluster, const state::TenantConfig& tenant, const RecoveryOptions& options)
      : cluster_(cluster), config_(cluster.config), tenant_(tenant), options_(options) {}

  Result<std::vector<Recovery>> run() {
    // All survivors upload first, because the replay of a timeline also needs the WAL of its ancestors.
    for (const state::TimelineConfig& timeline : tenant_.timelines) {
      if (!timeline.branch.is_history() && state::has_needed_data(tenant_, timeline))
        HELIUM_TRY(skip_if_damaged(timeline, survey(timeline)));
    }
    for (const auto& [id, each] : surveys_) HELIUM_TRY(skip_if_damaged(*each.timeline, decide(each)));
    std::vector<Recovery> ordered;
    for (const state::TimelineConfig& timeline : tenant_.timelines) {
      const auto found = recoveries_.find(timeline.id);
      if (found == recoveries_.end()) continue;
      if (found->second.kind == Kind::kNotCreated) move_lost_branch_point(timeline, found->second);
      ordered.push_back(found->second);
    }
    return ordered;
  }

 private:
  Status skip_if_damaged(const state::TimelineConfig& timeline, Status status) {
    if (status) return status;
    const ErrorCode code = status.error().code;
    if (!options_.skips_damaged || code == ErrorCode::kInvalid || is_retryable(status.error()))
      return fail(std::move(status).error().context(describe_branch(config_, {tenant_.id, timeline.id})));
    recoveries_[timeline.id] = {.kind = Kind::kDamaged, .timeline = timeline.id, .problem = status.error().message};
    return {};
  }

  Status survey(const state::TimelineConfig& timeline) {
    const TenantTimelineId id{tenant_.id, timeline.id};
    const auto stored = retry_request([&] { return clients::pageserver_timeline(config_, id); });
    if (!stored && stored.error().code == ErrorCode::kNotFound && timeline.creation) {
      recoveries_[timeline.id] = {.kind = Kind::kNotCreated, .timeline = timeline.id};
      return {};
    }
    if (!stored) return fail(stored.error());
    HELIUM_ASSIGN(const WalCopies copies, find_wal_copies(cluster_, tenant_.id, timeline, IfStopped::kFail));
    if (!copies.is_complete) HELIUM_TRY(upload_surviving_wal(config_, id, copies));
    surveys_[timeline.id] = {&timeline, *stored, copies};
    return {};
  }

  bool is_complete(const TimelineId& id) const { return surveys_.contains(id) && surveys_.at(id).copies.is_complete; }

  bool has_incomplete_ancestor(const state::TimelineConfig& timeline) const {
    const state::TimelineConfig* ancestor =
        timeline.ancestor_id ? tenant_.find_timeline(*timeline.ancestor_id) : nullptr;
    return ancestor != nullptr && (!is_complete(ancestor->id) || has_incomplete_ancestor(*ancestor));
  }

  // Like replay_stored_wal(), but takes the WAL of complete ancestors from their safekeepers.
  Result<Recovery> replay(const TimelineId& id) {
    std::vector<TimelineId> excluded;
    for (const auto* each = tenant_.find_timeline(id); each != nullptr;
         each = tenant_.find_timeline(each->ancestor_id.value_or(TimelineId()))) {
      if (options_.skips_wal || is_complete(each->id)) excluded.push_back(each->id);
    }
    std::set<TimelineId> awaited;
    while (true) {
      HELIUM_ASSIGN(Recovery recovery, replay_stored_wal(config_, {tenant_.id, id}, excluded, options_));
      if (recovery.kind != Kind::kMovedBack || !is_complete(recovery.end_timeline) || options_.skips_wal)
        return recovery;
      // A complete ancestor that is still too short was itself put back in time, and the branch point is lost.
      if (!awaited.insert(recovery.end_timeline).second) return recovery;
      HELIUM_TRY(wait_for_ancestor(surveys_.at(recovery.end_timeline)));
    }
  }

  Status wait_for_ancestor(const Survey& ancestor) const {
    Status status = retry_request([&] {
      return clients::wait_until_current(config_, tenant_.id, with_members_of(*ancestor.timeline, ancestor.copies));
    });
    if (status) return status;
    const auto seen = clients::pageserver_timeline(config_, {tenant_.id, ancestor.timeline->id});
    if (seen && !seen->ingest_error.empty()) status.error().message += " (" + seen->ingest_error + ")";
    status.error().hint = fmt::format(
        "Run this command again. If the ingest cannot continue, add '--skip-wal-of {} --accept-loss'. The branch then begins where the ingest has stopped.",
        to_string(tenant_.id));
    return status;
  }

  Status decide(const Survey& survey) {
    const state::TimelineConfig& timeline = *survey.timeline;
    const WalCopies& copies = survey.copies;
    Recovery recovery{.timeline = timeline.id};
    if (!copies.is_complete || has_incomplete_ancestor(timeline)) {
      HELIUM_ASSIGN(recovery, replay(timeline.id));
    }
    if (recovery.kind != Kind::kMovedBack && copies.is_complete) {
      recovery = {.timeline = timeline.id, .end_timeline = timeline.id, .end_lsn = copies.flush_lsn};
      recovery.members = with_members_of(timeline, copies).members;
      recovery.generation = copies.membership.generation;
    } else if (recovery.kind == Kind::kContinued && copies.holders.empty() &&
               recovery.end_lsn <= survey.stored.start_lsn && recovery.problem.empty()) {
      // The branch point of a child also proves that there was WAL.
      HELIUM_ASSIGN(const clients::PageserverTimeline history,
                    retry_request([&] { return clients::pageserver_timeline(config_, {tenant_.id, timeline.id}); }));
      if (history.known_commit_lsn <= survey.stored.start_lsn) recovery.kind = Kind::kUnwritten;
    }
    recovery.start_lsn = survey.stored.start_lsn;
    recovery.system_id = survey.stored.system_id;
    const bool may_lack_commits = recovery.has_successor() || (recovery.kind == Kind::kUnwritten && timeline.has_wal());
    if (may_lack_commits && !options_.accepts_loss) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("most of its safekeepers do not have its WAL, so commits after {} may be lost",
                              to_string(recovery.end_lsn)),
                  "Add the newest directories of more safekeepers, or run the command again with --accept-loss.");
    }
    if (recovery.has_successor()) HELIUM_TRY(create_successor(config_, tenant_.id, recovery));
    recoveries_[timeline.id] = std::move(recovery);
    return {};
  }

  void move_lost_branch_point(const state::TimelineConfig& timeline, Recovery& recovery) const {
    const auto found = recoveries_.find(timeline.ancestor_id.value_or(TimelineId()));
    if (found == recoveries_.end()) return;
    const Recovery& ancestor = found->second;
    if (ancestor.kind == Kind::kComplete || timeline.creation->ancestor_lsn <= ancestor.end_lsn) return;
    recovery.end_timeline = ancestor.end_timeline;
    recovery.end_lsn = ancestor.end_lsn;
    recovery.last_commit_time = ancestor.last_commit_time;
  }

  const state::Cluster& cluster_;
  const state::ClusterConfig& config_;
  const state::TenantConfig& tenant_;
  const RecoveryOptions& options_;
  std::map<TimelineId, Survey> surveys_;
  std::map<TimelineId, Recovery> recoveries_;
};

}  // namespace

Result<WalCopies> find_wal_copies(const state::Cluster& cluster, const TenantId& tenant,
                                  const state::TimelineConfig& timeline, IfStopped if_stopped) {
  WalCopies copies;
  copies.membership.generation = 0;
  std::set<uint64_t> voters;
  for (const state::SafekeeperConfig& safekeeper : cluster.config.safekeepers) {
    if (safekeeper.role == state::SafekeeperRole::kRetired) continue;
    HELIUM_ASSIGN(const auto copy, query_copy(cluster, safekeeper.id, {tenant, timeline.id}, if_stopped));
    if (!copy) continue;
    copies.holders.push_back(safekeeper.id);
    copies.commit_lsn = std::max(copies.commit_lsn, copy->commit_lsn);
    copies.flush_lsn = std::max(copies.flush_lsn, copy->flush_lsn);
    if (copy->membership.generation > copies.membership.generation) copies.membership = copy->membership;
    if (!copy->filling) voters.insert(safekeeper.id);
  }
  if (copies.holders.empty() || !is_quorum(copies.membership, voters)) return copies;
  // The directories may be old copies, which lack WAL that the object store has.
  state::TimelineConfig on_holders = timeline;
  on_holders.members = on_holders.confirmed_by = copies.holders;
  const Status history = retry_request([&] { return clients::check_one_history(cluster.config, tenant, on_holders); });
  if (!history && history.error().code != ErrorCode::kExists) return fail(history.error());
  copies.is_complete = history.has_value();
  return copies;
}

Status upload_surviving_wal(const state::ClusterConfig& config, const TenantTimelineId& id, const WalCopies& copies) {
  for (const uint64_t holder : copies.holders) {
    const state::WaitNotice notice(fmt::format("safekeeper {} to upload {}", holder, describe_branch(config, id)));
    const HostPort address = config.direct_address(*config.find_safekeeper(holder)).http();
    Result<std::string> uploaded = retry_request([&] {
      return http::expect_ok(
          http::request(address, "POST", clients::timeline_path(id) + "/upload_wal", "", kWalUploadTimeout));
    });
    if (!uploaded)
      return fail(std::move(uploaded).error().context(fmt::format("safekeeper {} could not upload its WAL", holder)));
  }
  return {};
}

Result<Recovery> replay_stored_wal(const state::ClusterConfig& config, const TenantTimelineId& id,
                                   const std::vector<TimelineId>& excluded, const RecoveryOptions& options) {
  const state::WaitNotice notice("the pageserver to replay the WAL of " + describe_branch(config, id));
  nlohmann::json request{{"stop_at_gap", options.skips_damaged}};
  for (const TimelineId& each : excluded)
    request["exclude"].push_back(nlohmann::json{{"timeline_id", to_string(each)}});
  while (true) {
    Result<nlohmann::json> replayed = retry_request([&] {
      return clients::call_pageserver(config, "POST", clients::timeline_path(id) + "/ingest_stored_wal", request,
                                      clients::kBulkTimeout);
    });
    if (!replayed && !options.skips_damaged && !is_retryable(replayed.error())) {
      std::string& hint = replayed.error().hint;
      hint += hint.empty() ? "" : " Then run this command again. ";
      hint += "To give up the branch's commits from there on, add --skip-damaged.";
    }
    HELIUM_ASSIGN(const nlohmann::json response, std::move(replayed));
    HELIUM_ASSIGN(const Lsn end_lsn, clients::lsn_field(response, "end_lsn"));
    const Lsn stored_lsn = clients::lsn_field(response, "stored_lsn").value_or(Lsn());
    if (!response.value("done", false)) {
      print_progress("{} ({}): WAL up to {} of {} ...", describe_branch(config, id), to_string(id.tenant),
                     to_string(end_lsn), to_string(stored_lsn));
      continue;
    }
    HELIUM_ASSIGN(const TimelineId end_timeline, wire::json_field(response, "end_timeline_id", parse_timeline_id));
    std::string problem = describe_gap(response.value("gap_lsn", ""));
    if (response.contains("record_error")) problem = "the pageserver could not " + response.value("record_error", "");
    if (problem.empty() && stored_lsn > end_lsn)
      problem = options.skips_wal ? "its WAL was skipped" : "an object of its WAL is missing or damaged";
    return Recovery{.kind = end_timeline == id.timeline ? Kind::kContinued : Kind::kMovedBack,
                    .timeline = id.timeline,
                    .end_timeline = end_timeline,
                    .end_lsn = end_lsn,
                    .last_commit_time = wire::json_field<std::string>(response, "last_commit_time").value_or(""),
                    .problem = problem,
                    .purpose = options.purpose};
  }
}

Status create_successor(const state::ClusterConfig& config, const TenantId& tenant, const Recovery& recovery) {
  HELIUM_ASSIGN(const clients::PageserverTimeline created, retry_request([&] {
                  return clients::create_branch(config, {tenant, recovery.successor_id()},
                                                {recovery.end_timeline, recovery.end_lsn, true, {}});
                }));
  if (created.start_lsn == recovery.end_lsn) return {};
  return fail(ErrorCode::kInternal, fmt::format("the new timeline {} begins at {} instead of {}", to_string(created.id),
                                                to_string(created.start_lsn), to_string(recovery.end_lsn)));
}

Result<std::vector<Recovery>> recover_tenant(const state::Cluster& cluster, const state::TenantConfig& tenant,
                                             const RecoveryOptions& options) {
  return TenantRecovery(cluster, tenant, options).run();
}

Status stage_recoveries(state::Cluster& cluster, const TenantId& tenant_id, const std::vector<Recovery>& recoveries) {
  state::TenantConfig& tenant = *cluster.config.find_tenant(tenant_id);
  HELIUM_ASSIGN(std::vector<control::Operation> operations, control::open_operations(cluster, tenant_id));
  for (const Recovery& recovery : recoveries) {
    HELIUM_ASSIGN(const control::Catalog catalog, control::load_catalog(cluster, recovery.timeline));
    state::TimelineConfig& timeline = apply_recovery(tenant, recovery);
    if (recovery.kind != Kind::kComplete && recovery.end_lsn.is_valid())
      control::stage_catalog(cluster, tenant_id, timeline, rewind_catalog(catalog, recovery.end_lsn));
    if (recovery.has_successor()) {
      cluster.stage({state::kCatalogKind, to_string(recovery.timeline)});
      HELIUM_TRY(move_removed_endpoints(cluster, tenant_id, recovery));
    }
    for (control::Operation& operation : operations) {
      if (redirect_operation(operation, recovery)) control::stage_operation(cluster, operation);
    }
  }
  return {};
}

}  // namespace helium::restore
