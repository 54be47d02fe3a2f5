// The job that lists the versions of one row. It runs the search of row_versions.h, with one static compute at a time.
//
// JobRecord::request has "state" as describe_state() returns it, "oldest_lsn", "table" and "key". JobRecord::result has
// "database_name", "role_name", "columns", "versions" and "end" in the form of the API, and grows while the job runs.
#pragma once

#include <map>
#include <string>

#include "control/features/jobs/diffs.h"

namespace helium::jobs {

inline constexpr const char* kRowHistoryKind = "history";

struct RowHistoryRequest {
  NamedState newest;  // The state must have a lease.
  Lsn oldest_lsn{};   // No state before this LSN is read.
  Login login{};
  std::string table;                         // As in SQL, with or without a schema.
  std::map<std::string, std::string> key{};  // Values in text form, by the name of their column.
  size_t versions_max = 10;
  int64_t key_id = 0;  // JobRecord::key_id
};

// Errors: those of start_job().
Result<JobRecord> start_row_history(control::Engine& engine, const state::Cluster& cluster,
                                    const RowHistoryRequest& request);

}  // namespace helium::jobs
