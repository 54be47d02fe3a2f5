#include "pageserver/ingest/commit_times.h"

#include <algorithm>

namespace helium::pageserver {
namespace {

// Returns true if the commit record reached the pageserver shortly after the commit time that it carries, so that the
// compute's and the pageserver's clocks agree on that time. A commit time that equals the arrival time does not count,
// because the caller may have substituted the arrival time for it.
bool is_confirmed(const TimedCommit& commit) {
  return commit.time < commit.arrival && commit.arrival - commit.time <= kCommitReorderMax;
}

// Returns true if the time of commits[i] is an outlier: it is clearly later than the times of the next two commits,
// while the commits just before and after it are in order with each other.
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
    // True if the time of an earlier commit is clearly later than this commit's time, which suggests that this commit's
    // time is too early. An earlier time that is even after this commit's arrival must be wrong itself, so it does not
    // count.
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
  // Limit each corrected time to the time of the next commit that needed no correction. If the WAL was ingested late,
  // that is a much closer upper bound on the real commit time than the arrival time is.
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
  // The first `count` commits are included in the result so far. Among the commits examined after those, `balance` is
  // the number with a time at or before `time`, minus the number with a later time.
  int balance = 0;
  for (size_t i = 0; i < commits.size(); ++i) {
    // Commit i may have read the clock before `time` but written its record after a commit j that read the clock after
    // `time`. Commit i was then not yet visible at `time`, so stop here if the time of commit j is credible.
    for (size_t j = count; j < i && times[i] <= time; ++j) {
      const bool is_later = times[j] > time && times[j] == commits[j].time;
      if (is_later && (is_confirmed(commits[j]) || times[j] - times[i] <= kCommitReorderMax)) return count;
    }
    balance += times[i] <= time ? 1 : -1;
    if (balance < 0) continue;
    // A balance of 0 is a tie: either commit i or the first commit that is not included yet has a wrong time. Include
    // both only if the time of the latter is after the arrival of commit i (so it must be wrong), or if the two times
    // are close.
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
