#include "safekeeper/wal/wal_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "common/pg/constants.h"
#include "common/pg/wal/wal_page.h"
#include "common/pg/wal/wal_segment.h"
#include "safekeeper/wal/wal_storage.h"

namespace helium::safekeeper {
namespace {

constexpr size_t kCheckChunk = 1024 * 1024;

class Checker {
 public:
  Checker(const WalToCheck& wal, const ReadWal& read, const std::function<void(const pg::WalRecordView&)>& on_record)
      : wal_(wal), read_(read), on_record_(on_record), decoder_(wal.start_lsn, 0, pg::LongRecords::kHeaderOnly) {
    result_.first = result_.end = wal.start_lsn;
  }

  WalCheckResult run() {
    if (check_start()) check_all_chunks();
    return std::move(result_);
  }

 private:
  // Checks the first segment's header and finds the first record. Returns false if there are no records to check,
  // because of damage or because the WAL is empty.
  bool check_start() {
    if (!check_segment_header(pg::wal_segment_start(pg::wal_segment_number(wal_.start_lsn)))) return false;
    if (pg::wal_segment_offset(wal_.start_lsn) != 0) return true;
    const std::optional<Lsn> start = find_start();
    if (!start) return false;
    result_.first = result_.end = *start;
    decoder_ = pg::WalStreamDecoder(*start, 0, pg::LongRecords::kHeaderOnly);
    return true;
  }

  // Finds the first record that begins at or after the segment start.
  std::optional<Lsn> find_start() {
    Bytes page(pg::kWalPageSize);
    for (Lsn at = wal_.start_lsn;; at = at + page.size()) {
      if (!read_or_record_damage(at, page)) return std::nullopt;
      const auto found = pg::find_first_record(page, at);
      if (found) return *found;
      if (found.error().code == ErrorCode::kTruncated) continue;  // A long record fills the page.
      if (at < wal_.synced_lsn) record_damage(at, found.error().message);
      return std::nullopt;
    }
  }

  void check_all_chunks() {
    Bytes chunk;
    while (true) {
      const Lsn at = decoder_.fed_lsn();
      if (pg::wal_segment_offset(at) == 0 && !check_segment_header(at)) return;
      chunk.resize(std::min<uint64_t>(kCheckChunk, pg::kWalSegmentSize - pg::wal_segment_offset(at)));
      if (!read_or_record_damage(at, chunk)) return;
      decoder_.feed(chunk);
      if (!check_records()) return;
    }
  }

  bool check_records() {
    while (true) {
      const auto record = decoder_.next();
      if (!record) {
        on_end(record.error().message);
        return false;
      }
      if (!*record) return true;
      result_.end = (*record)->end_lsn;
      result_.last_record = (*record)->start_lsn;
      ++result_.records;
      if (on_record_) on_record_(**record);
    }
  }

  // Called when no valid record follows. That is normal at the end of WAL, and damage anywhere before it.
  void on_end(const std::string& reason) {
    const Lsn end = result_.end;
    if (end < wal_.synced_lsn) {
      record_damage(end, fmt::format("{}, though WAL was synced up to {}", reason, to_string(wal_.synced_lsn)));
    } else if (const auto later_wal = find_wal_after(end, read_)) {
      record_damage(end, fmt::format("{}, though there is WAL at {}", reason, to_string(*later_wal)));
    }
  }

  bool check_segment_header(Lsn start) {
    std::array<std::byte, pg::kWalLongPageHeader> header;
    if (!read_or_record_damage(start, header)) return false;
    if (start >= wal_.synced_lsn && std::ranges::all_of(header, [](std::byte b) { return b == std::byte{0}; })) {
      on_end("the segment contains only zeros");
      return false;
    }
    const auto info = pg::read_segment_info(header);
    std::string description;
    if (!info) {
      description = info.error().message;
    } else if (info->start_lsn != start) {
      description = fmt::format("wrong start position {}", to_string(info->start_lsn));
    } else if (info->pg_version != wal_.pg_version) {
      description =
          fmt::format("written by PostgreSQL {}, but the timeline has version {}", info->pg_version, wal_.pg_version);
    } else if (info->system_identifier != wal_.system_id) {
      description =
          fmt::format("system identifier is {}, but the timeline has {}", info->system_identifier, wal_.system_id);
    }
    if (description.empty()) return true;
    if (start < wal_.synced_lsn) {
      record_damage(start, fmt::format("segment header: {}", description));
    } else {
      on_end(description);
    }
    return false;
  }

  bool read_or_record_damage(Lsn at, MutableByteView bytes) {
    const Status status = read_(at, bytes);
    if (status) return true;
    if (status.error().code != ErrorCode::kLsnTooOld) {
      record_damage(at, status.error().message);
    } else if (at < wal_.synced_lsn) {
      record_damage(at,
                    fmt::format("the segment is missing, though WAL was synced up to {}", to_string(wal_.synced_lsn)));
    }
    return false;
  }

  void record_damage(Lsn lsn, std::string description) { result_.damage = WalDamage{lsn, std::move(description)}; }

  const WalToCheck& wal_;
  const ReadWal& read_;
  const std::function<void(const pg::WalRecordView&)>& on_record_;
  pg::WalStreamDecoder decoder_;
  WalCheckResult result_;
};

// Estimates the end of the record at `start` from its length field. Returns `start` unless the continuation header on
// the next page confirms that length.
Lsn claimed_end(Lsn start, const ReadWal& read) {
  std::array<std::byte, 4> length;
  const Lsn header = pg::wal_record_start_after(start);
  if (!read(header, length)) return start;
  const uint64_t record_length = load<uint32_t>(length.data());
  const uint64_t page_bytes_left = pg::kWalPageSize - pg::wal_page_offset(header);
  if (record_length <= page_bytes_left) return start;
  std::array<std::byte, pg::kWalShortPageHeader> page;
  if (!read(header + page_bytes_left, page)) return start;
  if (pg::pg_version_of_wal_magic(load<uint16_t>(page.data())) == 0 ||
      Lsn(load<uint64_t>(page.data() + 8)) != header + page_bytes_left ||
      load<uint32_t>(page.data() + 16) != record_length - page_bytes_left) {
    return start;
  }
  const uint64_t pages = record_length / (pg::kWalPageSize - pg::kWalLongPageHeader) + 1;
  return header + record_length + pages * pg::kWalLongPageHeader;
}

}  // namespace

WalCheckResult check_wal(const WalToCheck& wal, const ReadWal& read,
                         const std::function<void(const pg::WalRecordView&)>& on_record) {
  return Checker(wal, read, on_record).run();
}

std::optional<Lsn> find_wal_after(Lsn record_end, const ReadWal& read) {
  // A torn record can be longer than kMaxUnsyncedBytes, and its own synced pages do not prove damage. So measure that
  // distance from where the record should end according to its length field.
  const uint64_t first = claimed_end(record_end, read).bytes() + kMaxUnsyncedBytes + pg::kWalPageSize - 1;
  std::array<std::byte, 16> header;
  for (Lsn page(first - first % pg::kWalPageSize); read(page, header); page = page + pg::kWalPageSize) {
    if (pg::pg_version_of_wal_magic(load<uint16_t>(header.data())) != 0 &&
        Lsn(load<uint64_t>(header.data() + 8)) == page) {
      return page;
    }
  }
  return std::nullopt;
}

std::string format_wal_location(Lsn lsn) {
  return fmt::format("segment {} offset {}", pg::wal_segment_name(1, pg::wal_segment_number(lsn)),
                     pg::wal_segment_offset(lsn));
}

}  // namespace helium::safekeeper
