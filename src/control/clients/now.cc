#include "control/clients/now.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <set>
#include <thread>

#include "common/state/notice.h"
#include "common/wire/quorum.h"

namespace helium::clients {
namespace {

using Clock = std::chrono::steady_clock;

constexpr auto kResolveTimeout = std::chrono::seconds(20);
// A running compute sends WAL to lagging members itself, so wait this long before requesting a catch-up.
constexpr auto kCatchUpAfter = std::chrono::milliseconds(30);
constexpr auto kPollInterval = std::chrono::milliseconds(3);
constexpr auto kChangeGrace = std::chrono::seconds(3);

bool has_target(const SafekeeperTimeline& member, const NowTarget& target) {
  return member.log_term == target.log_term && member.flush_lsn >= target.lsn;
}

void request_catch_up(const state::ClusterConfig& config, const TenantTimelineId& id, const NowDecision& decision,
                      const std::vector<SafekeeperTimeline>& responses) {
  const auto donor = std::ranges::find(responses, decision.donor_id, &SafekeeperTimeline::safekeeper_id);
  for (const uint64_t laggard : decision.laggards) {
    // Ignore a failed catch-up, because a running compute may still send the WAL, or another safekeeper may complete
    // the majority. The next poll of the safekeepers shows whether that happened.
    (void)catch_up_safekeeper(config, laggard, id, *donor, decision.target.lsn);
  }
}

}  // namespace

NowDecision decide_now(const wire::Membership& membership, std::span<const SafekeeperTimeline> responses,
                       std::optional<NowTarget> previous_target) {
  std::vector<SafekeeperTimeline> members;
  std::set<uint64_t> ids;
  for (const SafekeeperTimeline& response : responses) {
    if (response.membership.generation != membership.generation || response.filling) continue;
    members.push_back(response);
    ids.insert(response.safekeeper_id);
  }
  NowDecision decision;
  if (!is_quorum(membership, ids)) return decision;

  for (const SafekeeperTimeline& member : members)
    decision.target = std::max(decision.target, NowTarget{member.log_term, member.flush_lsn});
  // While the highest log term is unchanged, do not raise the target LSN above that of the previous poll, or a busy
  // timeline would never reach it. The target may fall, though: if the only safekeeper that had it no longer responds,
  // then that WAL was never acknowledged.
  if (previous_target && previous_target->log_term == decision.target.log_term)
    decision.target.lsn = std::min(decision.target.lsn, previous_target->lsn);

  std::set<uint64_t> members_with_target;
  bool is_known_committed = false;
  for (const SafekeeperTimeline& member : members) {
    if (has_target(member, decision.target)) {
      if (counts_without_proposer(member.term, member.log_term)) members_with_target.insert(member.safekeeper_id);
      decision.donor_id = member.safekeeper_id;
      if (member.commit_lsn >= decision.target.lsn) is_known_committed = true;
    } else {
      decision.laggards.push_back(member.safekeeper_id);
    }
  }
  const bool has_quorum = is_quorum(membership, members_with_target) || is_known_committed;
  decision.kind = has_quorum ? NowDecision::Kind::kResolved : NowDecision::Kind::kWait;
  return decision;
}

Result<Lsn> resolve_now(const state::ClusterConfig& config, const TenantId& tenant,
                        const state::TimelineConfig& timeline) {
  const TenantTimelineId id{tenant, timeline.id};
  if (!timeline.has_wal()) return timeline.start_lsn;  // The timeline has never been written to.

  const state::WaitNotice notice(
      fmt::format("the safekeepers to agree on the end of branch '{}'", timeline.branch_name));
  const Clock::time_point begin = Clock::now();
  std::optional<NowTarget> previous_target;
  Clock::time_point last_catch_up = begin;
  std::vector<uint64_t> ids = timeline.members;
  wire::Membership membership;
  membership.generation = 0;
  for (bool is_first = true;; is_first = false) {  // The first round queries only a majority, which usually agrees.
    const std::vector<SafekeeperTimeline> responses =
        is_first ? query_first_majority(config, ids, id) : query_safekeepers(config, ids, id);
    for (const SafekeeperTimeline& response : responses) {
      if (response.membership.generation > membership.generation) membership = response.membership;
    }
    bool is_changing = membership.is_joint();
    for (const wire::Member& member : wire::all_members(membership)) {
      if (std::ranges::find(ids, member.id) != ids.end()) continue;
      ids.push_back(member.id);
      is_changing = true;
    }
    const NowDecision decision = decide_now(membership, responses, previous_target);
    if (decision.kind == NowDecision::Kind::kResolved) return decision.target.lsn;
    if (is_first) continue;
    if (decision.kind == NowDecision::Kind::kNoMajority) {
      // During a membership change, poll again before giving up, because the responses may have named new safekeepers
      // that have not been queried yet.
      if (is_changing && Clock::now() - begin < kChangeGrace) {
        std::this_thread::sleep_for(kPollInterval);
        continue;
      }
      return fail(ErrorCode::kUnavailable,
                  fmt::format("could not determine the end of branch '{}': only {} of {} safekeepers respond",
                              timeline.branch_name, responses.size(), ids.size()),
                  "Start the others with 'helium start', or specify an LSN.");
    }
    previous_target = decision.target;
    const Clock::time_point now = Clock::now();
    if (now - begin > kResolveTimeout) {
      return fail(ErrorCode::kTimeout,
                  fmt::format("timed out waiting for a majority of the safekeepers to reach {} on branch '{}'",
                              to_string(decision.target.lsn), timeline.branch_name),
                  "Check their logs, or specify an LSN.");
    }
    if (now - last_catch_up > kCatchUpAfter) {
      request_catch_up(config, id, decision, responses);
      last_catch_up = Clock::now();
    } else {
      std::this_thread::sleep_for(kPollInterval);
    }
  }
}

}  // namespace helium::clients
