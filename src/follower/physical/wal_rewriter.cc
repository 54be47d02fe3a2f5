#include "follower/physical/wal_rewriter.h"

#include "common/base/crc32c.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_position.h"
#include "common/pg/wal/wal_record.h"
#include "common/redo/side_effects.h"

namespace helium::follower {

// CheckPoint and xl_end_of_recovery both have ThisTimeLineID and PrevTimeLineID after their first eight bytes.
Result<Bytes> WalRewriter::rewrite_timelines(const pg::WalRecordView& view) {
  HELIUM_ASSIGN(const pg::DecodedRecord decoded, pg::decode_record(view.bytes, pg_version_));
  if (decoded.main_data.size() < 16) return fail(ErrorCode::kCorrupt, "a checkpoint record is too short");
  Bytes record(view.bytes.begin(), view.bytes.end());
  for (const size_t offset : {8, 12})
    store<uint32_t>(&record[decoded.main_data.data() - view.bytes.data() + offset], 1);
  store<uint32_t>(&record[20],
                  Crc32c().add(ByteView(record).subspan(pg::kWalRecordHeader)).add(ByteView(record).first(20)).value());
  Lsn at = view.start_lsn;
  for (const std::byte each : record) {
    if (pg::wal_page_offset(at) == 0) at = at + pg::wal_page_header_size(at);
    buffer_.at(at - buffer_lsn_) = static_cast<char>(each);
    at = at + 1;
  }
  return record;
}

Status WalRewriter::feed(ByteView wal, const Visitor& visit) {
  buffer_.append(as_text(wal));
  decoder_.feed(wal);
  while (true) {
    HELIUM_ASSIGN(const std::optional<pg::WalRecordView> view, decoder_.next());
    if (!view) return {};
    if (rmgr_of(view->bytes) == 0 && (is_xlog_record(view->bytes, redo::kXlogCheckpointOnline) ||
                                      is_xlog_record(view->bytes, redo::kXlogCheckpointShutdown) ||
                                      is_xlog_record(view->bytes, redo::kXlogEndOfRecovery))) {
      HELIUM_ASSIGN(const Bytes record, rewrite_timelines(*view));
      HELIUM_TRY(visit({view->start_lsn, view->end_lsn, record}));
    } else {
      HELIUM_TRY(visit(*view));
    }
  }
}

Bytes WalRewriter::take_records() {
  const Lsn end = record_end_lsn();
  const std::byte* const first = as_bytes(buffer_).data();
  Bytes wal(first, first + (end - buffer_lsn_));
  for (Lsn page = buffer_lsn_ + (pg::kWalPageSize - pg::wal_page_offset(buffer_lsn_)) % pg::kWalPageSize; page < end;
       page = page + pg::kWalPageSize) {
    std::byte* const header = &wal[page - buffer_lsn_];
    if (load<uint16_t>(header) == 0) continue;  // The pages after an XLOG_SWITCH have no header.
    store<uint32_t>(header + 4, 1);
    if (pg::wal_segment_offset(page) == 0) store<uint64_t>(header + 24, system_id_);
  }
  buffer_.erase(0, wal.size());
  buffer_lsn_ = end;
  return wal;
}

}  // namespace helium::follower
