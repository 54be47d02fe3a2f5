// Asks the pageserver where in a state's history a transaction has committed. Blocks. Thread safe.
#pragma once

#include <string>

#include "control/features/jobs/states.h"

namespace helium::jobs {

struct Transaction {
  uint64_t xid = 0;    // With its epoch, as pg_current_xact_id() returns it.
  std::string status;  // "committed", "aborted", "in_progress", "too_old" or "unknown".
  // The following are set only for "committed". The states have no lease.
  State after{};               // The first state that shows the transaction.
  State before{};              // The last state that does not.
  std::string committed_at{};  // RFC 3339

  bool is_committed() const { return status == "committed"; }
};

// `xid` has 32 bits, as in the column xmin, or 64. A subtransaction has the commit of its top-level transaction.
Result<Transaction> find_transaction(const state::Cluster& cluster, const State& state, uint64_t xid);

}  // namespace helium::jobs
