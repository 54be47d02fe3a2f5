#include "pageserver/changes/history_search.h"

#include <algorithm>

#include "common/pg/wal/wal_position.h"
#include "pageserver/format.h"

namespace helium::pageserver {

TimelineState inherited_state(const TimelineState& state) {
  return {state.timeline->ancestor().get(), std::min(state.lsn, state.timeline->start_lsn())};
}

Status check_readable(const TimelineState& state) {
  const Timeline& timeline = *state.timeline;
  if (!timeline.has_inherited_data()) return fail(timeline.ancestor_lag_error());
  if (const Lsn end = timeline.readable_lsn(); pg::as_record_end(state.lsn) > end) {
    return fail(ErrorCode::kLsnInFuture, fmt::format("LSN {} is beyond the end of timeline {}, which ends at {}",
                                                     state.lsn, timeline.id().timeline, end));
  }
  return {};
}

std::optional<TimelineState> find_fork(const TimelineState& a, const TimelineState& b) {
  for (TimelineState in_a = a; in_a.timeline != nullptr; in_a = inherited_state(in_a)) {
    for (TimelineState in_b = b; in_b.timeline != nullptr; in_b = inherited_state(in_b)) {
      if (in_a.timeline != in_b.timeline) continue;
      TimelineState fork{in_a.timeline, std::min(in_a.lsn, in_b.lsn)};
      while (fork.timeline->ancestor() && fork.lsn <= fork.timeline->start_lsn()) fork = inherited_state(fork);
      return fork;
    }
  }
  return std::nullopt;
}

Result<PositionVersion> last_position(const TimelineState& state) {
  HELIUM_ASSIGN(const auto stored, state.timeline->store()->reader().get_latest(layer::Key::wal_position(), state.lsn));
  if (!stored) {
    return fail(ErrorCode::kLsnTooOld,
                fmt::format("LSN {} is before the start of timeline {}", state.lsn, state.timeline->id().timeline));
  }
  HELIUM_ASSIGN(const WalPosition value, decode_wal_position(stored->bytes));
  return PositionVersion{stored->lsn, value};
}

Result<std::optional<HistoryBoundary>> find_boundary(
    TimelineState state, const std::function<Result<bool>(const TimelineState&)>& condition) {
  // A branch point is always retained, so these reads find the timeline that has the boundary.
  while (state.timeline->ancestor()) {
    HELIUM_ASSIGN(const bool is_inherited, condition(inherited_state(state)));
    if (!is_inherited) break;
    state = inherited_state(state);
  }
  const Timeline* const timeline = state.timeline;
  Lsn low = std::min(timeline->oldest_lsn(), state.lsn), high = state.lsn;
  HELIUM_ASSIGN(const bool has_expired, condition({timeline, low}));
  if (has_expired) {
    if (!timeline->ancestor()) return std::nullopt;
    return HistoryBoundary{.before = {timeline, timeline->start_lsn()}};
  }
  while (high - low > 1) {
    const Lsn middle = low + (high - low) / 2;
    HELIUM_ASSIGN(const bool is_true, condition({timeline, middle}));
    (is_true ? high : low) = middle;
  }
  return HistoryBoundary{.before = {timeline, low}, .first_lsn = high};
}

}  // namespace helium::pageserver
