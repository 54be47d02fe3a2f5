#include "pageserver/read/values.h"

#include <algorithm>

#include "common/base/pg_version.h"

namespace helium::pageserver {
namespace {

constexpr uint8_t kHasZeroRanges = 1;
constexpr uint8_t kIsCopy = 2 | 8;
constexpr uint8_t kHasCreatedOrTruncatedLsn = 4;
constexpr Timestamp kPostgresEpoch = std::chrono::sys_days(std::chrono::year(2000) / 1 / 1);
constexpr uint16_t kMetadataVersion = 1;

std::unexpected<Error> malformed(std::string_view value_name) {
  return fail(ErrorCode::kCorrupt, "decode " + std::string(value_name) + ": malformed value");
}

void put(ByteWriter& out, const IngestState& state, int pg_version) {
  out.lsn(state.last_record_start);
  out.lsn(state.last_record_lsn);
  out.blob(pg::encode_checkpoint(state.checkpoint, pg_version));
  out.u32(static_cast<uint32_t>(state.history.size()));
  for (const TermSwitch& entry : state.history) {
    out.u64(entry.term);
    out.lsn(entry.lsn);
  }
}

Result<IngestState> get_ingest_state(ByteReader& in, int pg_version) {
  IngestState state;
  state.last_record_start = in.lsn();
  state.last_record_lsn = in.lsn();
  const ByteView checkpoint = in.blob();
  const uint32_t entries = in.u32();
  for (uint32_t i = 0; i < entries && !in.failed(); ++i) {
    const uint64_t term = in.u64();
    state.history.push_back({term, in.lsn()});
  }
  if (in.failed()) return malformed("ingest state");
  HELIUM_ASSIGN(state.checkpoint, pg::decode_checkpoint(checkpoint, pg_version));
  return state;
}

}  // namespace

Bytes encode(const RelSizeValue& value) {
  ByteWriter out;
  out.u32(value.nblocks);
  out.u8((value.has_zero_ranges ? kHasZeroRanges : 0) | (value.copied_from ? kIsCopy : 0) |
         (value.created_or_truncated_lsn.is_valid() ? kHasCreatedOrTruncatedLsn : 0));
  if (value.copied_from) {
    out.u32(value.copied_from->spcnode);
    out.u32(value.copied_from->dbnode);
    out.lsn(value.copied_from->lsn);
    out.u32(value.copied_from->nblocks);
  }
  if (value.created_or_truncated_lsn.is_valid()) out.lsn(value.created_or_truncated_lsn);
  if (value.copied_from) {
    out.lsn(value.copied_from->copied_lsn);
    out.u32(value.copied_from->copies);
  }
  return out.take();
}

Bytes encode(DbDirValue value) { return value == DbDirValue::kWholeDatabase ? Bytes{} : Bytes{std::byte{1}}; }

bool is_whole_database(ByteView bytes) { return bytes.empty(); }

Result<RelSizeValue> decode_rel_size(ByteView bytes) {
  ByteReader in(bytes);
  RelSizeValue value;
  value.nblocks = in.u32();
  const uint8_t flags = in.u8();
  value.has_zero_ranges = flags & kHasZeroRanges;
  if ((flags & kIsCopy) == kIsCopy) {
    RelSizeValue::CopiedFrom from;
    from.spcnode = in.u32();
    from.dbnode = in.u32();
    from.lsn = in.lsn();
    from.nblocks = in.u32();
    value.copied_from = from;
  }
  if (flags & kHasCreatedOrTruncatedLsn) value.created_or_truncated_lsn = in.lsn();
  const int known_flags = kHasZeroRanges | (value.copied_from ? kIsCopy : 0) |
                          (value.created_or_truncated_lsn.is_valid() ? kHasCreatedOrTruncatedLsn : 0);
  if (value.copied_from) {
    value.copied_from->copied_lsn = in.lsn();
    value.copied_from->copies = in.u32();
  }
  if (!in.done() || (flags & ~known_flags) != 0) return malformed("relation size");
  return value;
}

Bytes encode(const ZeroRangeValue& value) {
  ByteWriter out;
  out.u32(value.end);
  return out.take();
}

Result<ZeroRangeValue> decode_zero_range(ByteView bytes) {
  ByteReader in(bytes);
  ZeroRangeValue value{in.u32()};
  if (!in.done()) return malformed("zero range");
  return value;
}

Bytes encode(const SlruSizeValue& value) {
  ByteWriter out;
  out.u32(value.npages);
  return out.take();
}

Result<SlruSizeValue> decode_slru_size(ByteView bytes) {
  ByteReader in(bytes);
  SlruSizeValue value{in.u32()};
  if (!in.done()) return malformed("SLRU segment size");
  return value;
}

Bytes encode(const ReplOriginValue& value) {
  ByteWriter out;
  out.lsn(value.remote_lsn);
  out.lsn(value.local_lsn);
  return out.take();
}

Result<ReplOriginValue> decode_repl_origin(ByteView bytes) {
  ByteReader in(bytes);
  ReplOriginValue value;
  value.remote_lsn = in.lsn();
  value.local_lsn = in.lsn();
  if (!in.done()) return malformed("replication origin");
  return value;
}

namespace {
constexpr uint32_t kAuxFilePiece = 1u << 31;  // A flag bit in the stored path length.
}  // namespace

Bytes encode(const AuxFileValue& value) {
  ByteWriter out;
  out.lsn(value.local_lsn);
  out.u32(static_cast<uint32_t>(value.path.size()) | (value.file_size != 0 ? kAuxFilePiece : 0));
  out.raw(as_bytes(value.path));
  if (value.file_size != 0) {
    out.u64(value.offset);
    out.u64(value.file_size);
  }
  out.raw(value.content);
  return out.take();
}

Result<AuxFileValue> decode_aux_file(ByteView bytes) {
  ByteReader in(bytes);
  AuxFileValue value;
  value.local_lsn = in.lsn();
  const uint32_t path_size = in.u32();
  value.path = std::string(as_text(in.raw(path_size & ~kAuxFilePiece)));
  const bool piece = (path_size & kAuxFilePiece) != 0;
  if (piece) {
    value.offset = in.u64();
    value.file_size = in.u64();
  }
  const ByteView content = in.raw(in.remaining());
  if (in.failed() || (piece && (value.offset >= value.file_size || content.size() > value.file_size - value.offset)))
    return malformed("auxiliary file");
  value.content.assign(content.begin(), content.end());
  return value;
}

Timestamp from_pg_time(int64_t time) {
  return kPostgresEpoch + std::chrono::microseconds(std::clamp(time, INT64_MIN / 4, INT64_MAX / 4));
}

int64_t to_pg_time(Timestamp time) { return (time - kPostgresEpoch).count(); }

Bytes encode(const WalPosition& value) {
  const auto offset_high = static_cast<uint32_t>(value.next_multi_offset >> 32);  // 0 before PostgreSQL 19
  const bool is_long = offset_high != 0 || value.commit_lsn.is_valid() || value.arrival != 0;
  // Sized up front because this runs for every commit, and a ByteWriter would reallocate three times.
  Bytes out(offset_high != 0 ? 52 : is_long ? 48 : 32);
  store<uint64_t>(&out[0], value.record_start.bytes());
  store<uint64_t>(&out[8], value.next_full_xid);
  store<uint32_t>(&out[16], value.next_multi);
  store<uint32_t>(&out[20], static_cast<uint32_t>(value.next_multi_offset));
  store<int64_t>(&out[24], value.time);
  if (is_long) {
    store<uint64_t>(&out[32], value.commit_lsn.bytes());
    store<int64_t>(&out[40], value.arrival);
  }
  if (offset_high != 0) store<uint32_t>(&out[48], offset_high);
  return out;
}

Result<WalPosition> decode_wal_position(ByteView bytes) {
  ByteReader in(bytes);
  WalPosition value;
  value.record_start = in.lsn();
  value.next_full_xid = in.u64();
  value.next_multi = in.u32();
  value.next_multi_offset = in.u32();
  value.time = static_cast<int64_t>(in.u64());
  if (in.remaining() > 0) {
    value.commit_lsn = in.lsn();
    value.arrival = static_cast<int64_t>(in.u64());
  }
  if (in.remaining() > 0) value.next_multi_offset |= uint64_t{in.u32()} << 32;
  if (!in.done()) return malformed("WAL position");
  return value;
}

Bytes encode(const TimelineMetadata& value) {
  ByteWriter out;
  out.u16(kMetadataVersion);
  out.u16(static_cast<uint16_t>(value.pg_version));
  out.u64(value.system_identifier);
  out.u8(value.state.has_value());
  if (value.state) put(out, *value.state, value.pg_version);
  return out.take();
}

Result<TimelineMetadata> decode_timeline_metadata(ByteView bytes) {
  ByteReader in(bytes);
  if (const uint16_t version = in.u16(); !in.failed() && version != kMetadataVersion)
    return fail(ErrorCode::kUnsupportedVersion, "timeline metadata has format version " + std::to_string(version) +
                                                    ", but this release supports only version " +
                                                    std::to_string(kMetadataVersion));
  TimelineMetadata value;
  value.pg_version = in.u16();
  value.system_identifier = in.u64();
  const uint8_t has_state = in.u8();
  if (in.failed() || has_state > 1 || !is_supported_pg_version(value.pg_version)) return malformed("timeline metadata");
  if (has_state) {
    HELIUM_ASSIGN(value.state, get_ingest_state(in, value.pg_version));
  }
  if (!in.done()) return malformed("timeline metadata");
  return value;
}

}  // namespace helium::pageserver
