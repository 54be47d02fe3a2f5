// The job that compares two states and writes the diff file (docs/internals/diff.md). The functions are thread safe.
//
// JobRecord::request has "from" and "to" as describe_state() returns them, "full" and "schema_only". JobRecord::result
// has "database_name", "role_name", "schema_change_count", and the final "from" if DiffRequest::find_from chose it.
#pragma once

#include <string>
#include <vector>

#include "control/features/jobs/computes.h"

namespace helium::jobs {

inline constexpr const char* kDiffKind = "diff";
inline constexpr const char* kDiffFileName = "diff.db";
inline constexpr const char* kChangedBlocksFileName = "changed_blocks.json";

// A state, and the branch through which the user reached it.
struct NamedState {
  State state;
  std::string branch_id;
  std::string timestamp{};  // The time that the user asked for, or an empty string.
};

// Returns "branch_id", "branch_name", "timeline_id", "lsn" and perhaps "timestamp".
json describe_state(const state::Cluster& cluster, const NamedState& named);

// The SQL of a diff for kRepair is a repair script (diff/schema/script/sql_script.h).
enum class DiffPurpose { kView, kMerge, kUndo, kRepair };

struct DiffRequest {
  NamedState from, to;  // The states must have leases.
  Login login{};
  std::vector<std::string> tables{};  // Empty for all tables.
  bool is_full = false, is_schema_only = false;
  bool is_from_merge_base = false;  // Only shown to the user.
  DiffPurpose purpose = DiffPurpose::kView;
  json identities{};   // From `from` to `to` (diff/identities/identities.h), or null if no merge connects them.
  int64_t key_id = 0;  // JobRecord::key_id
  // If this is set, the job calls it first. It may replace `from` and `identities`.
  std::function<Status(Job&, DiffRequest&)> find_from{};
};

// Returns the pageserver's response about the fork of two states and the blocks in which they may differ
// (docs/protocols/pageserver-api.md).
Result<json> find_changed_blocks(Job& job, const State& from, const State& to);
// Responds to the request of helium_diff that compares rows of these states (diff/base/row_identity.h). The program
// chooses the tuples, but not the states.
Result<json> match_rows(Job& job, const State& a, const State& b, const json& request);

// Starts a diff as a job of its own. Errors: those of start_job().
Result<JobRecord> start_diff(control::Engine& engine, const state::Cluster& cluster, const DiffRequest& request);
// Runs a diff as a part of `parent`, and returns its id. The API shows it like any other diff. Its JobRecord::result
// has the "database_name" and "role_name" that were used.
Result<std::string> run_diff(Job& parent, const DiffRequest& request);
// Returns the path of a finished diff's file. Errors: kObjectNotFound if the diff has expired, and kObjectConflict if
// it has not finished.
Result<std::filesystem::path> diff_file(const TenantId& tenant, const std::string& id);

// Returns the path of the SQL script for a finished diff. The first call starts a job that writes it. Returns nullopt
// if that job has not finished within `wait`. Errors: those of diff_file() and start_job().
Result<std::optional<std::filesystem::path>> diff_script(control::Engine& engine, const TenantId& tenant,
                                                         const std::string& id, Timeout wait);

}  // namespace helium::jobs
