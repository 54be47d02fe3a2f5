// Compares what the pageserver, the safekeepers and control.db know, to detect state that was restored to an earlier
// time.
//
// The pageserver itself refuses a primary with a different history. These checks run earlier, so that no election
// changes the safekeepers, and they also cover read replicas and new branches. docs/concepts/restored-state.md explains
// the cases for operators. Functions that take a ClusterConfig make blocking requests. All are thread safe.

#pragma once

#include <span>

#include "common/wire/term_history.h"
#include "control/clients/storage_api.h"

namespace helium::clients {

struct HistoryVerdict {
  enum class Kind {
    kUndecided,      // The responses are not those of a majority.
    kConsistent,     // Every election would keep all committed WAL.
    kStaleMajority,  // One safekeeper has all committed WAL, but those in `stale` could win an election without it.
    kConflict,       // The log that an election would choose lacks committed WAL.
  };
  Kind kind = Kind::kUndecided;
  Lsn commit_lsn;               // The highest position that any component knows to be committed.
  Lsn safekeepers_end_lsn;      // The end of the log that an election would choose.
  uint64_t donor_id = 0;        // A safekeeper that has the WAL up to safekeepers_end_lsn.
  std::vector<uint64_t> stale;  // The safekeepers whose WAL ends before commit_lsn.
};
// Decides whether the safekeepers' WAL (`responses`) agrees with what the pageserver knows to be committed. Does no
// I/O. The pageserver must have been queried before the safekeepers, because otherwise ongoing commits could make it
// seem ahead of them.
HistoryVerdict compare_histories(const CombinedTimeline& pageserver, std::span<const SafekeeperTimeline> responses);

// Checks that the next election on the timeline would keep all committed WAL. If a majority of the safekeepers lacks
// WAL that another safekeeper has, it first makes them catch up. Returns kExists with recovery instructions if
// committed WAL would be lost, kUnavailable if too few members respond, or the error of a failed request to the
// pageserver. If the pageserver responds, `latest_term` gets the highest term that it or a safekeeper knows.
Status check_one_history(const state::ClusterConfig& config, const TenantId& tenant,
                         const state::TimelineConfig& timeline, std::optional<uint64_t>* latest_term = nullptr);

// Like resolve_now(), but never returns a position before WAL that the pageserver knows to be committed. Returns the
// errors of resolve_now() and check_one_history().
Result<Lsn> resolve_checked_now(const state::ClusterConfig& config, const TenantId& tenant,
                                const state::TimelineConfig& timeline);

// Returns a message with recovery instructions if the pageserver has the timeline and control.db does not. Otherwise
// returns an empty string.
std::string describe_unregistered_timeline(const state::ClusterConfig& config, const TenantTimelineId& id);

// Returns one message for each timeline that only control.db has, or only a pageserver. Changes nothing, and skips
// pageservers that do not respond.
std::vector<std::string> find_unmatched_timelines(const state::ClusterConfig& config);

// Returns a message with recovery instructions if the timeline's WAL conflicts, or else an empty string. Changes
// nothing.
std::string describe_history_conflict(const state::ClusterConfig& config, const TenantId& tenant,
                                      const state::TimelineConfig& timeline);

}  // namespace helium::clients
