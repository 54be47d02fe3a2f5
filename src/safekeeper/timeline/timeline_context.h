// TimelineContext holds the immutable values and the services that all parts of one Timeline use. Any thread may read
// it without a lock.

#pragma once

#include <filesystem>
#include <memory>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "safekeeper/environment.h"
#include "safekeeper/server/metrics.h"
#include "safekeeper/wal/wal_archive.h"

namespace helium::safekeeper {

// The fields of the control file that never change after the timeline is created.
struct TimelineConstants {
  uint64_t safekeeper_id = 0;
  TenantTimelineId id;
  uint32_t pg_version = 0;  // The major version.
  uint64_t system_id = 0;
  Lsn start_lsn;
};

struct TimelineContext {
  TimelineConstants constants;
  Environment environment;
  std::filesystem::path dir;            // Holds the control file and the WAL segments.
  std::unique_ptr<WalArchive> archive;  // Null without an object store.
  Metrics& metrics;

  const TenantTimelineId& id() const { return constants.id; }
  Disk& disk() const { return *environment.disk; }
  TimeSource::TimePoint now() const { return environment.time->now(); }
};

}  // namespace helium::safekeeper
