// Decides which of a few consecutive commits happened at or before a time, although some of them may have a wrong time.
//
// A commit record carries the time of the compute's clock. Two things check that time: the neighboring commits, and the
// pageserver's clock when the record arrived. The reasons are in docs/decisions/0020-times-copies-and-leases.md.
// The functions are pure and safe from any thread. Commits are always given in WAL order.

#pragma once

#include <span>
#include <vector>

#include "common/base/lsn.h"
#include "common/base/timestamp.h"

namespace helium::pageserver {

// The clocks of a compute and a pageserver may differ by this much.
inline constexpr std::chrono::seconds kClockSkewMax{60};
// Concurrent commits read the clock and write their records in different orders. They differ by less than this.
inline constexpr std::chrono::seconds kCommitReorderMax{1};

struct TimedCommit {
  Lsn end_lsn;
  Timestamp time;     // From the compute's clock.
  Timestamp arrival;  // From the pageserver's clock. It is long after the commit if the WAL was ingested late or again.
};

// Returns the time to use for each commit, which is normally its own. An upper bound, usually the arrival, replaces a
// time that is clearly wrong: far ahead of its arrival, later than those of the next two commits, or earlier than most
// times before it.
std::vector<Timestamp> corrected_times(std::span<const TimedCommit> commits);

// Returns how many of the commits are later than `time`. A commit counts only if its corrected time is later, and so is
// the recorded time of it or of an earlier commit. Corrected times alone are not enough: if the compute's clock stepped
// back and the WAL was ingested late, all following commits are corrected to their late arrival.
size_t count_later_commits(std::span<const TimedCommit> commits, Timestamp time);

// Returns how many commits, counted from the first, belong to the state at `time`. It stops before a later commit whose
// time is credible. Otherwise it chooses the boundary that contradicts the fewest corrected times.
size_t count_commits_until(std::span<const TimedCommit> commits, Timestamp time);

}  // namespace helium::pageserver
