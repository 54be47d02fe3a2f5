// WalStorage keeps one timeline's WAL on disk in PostgreSQL's segment format, and tracks the end of the last complete
// record.
//
// Segments are 16 MiB files with PostgreSQL's names. They are created zeroed and never recycled. Bytes after the last
// complete record are the "tail", which is never reported to other processes (rule 3). The files are sparse, so a
// timeline uses little more disk space than its WAL. See preallocate() and prepare_next_segment().
//
// Errors:
// - kNoSpace: nothing was lost. Retry when there is free space.
// - kCorrupt from write(): the bytes are not valid WAL, and the tail is dropped.
// - kCorrupt from open(): synced WAL is damaged. The message names the segment and offset.
// - A failed fsync terminates the process.
//
// run_sync(), prepare_next_segment() and readers may run concurrently in any thread. All other calls must be
// serialized.
// Source: PostgreSQL 15 xlog_internal.h. Format: docs/formats/wal_segment.md.

#pragma once

#include <atomic>
#include <filesystem>
#include <memory>
#include <optional>
#include <span>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/testing/planted_bugs.h"
#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "common/io/disk.h"
#include "common/pg/wal/wal_stream.h"

namespace helium::safekeeper {

// The maximum amount of WAL written between two syncs. Recovery relies on it: valid WAL more than this far after a bad
// record proves that the record had been synced, so it is damaged and not merely torn.
inline constexpr uint64_t kMaxUnsyncedBytes = 4 * 1024 * 1024;

class WalStorage {
 public:
  // Durably creates the first segment of a timeline that starts at `start` (rule 10).
  static Status create(Disk& disk, const std::filesystem::path& dir, Lsn start, uint64_t system_id, int pg_version);

  // Durably creates or replaces a segment that holds `pieces` and zeros elsewhere. Disk space is allocated for the
  // first `preallocate_bytes` bytes, and later zeros are holes.
  static Status create_segment(Disk& disk, const std::filesystem::path& dir, uint64_t segno,
                               std::span<const Disk::Piece> pieces, uint64_t preallocate_bytes = 0);

  struct Recovery {
    Lsn verify_lsn;   // The record end at which reading starts.
    Lsn flushed_lsn;  // WAL up to here is known to be synced.
    // True if WAL is known to end exactly at flushed_lsn, so that recovery need not read it.
    bool is_exact = false;
    int pg_version = 0;  // WAL of another major version is refused. 0 accepts the first version seen.
  };
  // Finds the end of the last complete record, and syncs all WAL up to it.
  static Result<std::unique_ptr<WalStorage>> open(std::shared_ptr<Disk> disk, const std::filesystem::path& dir,
                                                  const Recovery& recovery);

  Lsn end_of_bytes() const { return end_of_bytes_; }  // Position of the next byte to write.
  Lsn record_end() const { return planted(Bug::kPartialRecordCounts) ? end_of_bytes_ : decoder_.record_end_lsn(); }
  uint64_t unsynced_bytes() const { return written_bytes_ - synced_bytes_; }
  // Returns a record end near the start of the current segment, at which recovery may begin.
  Lsn verify_lsn() const { return verify_lsn_; }  // Thread safe.

  // Writes `bytes` at end_of_bytes(). The caller must sync before unsynced_bytes() exceeds kMaxUnsyncedBytes.
  Status write(ByteView bytes);
  // Makes all written bytes durable.
  void sync();

  // Splits sync() into three steps, so that writing can continue during the fsync. begin_sync() captures what to sync,
  // run_sync() syncs it, and finish_sync() records the result. finish_sync() returns the record end that became
  // durable, or nullopt if WAL was truncated meanwhile.
  struct PendingSync {
    std::shared_ptr<OpenFile> segment;  // Null if everything is already synced.
    Lsn record_end;
    uint64_t written = 0;
    uint64_t truncations = 0;
  };
  PendingSync begin_sync() const;
  void run_sync(const PendingSync& pending);
  std::optional<Lsn> finish_sync(const PendingSync& pending);

  // Discards the bytes after the last complete record, in memory only. The disk can stay as it is, because the same
  // bytes will be sent again.
  void drop_tail();
  // Durably zeroes the incomplete record after record_end(), if any. Call it before voting in a later term. If the
  // missing bytes of that record are all zeros, it already looks complete in the zero-filled file. Crash recovery would
  // then find a longer log than the vote reported.
  Status erase_tail();
  // Durably zeroes everything ever written after `to` (rule 4). `to` must be a record end and at most record_end().
  // After an error, record_end() is `to` but old bytes may remain, so retry before writing anything.
  Status truncate(Lsn to);

  // Creates the segment after the current one, if it is missing, with all of its disk space allocated. Writes then
  // cross into it without a delay.
  Status prepare_next_segment();
  // Returns true if the caller should have prepare_next_segment() run in the background, so that small commits need not
  // wait for the new file. That happens once per segment, in its second half, and not during bulk loads.
  bool should_prepare_next_segment();

  const std::filesystem::path& dir() const { return dir_; }

 private:
  WalStorage(std::shared_ptr<Disk> disk, std::filesystem::path dir, Lsn verify_lsn, int pg_version)
      : disk_(std::move(disk)),
        dir_(std::move(dir)),
        pg_version_(pg_version),
        decoder_(verify_lsn, pg_version, pg::LongRecords::kHeaderOnly) {}
  Status recover(const Recovery& recovery);
  Status sync_recovered(Lsn flushed_lsn);
  Status remove_segments_after(uint64_t segno);
  Status zero_after(Lsn to, std::optional<Lsn> dirty_end);
  Status check_no_wal_after(Lsn record_end) const;
  Status open_segment(uint64_t segno);
  void preallocate(uint64_t end);
  bool is_bulk() const;
  Status parse(ByteView bytes);

  const std::shared_ptr<Disk> disk_;
  const std::filesystem::path dir_;
  const int pg_version_;
  pg::WalStreamDecoder decoder_;
  Lsn end_of_bytes_;
  std::atomic<Lsn> verify_lsn_;
  uint64_t written_bytes_ = 0;   // Bytes written since opening.
  uint64_t synced_bytes_ = 0;    // How many of those bytes are synced.
  uint64_t bytes_per_sync_ = 0;  // A moving average, which is used to detect bulk loads.
  uint64_t truncations_ = 0;
  // The segment files hold only zeros from this LSN on, so a truncation need not clear more. It is unknown (nullopt)
  // after recovery.
  std::optional<Lsn> dirty_end_;
  std::shared_ptr<OpenFile> segment_;
  std::optional<uint64_t> segment_number_;
  uint64_t allocated_end_ = 0;  // Offset in segment_ up to which disk space is known to be allocated.

  // Serializes fsyncs, because only one of two concurrent calls would report a failed write.
  Mutex sync_mutex_;

  Mutex create_mutex_;                          // Serializes the creation and removal of segment files.
  std::atomic<uint64_t> requested_segment_{0};  // The segment to prepare next.
  std::atomic<uint64_t> prepared_segment_{0};
};

// Reads WAL from segment files, keeping one file open. It is not thread safe, so each reader needs its own instance.
class WalReader {
 public:
  WalReader(std::shared_ptr<Disk> disk, std::filesystem::path dir) : disk_(std::move(disk)), dir_(std::move(dir)) {}
  // Fills `bytes` with WAL from `start`. Returns kLsnTooOld if a segment is missing, kIo, or kTruncated.
  Status read(Lsn start, MutableByteView bytes);
  // Closes the open file.
  void close();

 private:
  const std::shared_ptr<Disk> disk_;
  const std::filesystem::path dir_;
  std::unique_ptr<OpenFile> segment_;
  std::optional<uint64_t> segment_number_;
};

// Returns the path of a segment file in a timeline's directory.
std::filesystem::path segment_path(const std::filesystem::path& dir, uint64_t segno);
// Returns the start of the segment that contains `lsn`.
Lsn segment_begin(Lsn lsn);

}  // namespace helium::safekeeper
