#include "pageserver/ingest/commit_times.h"

#include <algorithm>

namespace helium::pageserver {
namespace {

// Returns true if the commit arrived just after its time, so that two clocks agree on it. A time that equals the
// arrival proves nothing: the caller may have replaced it.
bool is_confirmed(const TimedCommit& commit) {
  return commit.time < commit.arrival && commit.arrival - commit.time <= kCommitReorderMax;
}

// Returns true if the next two commits continue from the previous commit's time, and this one is clearly later than
// both.
bool is_ahead_of_successors(std::span<const TimedCommit> commits, size_t i) {
  if (i + 2 >= commits.size() || is_confirmed(commits[i])) return false;
  const Timestamp next = commits[i + 1].time;
  return commits[i].time > std::max(next, commits[i + 2].time) + kCommitReorderMax &&
         (i == 0 || commits[i - 1].time <= next + kCommitReorderMax);
}

}  // namespace

std::vector<Timestamp> corrected_times(std::span<const TimedCommit> commits) {
  std::vector<Timestamp> times, trusted;
  for (size_t i = 0; i < commits.size(); ++i) {
    const TimedCommit& commit = commits[i];
    // An earlier commit with a time after this one's arrival is wrong itself, and proves nothing.
    const auto contradicts = [&](Timestamp earlier) {
      return earlier > commit.time + kCommitReorderMax && earlier <= commit.arrival;
    };
    const bool is_too_early = 2 * static_cast<size_t>(std::ranges::count_if(trusted, contradicts)) > trusted.size();
    const bool is_too_late = commit.time > commit.arrival + kClockSkewMax;
    if (is_ahead_of_successors(commits, i)) {
      times.push_back(std::min(commit.arrival, commits[i + 1].time));
    } else if (is_too_early || is_too_late) {
      times.push_back(commit.arrival);
    } else {
      times.push_back(commit.time);
      trusted.push_back(commit.time);
    }
  }
  // Lower each replaced time to that of the next trusted commit. If the WAL was ingested late, that is a much closer
  // upper bound than the arrival.
  Timestamp next_trusted = Timestamp::max();
  for (size_t i = commits.size(); i-- > 0;) {
    if (times[i] == commits[i].time)
      next_trusted = times[i];
    else
      times[i] = std::min(times[i], next_trusted);
  }
  return times;
}

size_t count_later_commits(std::span<const TimedCommit> commits, Timestamp time) {
  const std::vector<Timestamp> times = corrected_times(commits);
  size_t count = 0;
  bool has_passed_time = false;
  for (size_t i = 0; i < commits.size(); ++i) {
    has_passed_time |= commits[i].time > time;
    if (has_passed_time && times[i] > time) ++count;
  }
  return count;
}

size_t count_commits_until(std::span<const TimedCommit> commits, Timestamp time) {
  const std::vector<Timestamp> times = corrected_times(commits);
  size_t count = 0;
  // Among the commits after the first `count`, the number at or before `time` minus the number after it.
  int balance = 0;
  for (size_t i = 0; i < commits.size(); ++i) {
    // A commit that read the clock before `time` may write its record after a commit that began later. It was then not
    // yet visible at `time`.
    for (size_t j = count; j < i && times[i] <= time; ++j) {
      const bool is_later = times[j] > time && times[j] == commits[j].time;
      if (is_later && (is_confirmed(commits[j]) || times[j] - times[i] <= kCommitReorderMax)) return count;
    }
    balance += times[i] <= time ? 1 : -1;
    if (balance < 0) continue;
    // If the balance is 0, either this commit or the first excluded one has a wrong time. Include both only if the
    // excluded time is after this commit's arrival, or the two times are close.
    const Timestamp excluded = commits[count].time;
    if (balance > 0 || excluded > commits[i].arrival || excluded - times[i] <= kCommitReorderMax) {
      if (times[i] > time) continue;
      count = i + 1;
      balance = 0;
    }
  }
  return count;
}

}  // namespace helium::pageserver
