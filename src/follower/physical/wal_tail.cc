#include "follower/physical/wal_tail.h"

#include "common/pg/constants.h"
#include "common/pg/wal/wal_position.h"
#include "follower/physical/wal_rewriter.h"

namespace helium::follower {
namespace {

// Returns where the first record begins in WAL that starts with a page, or the end of that WAL.
Lsn first_record_in(Lsn from, ByteView wal) {
  for (size_t offset = 0; offset < wal.size(); offset += pg::kWalPageSize) {
    const uint64_t record =
        pg::wal_page_header_size(from + offset) + (uint64_t{load<uint32_t>(&wal[offset + 16])} + 7) / 8 * 8;
    if (load<uint16_t>(&wal[offset]) != 0 && record < pg::kWalPageSize)
      return from + std::min<uint64_t>(offset + record, wal.size());
  }
  return from + wal.size();
}

}  // namespace

Result<WalTail> read_wal_tail(Lsn timeline_start, Lsn end, int pg_version, const ReadWal& read) {
  constexpr uint64_t kTailBytes = 32 << 10;
  WalTail tail;
  for (uint64_t window = pg::kWalPageSize;; window *= 8) {
    const Lsn from = std::max(timeline_start,
                              Lsn((end.bytes() - std::min(window, end.bytes())) / pg::kWalPageSize * pg::kWalPageSize));
    const Result<Bytes> wal = read(from, end);
    if (!wal) return wal.error().code == ErrorCode::kLsnTooOld ? Result<WalTail>(tail) : fail(wal.error());
    const Lsn first = from == timeline_start ? from : first_record_in(from, *wal);
    pg::WalStreamDecoder decoder(first, pg_version);
    decoder.feed(ByteView(*wal).subspan(first - from));
    tail.clear();
    uint64_t bytes = 0;
    // If the window begins inside an XLOG_SWITCH record, the decoder fails at the zeros after it, and the window grows.
    for (auto record = decoder.next(); record && *record; record = decoder.next()) {
      tail.push_back({(*record)->start_lsn, crc_of((*record)->bytes)});
      bytes += (*record)->bytes.size();
    }
    while (tail.size() > kTailBytes / pg::kWalRecordHeader) tail.pop_front();
    if (decoder.record_end_lsn() == end &&
        (bytes >= kTailBytes || from == timeline_start || (window > pg::kWalSegmentSize && !tail.empty())))
      return tail;
    if (from == timeline_start || window > uint64_t{1} << 30)
      return fail(ErrorCode::kCorrupt, "could not decode the end of the branch's WAL");
  }
}

}  // namespace helium::follower
