// Stores merge requests and the records of completed merges as documents in control.db (docs/formats/control_db.md).
// The functions block, and any thread may call them with a Cluster of its own. Those that write take the cluster lock
// and reload the cluster.
#pragma once

#include <functional>
#include <limits>

#include "control/features/merges/merge_base.h"
#include "control/features/merges/merge_request.h"

namespace helium::merges {

inline constexpr int64_t kOpenRequestsPerProject = 50, kEndedRequestsPerProject = 1000;
inline constexpr int64_t kOpenRequestsPerRestrictedKey = 5;
inline constexpr size_t kRequestBytesMax = 8 << 20;

std::string encode_request(const MergeRequest& request);
Result<MergeRequest> decode_request(std::string_view text);

// Assigns an id and stores a new request. Errors: kNotAllowed if the project has too many open requests. With
// `has_restricted_key`, a lower limit applies to the requests of its creator.
Result<MergeRequest> create_request(state::Cluster& cluster, MergeRequest request, bool has_restricted_key = false);
// Errors: kObjectNotFound.
Result<MergeRequest> load_request(const state::Cluster& cluster, const TenantId& tenant, const std::string& id);
// Applies `change` under the cluster lock, and stores the request unless `change` fails. The same commit stores the
// webhook events of the change, and the MergeRecord if the request has become merged or its outcome is unknown.
Result<MergeRequest> change_request(state::Cluster& cluster, TenantId tenant, const std::string& id,
                                    const std::function<Status(MergeRequest&)>& change);

struct ListedRequest {
  int64_t number;  // A later request has a higher number.
  MergeRequest request;
};
// Returns up to `limit` requests whose number is less than `below`, newest first.
Result<std::vector<ListedRequest>> list_requests(const state::Cluster& cluster, const TenantId& tenant, bool only_open,
                                                 int64_t limit = -1,
                                                 int64_t below = std::numeric_limits<int64_t>::max());
// Returns the project and the id of the requests of all projects that have one of these labels, oldest first. Returns
// nothing if they cannot be read.
inline constexpr const char *kNeedsJobLabel = "needs_job", *kOpenLabel = "open";
std::vector<std::pair<TenantId, std::string>> requests_with_label(const state::Cluster& cluster, const char* label);

Result<std::vector<MergeRecord>> load_merge_records(const state::Cluster& cluster, const TenantId& tenant);
// Stores that a merge with an unknown outcome has committed. It does nothing if its record is gone or says so already.
Status complete_merge_record(state::Cluster& cluster, TenantId tenant, const std::string& request_id,
                             const MergedIdentities& identities);
// Removes the records but retains their ids, until the project is purged. That tells them from lost records.
Status remove_merge_records(state::Cluster& cluster, TenantId tenant, const std::vector<std::string>& request_ids);
Result<std::set<std::string>> load_removed_record_ids(const state::Cluster& cluster, const TenantId& tenant);

// The project's rules for columns: an array of objects with "table", "column" and "rule".
Result<json> load_merge_rules(const state::Cluster& cluster, const TenantId& tenant);
Status store_merge_rules(state::Cluster& cluster, TenantId tenant, const json& rules);

}  // namespace helium::merges
