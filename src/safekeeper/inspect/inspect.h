// Reads a safekeeper's data directory from its files alone, for `safekeeper dump` and `safekeeper verify`.
//
// It writes nothing and takes no lock, so it also works while the daemon runs. Apparent damage is checked again,
// because the daemon may be writing or truncating WAL. If the directory or timeline does not exist, the error is
// kNotFound.

#pragma once

#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/result.h"
#include "safekeeper/consensus/control_file.h"
#include "safekeeper/wal/wal_check.h"

namespace helium::safekeeper {

struct SegmentReport {
  std::string name;
  uint64_t segno = 0;
  uint64_t size = 0;
  uint32_t crc32c = 0;            // Checksum of the whole file.
  std::string header;             // A description of the long page header, or of what is wrong with it.
  Lsn first_record, last_record;  // Starts of the first and last record that begin in the segment. Invalid if none.
  uint64_t records = 0;
};

struct TimelineReport {
  std::filesystem::path dir;
  TenantTimelineId id;
  uint64_t control_size = 0;
  uint32_t control_version = 0;
  std::optional<ControlFile> control;
  std::string control_error;  // The error if the control file cannot be read.
  WalCheckResult wal;         // Not filled in if there is no control file or the timeline is evicted.
  std::vector<SegmentReport> segments;
  std::vector<std::string> other_files;

  bool is_valid() const { return control && !wal.damage; }
};

// Lists the timelines in the data directory, except deleted ones.
Result<std::vector<TenantTimelineId>> list_timelines(const std::filesystem::path& datadir);

struct InspectOptions {
  bool with_checksums = false;  // Computes segment checksums, which reads every segment a second time.
  // Called periodically with the number of finished segments and the total number.
  std::function<void(size_t done, size_t all)> progress;
};
// Reads and verifies one timeline. Errors and damage are part of the report.
TimelineReport inspect_timeline(const std::filesystem::path& datadir, const TenantTimelineId& id,
                                const InspectOptions& options);

// These functions format reports. Each result ends with a newline.
std::string to_text(const TimelineReport& report);     // The full report, with each field explained.
std::string to_json(const TimelineReport& report);     // The full report as JSON.
std::string to_verdict(const TimelineReport& report);  // One line: "good", or the first bad record.
// One summary per timeline, as a JSON array.
std::string verdicts_json(const std::vector<TimelineReport>& reports);

// Runs `safekeeper dump …` or `safekeeper verify …`. Returns nullopt if the arguments name neither command. Otherwise
// returns the exit status: 0 if good, 1 if damaged or not found, 2 for wrong usage.
std::optional<int> run_inspection(int argc, char** argv);

}  // namespace helium::safekeeper
