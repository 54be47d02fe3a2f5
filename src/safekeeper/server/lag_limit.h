// Decides when a safekeeper accepts a timeline's WAL only slowly. A hostile compute ignores backpressure, and could
// otherwise fill the disk. The functions are pure.

#pragma once

#include <algorithm>
#include "safekeeper/timeline/timeline_state.h"
#include "common/pg/constants.h"

namespace helium::safekeeper {

// Returns how much of the WAL before `end` is not durable at a pageserver.
inline uint64_t lag_bytes(const TimelineView& view, Lsn end) {
  const Lsn first = std::max(view.start_lsn, view.local_start_lsn);
  const Lsn from = view.remote_consistent_lsn.is_valid() ? view.remote_consistent_lsn : first;
  return std::max(end, from) - from;
}

// Returns the lag from which a timeline is slowed. `tenant_lag` is the sum for the tenant's timelines, each of which
// counts at most `limit`. One or two lagging timelines therefore do not affect the others by themselves.
inline uint64_t allowed_lag_bytes(uint64_t limit, uint64_t tenant_lag) {
  return tenant_lag / 3 >= limit ? std::min<uint64_t>(limit, pg::kWalSegmentSize) : limit;
}

}  // namespace helium::safekeeper
