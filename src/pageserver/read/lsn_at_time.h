// Translates a time into an LSN of a timeline: the end of the last commit at or before that time.
//
// The search is a binary search over the stored WalPosition values, each of which has the time of the last commit
// before it. Each step examines several commits, so that a commit with a wrong time does not mislead it
// (commit_times.h). Thread safe.

#pragma once

#include "common/base/timestamp.h"
#include "pageserver/tenant/timeline.h"

namespace helium::pageserver {

// Searches the WAL that is readable now. Before a branch's first commit the result is the last commit that the branch
// inherited, which may lie before its start. If that commit is older than the retained history, the result is the
// oldest retained LSN, at which the same transactions are committed.
// Returns kLsnTooOld if the time precedes the retained history, and kUnavailable while Timeline::has_inherited_data()
// is false.
Result<Lsn> lsn_at_time(const Timeline& timeline, Timestamp time);

struct SourcePoint {
  Lsn lsn;
  bool is_complete = false;  // If not, commits that the source made before the time may still arrive.
};
// Searches the WAL up to `end` by the times of the source's commits (source_times.h). Errors: as above, and kInvalid
// if commits before and after the time were applied together.
Result<SourcePoint> lsn_at_source_time(const Timeline& timeline, Timestamp time, Lsn end);

}  // namespace helium::pageserver
