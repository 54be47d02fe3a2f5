// Runs the jobs `merge` and `merges` of helium_diff (docs/internals/merge.md), and finds the branches that they connect
// to. The functions block. Errors about the user's objects have public codes.
#pragma once

#include <filesystem>

#include "control/jobs/computes.h"
#include "control/merges/merge_request.h"

namespace helium::merges {

// The file in the directory of MergeRequest::report_job_id that has the conflicts.
inline constexpr const char* kReportFileName = "report.db";

// These functions fail if the project or the branch is deleted. The results point into `cluster`.
Result<state::TenantConfig*> find_project(state::Cluster& cluster, const TenantId& id);
Result<const state::TimelineConfig*> find_listed_branch(state::Cluster& cluster, const TenantId& tenant,
                                                        const std::string& branch_id);

struct PrimaryConnection {
  control::Endpoint endpoint;
  jobs::Connection connection;
};
// Wakes the branch's primary, and connects with the role's stored password.
Result<PrimaryConnection> connect_to_branch(jobs::Job& job, const std::string& branch_id, const jobs::Login& login);

// Returns the id of the diff from the base of `plan` to its source. Runs the diff unless plan.diff_id still exists.
Result<std::string> provide_diff(jobs::Job& job, const MergeRequest& request, const Plan& plan);

enum class MergeMode { kRehearse, kCommit };
// Puts the files that the job `merge` reads into the job's directory, and returns its input. With `is_reviewed`, the
// default choice decides only those conflicts that the request's last rehearsal has reported.
Result<json> prepare_merge_input(jobs::Job& job, const MergeRequest& request, const jobs::Connection& target,
                                 MergeMode mode, bool is_reviewed = false);
// Runs the job `merge`, and removes its input files. After an error in the mode kCommit, the outcome is unknown.
Result<json> run_merge(jobs::Job& job, const json& input, const jobs::Connection& target);

// Returns the rows of helium.merges for complete merges, newest first.
Result<json> read_merges(jobs::Job& job, const jobs::Connection& connection);
// Waits until no merge is running on the primary, and returns the request's row in helium.merges, or null.
Result<json> find_committed_merge(jobs::Job& job, const jobs::Connection& primary, const std::string& request_id);

}  // namespace helium::merges
