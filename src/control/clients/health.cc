#include "control/clients/health.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::clients {
namespace {

bool has_lost_copy(WalCopy::State state) {
  return state == WalCopy::State::kMissing || state == WalCopy::State::kDamaged;
}

bool is_present_copy(const WalCopy& copy) { return copy.state == WalCopy::State::kPresent; }

// A high flush_lsn proves nothing by itself: WAL of an older term may be a tail that was never committed.
bool holds_committed_wal(const WalCopy& copy, const TimelineSample& sample) {
  const Lsn committed = sample.commit_lsn();
  if (copy.commit_lsn >= committed) return true;
  return copy.flush_lsn >= committed && std::ranges::any_of(sample.copies, [&](const auto& member) {
           return member.second.commit_lsn == committed && member.second.log_term <= copy.log_term;
         });
}

bool is_copy_stalled(uint64_t safekeeper_id, const TimelineSample& first, const TimelineSample& latest) {
  const auto before = first.copies.find(safekeeper_id);
  const WalCopy& now = latest.copies.at(safekeeper_id);
  if (before == first.copies.end() || !is_present_copy(before->second) || !is_present_copy(now)) return false;
  return now.flush_lsn == before->second.flush_lsn && !holds_committed_wal(before->second, first) &&
         !holds_committed_wal(now, latest);
}

std::vector<uint32_t> find_stalled_shards(const TimelineSample& first, const TimelineSample& latest) {
  std::vector<uint32_t> stalled;
  for (uint32_t number = 0; number < std::min(first.shards.size(), latest.shards.size()); ++number) {
    const std::optional<IngestPosition>&before = first.shards[number].ingest, &now = latest.shards[number].ingest;
    if (before && now && before->last_record_lsn < first.commit_lsn() &&
        now->last_record_lsn == before->last_record_lsn)
      stalled.push_back(number);
  }
  return stalled;
}

// Returns a sentence to append to a finding, or nothing for a project with one shard.
std::string name_affected_shards(const std::vector<uint32_t>& numbers, const TimelineSample& sample) {
  if (sample.shards.size() == 1) return "";
  return fmt::format(". This concerns shard{} {}, for which the project retains all new WAL and history meanwhile",
                     numbers.size() == 1 ? "" : "s", fmt::join(numbers, ", "));
}

std::string describe_absent_copy(uint64_t id, WalCopy::State state) {
  const std::string replace =
      fmt::format("replace it with 'helium admin safekeeper add' and 'helium admin safekeeper replace {} NEW_ID'", id);
  switch (state) {
    case WalCopy::State::kUnreachable:
      return fmt::format(
          "safekeeper {0} does not respond (check its machine, and run 'helium admin safekeeper start {0}' there)", id);
    case WalCopy::State::kMissing: return fmt::format("safekeeper {} has lost its copy ({})", id, replace);
    case WalCopy::State::kDamaged: return fmt::format("the copy on safekeeper {} is damaged ({})", id, replace);
    case WalCopy::State::kNotReady: return fmt::format("the copy on safekeeper {} is not ready yet", id);
    case WalCopy::State::kPresent: break;
  }
  return fmt::format("safekeeper {} lacks committed WAL and does not catch up (check its disk and its log, then "
                     "start or restart the branch's endpoint)",
                     id);
}

TimelineHealth evaluate_wal_copies(const TimelineSample& first, const TimelineSample& latest) {
  TimelineHealth health;
  std::vector<std::string> reasons;
  size_t voters = 0;
  size_t lost_copies = 0;
  for (const auto& [id, copy] : latest.copies) {
    voters += is_present_copy(copy);
    lost_copies += has_lost_copy(copy.state);
    if (is_present_copy(copy) && !is_copy_stalled(id, first, latest))
      ++health.wal_copies;
    else
      reasons.push_back(describe_absent_copy(id, copy.state));
  }
  const size_t members = latest.copies.size();
  // A replacement needs a majority that has the WAL.
  if (lost_copies > 0 && members - lost_copies <= members / 2) {
    health.findings.push_back({HealthFinding::Kind::kNoQuorum, true,
                               fmt::format("no quorum, so commits wait: {} of {} safekeepers have lost its WAL. Put "
                                           "their directories back, or run 'helium timeline recover' for the branch",
                                           lost_copies, members)});
  } else if (voters <= members / 2) {
    health.findings.push_back({HealthFinding::Kind::kNoQuorum, true,
                               fmt::format("no quorum, so commits wait: {} of {} safekeepers can take WAL; {}", voters,
                                           members, fmt::join(reasons, "; "))});
  } else if (!reasons.empty()) {
    health.findings.push_back({HealthFinding::Kind::kFewCopies, lost_copies > 0,
                               fmt::format("only {} of {} copies of the WAL are available: {}", health.wal_copies,
                                           members, fmt::join(reasons, "; "))});
  } else if (members == 2) {
    health.findings.push_back({HealthFinding::Kind::kFewCopies, false,
                               "the WAL has only 2 copies, so commits stop when either safekeeper fails"});
  }
  return health;
}

}  // namespace

Lsn TimelineSample::commit_lsn() const {
  Lsn highest;
  for (const auto& [id, copy] : copies) highest = std::max(highest, copy.commit_lsn);
  return highest;
}

bool TimelineHealth::has(HealthFinding::Kind kind) const {
  return std::ranges::count(findings, kind, &HealthFinding::kind) > 0;
}

bool awaits_progress(const TimelineSample& first, const TimelineSample& latest) {
  return !find_stalled_shards(first, latest).empty() || std::ranges::any_of(latest.copies, [&](const auto& member) {
    return is_copy_stalled(member.first, first, latest);
  });
}

TimelineHealth evaluate_timeline(const TimelineSample& first, const TimelineSample& latest) {
  TimelineHealth health = evaluate_wal_copies(first, latest);
  std::vector<uint32_t> down;
  for (uint32_t number = 0; number < latest.shards.size(); ++number)
    if (!latest.shards[number].is_pageserver_up) down.push_back(number);
  if (!down.empty()) {
    health.findings.push_back({HealthFinding::Kind::kPageserverDown, true,
                               "the pageserver does not respond, so reads of pages that are not cached wait (start "
                               "it with 'helium start', or restart it if it is running)" +
                                   name_affected_shards(down, latest),
                               down.front()});
  }
  if (const std::vector<uint32_t> stalled = find_stalled_shards(first, latest); !stalled.empty()) {
    const auto& [last_record_lsn, error] = *latest.shards[stalled.front()].ingest;
    health.findings.push_back(
        {HealthFinding::Kind::kIngestStalled, true,
         fmt::format("ingest is stalled: the pageserver remains at {} although WAL is committed up to {}{} (see "
                     "'helium logs pageserver')",
                     to_string(last_record_lsn), to_string(latest.commit_lsn()), error.empty() ? "" : ": " + error) +
             name_affected_shards(stalled, latest),
         stalled.front()});
  }
  return health;
}

bool StorageHealth::is_all_down() const {
  const auto is_up = [](const auto& daemon) { return daemon.second; };
  return std::ranges::none_of(safekeepers_up, is_up) && std::ranges::none_of(pageservers_up, is_up);
}

}  // namespace helium::clients
