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
// Concurrent transactions may write their commit records in a different order than they read the clock. The commit
// times of such reordered records differ by less than this.
inline constexpr std::chrono::seconds kCommitReorderMax{1};

struct TimedCommit {
  Lsn end_lsn;
  Timestamp time;  // The commit time in the WAL record, from the compute's clock.
  // When the record reached the pageserver, by the pageserver's clock. This is long after the commit if the WAL was
  // ingested late or a second time.
  Timestamp arrival;
};

// Returns the time to use for each commit, which is normally the time in its record. A recorded time is clearly wrong
// if it is far after the record's arrival at the pageserver, later than the times of the next two commits, or earlier
// than the times of most preceding commits. Such a time is replaced by an upper bound on the real time, usually the
// arrival time.
std::vector<Timestamp> corrected_times(std::span<const TimedCommit> commits);

// Returns how many of the commits happened after `time`. A commit counts only if both of these are after `time`: its
// time from corrected_times(), and the recorded time of this or any earlier commit. The first condition alone is not
// enough: if the compute's clock was set back and the WAL was ingested late, all following commits are corrected to
// their arrival times, which are much too late.
size_t count_later_commits(std::span<const TimedCommit> commits, Timestamp time);

// Returns the length of the prefix of `commits` that had committed at `time`. The prefix never includes a commit whose
// time is after `time` and credible. Within that limit, it ends where the fewest commits fall on the wrong side of the
// boundary, judged by corrected_times().
size_t count_commits_until(std::span<const TimedCommit> commits, Timestamp time);

}  // namespace helium::pageserver
