// WalShipper turns PostgreSQL's writes to pg_wal into quorum commits.
//
// PostgreSQL writes WAL in whole 8 kB pages, and rewrites the last page as it fills. The last complete record may
// therefore be followed by a partial record, by zeros, or by the old content of a recycled segment. The shipper reads
// from the last record end up to the end of the write, and ships only complete, CRC-checked records. For each write,
// identified by its sequence number, it remembers the record end that it reached. Once the quorum has committed that
// position, everything that an fdatasync after that write can promise is durable, because PostgreSQL completes all
// records up to its flush target before it writes.
//
// The flush target is not visible from outside PostgreSQL. The shipper knows only the insert position before the write,
// which is not below the target. A record that starts before the insert position has been reserved. If it is invalid,
// it is either partly copied, and then lies after the target, or damaged, and then may lie before the target. The two
// cases look the same in the file, so such a write is called *unclear*, and its sync does not return. The syncing
// process, which holds the WAL write lock, writes the page again from PostgreSQL's buffers
// (compute/vfs/preload/wal.cc), where a partly copied record is completed within microseconds. A record that stays
// unclear is damaged. If no part of the record is in the buffers yet, that process reports the record's start as the
// insert position instead.
//
// Units: LSNs are record ends, and sequence numbers count writes. Ownership: the callbacks must outlive the shipper.
// Errors: ship() fails if WAL that PostgreSQL must have completed cannot be read or parsed, or if a record stays
// unclear for longer than the timeout. Do not call ship() again after an error.
// Threads: one thread calls ship(). Any thread may call the other methods.

#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <filesystem>
#include <functional>
#include <optional>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/wal/local_wal.h"
#include "common/pg/wal/wal_stream.h"

namespace helium::agent {

class WalShipper {
 public:
  struct Written {
    uint64_t seq = 0;  // Number of PostgreSQL's writes to pg_wal so far. It identifies the latest write.
    Lsn written_upto;  // The highest LSN up to which PostgreSQL has written to pg_wal.
    Lsn insert_upto;   // PostgreSQL's WAL insert position, read just before write `seq` or at some later time.
  };
  struct Options {
    std::filesystem::path wal_dir;
    Lsn start;           // The LSN from which WAL is shipped. It must be the end of a record.
    int pg_version = 0;  // The timeline's major version, or 0 if unknown. WAL of another version counts as damaged.
    std::function<void(Lsn start, ByteView)> append;  // Passes WAL to the proposer. May block.
    std::function<Lsn()> commit_lsn;                  // Returns the proposer's commit LSN.
    // Reports that the records of all writes up to `seq` are committed, so that their syncs may return. Must not block.
    std::function<void(uint64_t seq)> publish_flushed;
    // Reports that write `seq` ends in an invalid record, which may be incomplete or damaged, so that the syncing
    // process writes the page again. That write is never reported as flushed. Must not block.
    std::function<void(uint64_t seq)> publish_unclear;
    // How long one record may stay invalid before it counts as damaged. This is long because the process that is
    // copying the record may be suspended.
    std::chrono::milliseconds timeout{30'000};
  };

  explicit WalShipper(Options options);
  WalShipper(const WalShipper&) = delete;
  WalShipper& operator=(const WalShipper&) = delete;

  // Releases the syncs that were waiting for `commit_lsn`. Call it when the proposer's commit LSN advances.
  void on_commit(Lsn commit_lsn);

  // Returns the end of the last record passed to the proposer.
  Lsn shipped_lsn() const { return Lsn(shipped_.load(std::memory_order_acquire)); }

  // Passes the complete records that PostgreSQL has newly written to the proposer. Remembers `written.seq`, in order to
  // call publish_flushed with it once those records are committed.
  Status ship(const Written& written);

 private:
  // Describes what follows the last shipped record, judging only by its length field.
  struct NextRecord {
    enum class Kind { kNotWritten, kNone, kContinues, kComplete };
    Kind kind = Kind::kNotWritten;
    Lsn start;
    Lsn end;  // Set for kContinues and kComplete.
  };
  // Returns the WAL from `from` up to at least `upto`. The bytes are valid until the next call.
  Result<ByteView> read(Lsn from, Lsn upto, Lsn written_upto);
  Result<NextRecord> next_record(Lsn from, Lsn written_upto);
  struct Parsed {
    Lsn end;                     // End of the last complete record.
    std::optional<Error> error;  // Why the next record is invalid. Empty if bytes are only missing.
  };
  Parsed parse(ByteView bytes, Lsn insert_upto);
  // The outcome of one ship_some() call. If it has no error and nothing was shipped, then there was no new WAL or the
  // next record is still being written.
  struct ShipResult {
    bool shipped = false;  // True if records were shipped, so that the caller should continue.
    Lsn record_start;
    std::optional<Error> suspected_damage;
  };
  // Ships complete records that follow shipped_lsn().
  Result<ShipResult> ship_some(const Written& written);
  Result<std::optional<Error>> check_partial_record_header(const NextRecord& record, const Written& written);
  // Reports that a write ends in an invalid record, which may be incomplete or damaged. Fails if the same record has
  // been invalid for too long.
  Status report_unclear(uint64_t seq, ShipResult stop);
  void add_waiting_sync(uint64_t seq, Lsn position);
  void release_syncs(Lsn commit_lsn);

  const Options options_;
  // Only ship() uses the following fields.
  LocalWal wal_;
  pg::WalStreamDecoder decoder_;
  Bytes buffer_;
  Lsn read_from_, read_upto_;  // The range that the current ship() call has read into buffer_.
  struct Unclear {
    Lsn record_start;
    uint64_t rounds = 0;
    std::chrono::steady_clock::time_point since;
  };
  Unclear unclear_;

  std::atomic<uint64_t> shipped_;

  struct Waiting {
    uint64_t seq;
    Lsn position;
  };
  Mutex mutex_;
  // Writes whose records are not committed yet, in ascending order of both sequence number and LSN.
  std::deque<Waiting> waiting_ GUARDED_BY(mutex_);
};

}  // namespace helium::agent
