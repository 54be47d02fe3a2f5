#include "common/pg/wal/wal_build.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_page.h"

namespace helium::pg {
namespace {

constexpr uint32_t kPgTimeline = 1;  // Computes are never promoted, so PostgreSQL's timeline id stays 1.
constexpr uint8_t kCheckpointShutdown = 0x00;
constexpr uint8_t kBuiltOrigin = 253;     // XLR_BLOCK_ID_ORIGIN
constexpr uint8_t kBuiltDataLong = 254;   // XLR_BLOCK_ID_DATA_LONG
constexpr uint8_t kBuiltDataShort = 255;  // XLR_BLOCK_ID_DATA_SHORT

struct Magic {
  int pg_version;
  uint16_t magic;
};
constexpr Magic kMagics[] = {{14, 0xD10D}, {15, 0xD110}, {16, 0xD113}, {17, 0xD116}, {18, 0xD118}, {19, 0xD122}};

}  // namespace

int pg_version_of_wal_magic(uint16_t magic) {
  for (const Magic& known : kMagics)
    if (known.magic == magic) return known.pg_version;
  return 0;
}

uint16_t wal_page_magic(int pg_version) {
  const auto* known = std::ranges::find(kMagics, pg_version, &Magic::pg_version);
  CHECK(known != std::end(kMagics));
  return known->magic;
}

Bytes encode_wal_page_header(const WalPageHeader& header) {
  const bool at_segment_start = wal_segment_offset(header.page_lsn) == 0;
  CHECK(wal_page_offset(header.page_lsn) == 0);
  ByteWriter out;
  out.u16(wal_page_magic(header.pg_version));
  out.u16((header.remaining_len > 0 ? kXlpFirstIsContrecord : 0) | (at_segment_start ? kXlpLongHeader : 0));
  out.u32(kPgTimeline);
  out.lsn(header.page_lsn);
  out.u32(header.remaining_len);
  out.zeros(4);
  if (at_segment_start) {
    out.u64(header.system_identifier);
    out.u32(kWalSegmentSize);
    out.u32(kWalPageSize);
  }
  CHECK(out.size() == wal_page_header_size(header.page_lsn));
  return out.take();
}

namespace {

void begin_record(ByteWriter& out, uint8_t rmgr, uint8_t info, uint32_t xid, Lsn prev) {
  out.u32(0);  // xl_tot_len, set by finish_record()
  out.u32(xid);
  out.lsn(prev);
  out.u8(info);
  out.u8(rmgr);
  out.u16(0);
  out.u32(0);  // xl_crc, set by finish_record()
}

void write_main_data_header(ByteWriter& out, size_t size) {
  if (size > UINT8_MAX) {
    out.u8(kBuiltDataLong);
    out.u32(static_cast<uint32_t>(size));
  } else if (size > 0) {
    out.u8(kBuiltDataShort);
    out.u8(static_cast<uint8_t>(size));
  }
}

Bytes finish_record(ByteWriter& out) {
  out.patch_u32(0, static_cast<uint32_t>(out.size()));
  // The checksum covers everything after the header, and then the header up to the checksum field.
  constexpr size_t kCrcAt = kWalRecordHeader - sizeof(uint32_t);
  const ByteView record = out.view();
  out.patch_u32(kCrcAt, Crc32c().add(record.subspan(kWalRecordHeader)).add(record.first(kCrcAt)).value());
  return out.take();
}

}  // namespace

Bytes build_record(uint8_t rmgr, uint8_t info, uint32_t xid, Lsn prev, ByteView main_data, uint16_t origin_id) {
  ByteWriter out;
  begin_record(out, rmgr, info, xid, prev);
  if (origin_id != 0) {
    out.u8(kBuiltOrigin);
    out.u16(origin_id);
  }
  write_main_data_header(out, main_data.size());
  out.raw(main_data);
  return finish_record(out);
}

Bytes build_sequence_record(const RelTag& sequence, ByteView tuple, Lsn prev) {
  // BKPBLOCK_WILL_INIT. The same byte holds the fork number, which is 0 for the main fork.
  constexpr uint8_t kWillInit = 0x40;
  constexpr size_t kLocatorSize = 12;  // The size of PostgreSQL's RelFileLocator in bytes.
  const auto locator = [&](ByteWriter& out) {
    out.u32(sequence.spcnode);
    out.u32(sequence.dbnode);
    out.u32(sequence.relnode);
  };
  ByteWriter out;
  begin_record(out, static_cast<uint8_t>(Rmgr::kSeq), 0, 0, prev);
  out.u8(0);  // The id of the block reference.
  out.u8(kWillInit);
  out.u16(0);  // The length of the block data.
  locator(out);
  out.u32(0);  // The block number within the relation.
  write_main_data_header(out, kLocatorSize + tuple.size());
  locator(out);
  out.raw(tuple);
  return finish_record(out);
}

Bytes lay_out_record(Lsn at, ByteView record, uint64_t system_identifier, int pg_version, Lsn* end) {
  CHECK(at.bytes() % 8 == 0);
  ByteWriter out;
  const auto position = [&] { return at + out.size(); };
  size_t done = 0;
  while (done < record.size()) {
    if (wal_page_offset(position()) == 0) {
      const uint32_t remaining = done == 0 ? 0 : static_cast<uint32_t>(record.size() - done);
      out.raw(encode_wal_page_header({position(), system_identifier, remaining, pg_version}));
    }
    const size_t free_bytes = kWalPageSize - wal_page_offset(position());
    const size_t part = std::min(free_bytes, record.size() - done);
    out.raw(record.subspan(done, part));
    done += part;
  }
  out.zeros((8 - position().bytes() % 8) % 8);
  *end = position();
  return out.take();
}

SyntheticCheckpoint build_shutdown_checkpoint(Lsn x, Lsn prev_record_start, Checkpoint checkpoint,
                                              uint64_t system_identifier, int pg_version) {
  SyntheticCheckpoint result;
  result.record_start = wal_record_start_after(x);
  checkpoint.redo = result.record_start;  // A shutdown checkpoint leaves nothing to replay.
  checkpoint.this_tli = kPgTimeline;
  checkpoint.prev_tli = kPgTimeline;
  checkpoint.oldest_active_xid = 0;  // Only online checkpoints set this.
  result.checkpoint = checkpoint;
  const Bytes record = build_record(static_cast<uint8_t>(Rmgr::kXlog), kCheckpointShutdown, 0, prev_record_start,
                                    encode_checkpoint(checkpoint, pg_version));
  result.wal = lay_out_record(x, record, system_identifier, pg_version, &result.end_lsn);
  return result;
}

std::vector<WalPiece> build_sparse_pieces(Lsn x, ByteView wal, uint64_t system_identifier, int pg_version) {
  std::vector<WalPiece> pieces;
  const Lsn segment_start = wal_segment_start(wal_segment_number(x));
  // The WAL page that contains LSN `x` gets a header that declares the bytes before `x` to be the rest of a record from
  // an earlier page. A reader that starts at that page therefore skips to `x`.
  const Lsn page_start(x.bytes() - wal_page_offset(x));
  if (segment_start != page_start) {
    pieces.push_back({segment_start, encode_wal_page_header({segment_start, system_identifier, 0, pg_version})});
  }
  // If x is the start of a page, `wal` contains the page header. If `wal` is empty and x is the start of a segment, the
  // header is written anyway, so that readers can identify the segment.
  if (page_start != x || (page_start == segment_start && wal.empty())) {
    const uint32_t header_size = wal_page_header_size(page_start);
    const uint32_t in_page = wal_page_offset(x);
    CHECK(in_page == 0 || in_page >= header_size);
    const uint32_t remaining = in_page == 0 ? 0 : in_page - header_size;
    pieces.push_back({page_start, encode_wal_page_header({page_start, system_identifier, remaining, pg_version})});
  }
  // Split `wal` at segment boundaries.
  for (Lsn at = x; !wal.empty();) {
    const size_t part = std::min<size_t>(kWalSegmentSize - wal_segment_offset(at), wal.size());
    pieces.push_back({at, Bytes(wal.begin(), wal.begin() + static_cast<ptrdiff_t>(part))});
    wal = wal.subspan(part);
    at = at + part;
  }
  return pieces;
}

std::vector<Bytes> build_sparse_segments(Lsn x, ByteView wal, uint64_t system_identifier, int pg_version) {
  std::vector<Bytes> segments;
  const uint64_t first = wal_segment_number(x);
  for (const WalPiece& piece : build_sparse_pieces(x, wal, system_identifier, pg_version)) {
    const uint64_t index = wal_segment_number(piece.lsn) - first;
    while (segments.size() <= index) segments.emplace_back(kWalSegmentSize);
    std::copy(piece.bytes.begin(), piece.bytes.end(), segments[index].begin() + wal_segment_offset(piece.lsn));
  }
  return segments;
}

}  // namespace helium::pg
