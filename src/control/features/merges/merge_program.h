// Runs the jobs `merge`, `migrate` and `merges` of helium_diff (docs/internals/merge.md), and finds the branches that
// they connect to. The functions block. Errors about the user's objects have public codes.
#pragma once

#include <filesystem>

#include "common/state/endpoint.h"
#include "control/features/jobs/computes.h"
#include "control/features/merges/merge_request.h"

namespace helium::merges {

// The file in the directory of MergeRequest::report_job_id that has the conflicts.
inline constexpr const char* kReportFileName = "report.db";

// These functions fail if the project or the branch is deleted. The results point into `cluster`.
Result<state::TenantConfig*> find_project(state::Cluster& cluster, const TenantId& id);
Result<const state::TimelineConfig*> find_listed_branch(state::Cluster& cluster, const TenantId& tenant,
                                                        const std::string& branch_id);

struct PrimaryConnection {
  state::Endpoint endpoint;
  jobs::Connection connection;
};
// Wakes the branch's primary, and connects with the role's stored password.
Result<PrimaryConnection> connect_to_branch(jobs::Job& job, const std::string& branch_id, const jobs::Login& login);

// Leases the request's source, which its own timeline may no longer retain.
Result<jobs::State> lease_source(const state::Cluster& cluster, const Plan& plan);

// Makes sure that plan.diff_id names an existing diff. It goes to the source from the base, or from the copy of the
// base if the request has a migration.
Status provide_diff(jobs::Job& job, const MergeRequest& request, Plan& plan);

// The job `merge`, with the files and the compute that it reads.
class MergeRun {
 public:
  enum class Mode {
    kRehearse,
    kCommit,
    kCopyOfBase,  // It commits to a copy of the base.
  };
  // `target` must outlive the result. With `is_reviewed`, the default choice decides only those conflicts that the
  // request's last rehearsal has reported.
  static Result<MergeRun> prepare(jobs::Job& job, const MergeRequest& request, const jobs::Connection& target,
                                  Mode mode, bool is_reviewed = false);
  // Returns the job's result. It may be called again. After an error in the mode kCommit, the outcome is unknown.
  Result<json> run(const json& more_input = json::object());

 private:
  MergeRun(jobs::Job& job, const jobs::Connection& target) : job_(&job), target_(&target) {}
  Status describe_base(const MergeRequest& request);
  Status start_base();
  Result<json> match_rows(const json& request) const;

  jobs::Job* job_;
  const jobs::Connection* target_;
  json input_;
  std::map<std::string, std::filesystem::path> files_;  // by their name in the job's directory
  jobs::State base_state_;                              // where the diff starts
  std::optional<jobs::StateCompute> base_compute_;
  std::optional<jobs::Connection> base_;
};

// Runs the request's migration on a copy of the base, and returns the job's result.
Result<json> run_migration(jobs::Job& job, const MergeRequest& request, const jobs::Connection& copy);

// The rows of helium.merges.
struct MergeLog {
  std::map<std::string, uint64_t> xids;  // by the request id
  std::vector<MergeRow> rows;            // without those of undos
  std::string last_request_id;
  std::optional<MergedIdentities> awaited;  // It is set if the awaited request has a row.

  std::set<std::string> request_ids() const;
};
// With `awaited`, the connection must be to a primary, and this first waits until no merge is running there.
Result<MergeLog> read_merge_log(jobs::Job& job, const jobs::Connection& connection,
                                const MergeRequest* awaited = nullptr);
// Returns the identities in the row of a merge. The connection may be read-only. Errors: kObjectNotFound without a row,
// and that of helium_diff if the row was changed.
Result<MergedIdentities> read_merge_identities(jobs::Job& job, const jobs::Connection& connection,
                                               const MergeRecord& record);

}  // namespace helium::merges
