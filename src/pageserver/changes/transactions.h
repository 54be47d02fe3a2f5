// Reads the outcome of transactions from the versions of pg_xact. Thread safe.
//
// A full xid has its epoch in the upper 32 bits. Source: clog.c of PostgreSQL 14 to 19.

#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "common/base/timestamp.h"
#include "pageserver/changes/history_search.h"

namespace helium::pageserver {

// A tuple has only 32 bits of its xid. Up to this distance from the fork, they show whether it was written later.
inline constexpr uint64_t kMaxXidsAfterFork = uint64_t{1} << 30;

// A late transaction was open or prepared at the fork of two states, and is committed in only one of them. Its commit
// changes which rows are visible without changing a heap page. Subtransactions count separately.
struct LateTransactions {
  uint64_t count = 0;
  uint64_t oldest_full_xid = 0;  // valid if count is not 0
};

// `fork` is the last position that both states share. Neither state may be 2^31 or more xids ahead of it.
//
// A page of pg_xact that one state has truncated is ignored. Before truncating it, that state's vacuum froze or removed
// every tuple that refers to those xids, so their heap pages have changed anyway.
// Errors: kTimeout after the deadline, and those of reading.
Result<LateTransactions> find_late_transactions(const TimelineState& a, const TimelineState& b,
                                                const PositionVersion& fork, Clock::time_point deadline);

// Returns the last position before `last` at which the transaction had written nothing, if one is retained.
Result<std::optional<Lsn>> last_lsn_before(const TimelineState& last, uint64_t full_xid);

struct TransactionOutcome {
  enum class Kind {
    kCommitted,
    kAborted,
    kInProgress,  // It is open or prepared, or it ended in a crash.
    kTooOld,      // It ended before the retained history begins, or pg_xact no longer has it.
    kUnknown,     // The xid is not assigned yet.
  };
  Kind kind = Kind::kUnknown;
  uint64_t full_xid = 0;

  // The rest is set only for kCommitted. A subtransaction has the commit of its top-level transaction.
  TimelineState commit;  // The end of the commit record, on the timeline that wrote it.
  Lsn before_lsn;        // The last position of that timeline before the commit at which a compute can start.
  Timestamp commit_time;
};

// Finds a transaction in the history of `state`. An xid below 2^32 means the most recent one with these 32 bits. A
// tuple that was frozen in an earlier epoch keeps its xmin, so that xmin can name an unrelated, later transaction.
Result<TransactionOutcome> find_transaction(const TimelineState& state, uint64_t xid);

}  // namespace helium::pageserver
