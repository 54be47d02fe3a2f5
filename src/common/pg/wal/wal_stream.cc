#include "common/pg/wal/wal_stream.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_build.h"
#include "common/pg/wal/wal_page.h"
#include "common/pg/wal/long_record.h"

namespace helium::pg {
namespace {

constexpr uint32_t kRecordLengthMax = 0x3FFFFFFF;  // MaxAllocSize. PostgreSQL also rejects longer records.
constexpr size_t kInfoAt = 16;                     // The offset of xl_info in the record header.
constexpr size_t kRmgrAt = 17;                     // The offset of xl_rmid.
constexpr size_t kCrcAt = 20;                      // The offset of xl_crc, the last field of the record header.
constexpr uint8_t kXlogSwitch = 0x40;
constexpr size_t kMaxRetainedCapacity = 1 << 20;  // A record buffer larger than this is freed after use.

constexpr Lsn align8(Lsn lsn) { return Lsn((lsn.bytes() + 7) & ~uint64_t{7}); }

bool is_switch(ByteView record) {
  return load<uint8_t>(record.data() + kRmgrAt) == static_cast<uint8_t>(Rmgr::kXlog) &&
         (load<uint8_t>(record.data() + kInfoAt) & 0xF0) == kXlogSwitch;
}

bool has_valid_checksum(ByteView record) {
  return Crc32c().add(record.subspan(kWalRecordHeader)).add(record.first(kCrcAt)).value() ==
         load<uint32_t>(record.data() + kCrcAt);
}

}  // namespace

// The decoder's state. `cursor` moves over the bytes passed to feed(). Between records it is at an aligned record end.
// Within a record, `record` holds the bytes collected so far. A record that is on a single page and was fed in one
// piece is returned without copying.
struct WalStreamDecoder::Impl {
  Impl(Lsn start, int pg_version, LongRecords long_records)
      : long_records(long_records),
        cursor(start),
        record_end(start),
        magic(pg_version == 0 ? 0 : wal_page_magic(pg_version)) {}

  const LongRecords long_records;
  Lsn cursor;         // The next byte to consume.
  ByteView unread;    // The bytes from `cursor` on, in the caller's buffer or in `unread_copy`.
  Bytes unread_copy;  // A copy of the bytes that were unread when next() needed more input.

  Lsn record_end;                  // The end of the last record returned.
  Lsn last_start;                  // The start of the last record returned.
  uint64_t system_identifier = 0;  // Taken from the first long page header. Later ones must match.
  // The xlp_magic that every page must have. It is that of the PostgreSQL version passed to the constructor. If none
  // was passed, it is 0 until it is taken from the first page header.
  uint16_t magic;

  // The record that is being assembled.
  bool in_record = false;
  Lsn record_start;
  uint32_t total_len = 0;  // 0 until the record's first four bytes have been read.
  bool header_checked = false;
  Bytes record;
  uint32_t consumed_len = 0;  // The bytes of the record that were consumed. It exceeds record.size() if `cut` is set.
  bool is_long = false;
  struct Cut {
    Bytes header;     // The original one.
    Crc32c checksum;  // Of the consumed bytes after the header.
  };
  std::optional<Cut> cut;  // Set if the rest of a long record is not collected.
  std::optional<Error> error;

  ByteView rest() const { return unread; }
  void consume(size_t size) {
    unread = unread.subspan(size);
    cursor = cursor + size;
  }
  // Copies the unread bytes, so that the caller can release its buffer.
  void copy_unread() {
    if (unread.empty() || unread.data() + unread.size() == unread_copy.data() + unread_copy.size()) return;
    unread_copy.assign(unread.begin(), unread.end());
    unread = unread_copy;
  }
  void drop_record() {
    in_record = false;
    header_checked = false;
    total_len = consumed_len = 0;
    is_long = false;
    cut.reset();
    record.clear();
    if (record.capacity() > kMaxRetainedCapacity) record.shrink_to_fit();
  }
  std::unexpected<Error> corrupt(std::string text) {
    error = Error{ErrorCode::kCorrupt, std::move(text)};
    return std::unexpected(*error);
  }

  void feed(ByteView bytes) {
    if (unread.empty()) {
      unread = bytes;
      return;
    }
    Bytes combined(unread.begin(), unread.end());
    combined.insert(combined.end(), bytes.begin(), bytes.end());
    unread_copy = std::move(combined);
    unread = unread_copy;
  }
  void rewind() {
    unread = {};
    cursor = record_end;
    drop_record();
    error.reset();
  }

  Result<std::optional<WalRecordView>> next();
  Result<bool> read_page_header();
  Result<bool> collect_record_bytes();
  void cut_if_long();
  std::optional<ByteView> complete_record_at_cursor() const;
  ByteView next_fast_path();
  Status check_record_header(ByteView bytes);
  Result<std::optional<WalRecordView>> finish(ByteView bytes);
};

// Checks and consumes the page header if the cursor is at the start of a page. Returns false if more bytes are needed,
// and true otherwise.
Result<bool> WalStreamDecoder::Impl::read_page_header() {
  if (wal_page_offset(cursor) != 0) return true;
  const bool segment_start = wal_segment_offset(cursor) == 0;
  const uint32_t size = wal_page_header_size(cursor);
  if (rest().size() < size) return false;

  const std::byte* header = rest().data();
  const auto page_magic = load<uint16_t>(header);
  const auto info = load<uint16_t>(header + 2);
  const auto page_lsn = load<uint64_t>(header + 8);
  const auto remaining = load<uint32_t>(header + 16);
  const int page_version = pg_version_of_wal_magic(page_magic);
  if (page_version == 0) {
    return corrupt(fmt::format("WAL page at {} has invalid magic number {:04X}", to_string(cursor), page_magic));
  }
  if (magic != 0 && page_magic != magic) {
    return corrupt(fmt::format("WAL page at {} is from PostgreSQL {}, expected PostgreSQL {} (magic number {:04X})",
                               to_string(cursor), page_version, pg_version_of_wal_magic(magic), page_magic));
  }
  if ((info & ~xlp_all_flags(page_version)) != 0 || segment_start != ((info & kXlpLongHeader) != 0)) {
    return corrupt(fmt::format("WAL page at {} has invalid flags {:04X}", to_string(cursor), info));
  }
  if (Lsn(page_lsn) != cursor) {
    return corrupt(
        fmt::format("WAL page at {} has unexpected page address {}", to_string(cursor), to_string(Lsn(page_lsn))));
  }
  if (segment_start) {
    const auto system_id = load<uint64_t>(header + 24);
    if (load<uint32_t>(header + 32) != kWalSegmentSize || load<uint32_t>(header + 36) != kWalPageSize) {
      return corrupt(fmt::format("WAL page at {} declares an unsupported segment or page size", to_string(cursor)));
    }
    if (system_identifier != 0 && system_id != system_identifier) {
      return corrupt(fmt::format("WAL page at {} has system identifier {}, expected {}", to_string(cursor), system_id,
                                 system_identifier));
    }
    system_identifier = system_id;
  }
  const bool continues = (info & kXlpFirstIsContrecord) != 0;
  if (in_record && (info & xlp_first_is_overwrite_contrecord(page_version)) != 0) {
    // Discard the incomplete record. PostgreSQL crashed before it wrote the rest, and resumed writing on this page.
    drop_record();
  }
  if (in_record) {
    const uint64_t missing = total_len - consumed_len;
    if (!continues || remaining != missing) {
      return corrupt(fmt::format("WAL page at {} has a continuation of {} bytes, but the record at {} needs {} more",
                                 to_string(cursor), continues ? remaining : 0, to_string(record_start), missing));
    }
  } else if (continues) {
    return corrupt(fmt::format("WAL page at {} starts with an unexpected record continuation", to_string(cursor)));
  }
  magic = page_magic;
  consume(size);
  return true;
}

void WalStreamDecoder::Impl::cut_if_long() {
  const bool is_header_enough = long_records == LongRecords::kHeaderOnly;
  if (total_len <= kLongRecordBytes || is_long ||
      consumed_len < (is_header_enough ? kWalRecordHeader : kLongRecordBytes))
    return;
  is_long = true;
  if (long_records == LongRecords::kWhole) return;
  Bytes header(record.data(), record.data() + kWalRecordHeader);
  std::optional<Bytes> shorter =
      is_header_enough ? header
                       : shorten_record(ByteView(record).first(kLongRecordBytes), pg_version_of_wal_magic(magic));
  if (!shorter) return;
  cut = Cut{std::move(header), Crc32c().add(ByteView(record).subspan(kWalRecordHeader))};
  record = std::move(*shorter);
}

// Appends the record's bytes on the current page to `record`. Returns true if the record is complete.
Result<bool> WalStreamDecoder::Impl::collect_record_bytes() {
  while (true) {
    const uint32_t left_on_page = kWalPageSize - wal_page_offset(cursor);
    const size_t known_len = total_len != 0 ? total_len : sizeof(uint32_t);
    const size_t take = std::min<size_t>({left_on_page, known_len - consumed_len, rest().size()});
    if (cut)
      cut->checksum.add(rest().first(take));
    else
      record.insert(record.end(), rest().begin(), rest().begin() + static_cast<ptrdiff_t>(take));
    consume(take);
    consumed_len += static_cast<uint32_t>(take);
    if (total_len == 0 && record.size() == sizeof(uint32_t)) {
      total_len = load<uint32_t>(record.data());
      if (total_len < kWalRecordHeader || total_len > kRecordLengthMax) {
        return corrupt(fmt::format("WAL record at {} has invalid length {}", to_string(record_start), total_len));
      }
      continue;
    }
    if (total_len != 0 && !header_checked && record.size() >= kWalRecordHeader) {
      HELIUM_TRY(check_record_header(record));
      header_checked = true;
    }
    cut_if_long();
    return total_len != 0 && consumed_len == total_len;
  }
}

// Returns the record at the cursor if all of it, including its padding, has been fed and is on the current page.
inline std::optional<ByteView> WalStreamDecoder::Impl::complete_record_at_cursor() const {
  if (unread.size() < kWalRecordHeader) return std::nullopt;
  const auto length = load<uint32_t>(unread.data());
  const uint64_t left_on_page = kWalPageSize - wal_page_offset(cursor);
  if (length < kWalRecordHeader || length > left_on_page || align8(cursor + length) - cursor > unread.size()) {
    return std::nullopt;
  }
  const ByteView bytes = unread.first(length);
  if (is_switch(bytes)) return std::nullopt;
  return bytes;
}

// The fast path for the common case of a valid record on the same page as the previous one. Returns an empty view if
// the caller must take the slow path.
inline ByteView WalStreamDecoder::Impl::next_fast_path() {
  if (error || !record.empty() || cursor != record_end || !last_start.is_valid() || wal_page_offset(cursor) == 0)
    return {};
  const ByteView bytes = complete_record_at_cursor().value_or(ByteView());
  if (bytes.empty() || Lsn(load<uint64_t>(bytes.data() + 8)) != last_start ||
      load<uint8_t>(bytes.data() + kRmgrAt) > kLastBuiltinRmgr || !has_valid_checksum(bytes)) {
    return {};
  }
  last_start = cursor;
  record_end = align8(cursor + bytes.size());
  consume(record_end - cursor);
  return bytes;
}

Status WalStreamDecoder::Impl::check_record_header(ByteView bytes) {
  const Lsn prev(load<uint64_t>(bytes.data() + 8));
  const auto rmgr = load<uint8_t>(bytes.data() + kRmgrAt);
  if (rmgr > kLastBuiltinRmgr && rmgr < kFirstCustomRmgr) {
    return corrupt(fmt::format("WAL record at {} has invalid resource manager {}", to_string(record_start), rmgr));
  }
  if (last_start.is_valid() ? prev != last_start : prev >= record_start) {
    return corrupt(fmt::format("WAL record at {} has incorrect prev-link {}, expected {}", to_string(record_start),
                               to_string(prev), to_string(last_start)));
  }
  return {};
}

// Verifies the checksum of a fully consumed record, then advances to its aligned end, or to the end of the segment for
// an XLOG_SWITCH record.
Result<std::optional<WalRecordView>> WalStreamDecoder::Impl::finish(ByteView bytes) {
  const bool is_valid =
      cut ? Crc32c(cut->checksum).add(cut->header.data(), kCrcAt).value() == load<uint32_t>(&cut->header[kCrcAt])
          : has_valid_checksum(bytes);
  if (!is_valid) {
    return corrupt(fmt::format("WAL record at {} has an incorrect checksum", to_string(record_start)));
  }
  Lsn end = align8(cursor);
  if (is_switch(bytes) && wal_segment_offset(end) != 0) end = wal_segment_start(wal_segment_number(end) + 1);
  // Skip the alignment padding after the record or, for XLOG_SWITCH, the rest of the segment. The content of these
  // bytes does not matter, but the record is returned only after all of them have been fed.
  const uint64_t skip = std::min<uint64_t>(end - cursor, rest().size());
  consume(skip);
  if (cursor != end) return std::nullopt;

  last_start = record_start;
  record_end = end;
  in_record = false;
  return WalRecordView{record_start, end, bytes};
}

Result<std::optional<WalRecordView>> WalStreamDecoder::Impl::next() {
  if (error) return std::unexpected(*error);
  if (!in_record) {
    drop_record();  // Release the record that was returned last.
    const uint32_t offset = wal_page_offset(cursor);
    if (cursor.bytes() % 8 != 0 || (offset != 0 && offset < wal_page_header_size(cursor))) {
      return corrupt(fmt::format("{} is not a valid start position for a WAL record", to_string(cursor)));
    }
  }
  // Collect the record's bytes, page by page. The loop is skipped if the record is already complete and only its
  // padding (or, for XLOG_SWITCH, the rest of its segment) has not been fed yet. A page boundary in those bytes must
  // not be read as a continuation of the record.
  while (!(in_record && total_len != 0 && consumed_len == total_len)) {
    HELIUM_ASSIGN(const bool on_page, read_page_header());
    if (!on_page) return std::nullopt;
    if (!in_record) {
      if (rest().empty()) {
        return std::nullopt;
      }
      record_start = cursor;
      if (const std::optional<ByteView> in_place = complete_record_at_cursor()) {
        HELIUM_TRY(check_record_header(*in_place));
        consume(in_place->size());
        return finish(*in_place);
      }
      in_record = true;
    }
    HELIUM_ASSIGN(const bool is_complete, collect_record_bytes());
    if (is_complete) break;
    if (wal_page_offset(cursor) != 0) return std::nullopt;
  }
  return finish(record);
}

WalStreamDecoder::WalStreamDecoder(Lsn start, int pg_version, LongRecords long_records)
    : impl_(std::make_unique<Impl>(start, pg_version, long_records)) {}
WalStreamDecoder::~WalStreamDecoder() = default;
WalStreamDecoder::WalStreamDecoder(WalStreamDecoder&&) noexcept = default;
WalStreamDecoder& WalStreamDecoder::operator=(WalStreamDecoder&&) noexcept = default;

void WalStreamDecoder::feed(ByteView bytes) { impl_->feed(bytes); }
Result<std::optional<WalRecordView>> WalStreamDecoder::next() {
  if (const ByteView record_bytes = impl_->next_fast_path(); !record_bytes.empty())
    return WalRecordView{impl_->last_start, impl_->record_end, record_bytes};
  Result<std::optional<WalRecordView>> record = impl_->next();
  if (!record || !*record) impl_->copy_unread();
  return record;
}
void WalStreamDecoder::rewind() { impl_->rewind(); }
ByteView WalStreamDecoder::unread_bytes() const {
  return impl_->cursor == impl_->record_end ? impl_->rest() : ByteView();
}
uint32_t WalStreamDecoder::long_record_length() const {
  return impl_->in_record && impl_->is_long && !impl_->cut ? impl_->total_len : 0;
}

Lsn WalStreamDecoder::fed_lsn() const { return impl_->cursor + impl_->rest().size(); }
Lsn WalStreamDecoder::record_end_lsn() const { return impl_->record_end; }
Lsn WalStreamDecoder::last_record_start() const { return impl_->last_start; }

}  // namespace helium::pg
