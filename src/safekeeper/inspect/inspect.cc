#include "safekeeper/inspect/inspect.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "common/base/crc32c.h"
#include "common/io/disk.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_page.h"
#include "common/pg/wal/wal_segment.h"
#include "safekeeper/wal/wal_storage.h"

namespace helium::safekeeper {
namespace {

namespace fs = std::filesystem;

constexpr int kMaxCheckAttempts = 5;  // Maximum attempts, since a running daemon may change files during the check.

std::optional<uint64_t> segment_number(const std::string& name) {
  if (name.size() != 24 || !name.starts_with("00000001")) return std::nullopt;
  if (name.find_first_not_of("0123456789ABCDEF") != std::string::npos) return std::nullopt;
  const uint64_t high = std::stoull(name.substr(8, 8), nullptr, 16), low = std::stoull(name.substr(16, 8), nullptr, 16);
  return high * ((uint64_t{1} << 32) / pg::kWalSegmentSize) + low;
}

std::string describe_header(ByteView page) {
  if (std::ranges::all_of(page, [](std::byte b) { return b == std::byte{0}; })) return "zeros: nothing written yet";
  const auto info = pg::read_segment_info(page);
  if (!info) return info.error().message;
  const auto flags = load<uint16_t>(page.data() + 2);
  std::string text = fmt::format("PostgreSQL {}, timeline {}, system id {}, begins at {}", info->pg_version,
                                 info->pg_timeline, info->system_identifier, to_string(info->start_lsn));
  if (flags & pg::kXlpFirstIsContrecord) {
    text += fmt::format(", continues a record with {} bytes", load<uint32_t>(page.data() + 16));
  }
  return text;
}

void read_control(Disk& disk, TimelineReport& report) {
  report.control.reset();
  report.control_error.clear();
  const Result<Bytes> file = disk.read_all(report.dir / kControlFileName);
  if (!file) {
    report.control_error = file.error().message;
    return;
  }
  report.control_size = file->size();
  if (file->size() >= 8) report.control_version = load<uint32_t>(file->data() + 4);
  Result<ControlFile> control = decode_control_file(*file);
  if (control)
    report.control = std::move(*control);
  else
    report.control_error = control.error().message;
}

void list_files(Disk& disk, TimelineReport& report) {
  report.segments.clear();
  report.other_files.clear();
  const auto files = disk.list_dir(report.dir);
  if (!files) return;
  for (const Disk::Entry& file : *files) {
    if (const auto segno = segment_number(file.name)) {
      report.segments.push_back({.name = file.name, .segno = *segno, .size = file.size});
    } else if (file.name != kControlFileName) {
      report.other_files.push_back(file.name);
    }
  }
  std::ranges::sort(report.segments, {}, &SegmentReport::segno);
}

void read_segments(Disk& disk, TimelineReport& report, bool with_checksums) {
  for (SegmentReport& segment : report.segments) {
    std::array<std::byte, pg::kWalLongPageHeader> header;
    const Status status = disk.read(report.dir / segment.name, 0, header);
    segment.header = status ? describe_header(header) : status.error().message;
    if (!with_checksums) continue;
    if (const Result<Bytes> content = disk.read_all(report.dir / segment.name)) segment.crc32c = crc32c(*content);
  }
}

void check(const std::shared_ptr<Disk>& disk, TimelineReport& report, const InspectOptions& options) {
  const ControlFile& control = *report.control;
  std::map<uint64_t, SegmentReport*> by_number;
  for (SegmentReport& segment : report.segments) by_number[segment.segno] = &segment;
  WalReader reader(disk, report.dir);
  uint64_t current_segno = 0;
  size_t done = 0;
  const auto read = [&](Lsn at, MutableByteView bytes) -> Status {
    if (const uint64_t segno = pg::wal_segment_number(at); segno > current_segno) {
      current_segno = segno;
      if (options.progress) options.progress(done++, report.segments.size());
    }
    return reader.read(at, bytes);
  };
  const auto on_record = [&](const pg::WalRecordView& record) {
    const auto found = by_number.find(pg::wal_segment_number(record.start_lsn));
    if (found == by_number.end()) return;
    SegmentReport& segment = *found->second;
    if (segment.records++ == 0) segment.first_record = record.start_lsn;
    segment.last_record = record.start_lsn;
  };
  report.wal = check_wal({.start_lsn = std::max(control.local_start_lsn, control.acceptor.start_lsn),
                          .synced_lsn = control.flushed_lsn,
                          .pg_version = static_cast<int>(control.pg_version),
                          .system_id = control.system_id},
                         read, on_record);
  for (const SegmentReport& segment : report.segments) {
    if (report.wal.damage || segment.size == pg::kWalSegmentSize) continue;
    report.wal.damage =
        WalDamage{pg::wal_segment_start(segment.segno),
                  fmt::format("the segment has {} bytes instead of {}", segment.size, pg::kWalSegmentSize)};
  }
}

}  // namespace

Result<std::vector<TenantTimelineId>> list_timelines(const fs::path& datadir) {
  const auto disk = real_disk();
  std::vector<TenantTimelineId> all;
  HELIUM_ASSIGN(const auto tenants, disk->list_dirs(datadir));
  for (const std::string& tenant : tenants) {
    const auto tenant_id = parse_tenant_id(tenant);
    if (!tenant_id) continue;
    HELIUM_ASSIGN(const auto timelines, disk->list_dirs(datadir / tenant));
    for (const std::string& timeline : timelines) {
      const auto timeline_id = parse_timeline_id(timeline);
      if (timeline_id && !disk->exists(datadir / tenant / (timeline + ".deleted")))
        all.push_back({*tenant_id, *timeline_id});
    }
  }
  std::ranges::sort(all);
  return all;
}

TimelineReport inspect_timeline(const fs::path& datadir, const TenantTimelineId& id, const InspectOptions& options) {
  const auto disk = real_disk();
  TimelineReport report;
  report.dir = datadir / to_string(id.tenant) / to_string(id.timeline);
  report.id = id;
  for (int attempt = 0; attempt < kMaxCheckAttempts; ++attempt) {
    const std::optional<WalDamage> previous_damage = std::move(report.wal.damage);
    read_control(*disk, report);
    list_files(*disk, report);
    report.wal = {};
    if (!report.control || report.control->evicted) break;
    check(disk, report, options);
    // The same damage twice in a row is not caused by a concurrent write.
    if (!report.wal.damage || report.wal.damage == previous_damage) break;
  }
  read_segments(*disk, report, options.with_checksums);
  return report;
}

}  // namespace helium::safekeeper
