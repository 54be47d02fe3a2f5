// Records how much each project stores and writes in the current UTC month.
//
// The record holds the size at its last change, from which the byte-hours of any later time follow. A sleeping project
// therefore needs no writes.

#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include "common/base/threads/mutex.h"
#include "control/core/usage.h"

namespace helium::api {

struct StorageUsage {
  state::UnixMillis time = 0;                     // The time up to which the other fields count.
  uint64_t stored_bytes = 0;                      // The size of the layer files of all timelines.
  double byte_hours = 0;                          // In the month of `time`.
  std::map<std::string, uint64_t> written_bytes;  // The WAL of that month, by branch id or kPurgedBranchesId.
  std::map<std::string, uint64_t> counted_bytes;  // The WAL that was counted in any month, by timeline id.

  // Moves `time` forward, and begins a new month if necessary.
  void advance_to(state::UnixMillis now);
};

// Adds the pageserver's report of the tenant's timelines. Returns true if `usage` must be stored again. Does no I/O.
bool add_storage_report(const state::TenantConfig& tenant, const nlohmann::json& report, StorageUsage& usage);

// Returns the project's usage up to now. It does not call a pageserver.
Result<StorageUsage> load_storage_usage(const state::Cluster& cluster, const TenantId& tenant);

class StorageUsageRecorder {
 public:
  // Makes the next two rounds measure the project. Thread safe.
  void note_running(const TenantId& tenant);
  // Measures the projects that were running or changing lately, and ten others in rotation, because expired history
  // shrinks them. One thread calls it once a minute.
  Status run_round(state::Cluster& cluster);

 private:
  Mutex mutex_;
  std::map<TenantId, int> rounds_left_ GUARDED_BY(mutex_);
  size_t rotation_ = 0;
  bool has_run_ = false;
};

}  // namespace helium::api
