// Decides whether a primary and a pageserver have the same history of a timeline.
//
// They always do unless some part of storage was put back to an earlier state (docs/concepts/restored-state.md).
// Pure functions, safe from any thread.

#pragma once

#include <algorithm>

#include "common/wire/term_history.h"

namespace helium::wire {

enum class PrimaryFit {
  kSame,       // the pageserver holds WAL of the primary's term, so this result is final
  kNotYet,     // nothing conflicts, but the pageserver may still ingest WAL that does
  kConflicts,  // the pageserver holds WAL that is not part of the primary's log
};

// The pageserver holds WAL up to `have`, with the history `ours`. `elected` is the end of the history with which the
// primary was elected, and is not empty: its last entry is the primary's term and the position where that term starts.
// A primary that was merely replaced does not conflict, because every later term contains its entry.
inline PrimaryFit fit_primary(std::span<const TermSwitch> ours, Lsn have, std::span<const TermSwitch> elected) {
  const TermSwitch& start = elected.back();
  // The primary is too old to compare, and is fenced anyway.
  if (!ours.empty() && ours.front().term > start.term) return PrimaryFit::kNotYet;
  if (have > start.lsn) return std::ranges::count(ours, start) > 0 ? PrimaryFit::kSame : PrimaryFit::kConflicts;
  const bool agrees = fit_history(ours, have, elected, start.lsn) == HistoryFit::kAgrees;
  return agrees ? PrimaryFit::kNotYet : PrimaryFit::kConflicts;
}

}  // namespace helium::wire
