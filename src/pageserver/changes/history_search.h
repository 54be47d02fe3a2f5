// Searches in the history of a state, which is a timeline and an LSN. That history consists of the timeline's own WAL
// up to the LSN, and the WAL that it inherited from its ancestors. All functions are thread safe.

#pragma once

#include <functional>
#include <optional>

#include "pageserver/tenant/timeline.h"

namespace helium::pageserver {

struct TimelineState {
  const Timeline* timeline = nullptr;  // The caller keeps it alive, and with it its ancestors.
  Lsn lsn;
};

// Returns the last state of the ancestor that `state` includes. Its timeline is null if there is no ancestor.
TimelineState inherited_state(const TimelineState& state);

// Errors: kUnavailable while an ancestor lags, and kLsnInFuture if the LSN is not ingested.
Status check_readable(const TimelineState& state);

// Returns the fork: the last state that both histories have. Its timeline is the one that wrote the WAL at its LSN.
// Returns nothing if the timelines have different roots, which is also the case after one of them was promoted.
std::optional<TimelineState> find_fork(const TimelineState& a, const TimelineState& b);

struct PositionVersion {
  Lsn lsn;
  WalPosition value;
};
// Returns the last WalPosition that is stored at or before the state.
Result<PositionVersion> last_position(const TimelineState& state);

// Two states of one timeline, of which only the second satisfies a condition.
struct HistoryBoundary {
  TimelineState before;
  // The first state that satisfies the condition, which is one byte after `before`. It is absent if that part of the
  // history has expired. `before` is then the timeline's branch point.
  std::optional<Lsn> first_lsn;
};

// Finds where a condition becomes true, by a binary search. The condition must be true at `state`, and must never turn
// from true to false in its history. Returns nothing if it is already true in the oldest retained state.
Result<std::optional<HistoryBoundary>> find_boundary(
    TimelineState state, const std::function<Result<bool>(const TimelineState&)>& condition);

}  // namespace helium::pageserver
