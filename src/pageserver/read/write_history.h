// Computes how much WAL a timeline committed over time, from a function that translates a time into an LSN. The
// functions are pure.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium::pageserver {

// Returns the end of the last commit at or before a time in Unix milliseconds, or kLsnTooOld (see lsn_at_time.h).
using LsnAtMillis = std::function<Result<Lsn>(int64_t)>;

// Returns the first millisecond for which `lsn_at` succeeds, or `now_ms` if there is none before it.
Result<int64_t> first_retained_millis(const LsnAtMillis& lsn_at, int64_t now_ms);

struct WriteBucket {
  int64_t start_ms = 0;
  std::optional<Lsn> end_lsn;  // The last commit at the end of the bucket. Absent before the retained history.
  uint64_t wal_bytes = 0;
};

struct HistoryRange {
  int64_t from_ms, to_ms;
  int64_t retained_from_ms;  // The result of first_retained_millis().
  size_t buckets;            // At least 1.
};

// Divides the range into buckets of equal length. A period without commits costs no calls of `lsn_at`.
Result<std::vector<WriteBucket>> write_history(const LsnAtMillis& lsn_at, const HistoryRange& range);

}  // namespace helium::pageserver
