// Compares what the pageserver, the safekeepers and control.db know, to find state that was put back in time.
//
// The pageserver refuses a primary of another history by itself. These checks come earlier, so that no election changes
// the safekeepers, and they also cover read replicas and new branches. For operators: docs/restored_state.md.
// Functions that take a ClusterConfig make blocking requests. All are safe from any thread.

#pragma once

#include <span>

#include "storage_client/storage_api.h"
#include "wire/term_history.h"

namespace helium::storage_client {

// What the pageserver knows about a timeline's WAL.
struct PageserverHistory {
  Lsn last_record_lsn;
  Lsn known_commit_lsn;  // at least last_record_lsn; more if a branch point or the object store proves it
  TermHistory history;
  uint64_t latest_term = 0;
  bool has_ingest_error = false;
};
// Errors: those of the pageserver, such as kNotFound.
Result<PageserverHistory> pageserver_history(const ClusterConfig& config, const TenantTimelineId& id);

struct HistoryVerdict {
  enum class Kind {
    kConsistent,     // or too few safekeepers answered to know
    kStaleMajority,  // one safekeeper has all committed WAL, but `stale` could win an election without it
    kConflict,       // the log that an election would choose lacks committed WAL
  };
  Kind kind = Kind::kConsistent;
  Lsn commit_lsn;               // the highest position that any component knows to be committed
  Lsn safekeepers_end_lsn;      // the end of the log that an election would choose
  uint64_t donor_id = 0;        // a safekeeper that has that log
  std::vector<uint64_t> stale;  // the safekeepers whose WAL ends before commit_lsn
};
// The pure decision. `pageserver` must have been read before `answers`, so that ongoing commits cannot put it ahead.
HistoryVerdict judge_histories(const PageserverHistory& pageserver, std::span<const SafekeeperTimeline> answers);

// Checks that the next election on the timeline keeps all committed WAL, and makes a stale majority catch up first.
// Errors: kExists, with the way out; those of the pageserver.
Status check_one_history(const ClusterConfig& config, const TenantId& tenant, const TimelineConfig& timeline);

// Like resolve_now(), but never returns a position before WAL that the pageserver knows to be committed.
// Errors: those of resolve_now() and check_one_history().
Result<Lsn> resolve_checked_now(const ClusterConfig& config, const TenantId& tenant, const TimelineConfig& timeline);

// Returns a message with the way out if the pageserver has the timeline and control.db does not; otherwise "".
std::string describe_unregistered_timeline(const ClusterConfig& config, const TenantTimelineId& id);

// Returns one message for each timeline that only control.db has, or only a pageserver. Changes nothing, and leaves out
// pageservers that do not answer.
std::vector<std::string> find_unmatched_timelines(const ClusterConfig& config);

// Returns a message with the way out if the timeline's WAL conflicts; otherwise "". Changes nothing.
std::string describe_history_conflict(const ClusterConfig& config, const TenantId& tenant, const TimelineConfig& timeline);

}  // namespace helium::storage_client
