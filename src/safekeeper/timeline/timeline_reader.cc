#include "safekeeper/timeline/timeline_reader.h"

#include <algorithm>

#include "common/object_store/stored_segment.h"
#include "common/pg/constants.h"

namespace helium::safekeeper {
namespace {

// A read from the object store ends at a multiple of this size, so that no frame is decompressed twice.
constexpr uint64_t kReadAheadBytes = 4 * kFrameWalBytes;

}  // namespace

TimelineReader::TimelineReader(Timeline& timeline)
    : timeline_(timeline),
      local_reader_(timeline.environment().disk, timeline.dir()),
      epoch_(timeline.wal().files_epoch()) {}

void TimelineReader::release_buffers() {
  local_reader_.close();
  read_ahead_ = Bytes();
}

Status TimelineReader::read(Lsn start, MutableByteView bytes) {
  // After an eviction and restore, reopen the files. The old ones lack the WAL written since the eviction.
  if (const uint64_t epoch = timeline_.wal().files_epoch(); epoch != epoch_) {
    local_reader_.close();
    epoch_ = epoch;
  }
  while (!bytes.empty()) {
    const uint64_t segment_bytes_left = pg::kWalSegmentSize - pg::wal_segment_offset(start);
    const MutableByteView part = bytes.first(std::min<uint64_t>(bytes.size(), segment_bytes_left));
    HELIUM_TRY(read_in_segment(start, part));
    start = start + part.size();
    bytes = bytes.subspan(part.size());
  }
  return {};
}

Status TimelineReader::read_local(Lsn start, MutableByteView bytes) {
  if (timeline_.wal().is_local(start)) return local_reader_.read(start, bytes);
  return fail(ErrorCode::kLsnTooOld, "WAL at " + to_string(start) + " is no longer on this safekeeper's disk");
}

Status TimelineReader::read_in_segment(Lsn start, MutableByteView bytes) {
  Status status = read_local(start, bytes);
  if (status || status.error().code != ErrorCode::kLsnTooOld) return status;
  const Lsn segment_end = pg::wal_segment_start(pg::wal_segment_number(start) + 1);
  if (segment_end <= timeline_.retention_inputs().backup_lsn) return read_from_store(start, bytes);
  // The segment is neither on the local disk nor among the finished segments in the object store, so the timeline may
  // be evicted. Restore it, and try both places again, since the segment may be uploaded and removed meanwhile.
  HELIUM_TRY(timeline_.wal().ensure_open());
  status = read_local(start, bytes);
  if (status || status.error().code != ErrorCode::kLsnTooOld) return status;
  if (segment_end <= timeline_.retention_inputs().backup_lsn) return read_from_store(start, bytes);
  return status;
}

Status TimelineReader::read_from_store(Lsn start, MutableByteView bytes) {
  const WalArchive* archive = timeline_.archive();
  if (archive == nullptr) {
    return fail(ErrorCode::kLsnTooOld,
                "the requested WAL is only in the object store, but the safekeeper runs without --object-store");
  }
  while (!bytes.empty()) {
    if (start < read_ahead_start_ || start >= read_ahead_start_ + read_ahead_.size()) {
      read_ahead_.clear();  // Leaves the buffer empty if the read fails.
      Bytes piece(kReadAheadBytes - start.bytes() % kReadAheadBytes);
      HELIUM_TRY(archive->read(start, piece));
      read_ahead_ = std::move(piece);
      read_ahead_start_ = start;
    }
    const uint64_t offset = start - read_ahead_start_;
    const size_t size = std::min<uint64_t>(bytes.size(), read_ahead_.size() - offset);
    std::copy_n(read_ahead_.begin() + static_cast<ptrdiff_t>(offset), size, bytes.begin());
    start = start + size;
    bytes = bytes.subspan(size);
  }
  return {};
}

}  // namespace helium::safekeeper
