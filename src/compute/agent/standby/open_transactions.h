// Finds the transactions that are open where a standby's replay begins, when PostgreSQL cannot learn them from the WAL.
//
// A RUNNING_XACTS record omits all subtransactions once one transaction has more than 64, and PostgreSQL then refuses
// queries until that transaction ends. A shutdown checkpoint does not repeat the locks of prepared transactions.
// OpenTransactionScan collects what is missing, and replay_prologue.h passes it to PostgreSQL.
//
// Ownership: plain values. Errors: kCorrupt or kRedo for a malformed record or two-phase state. Threads: pure.
// Source: PostgreSQL 14 to 18 procarray.c (ProcArrayApplyRecoveryInfo), subtrans.c, twophase.c, lock.c.

#pragma once

#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "common/pg/files/control_file.h"
#include "common/pg/wal/wal_record.h"
#include "common/redo/side_effects.h"

namespace helium::agent {

// Compares two transaction ids modulo 2^32, as TransactionIdPrecedes does.
constexpr bool xid_precedes(uint32_t a, uint32_t b) { return static_cast<int32_t>(a - b) < 0; }

struct OpenTransactions {
  // An AccessExclusiveLock on a relation.
  struct Lock {
    uint32_t xid = 0, database = 0, relation = 0;
    friend bool operator==(const Lock&, const Lock&) = default;
  };

  // The next xid at the checkpoint where replay begins. This struct lists only earlier xids, because PostgreSQL learns
  // of the later ones from the WAL that it replays.
  uint32_t next_xid = 0;
  // Maps each open top-level xid to its subtransaction ids, which are sorted numerically, ignoring xid wraparound.
  std::map<uint32_t, std::vector<uint32_t>> subxids;
  std::vector<Lock> locks;

  // Returns kInvalid if the WAL record commits a subtransaction that belongs in `subxids` but is missing there. The
  // standby's PostgreSQL has treated that subtransaction as aborted and may have set hint bits accordingly, so it must
  // not replay the commit.
  Status check_commit(const pg::DecodedRecord& record, int pg_version) const;
};

// Returns a file of the primary's pg_subtrans by its segment number, or no bytes if the file cannot be read.
using SubtransReader = std::function<Bytes(uint32_t segment)>;

class OpenTransactionScan {
 public:
  explicit OpenTransactionScan(int pg_version) : pg_version_(pg_version) {}

  // Collects the transaction ids in one WAL record. Call it for each record from the checkpoint's redo LSN to the LSN
  // at which the standby accepts connections.
  Status observe(const pg::DecodedRecord& record);
  // Adds a prepared transaction and its locks. `state` is the content of its file in pg_twophase.
  Status add_prepared(ByteView state);
  // Returns the transactions that are open at the checkpoint, or nullopt if PostgreSQL can learn all that it needs from
  // the WAL.
  std::optional<OpenTransactions> finish(const pg::Checkpoint& checkpoint, const SubtransReader& read_subtrans) const;

 private:
  const int pg_version_;
  // The RUNNING_XACTS records seen, without the transactions that ended afterwards.
  std::vector<redo::RunningXacts> snapshots_;
  std::map<uint32_t, std::vector<uint32_t>> subxids_;  // Maps a top-level xid to its subtransaction ids, unsorted.
  std::vector<uint32_t> prepared_xids_;
  std::vector<OpenTransactions::Lock> prepared_locks_;
};

}  // namespace helium::agent
