#include "control/clients/history_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <thread>

#include "common/state/notice.h"
#include "common/wire/quorum.h"
#include "control/clients/now.h"

namespace helium::clients {
namespace {

constexpr Timeout kHistoryRequestTimeout = std::chrono::seconds(10);
constexpr Timeout kStaleMajorityTimeout = std::chrono::seconds(20);
constexpr const char* kRestoredStatePage = "See docs/concepts/restored-state.md";

TermHistory committed_history_of(const SafekeeperTimeline& safekeeper) {
  return cut_history(safekeeper.term_history, safekeeper.commit_lsn);
}

// Returns true if `other` has committed WAL that contradicts a log with `history` that is committed up to `commit_lsn`.
bool contradicts(const SafekeeperTimeline& other, const TermHistory& history, Lsn commit_lsn) {
  return compare_histories(history, commit_lsn, committed_history_of(other), other.commit_lsn) ==
         HistoryMatch::kDisagrees;
}

// Returns `timeline` as if all its safekeepers had confirmed it, because an outdated control.db may not know that the
// branch has WAL by now. If no members are recorded, the safekeepers' newest membership counts, or else all active
// ones.
state::TimelineConfig with_assumed_members(const state::ClusterConfig& config, const TenantId& tenant,
                                           state::TimelineConfig timeline) {
  if (timeline.members.empty()) {
    timeline.members = config.active_safekeepers();
    uint32_t generation = 0;
    for (const SafekeeperTimeline& each :
         query_safekeepers(config, config.active_safekeepers(), {tenant, timeline.id})) {
      if (each.membership.generation <= generation) continue;
      generation = each.membership.generation;
      timeline.members.clear();
      for (const wire::Member& member : each.membership.members) timeline.members.push_back(member.id);
    }
  }
  timeline.confirmed_by = timeline.members;
  return timeline;
}

// Returns true if the safekeepers were restored to a time before the timeline got its first WAL.
bool majority_lacks_timeline(const state::ClusterConfig& config, const std::vector<uint64_t>& members,
                             const TenantTimelineId& id) {
  const std::vector<uint64_t> reachable = reachable_safekeepers(config, members);
  const auto lacks = [&](uint64_t member) {
    if (std::ranges::count(reachable, member) == 0) return false;
    const Result<SafekeeperTimeline> response = query_safekeeper(config, member, id);
    return !response && response.error().code == ErrorCode::kNotFound;
  };
  return static_cast<size_t>(std::ranges::count_if(members, lacks)) > members.size() / 2;
}

// Like compare_histories(), but a timeline with WAL also conflicts if most of its safekeepers do not have it at all.
HistoryVerdict evaluate_timeline(const state::ClusterConfig& config, const TenantTimelineId& id,
                                 const state::TimelineConfig& timeline, const std::vector<uint64_t>& members,
                                 const CombinedTimeline& pageserver, std::span<const SafekeeperTimeline> responses) {
  if (responses.size() > members.size() / 2 || pageserver.known_commit_lsn <= timeline.start_lsn ||
      !majority_lacks_timeline(config, members, id))
    return compare_histories(pageserver, responses);
  HistoryVerdict verdict{HistoryVerdict::Kind::kConflict, pageserver.known_commit_lsn, timeline.start_lsn};
  for (const SafekeeperTimeline& each : responses) verdict.commit_lsn = std::max(verdict.commit_lsn, each.commit_lsn);
  return verdict;
}

// Falls back to shard 0 alone if the tenant has others.
Result<CombinedTimeline> or_on_shard_zero(const state::ClusterConfig& config, const TenantTimelineId& id,
                                          const Result<CombinedTimeline>& on_all_shards) {
  const state::TenantConfig* tenant = config.find_tenant(id.tenant);
  if (on_all_shards || tenant == nullptr || tenant->shard_map.serving_count() == 1) return on_all_shards;
  HELIUM_ASSIGN(const PageserverTimeline first, pageserver_timeline(config, id.tenant, id.timeline));
  return combine_shards({&first, 1});
}

std::string tenant_option(const state::ClusterConfig& config, const TenantId& tenant) {
  // The user's shell may select another project than the default one.
  return config.tenants.size() == 1 ? "" : " --tenant-id " + to_string(tenant);
}

std::string conflict_text(const state::ClusterConfig& config, const TenantId& tenant,
                          const state::TimelineConfig& timeline, const CombinedTimeline& pageserver,
                          const HistoryVerdict& verdict) {
  const std::string end = to_string(verdict.safekeepers_end_lsn), retained_lsn = to_string(pageserver.last_record_lsn);
  const std::string what =
      verdict.commit_lsn > verdict.safekeepers_end_lsn
          ? fmt::format("their WAL ends at {}, but WAL up to {} was committed", end, to_string(verdict.commit_lsn))
          : fmt::format("their WAL up to {} belongs to another history than WAL that was committed earlier", end);
  const std::string loss =
      verdict.commit_lsn > pageserver.last_record_lsn
          ? fmt::format("That LOSES the commits after {}, which reach at least to {}", retained_lsn,
                        to_string(verdict.commit_lsn))
          : fmt::format("That keeps all commits of the pageserver's history up to {}; any others are lost",
                        retained_lsn);
  // The pageserver may have less WAL than the survivor or the object store.
  const std::string if_lost =
      verdict.safekeepers_end_lsn != timeline.start_lsn || config.object_store == "none"
          ? ""
          : fmt::format("If their disks are lost, use 'helium timeline recover {}{}' instead, which keeps more. ",
                        timeline.branch_name, tenant_option(config, tenant));
  return fmt::format("the safekeepers of branch '{0}' were put back to an earlier state: {1}. Restore their newest "
                     "directories if you have them. Otherwise stop the branch's endpoints, and continue from the "
                     "pageserver's data with 'helium timeline restore {0} --lsn {2}{3}'. {4}. {5}{6}",
                     timeline.branch_name, what, retained_lsn, tenant_option(config, tenant), loss, if_lost,
                     kRestoredStatePage);
}

std::string unregistered_text(const state::ClusterConfig& config, const TenantId& tenant_id,
                              const PageserverTimeline& info) {
  const std::string id = to_string(info.id);
  const bool is_broken = info.state == "Broken";
  const state::TenantConfig* tenant = config.find_tenant(tenant_id);
  const state::TimelineConfig* ancestor =
      tenant ? tenant->find_timeline(info.ancestor_id.value_or(TimelineId())) : nullptr;
  std::string hint = "Register its ancestor first, or restore the newest control.db";
  // After a restore or a recovery, the timeline's safekeepers may be gone, and only `adopt` handles that.
  const auto was_restored = [](const state::TenantConfig& each) { return each.shards[0].assignment >> 32 != 0; };
  if (std::ranges::any_of(config.tenants, was_restored) || (ancestor != nullptr && ancestor->branch.is_history())) {
    hint = fmt::format("Make it a branch with 'helium timeline adopt {} --branch-name NAME{}'", id,
                       tenant_option(config, tenant_id));
  } else if (ancestor != nullptr) {
    hint = fmt::format(
        "Register it with 'helium timeline branch --branch-name NAME --timeline-id {} --ancestor-branch-name {} "
        "--ancestor-start-lsn {}{}'",
        id, ancestor->branch_name, is_broken ? "" : to_string(info.start_lsn), tenant_option(config, tenant_id));
  } else if (!info.ancestor_id) {
    hint = tenant != nullptr
               ? "Restore the newest control.db"
               : fmt::format("Register it with 'helium tenant create --tenant-id {} --timeline-id {} --pg-version {}'",
                             to_string(tenant_id), id, info.pg_version);
  }
  return fmt::format(
      "control.db is older than storage: it does not know timeline {} of tenant {}, which has WAL up to {} and "
      "is kept. {}. {}",
      id, to_string(tenant_id), is_broken ? "an unknown position" : to_string(info.last_record_lsn), hint,
      kRestoredStatePage);
}

void compare_timeline_lists(const state::ClusterConfig& config, uint64_t pageserver_id, const TenantId& tenant_id,
                            std::vector<std::string>& messages) {
  const auto list = decode_response<std::vector<PageserverTimeline>>(call_pageserver(
      config, pageserver_id, "GET", tenant_path(tenant_id) + "/timeline", nullptr, kHistoryRequestTimeout));
  if (!list) return;
  const state::TenantConfig* tenant = config.find_tenant(tenant_id);
  std::set<TimelineId> stored;
  for (const PageserverTimeline& info : *list) {
    stored.insert(info.id);
    if (!config.find_timeline({tenant_id, info.id})) messages.push_back(unregistered_text(config, tenant_id, info));
  }
  if (tenant == nullptr || tenant->project.is_purging) return;
  for (const state::TimelineConfig& timeline : tenant->timelines) {
    if (stored.contains(timeline.id) || timeline.creation || timeline.branch.is_purging) continue;
    messages.push_back(fmt::format("the pageserver does not have branch '{0}' (timeline {1}). If it was deleted, run "
                                   "'helium timeline delete {0}{2}'. Otherwise the pageserver and the object store "
                                   "were put back to an earlier state. {3}",
                                   timeline.branch_name, to_string(timeline.id), tenant_option(config, tenant_id),
                                   kRestoredStatePage));
  }
}

}  // namespace

HistoryVerdict compare_histories(const CombinedTimeline& pageserver, std::span<const SafekeeperTimeline> responses) {
  HistoryVerdict verdict;
  if (responses.empty()) return verdict;
  const auto generation_of = [](const SafekeeperTimeline& each) { return each.membership.generation; };
  const wire::Membership& membership = std::ranges::max_element(responses, {}, generation_of)->membership;
  const NowDecision now = decide_now(membership, responses, std::nullopt);
  if (now.kind == NowDecision::Kind::kNoMajority) return verdict;
  verdict.safekeepers_end_lsn = now.target.lsn;
  verdict.donor_id = now.donor_id;
  const SafekeeperTimeline& donor = *std::ranges::find(responses, now.donor_id, &SafekeeperTimeline::safekeeper_id);

  // Ignore a safekeeper that is new and still copying WAL, or that reports another membership generation. Such a
  // safekeeper may have responded later than the other members, and so be ahead of them without any conflict.
  const auto counts = [&](const SafekeeperTimeline& each) {
    return !each.filling && generation_of(each) == membership.generation;
  };
  bool conflicts = contradicts(donor, pageserver.history, pageserver.furthest_record_lsn);
  verdict.commit_lsn = pageserver.known_commit_lsn;
  for (const SafekeeperTimeline& each : responses) {
    if (!counts(each)) continue;
    verdict.commit_lsn = std::max(verdict.commit_lsn, each.commit_lsn);
    conflicts = conflicts || contradicts(donor, committed_history_of(each), each.commit_lsn);
  }
  for (const SafekeeperTimeline& each : responses)
    if (counts(each) && each.flush_lsn < verdict.commit_lsn) verdict.stale.push_back(each.safekeeper_id);

  if (conflicts || verdict.commit_lsn > verdict.safekeepers_end_lsn)
    verdict.kind = HistoryVerdict::Kind::kConflict;
  else if (is_quorum(membership, {verdict.stale.begin(), verdict.stale.end()}))
    verdict.kind = HistoryVerdict::Kind::kStaleMajority;
  else
    verdict.kind = HistoryVerdict::Kind::kConsistent;
  return verdict;
}

Status check_one_history(const state::ClusterConfig& config, const TenantId& tenant,
                         const state::TimelineConfig& timeline, std::optional<uint64_t>* latest_term) {
  const TenantTimelineId id{tenant, timeline.id};
  const std::vector<uint64_t> members = with_assumed_members(config, tenant, timeline).members;
  // A primary is elected even while another shard is down, so stale safekeepers must catch up in that case too.
  const Result<CombinedTimeline> on_all_shards = timeline_on_all_shards(config, id);
  HELIUM_ASSIGN(const CombinedTimeline pageserver, or_on_shard_zero(config, id, on_all_shards));
  const std::vector<SafekeeperTimeline> responses = query_safekeepers(config, members, id);
  if (latest_term != nullptr) {
    *latest_term = pageserver.latest_term;
    for (const SafekeeperTimeline& each : responses) *latest_term = std::max(**latest_term, each.term);
  }
  const HistoryVerdict verdict = evaluate_timeline(config, id, timeline, members, pageserver, responses);
  const bool is_undecided = verdict.kind == HistoryVerdict::Kind::kUndecided;
  if (is_undecided && timeline.has_wal() && responses.size() < members.size())
    return fail(
        ErrorCode::kUnavailable,
        fmt::format("too few safekeepers of branch '{}' have responded to compare their WAL", timeline.branch_name));
  if (is_undecided || verdict.kind == HistoryVerdict::Kind::kConsistent) return without_value(on_all_shards);
  if (verdict.kind == HistoryVerdict::Kind::kConflict && !on_all_shards)
    return fail(ErrorCode::kExists,
                fmt::format("the safekeepers of branch '{}' were put back to an earlier state", timeline.branch_name),
                "Start all pageservers, and run 'helium doctor'.");
  if (verdict.kind == HistoryVerdict::Kind::kConflict)
    return fail(ErrorCode::kExists, conflict_text(config, tenant, timeline, pageserver, verdict));

  // A majority of the safekeepers seems to lack committed WAL, so make them catch up. With a busy primary this can be a
  // false alarm, because the safekeepers responded at different times. The loop below then ends in its first iteration.
  const state::WaitNotice notice(fmt::format("the safekeepers of branch '{}' to catch up", timeline.branch_name));
  const SafekeeperTimeline donor = *std::ranges::find(responses, verdict.donor_id, &SafekeeperTimeline::safekeeper_id);
  const auto deadline = std::chrono::steady_clock::now() + kStaleMajorityTimeout;
  std::string cause;
  while (std::chrono::steady_clock::now() < deadline) {
    std::set<uint64_t> stale(verdict.stale.begin(), verdict.stale.end());
    for (const SafekeeperTimeline& each : query_safekeepers(config, members, id))
      if (each.flush_lsn >= verdict.commit_lsn) stale.erase(each.safekeeper_id);
    if (!is_quorum(donor.membership, stale)) return without_value(on_all_shards);
    for (const uint64_t member : stale) {
      if (const Status done = catch_up_safekeeper(config, member, id, donor, verdict.commit_lsn); !done)
        cause = ": " + done.error().message;
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
  return fail(ErrorCode::kExists,
              fmt::format("a majority of the safekeepers of branch '{}' lacks committed WAL up to {}, and has not "
                          "fetched it from safekeeper {}{}",
                          timeline.branch_name, to_string(verdict.commit_lsn), verdict.donor_id, cause),
              fmt::format("Run 'helium admin safekeeper stop {}', start the endpoint, and then start that safekeeper "
                          "again. {}.",
                          verdict.stale.front(), kRestoredStatePage));
}

Result<Lsn> resolve_checked_now(const state::ClusterConfig& config, const TenantId& tenant,
                                const state::TimelineConfig& timeline) {
  const Result<PageserverTimeline> pageserver = pageserver_timeline(config, {tenant, timeline.id});
  HELIUM_ASSIGN(const Lsn now, resolve_now(config, tenant, timeline));
  if (!pageserver) return fail(pageserver.error());
  if (pageserver->known_commit_lsn <= now && pageserver->ingest_error.empty()) return now;
  HELIUM_TRY(check_one_history(config, tenant, timeline));
  if (pageserver->known_commit_lsn <= now) return now;
  HELIUM_ASSIGN(const Lsn again, resolve_now(config, tenant, with_assumed_members(config, tenant, timeline)));
  if (pageserver->known_commit_lsn <= again) return again;
  return fail(ErrorCode::kUnavailable,
              fmt::format("the responding safekeepers lack committed WAL of branch '{}'", timeline.branch_name),
              "Try again, or run 'helium doctor'.");
}

std::string describe_unregistered_timeline(const state::ClusterConfig& config, const TenantTimelineId& id) {
  if (config.find_timeline(id) != nullptr) return "";
  const auto info = decode_response<PageserverTimeline>(
      call_pageserver(config, "GET", timeline_path(id), nullptr, kHistoryRequestTimeout));
  return info ? unregistered_text(config, id.tenant, *info) : "";
}

std::vector<std::string> find_unmatched_timelines(const state::ClusterConfig& config) {
  std::vector<std::string> messages;
  for (const state::PageserverConfig& pageserver : config.pageservers) {
    if (!check_pageserver(config, pageserver.id)) continue;
    const auto tenants = decode_response<std::vector<PageserverTenant>>(
        call_pageserver(config, pageserver.id, "GET", "/v1/tenant", nullptr, kHistoryRequestTimeout));
    for (const auto& [id, state, reason] : tenants.value_or(std::vector<PageserverTenant>())) {
      if (id.number != 0) continue;  // Shard 0 decides which timelines exist.
      const state::TenantConfig* tenant = config.find_tenant(id.tenant);
      // The comparison would load a tenant that the pageserver has not needed since its start.
      if (state != "Active" && (state != "Unloaded" || tenant != nullptr)) continue;
      if (tenant == nullptr || tenant->shards[0].pageserver == pageserver.id)
        compare_timeline_lists(config, pageserver.id, id.tenant, messages);
    }
  }
  return messages;
}

std::string describe_history_conflict(const state::ClusterConfig& config, const TenantId& tenant,
                                      const state::TimelineConfig& timeline) {
  if (timeline.branch.is_history()) return "";
  const TenantTimelineId id{tenant, timeline.id};
  const Result<CombinedTimeline> pageserver = timeline_on_all_shards(config, id);
  if (!pageserver || pageserver->known_commit_lsn <= timeline.start_lsn) return "";
  const std::vector<uint64_t> members = with_assumed_members(config, tenant, timeline).members;
  const HistoryVerdict verdict =
      evaluate_timeline(config, id, timeline, members, *pageserver, query_safekeepers(config, members, id));
  return verdict.kind == HistoryVerdict::Kind::kConflict ? conflict_text(config, tenant, timeline, *pageserver, verdict)
                                                         : "";
}

}  // namespace helium::clients
