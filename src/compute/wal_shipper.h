// WalShipper: turns PostgreSQL's writes to pg_wal into quorum commits.
//
// PostgreSQL writes WAL in whole 8 kB pages and rewrites the last one with more in it, so behind the last complete
// record there may be half a record, zeros, or what a recycled segment held before. The shipper reads from the last
// record end up to what was written, ships whole CRC-checked records only, and remembers for each write (its sequence
// number) the record end that it reached. When the quorum has committed that position, everything that a fdatasync
// behind that write may promise is safe: PostgreSQL completes all records up to its flush target before it writes.
//
// The flush target itself is not to be seen from outside. What is known is PostgreSQL's insert position before the write,
// which is not below it: a record that starts in front of that position has its place, and may be half copied (then it lies
// behind the target), or damaged (then it may lie in front of it). Both look alike in the file, so such a write is *unclear*,
// and its sync does not return: the process in it, which holds the lock of all WAL writes, writes the page again out of
// PostgreSQL's buffers (vfs/preload/wal.cc), with that record complete within microseconds. What stays unclear is damage.
// (If nothing of the record is in the buffers yet, that process names its start as the insert position instead.)
//
// Unit: LSNs are record ends; sequence numbers count writes. Ownership: callbacks must outlive it.
// Errors: WAL that cannot be read or parsed although PostgreSQL must have completed it, or that stays unclear
// for `patience`, fails ship(), which is not to be called again.
// Threads: ship() from one, the rest from any.

#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <filesystem>
#include <functional>
#include <mutex>
#include <optional>

#include "base/bytes.h"
#include "base/lsn.h"
#include "base/result.h"
#include "compute/local_wal.h"
#include "pg/wal_stream.h"

namespace helium::compute {

class WalShipper {
 public:
  struct Written {
    uint64_t seq = 0;    // writes so far
    Lsn written_upto;    // end of the highest one
    Lsn insert_upto;     // PostgreSQL's insert position before it, or later
  };
  struct Options {
    std::filesystem::path wal_folder;
    Lsn start;                                          // record end: WAL behind it is to be shipped
    int pg_version = 0;                                 // of the timeline: other WAL is damage; 0: not known
    std::function<void(Lsn start, ByteView)> append;    // to the proposer; may wait for room
    std::function<Lsn()> commit_lsn;                    // of the proposer
    std::function<void(uint64_t seq)> publish_flushed;  // quick
    std::function<void(uint64_t seq)> publish_unclear;  // quick; this write is never published as flushed
    std::chrono::milliseconds patience{30'000};         // with one record unclear: its writer may have been stopped
  };

  explicit WalShipper(Options options);
  WalShipper(const WalShipper&) = delete;
  WalShipper& operator=(const WalShipper&) = delete;

  // The proposer's commit_lsn advanced: releases the syncs that waited for it.
  void on_commit(Lsn commit_lsn);

  // The end of the last record handed to the proposer.
  Lsn shipped_lsn() const { return Lsn(shipped_.load(std::memory_order_acquire)); }

  // One round: ships what `written` makes complete and remembers its sequence number.
  Status ship(const Written& written);

 private:
  // What stands behind the last record that was shipped, as far as its length says.
  struct NextRecord {
    enum class Kind { kNotWritten, kNone, kRunsOn, kWhole };
    Kind kind = Kind::kNotWritten;
    Lsn start;
    Lsn end;               // kRunsOn, kWhole
  };
  // From `from` on, at least up to `upto`. Valid until the next call.
  Result<ByteView> read(Lsn from, Lsn upto, Lsn written_upto);
  Result<NextRecord> next_record(Lsn from, Lsn written_upto);
  struct Parsed {
    Lsn end;                     // of the last whole record
    std::optional<Error> error;  // why the one behind it is none; nothing if bytes are missing
  };
  Parsed parse(ByteView bytes, Lsn insert_upto);
  // Why no more could be shipped. Without a doubt: nothing was there to ship, or what is there is still being written.
  struct Stop {
    bool shipped = false;  // it was not a stop at all
    Lsn record_start;
    std::optional<Error> doubt;
  };
  // Ships what is whole behind shipped_lsn().
  Result<Stop> ship_some(const Written& written);
  Result<std::optional<Error>> doubt_header(const NextRecord& record, const Written& written);
  // An unclear write: fails when that record has been unclear for too long.
  Status wait_for_clarity(uint64_t seq, Stop stop);
  void remember(uint64_t seq, Lsn position);
  void release(Lsn commit_lsn);

  const Options options_;
  // Confined to ship().
  LocalWal wal_;
  pg::WalStreamDecoder decoder_;
  Bytes buffer_;
  Lsn read_from_, read_upto_;  // what this round has read into it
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
  std::mutex mutex_;
  std::deque<Waiting> waiting_;  // guarded by mutex_; ascending in both
};

}  // namespace helium::compute
