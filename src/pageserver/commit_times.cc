#include "pageserver/commit_times.h"

#include <algorithm>

namespace helium::pageserver {
namespace {

// Returns true if the next two commits go on from the previous one, and this one stands out above both.
bool is_ahead_of_successors(std::span<const TimedCommit> commits, size_t i) {
  if (i + 2 >= commits.size()) return false;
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
    const bool is_behind = 2 * static_cast<size_t>(std::ranges::count_if(trusted, contradicts)) > trusted.size();
    const bool is_ahead = commit.time > commit.arrival + kClockSkewMax;
    if (is_ahead_of_successors(commits, i)) {
      times.push_back(std::min(commit.arrival, commits[i + 1].time));
    } else if (is_behind || is_ahead) {
      times.push_back(commit.arrival);
    } else {
      times.push_back(commit.time);
      trusted.push_back(commit.time);
    }
  }
  return times;
}

size_t count_commits_until(std::span<const TimedCommit> commits, Timestamp time) {
  const std::vector<Timestamp> times = corrected_times(commits);
  size_t count = 0;
  int balance = 0;  // of the commits after the first `count`: those in time minus those that are too late
  for (size_t i = 0; i < commits.size(); ++i) {
    balance += times[i] <= time ? 1 : -1;
    if (balance < 0) continue;
    // In a tie either this commit is wrong or the first excluded one is. Without evidence nothing later is included.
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
