#include "safekeeper/wal/wal_storage.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "common/base/threads/mutex.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_build.h"
#include "safekeeper/wal/wal_archive.h"
#include "safekeeper/wal/wal_check.h"

namespace helium::safekeeper {
namespace {

constexpr uint32_t kPgTimeline = 1;
constexpr size_t kChunk = 1024 * 1024;
constexpr uint64_t kMinPreallocateBytes = 64 * 1024;  // Minimum allocation step.
// At this much WAL per sync, zero-filling ahead costs more than it saves, because each byte is written twice.
constexpr uint64_t kBulkBytesPerSync = 128 * 1024;
// During a bulk load, only this many of the newest segments stay in the page cache, for streaming and uploading.
// Keeping more would evict other data that is still needed.
constexpr uint64_t kSegmentsInMemory = 4;
// WAL writes leave this much disk space free, because voting and removing old WAL must first write a new control file.
constexpr uint64_t kReservedFreeBytes = pg::kWalSegmentSize;

const Bytes& zero_chunk() {
  static const Bytes zeros(kChunk);
  return zeros;
}

// Returns the offset after the last non-zero byte in [from, end) of the file, or `from` if all bytes are zero.
Result<uint64_t> last_nonzero(const OpenFile& file, uint64_t from, uint64_t end) {
  end = std::clamp(file.data_end(), from, end);
  Bytes chunk(std::min<uint64_t>(kChunk, end - from));
  for (uint64_t hi = end; hi > from;) {
    const uint64_t lo = std::max<uint64_t>(from, hi > kChunk ? hi - kChunk : 0);
    const MutableByteView part(chunk.data(), hi - lo);
    HELIUM_TRY(file.read_at(lo, part));
    if (std::memcmp(part.data(), zero_chunk().data(), part.size()) != 0) {
      size_t i = part.size();
      while (part[i - 1] == std::byte{0}) --i;
      return lo + i;
    }
    hi = lo;
  }
  return from;
}

}  // namespace

std::filesystem::path segment_path(const std::filesystem::path& dir, uint64_t segno) {
  return dir / pg::wal_segment_name(kPgTimeline, segno);
}

Lsn segment_begin(Lsn lsn) { return pg::wal_segment_start(pg::wal_segment_number(lsn)); }

Status WalStorage::create(Disk& disk, const std::filesystem::path& dir, Lsn start, uint64_t system_id, int pg_version) {
  const std::vector<pg::WalPiece> headers = pg::build_sparse_pieces(start, {}, system_id, pg_version);
  std::vector<Disk::Piece> pieces;
  for (const pg::WalPiece& header : headers) pieces.push_back({pg::wal_segment_offset(header.lsn), header.bytes});
  return create_segment(disk, dir, pg::wal_segment_number(start), pieces);
}

// Writes and syncs a temporary file, then renames it.
Status WalStorage::create_segment(Disk& disk, const std::filesystem::path& dir, uint64_t segno,
                                  std::span<const Disk::Piece> pieces, uint64_t preallocate_bytes) {
  const std::filesystem::path path = segment_path(dir, segno);
  std::filesystem::path temporary = path;
  temporary += ".tmp";
  if (Status filled = disk.create_filled(temporary, pieces, pg::kWalSegmentSize, preallocate_bytes); !filled) {
    return fail(std::move(filled).error().context(fmt::format("create WAL segment '{}'", path.string())));
  }
  HELIUM_TRY(disk.rename(temporary, path));
  return disk.sync_dir(dir);
}

Result<std::unique_ptr<WalStorage>> WalStorage::open(std::shared_ptr<Disk> disk, const std::filesystem::path& dir,
                                                     const Recovery& recovery) {
  std::unique_ptr<WalStorage> storage(new WalStorage(std::move(disk), dir, recovery.verify_lsn, recovery.pg_version));
  if (recovery.is_exact) {
    storage->decoder_ = pg::WalStreamDecoder(recovery.flushed_lsn, recovery.pg_version, pg::LongRecords::kHeaderOnly);
    storage->end_of_bytes_ = recovery.flushed_lsn;
    storage->verify_lsn_ = recovery.verify_lsn;
  } else {
    HELIUM_TRY(storage->recover(recovery));
  }
  HELIUM_TRY(storage->sync_recovered(recovery.flushed_lsn));
  return storage;
}

Status WalStorage::recover(const Recovery& recovery) {
  verify_lsn_ = recovery.verify_lsn;
  Bytes chunk(kChunk);
  std::string stop_reason = "end of file";
  for (bool more = true; more;) {
    const Lsn at = decoder_.fed_lsn();
    const auto file = disk_->open_file(segment_path(dir_, pg::wal_segment_number(at)), Disk::Access::kRead);
    if (!file) {
      if (file.error().code != ErrorCode::kNotFound) return fail(file.error());
      if (at == recovery.verify_lsn && pg::wal_segment_offset(at) != 0) {
        return fail(ErrorCode::kCorrupt,
                    fmt::format("damaged WAL in '{}': {} is missing", dir_.string(), format_wal_location(at)));
      }
      break;
    }
    const uint32_t offset = pg::wal_segment_offset(at);
    const MutableByteView part(chunk.data(), std::min<uint64_t>(kChunk, pg::kWalSegmentSize - offset));
    if (Status status = (*file)->read_at(offset, part); !status) {
      return fail(ErrorCode::kCorrupt, fmt::format("damaged WAL in '{}': {}: {}", dir_.string(),
                                                   format_wal_location(at), status.error().message));
    }
    decoder_.feed(part);
    while (true) {
      const auto record = decoder_.next();
      if (!record) {
        stop_reason = record.error().message;
        more = false;
        break;
      }
      if (!*record) break;
      const Lsn end = (*record)->end_lsn;
      if (pg::wal_segment_number(end) > pg::wal_segment_number(verify_lsn())) verify_lsn_ = end;
    }
  }
  decoder_.rewind();
  end_of_bytes_ = decoder_.record_end_lsn();
  if (end_of_bytes_ < recovery.flushed_lsn && !planted(Bug::kDamageTakenForTornWrite)) {
    return fail(ErrorCode::kCorrupt,
                fmt::format("damaged WAL in '{}': {}: no valid record at {}, though WAL was synced "
                            "up to {} ({})",
                            dir_.string(), format_wal_location(end_of_bytes_), to_string(end_of_bytes_),
                            to_string(recovery.flushed_lsn), stop_reason));
  }
  return check_no_wal_after(end_of_bytes_);
}

// Syncs what recovery found, because it is reported as flushed from now on. A killed process may have left WAL and
// directory entries in the page cache only.
Status WalStorage::sync_recovered(Lsn flushed_lsn) {
  if (planted(Bug::kRecoveryNotSynced)) return {};
  if (end_of_bytes_ > flushed_lsn) {
    const uint64_t last = pg::wal_segment_number(Lsn(end_of_bytes_.bytes() - 1));
    for (uint64_t segno = pg::wal_segment_number(flushed_lsn); segno <= last; ++segno) {
      HELIUM_ASSIGN(const auto segment, disk_->open_file(segment_path(dir_, segno), Disk::Access::kReadWrite));
      segment->sync();
    }
  }
  return disk_->sync_dir(dir_);
}

Status WalStorage::check_no_wal_after(Lsn record_end) const {
  WalReader reader(disk_, dir_);
  const auto later_wal =
      find_wal_after(record_end, [&](Lsn at, MutableByteView bytes) { return reader.read(at, bytes); });
  if (!later_wal) return {};
  return fail(ErrorCode::kCorrupt,
              fmt::format("damaged WAL in '{}': {}: no valid record at {}, though there is WAL at {}", dir_.string(),
                          format_wal_location(record_end), to_string(record_end), to_string(*later_wal)));
}

Status WalStorage::open_segment(uint64_t segno) {
  if (segment_number_ == segno) return {};
  if (segment_number_) sync();  // Sync the previous segment.
  segment_number_.reset();
  if (is_bulk() && segno > kSegmentsInMemory)
    disk_->drop_from_page_cache(segment_path(dir_, segno - kSegmentsInMemory));
  const std::filesystem::path path = segment_path(dir_, segno);
  auto file = disk_->open_file(path, Disk::Access::kReadWrite);
  if (!file && file.error().code == ErrorCode::kNotFound) {
    const MutexLock lock(create_mutex_);
    if (!disk_->exists(path)) HELIUM_TRY(create_segment(*disk_, dir_, segno, {}, kMinPreallocateBytes));
    file = disk_->open_file(path, Disk::Access::kReadWrite);
  }
  if (!file) return fail(std::move(file).error());
  segment_ = std::move(*file);
  segment_number_ = segno;
  allocated_end_ = prepared_segment_ == segno ? pg::kWalSegmentSize : 0;
  return {};
}

Status WalStorage::write(ByteView bytes) {
  while (!bytes.empty()) {
    const uint64_t segno = pg::wal_segment_number(end_of_bytes_);
    const uint32_t offset = pg::wal_segment_offset(end_of_bytes_);
    const ByteView part = bytes.first(std::min<uint64_t>(bytes.size(), pg::kWalSegmentSize - offset));
    const uint64_t allocated_end = segment_number_ == segno     ? allocated_end_
                                   : prepared_segment_ == segno ? pg::kWalSegmentSize
                                                                : 0;
    if (offset + part.size() > allocated_end && disk_->free_bytes(dir_) < kReservedFreeBytes) {
      const std::string location = format_wal_location(end_of_bytes_);
      drop_tail();
      return fail(ErrorCode::kNoSpace,
                  fmt::format("write WAL at {}: the disk of '{}' is full: less than {} MB are free", location,
                              dir_.string(), kReservedFreeBytes >> 20));
    }
    if (Status opened = open_segment(segno); !opened) {
      drop_tail();
      return opened;
    }
    if (Status written = segment_->write_at(offset, part); !written) {
      const std::string location = format_wal_location(end_of_bytes_);
      // The failed write may have stored some of the bytes, so a later truncation must clear them.
      if (dirty_end_) dirty_end_ = std::max(*dirty_end_, end_of_bytes_ + part.size());
      drop_tail();
      return fail(std::move(written).error().context(fmt::format("write WAL at {}", location)));
    }
    preallocate(offset + part.size());
    written_bytes_ += part.size();
    end_of_bytes_ = end_of_bytes_ + part.size();
    if (dirty_end_) dirty_end_ = std::max(*dirty_end_, end_of_bytes_);
    HELIUM_TRY(parse(part));
    bytes = bytes.subspan(part.size());
  }
  return {};
}

// Allocates disk space ahead of the WAL by writing zeros after `end`, where there is no complete record to overwrite. A
// sync of newly allocated blocks must also write the file's block map, so blocks are allocated in steps. The steps grow
// with the amount of WAL written.
void WalStorage::preallocate(uint64_t end) {
  if (end <= allocated_end_) return;
  const uint64_t step = is_bulk() ? 0 : std::clamp<uint64_t>(written_bytes_, kMinPreallocateBytes, kChunk);
  allocated_end_ = std::min<uint64_t>(pg::kWalSegmentSize, end + step);
  // Write the zeros in small chunks. The kernel caches each write as one unit (a folio), and large units slow down
  // later small writes and syncs. Errors are ignored, because on a full disk the WAL write itself will fail here.
  for (uint64_t at = end; at < allocated_end_; at += kMinPreallocateBytes) {
    if (!segment_->write_at(at, ByteView(zero_chunk()).first(std::min(kMinPreallocateBytes, allocated_end_ - at))))
      return;
  }
}

bool WalStorage::is_bulk() const { return bytes_per_sync_ >= kBulkBytesPerSync; }

Status WalStorage::parse(ByteView bytes) {
  decoder_.feed(bytes);
  while (true) {
    const auto record = decoder_.next();
    if (!record) {
      drop_tail();
      return fail(ErrorCode::kCorrupt, fmt::format("the proposer sent invalid WAL: {}", record.error().message));
    }
    if (!*record) return {};
    const Lsn end = (*record)->end_lsn;
    if (pg::wal_segment_number(end) > pg::wal_segment_number(verify_lsn())) verify_lsn_ = end;
  }
}

void WalStorage::sync() {
  const PendingSync pending = begin_sync();
  run_sync(pending);
  finish_sync(pending);
}

WalStorage::PendingSync WalStorage::begin_sync() const {
  return {.segment = unsynced_bytes() > 0 ? segment_ : nullptr,
          .record_end = record_end(),
          .written = written_bytes_,
          .truncations = truncations_};
}

void WalStorage::run_sync(const PendingSync& pending) {
  if (!pending.segment || planted(Bug::kAckBeforeFsync)) return;
  const MutexLock lock(sync_mutex_);
  pending.segment->sync();
}

std::optional<Lsn> WalStorage::finish_sync(const PendingSync& pending) {
  if (pending.written > synced_bytes_) bytes_per_sync_ = (7 * bytes_per_sync_ + pending.written - synced_bytes_) / 8;
  synced_bytes_ = std::max(synced_bytes_, pending.written);
  if (pending.truncations != truncations_) return std::nullopt;
  return pending.record_end;
}

void WalStorage::drop_tail() {
  decoder_.rewind();
  end_of_bytes_ = decoder_.record_end_lsn();
}

Status WalStorage::truncate(Lsn to) {
  CHECK(to <= record_end());
  sync();
  ++truncations_;
  const std::optional<Lsn> dirty_end = dirty_end_;
  if (to < record_end()) {
    decoder_ = pg::WalStreamDecoder(to, pg_version_, pg::LongRecords::kHeaderOnly);
    verify_lsn_ = std::min(verify_lsn(), to);
  }
  drop_tail();
  dirty_end_.reset();  // If a step below fails, the state is unknown and the next attempt scans the file.
  HELIUM_TRY(remove_segments_after(pg::wal_segment_number(to)));
  HELIUM_TRY(zero_after(to, dirty_end));
  dirty_end_ = to;
  return {};
}

Status WalStorage::erase_tail() {
  if (dirty_end_ == record_end()) return {};
  return truncate(record_end());
}

// Durably removes all segments after `segno`, before anything can be appended again. It lists the directory, because an
// earlier attempt may have left a gap in the numbers.
Status WalStorage::remove_segments_after(uint64_t segno) {
  const MutexLock lock(create_mutex_);
  HELIUM_ASSIGN(const auto files, disk_->list_dir(dir_));
  bool removed = false;
  for (const Disk::Entry& file : files) {
    const auto file_segno = parse_segment_name(file.name);
    if (!file_segno || *file_segno <= segno) continue;
    HELIUM_TRY(disk_->remove_file(dir_ / file.name));
    removed = true;
  }
  if (removed) HELIUM_TRY(disk_->sync_dir(dir_));
  prepared_segment_ = 0;
  requested_segment_ = 0;
  return {};
}

// Zeroes the WAL after `to` in its segment, working backwards from the end and syncing often. After a power failure,
// the segment then holds intact old WAL, followed by a short partly zeroed range, followed by zeros. Recovery treats a
// range that short as a torn write and not as damage.
Status WalStorage::zero_after(Lsn to, std::optional<Lsn> dirty_end) {
  const uint64_t segno = pg::wal_segment_number(to);
  if (!disk_->exists(segment_path(dir_, segno))) return {};
  HELIUM_TRY(open_segment(segno));
  const uint64_t from = pg::wal_segment_offset(to);
  uint64_t end = pg::kWalSegmentSize;
  if (dirty_end && *dirty_end < pg::wal_segment_start(segno + 1)) {
    end = std::max<uint64_t>(from, *dirty_end < to ? 0 : pg::wal_segment_offset(*dirty_end));
  } else {
    // Sync before scanning. Zeros written by a killed process may not be on disk yet, and some file systems have
    // reported unsynced data as a hole.
    const MutexLock lock(sync_mutex_);
    segment_->sync();
    HELIUM_ASSIGN(end, last_nonzero(*segment_, from, pg::kWalSegmentSize));
  }
  if (planted(Bug::kNoTruncation)) return {};
  while (from < end) {
    const uint64_t part = std::min<uint64_t>(kChunk, end - from);
    end -= part;
    HELIUM_TRY(segment_->write_at(end, ByteView(zero_chunk()).first(part)));
    const MutexLock lock(sync_mutex_);
    segment_->sync();
  }
  return {};
}

bool WalStorage::should_prepare_next_segment() {
  if (is_bulk() || std::min<uint64_t>(pg::wal_segment_offset(end_of_bytes_), written_bytes_) < pg::kWalSegmentSize / 2)
    return false;
  const uint64_t next = pg::wal_segment_number(end_of_bytes_) + 1;
  return requested_segment_.exchange(next) != next;
}

Status WalStorage::prepare_next_segment() {
  const uint64_t next = requested_segment_;
  if (next == 0 || prepared_segment_ == next) return {};
  const MutexLock lock(create_mutex_);
  if (requested_segment_ != next) return {};
  const bool exists = disk_->exists(segment_path(dir_, next));
  // If there is no space for the whole segment, it is created when WAL reaches it.
  if (!exists && disk_->free_bytes(dir_) < kReservedFreeBytes + pg::kWalSegmentSize) return {};
  if (!exists) HELIUM_TRY(create_segment(*disk_, dir_, next, {}, pg::kWalSegmentSize));
  prepared_segment_ = next;
  return {};
}

void WalReader::close() {
  segment_.reset();
  segment_number_.reset();
}

Status WalReader::read(Lsn start, MutableByteView bytes) {
  while (!bytes.empty()) {
    const uint64_t segno = pg::wal_segment_number(start);
    if (segment_number_ != segno) {
      segment_number_.reset();
      auto file = disk_->open_file(segment_path(dir_, segno), Disk::Access::kRead);
      if (!file) {
        Error error = std::move(file).error();
        if (error.code == ErrorCode::kNotFound) error.code = ErrorCode::kLsnTooOld;
        return fail(std::move(error));
      }
      segment_ = std::move(*file);
      segment_number_ = segno;
    }
    const uint32_t offset = pg::wal_segment_offset(start);
    const MutableByteView part = bytes.first(std::min<uint64_t>(bytes.size(), pg::kWalSegmentSize - offset));
    HELIUM_TRY(segment_->read_at(offset, part));
    start = start + part.size();
    bytes = bytes.subspan(part.size());
  }
  return {};
}

}  // namespace helium::safekeeper
