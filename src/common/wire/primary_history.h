// Decides whether a primary and a pageserver have the same history of a timeline.
//
// They always do unless some part of storage was put back to an earlier state (docs/concepts/restored-state.md).
// Pure functions, safe from any thread.

#pragma once

#include <algorithm>

#include "common/wire/term_history.h"

namespace helium::wire {

enum class PrimaryHistoryMatch {
  kSame,       // The pageserver has WAL of the primary's term, so the histories match and need no further check.
  kNotYet,     // Nothing conflicts so far, but the pageserver may still ingest WAL that does.
  kConflicts,  // The pageserver holds WAL that is not part of the primary's log.
};

// Compares the pageserver's term history with the primary's. The pageserver holds WAL up to `pageserver_lsn`, with the
// history `pageserver_history`. `elected` is the end of the history with which the primary was elected, and is not
// empty: its last entry is the primary's term and the position where that term starts. A primary that was merely
// replaced does not conflict, because the history of every later term contains the entry of the primary's term.
inline PrimaryHistoryMatch compare_primary_history(std::span<const TermSwitch> pageserver_history, Lsn pageserver_lsn,
                                                   std::span<const TermSwitch> elected) {
  const TermSwitch& start = elected.back();
  // The pageserver's history begins after the primary's term, so the two cannot be compared. Reporting no conflict is
  // safe: a later term exists, so the primary will be fenced anyway.
  if (!pageserver_history.empty() && pageserver_history.front().term > start.term) return PrimaryHistoryMatch::kNotYet;
  if (pageserver_lsn > start.lsn)
    return std::ranges::count(pageserver_history, start) > 0 ? PrimaryHistoryMatch::kSame
                                                             : PrimaryHistoryMatch::kConflicts;
  const bool agrees =
      compare_histories(pageserver_history, pageserver_lsn, elected, start.lsn) == HistoryMatch::kAgrees;
  return agrees ? PrimaryHistoryMatch::kNotYet : PrimaryHistoryMatch::kConflicts;
}

}  // namespace helium::wire
