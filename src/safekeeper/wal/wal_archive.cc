#include "safekeeper/wal/wal_archive.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <vector>

#include "common/base/crc32c.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_segment.h"
#include "common/pg/wal/wal_stream.h"

namespace helium::safekeeper {
namespace {

constexpr uint32_t kArchivePgTimeline = 1;
constexpr std::string_view kPartialSuffix = ".partial";

template <typename T>
bool parse_number(std::string_view text, int base, T& value) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value, base);
  return !text.empty() && error == std::errc() && end == text.data() + text.size();
}

std::vector<std::string_view> split(std::string_view text, char separator) {
  std::vector<std::string_view> parts;
  while (true) {
    const size_t at = text.find(separator);
    parts.push_back(text.substr(0, at));
    if (at == std::string_view::npos) return parts;
    text = text.substr(at + 1);
  }
}

}  // namespace

std::string to_string(const PartialSegmentName& name) {
  return fmt::format("{}_{}_{:016X}_{:016X}_{:08X}_sk{}{}", pg::wal_segment_name(kArchivePgTimeline, name.segno),
                     name.log_term, name.flush_lsn.bytes(), name.commit_lsn.bytes(), name.crc, name.safekeeper_id,
                     kPartialSuffix);
}

Result<PartialSegmentName> parse_partial_name(std::string_view text) {
  const auto invalid_name = [&] {
    return fail(ErrorCode::kCorrupt, fmt::format("'{}' is not a valid name of a partial WAL segment", text));
  };
  if (!text.ends_with(kPartialSuffix)) return invalid_name();
  const auto parts = split(text.substr(0, text.size() - kPartialSuffix.size()), '_');
  if (parts.size() != 6 || !parts[5].starts_with("sk")) return invalid_name();
  PartialSegmentName name;
  const auto segno = parse_segment_name(parts[0]);
  uint64_t flush = 0, commit = 0;
  if (!segno || !parse_number(parts[1], 10, name.log_term) || !parse_number(parts[2], 16, flush) ||
      !parse_number(parts[3], 16, commit) || !parse_number(parts[4], 16, name.crc) ||
      !parse_number(parts[5].substr(2), 10, name.safekeeper_id)) {
    return invalid_name();
  }
  name.segno = *segno;
  name.flush_lsn = Lsn(flush);
  name.commit_lsn = Lsn(commit);
  if (pg::wal_segment_number(name.flush_lsn) != name.segno || to_string(name) != text) return invalid_name();
  return name;
}

bool matches_name(const PartialSegmentName& name, ByteView content) {
  return content.size() == pg::wal_segment_offset(name.flush_lsn) && crc32c(content) == name.crc;
}

Status check_records(ByteView wal, Lsn start, Lsn timeline_start) {
  const Lsn end = start + wal.size();
  Lsn first = std::max(start, timeline_start);
  if (timeline_start < start && pg::wal_segment_offset(start) == 0) {
    const auto found = pg::find_first_record(wal, start);
    // No record starts in `wal`. It holds only the end of a record from an earlier segment, which cannot be checked
    // here.
    if (!found && found.error().code == ErrorCode::kTruncated) return {};
    HELIUM_ASSIGN(first, found);
  }
  if (first >= end) return {};
  pg::WalStreamDecoder decoder(first);
  decoder.feed(wal.subspan(first - start));
  while (true) {
    HELIUM_ASSIGN(const auto record, decoder.next());
    if (!record) break;
  }
  if (decoder.record_end_lsn() == end) return {};
  return fail(ErrorCode::kCorrupt, fmt::format("damaged WAL: no valid record at {}, though WAL was synced up to {}",
                                               helium::to_string(decoder.record_end_lsn()), helium::to_string(end)));
}

WalArchive::WalArchive(std::shared_ptr<ObjectStore> store, const TenantTimelineId& timeline)
    : store_(std::move(store)), wal_dir_(*store_, timeline) {}

std::string WalArchive::describe() const { return fmt::format("{} in {}", wal_dir_.prefix(), store_->describe()); }

Status WalArchive::put_segment(uint64_t segno, ByteView object) {
  const StoredSegment stored = wal_dir_.segment(segno);
  const Status put = store_->put(stored.key, object, PutMode::kIfAbsent);
  if (put || put.error().code != ErrorCode::kExists) return put;
  const Result<Bytes> existing = stored.read_all();
  if (!existing && existing.error().code != ErrorCode::kCorrupt) return fail(existing.error());
  HELIUM_ASSIGN(const Bytes segment, decode_segment(segno, object));
  if (existing && as_text(*existing) == as_text(segment)) return {};
  const std::string detail =
      existing ? fmt::format(" at offset {}", std::ranges::mismatch(*existing, segment).in2 - segment.begin())
               : ": " + existing.error().message;
  return fail(ErrorCode::kCorrupt,
              fmt::format("object '{}' in {} differs from this safekeeper's committed WAL{}", stored.key,
                          store_->describe(), detail),
              "Compare both copies with pg_waldump, and move the wrong one away. 'zstd -d' decompresses the object.");
}

Status WalArchive::read(Lsn start, MutableByteView bytes) const {
  while (!bytes.empty()) {
    const uint32_t offset = pg::wal_segment_offset(start);
    const MutableByteView part = bytes.first(std::min<uint64_t>(bytes.size(), pg::kWalSegmentSize - offset));
    if (Status status = wal_dir_.segment(pg::wal_segment_number(start)).read(offset, part); !status) {
      Error error = std::move(status).error();
      if (error.code == ErrorCode::kNotFound) error = missing_segment_error(start, std::move(error));
      return fail(
          std::move(error).context(fmt::format("read WAL at {} from the object store", helium::to_string(start))));
    }
    start = start + part.size();
    bytes = bytes.subspan(part.size());
  }
  return {};
}

Error WalArchive::missing_segment_error(Lsn at, Error error) const {
  const Lsn first_retained_lsn = horizon().value_or(WalHorizon()).retained_from_lsn();
  if (at >= first_retained_lsn) return {ErrorCode::kLsnTooOld, std::move(error.message)};
  return {.code = ErrorCode::kLsnTooOld,
          .message = fmt::format("WAL before {} has expired because it is older than the retention period",
                                 helium::to_string(first_retained_lsn)),
          .hint = "Recreate a standby that needs this WAL from a new base backup."};
}

Result<Lsn> WalArchive::end_of_segments(Lsn from, Lsn upto) const {
  for (; from < upto; from = from + pg::kWalSegmentSize) {
    HELIUM_ASSIGN(const bool is_stored, has_segment(pg::wal_segment_number(from)));
    if (!is_stored) break;
  }
  return from;
}

}  // namespace helium::safekeeper
