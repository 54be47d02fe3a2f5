#include "control/clients/now.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <set>
#include <thread>

#include "control/state/notice.h"
#include "control/clients/storage_api.h"
#include "common/wire/quorum.h"

namespace helium::storage_client {
namespace {

using Clock = std::chrono::steady_clock;

constexpr auto kResolveTimeout = std::chrono::seconds(20);
// A running compute sends WAL to lagging members itself, so wait this long before requesting a catch-up.
constexpr auto kCatchUpAfter = std::chrono::milliseconds(30);
constexpr auto kPollInterval = std::chrono::milliseconds(3);
constexpr auto kChangeGrace = std::chrono::seconds(3);

bool holds(const MemberPosition& member, const NowTarget& target) {
  return member.log_term == target.log_term && member.flush_lsn >= target.lsn;
}

void order_catch_up(const ClusterConfig& config, const TenantTimelineId& id, const NowDecision& decision,
                    const std::vector<SafekeeperTimeline>& answers) {
  const auto donor = std::ranges::find(answers, decision.donor_id, &SafekeeperTimeline::safekeeper_id);
  for (const uint64_t laggard : decision.laggards) {
    // An error is not fatal, because a compute may send the WAL or another member may respond. The next round shows the
    // result.
    (void)catch_up_safekeeper(config, laggard, id, *donor, decision.target.lsn);
  }
}

}  // namespace

NowDecision decide_now(const wire::Membership& membership, std::span<const MemberPosition> answers,
                       std::optional<NowTarget> aim) {
  std::vector<MemberPosition> members;
  std::set<uint64_t> ids;
  for (const MemberPosition& answer : answers) {
    if (answer.generation != membership.generation || answer.filling) continue;
    members.push_back(answer);
    ids.insert(answer.safekeeper_id);
  }
  NowDecision decision;
  if (!is_quorum(membership, ids)) return decision;

  for (const MemberPosition& member : members) {
    decision.target.log_term = std::max(decision.target.log_term, member.log_term);
  }
  for (const MemberPosition& member : members) {
    if (member.log_term == decision.target.log_term) {
      decision.target.lsn = std::max(decision.target.lsn, member.flush_lsn);
    }
  }
  // Keep the previous target while its log term is the highest, but lower it to what a responding member holds. The
  // only member that had it may be gone, and then it was never acknowledged.
  if (aim && aim->log_term == decision.target.log_term) decision.target.lsn = std::min(decision.target.lsn, aim->lsn);

  std::set<uint64_t> holders;
  bool is_known_committed = false;
  for (const MemberPosition& member : members) {
    if (holds(member, decision.target)) {
      if (counts_without_proposer(member.term, member.log_term)) holders.insert(member.safekeeper_id);
      decision.donor_id = member.safekeeper_id;
      if (member.commit_lsn >= decision.target.lsn) is_known_committed = true;
    } else {
      decision.laggards.push_back(member.safekeeper_id);
    }
  }
  const bool is_held = is_quorum(membership, holders) || is_known_committed;
  decision.kind = is_held ? NowDecision::Kind::kResolved : NowDecision::Kind::kWait;
  return decision;
}

Result<Lsn> resolve_now(const ClusterConfig& config, const TenantId& tenant, const TimelineConfig& timeline) {
  const TenantTimelineId id{tenant, timeline.id};
  if (!timeline.has_wal()) return timeline.start_lsn;  // The timeline has never been written to.

  const Notice notice(fmt::format("the safekeepers to agree on the end of branch '{}'", timeline.branch_name));
  const Clock::time_point begin = Clock::now();
  std::optional<NowTarget> aim;
  Clock::time_point last_order = begin;
  std::vector<uint64_t> ids = timeline.members;
  wire::Membership membership;
  membership.generation = 0;
  for (bool is_first = true;; is_first = false) {  // The first round queries only a majority, which usually agrees.
    const std::vector<SafekeeperTimeline> answers = is_first ? ask_first_majority(config, ids, id) : ask_safekeepers(config, ids, id);
    std::vector<MemberPosition> positions;
    for (const SafekeeperTimeline& answer : answers) {
      if (answer.membership.generation > membership.generation) membership = answer.membership;
      positions.push_back({answer.safekeeper_id, answer.log_term, answer.flush_lsn, answer.commit_lsn,
                           answer.membership.generation, answer.filling, answer.term});
    }
    bool is_changing = membership.is_joint();
    for (const wire::Member& member : wire::all_members(membership)) {
      if (std::ranges::find(ids, member.id) != ids.end()) continue;
      ids.push_back(member.id);
      is_changing = true;
    }
    const NowDecision decision = decide_now(membership, positions, aim);
    if (decision.kind == NowDecision::Kind::kResolved) return decision.target.lsn;
    if (is_first) continue;
    if (decision.kind == NowDecision::Kind::kNoMajority) {
      // During a membership change, some members become known only in later rounds.
      if (is_changing && Clock::now() - begin < kChangeGrace) {
        std::this_thread::sleep_for(kPollInterval);
        continue;
      }
      return fail(ErrorCode::kUnavailable,
                  fmt::format("could not determine the end of branch '{}': only {} of {} safekeepers respond", timeline.branch_name, answers.size(), ids.size()),
                  "Start the others with 'helium safekeeper start ID', or specify an LSN with --ancestor-start-lsn.");
    }
    aim = decision.target;
    const Clock::time_point now = Clock::now();
    if (now - begin > kResolveTimeout) {
      return fail(ErrorCode::kTimeout,
                  fmt::format("timed out waiting for a majority of the safekeepers to reach {} on branch '{}'", to_string(decision.target.lsn), timeline.branch_name),
                  "Check their logs, or specify an LSN with --ancestor-start-lsn.");
    }
    if (now - last_order > kCatchUpAfter) {
      order_catch_up(config, id, decision, answers);
      last_order = Clock::now();
    } else {
      std::this_thread::sleep_for(kPollInterval);
    }
  }
}

}  // namespace helium::storage_client
