#include "compute/agent/standby/replay_prologue.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/pg/wal/wal_build.h"
#include "common/pg/wal/wal_position.h"
#include "common/redo/xact_record.h"

namespace helium::agent {
namespace {

constexpr uint8_t kXlogNoopRecord = 0x20;
constexpr size_t kSubxidsPerAssignment = 16384;
constexpr size_t kLongMainDataHeader = 5;

struct PrologueRecord {
  pg::Rmgr rmgr;
  uint8_t info;
  Bytes main_data;
};

std::vector<PrologueRecord> records_of(const OpenTransactions& open, uint32_t oldest_xid) {
  constexpr uint32_t kFirstNormalXid = 3;
  std::vector<PrologueRecord> records;
  ByteWriter running;
  running.u32(static_cast<uint32_t>(open.subxids.size()));
  running.u32(0);  // subxcnt
  running.u32(0);  // subxid_overflow
  running.u32(open.next_xid);
  running.u32(oldest_xid);
  running.u32(open.next_xid > kFirstNormalXid ? open.next_xid - 1 : UINT32_MAX);  // latestCompletedXid
  for (const auto& [top, subxids] : open.subxids) running.u32(top);
  records.push_back({pg::Rmgr::kStandby, redo::kStandbyRunningXacts, running.take()});

  for (const auto& [top, subxids] : open.subxids) {
    for (size_t first = 0; first < subxids.size(); first += kSubxidsPerAssignment) {
      const size_t count = std::min(kSubxidsPerAssignment, subxids.size() - first);
      ByteWriter assignment;
      assignment.u32(top);
      assignment.u32(static_cast<uint32_t>(count));
      for (size_t i = first; i < first + count; ++i) assignment.u32(subxids[i]);
      records.push_back({pg::Rmgr::kXact, redo::kXactAssignment, assignment.take()});
    }
  }

  ByteWriter locks;
  locks.u32(static_cast<uint32_t>(open.locks.size()));
  for (const OpenTransactions::Lock& lock : open.locks) {
    for (const uint32_t field : {lock.xid, lock.database, lock.relation}) locks.u32(field);
  }
  records.push_back({pg::Rmgr::kStandby, redo::kStandbyLock, locks.take()});
  return records;
}

// Counts the bytes in [from, to) that are not page headers.
uint64_t record_bytes_between(Lsn from, Lsn to) {
  uint64_t bytes = to - from;
  for (Lsn page(from.bytes() - pg::wal_page_offset(from)); page < to; page = page + pg::kWalPageSize) {
    if (page >= from) bytes -= pg::wal_page_header_size(page);
  }
  return bytes;
}

void set_previous_record(Bytes& record, Lsn previous) {
  constexpr size_t kPrevAt = 8, kCrcAt = pg::kWalRecordHeader - sizeof(uint32_t);
  store(&record[kPrevAt], previous.bytes());
  const ByteView view(record);
  store(&record[kCrcAt], Crc32c().add(view.subspan(pg::kWalRecordHeader)).add(view.first(kCrcAt)).value());
}

}  // namespace

Result<ReplayPrologue> build_replay_prologue(const OpenTransactions& open, pg::Checkpoint checkpoint,
                                             Bytes first_record, uint64_t system_identifier, int pg_version) {
  uint32_t oldest_xid = open.next_xid;
  for (const auto& [top, subxids] : open.subxids) {
    if (xid_precedes(top, oldest_xid)) oldest_xid = top;
  }
  const std::vector<PrologueRecord> records = records_of(open, oldest_xid);

  // Overestimate the bytes that the records need, including record and page headers. At least one page must remain for
  // the NOOP padding that fills the gap up to the real WAL.
  uint64_t size = 0;
  for (const PrologueRecord& record : records) size += record.main_data.size() + 64;
  size += size / 128 + 2 * pg::kWalPageSize;
  const Lsn real_start = pg::as_record_end(checkpoint.redo);
  if (real_start.bytes() < size + pg::kWalPageSize) {
    return fail(ErrorCode::kInvalid, "the open transactions do not fit into the WAL before the last checkpoint");
  }
  ReplayPrologue prologue;
  prologue.start_lsn = Lsn((real_start.bytes() - size) / pg::kWalPageSize * pg::kWalPageSize);
  checkpoint.redo = pg::wal_record_start_after(prologue.start_lsn);
  if (checkpoint.oldest_active_xid == 0) checkpoint.oldest_active_xid = oldest_xid;
  prologue.checkpoint = {checkpoint.redo, checkpoint};

  Lsn previous, end = prologue.start_lsn;
  const auto append = [&](const Bytes& record) {
    previous = pg::wal_record_start_after(end);
    const Bytes laid_out = pg::lay_out_record(end, record, system_identifier, pg_version, &end);
    prologue.wal.insert(prologue.wal.end(), laid_out.begin(), laid_out.end());
  };
  const auto append_new = [&](pg::Rmgr rmgr, uint8_t info, const Bytes& main_data) {
    append(pg::build_record(static_cast<uint8_t>(rmgr), info, 0, previous, main_data));
  };
  append_new(pg::Rmgr::kXlog, redo::kXlogCheckpointOnline, pg::encode_checkpoint(checkpoint, pg_version));
  for (const PrologueRecord& record : records) append_new(record.rmgr, record.info, record.main_data);
  CHECK(end + pg::kWalPageSize <= real_start);
  const uint64_t padding = record_bytes_between(end, real_start) - pg::kWalRecordHeader - kLongMainDataHeader;
  append_new(pg::Rmgr::kXlog, kXlogNoopRecord, Bytes(padding));
  CHECK(end == real_start);
  set_previous_record(first_record, previous);
  append(first_record);
  return prologue;
}

}  // namespace helium::agent
