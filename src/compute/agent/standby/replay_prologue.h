// Builds the WAL that a standby replays before the timeline's own WAL, to learn the open transactions.
//
// This WAL, the prologue, replaces the real WAL just before the redo LSN, which the standby never reads:
//
//   CHECKPOINT_ONLINE   a copy of the real checkpoint, whose redo position is this record
//   RUNNING_XACTS       the open top-level transactions, marked as complete
//   ASSIGNMENT ...      their subtransactions, which PostgreSQL enters into pg_subtrans
//   STANDBY LOCK        the locks of prepared transactions
//   NOOP                padding up to the redo position
//   the first real record, changed only in xl_prev and its checksum
//
// Only this standby's PostgreSQL sees the prologue. The reasons are in docs/decisions/0022-sleep-and-restarts.md.
// Ownership: plain values. Errors: kInvalid if the prologue does not fit before the redo position. Threads: pure.
// Source: PostgreSQL 14 to 18 standbydefs.h, xact.h (xl_xact_assignment), xlogrecord.h.

#pragma once

#include "compute/agent/standby/open_transactions.h"
#include "compute/agent/standby/recovery_files.h"

namespace helium::agent {

struct ReplayPrologue {
  Lsn start_lsn;  // the start of a WAL page
  Bytes wal;      // the bytes from there on, with page headers
  RecoveryStart::Checkpoint checkpoint;

  Lsn end_lsn() const { return start_lsn + wal.size(); }
};

// Builds the WAL that reports the transactions in `open` to a standby. `first_record` is the whole record at
// checkpoint.redo, without page headers.
Result<ReplayPrologue> build_replay_prologue(const OpenTransactions& open, pg::Checkpoint checkpoint,
                                             Bytes first_record, uint64_t system_identifier, int pg_version);

}  // namespace helium::agent
