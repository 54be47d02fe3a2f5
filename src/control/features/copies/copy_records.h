// Stores masking rules, and the status of schema-only and anonymized copies, in control.db. Both belong to a branch
// id, so they follow a branch through a restore. The functions block. The stage_…() functions add to the next commit,
// so their caller must hold the cluster lock.
#pragma once

#include "control/features/copies/masking_rules.h"
#include "control/store/cluster.h"
#include "control/features/copies/refresh.h"

namespace helium::control {

// Describes a copy and its latest run. It outlives the branch of a failed run by a day.
struct CopyRecord {
  std::string branch_id, branch_name;
  bool is_anonymized = false;
  // True while an anonymized branch has only its schema, because its first run has not been requested or has failed.
  bool awaits_rows = false;
  std::string source_project_id, source_branch_id, source_branch_name;
  std::string source_lsn, source_time;  // Both are empty for the source's newest state.
  std::string operation_id, started_by;
  std::string outcome;  // "finished", "failed" or "canceled". Empty until the run's kCopy step has ended.
  bool is_cancel_requested = false;
  std::string error;                // The public text of the run's error.
  nlohmann::json progress, report;  // In the API's format, or null.
  state::UnixMillis created_at = 0, started_at = 0, updated_at = 0;
};

// Returns a record with an empty `branch_id` if the branch is not a copy in this project.
Result<CopyRecord> load_copy(const state::Cluster& cluster, const TenantId& tenant, const std::string& branch_id);
Result<std::vector<CopyRecord>> list_copies(const state::Cluster& cluster, const TenantId& tenant);  // Newest first.
void stage_copy(state::Cluster& cluster, const TenantId& tenant, const CopyRecord& record);

// `owner_id` is the id of a branch, or that of an operation for the rules that its run uses.
Result<std::vector<MaskingRule>> load_masking_rules(const state::Cluster& cluster, const std::string& owner_id);
void stage_masking_rules(state::Cluster& cluster, const TenantId& tenant, const std::string& owner_id,
                         const std::vector<MaskingRule>& rules);
// Returns kNotAllowed if the project would store too many rules after it has given these to the branch.
Status check_space_for_masking_rules(const state::Cluster& cluster, const state::TenantConfig& tenant,
                                     const std::string& branch_id, const std::vector<MaskingRule>& rules);

// Returns nullopt unless the branch refreshes.
Result<std::optional<Refresh>> load_refresh(const state::Cluster& cluster, const std::string& branch_id);
// Returns the refreshing branches of one project, or of all projects.
Result<std::vector<Refresh>> list_refreshes(const state::Cluster& cluster, std::optional<std::string> project_id = {});
// Returns those whose latest refresh has failed, or that have a generation that is expired or has weaker rules.
Result<std::vector<Refresh>> list_flagged_refreshes(const state::Cluster& cluster);
void stage_refresh(state::Cluster& cluster, const Refresh& refresh);
// Records a failed refresh of the copy, and stages the event "branch.refresh_failed".
void stage_refresh_failure(state::Cluster& cluster, const TenantId& tenant, Refresh refresh, const Error& error);
// The `owner_id` of the rules with which the newest generation of a branch was made.
inline std::string applied_rules_id(const std::string& branch_id) { return "applied-" + branch_id; }
// The name under which encrypt_password() stores Refresh::sealed_hash_key.
inline std::string hash_key_name(const std::string& branch_id) { return "masking key of " + branch_id; }

// Removes the rules and the old records of branches that no longer exist.
Status stage_copy_cleanup(state::Cluster& cluster, const state::TenantConfig& tenant);

}  // namespace helium::control
