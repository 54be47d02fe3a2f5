// Blocking requests to the HTTP APIs of pageservers and safekeepers. Error messages explain what to do.

#pragma once

#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/cluster_identity.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/wire/membership.h"
#include "common/state/config.h"

namespace helium::clients {

struct PageserverTimeline {
  TimelineId id;
  Lsn start_lsn;  // initdb_lsn for a root, and ancestor_lsn for a branch.
  Lsn last_record_lsn;
  // The highest LSN at which pages can be read. It is below last_record_lsn while the pageserver has not ingested an
  // ancestor's WAL up to the branch point.
  Lsn readable_lsn;
  Lsn disk_consistent_lsn;
  std::string system_id;
  std::string ingest_error;  // Empty if there is no error.
};

struct BranchPoint {
  TimelineId ancestor_id;
  Lsn lsn;
  // If true, the branch starts exactly at `lsn`. If false, the pageserver rounds `lsn` down to the nearest LSN at which
  // a branch can start (docs/internals/invariants.md, "WAL position").
  bool exact = false;
  std::vector<HostPort> safekeepers;  // The safekeepers that have the ancestor's WAL.
};

// Returns the cluster identity that the pageserver reports, or kUnavailable if it does not respond. The identity is
// empty if the pageserver was started without one.
Result<ClusterIdentity> check_pageserver(const state::ClusterConfig& config, uint64_t pageserver_id);
Result<ClusterIdentity> check_pageserver(const state::ClusterConfig& config, const TenantId& tenant);
// Chooses a pageserver for a tenant. Returns the responding one with the fewest tenants.
Result<uint64_t> choose_pageserver(const state::ClusterConfig& config, std::optional<uint64_t> except = std::nullopt);

// The following functions send their request to the tenant's pageserver. Creation may be repeated, and succeeds if the
// tenant or timeline already exists.
Status create_tenant(const state::ClusterConfig& config, const TenantId& tenant);
// Creates a root timeline from a fresh initdb.
Result<PageserverTimeline> create_root_timeline(const state::ClusterConfig& config, const TenantTimelineId& id,
                                                const state::InitdbOptions& options);
Result<PageserverTimeline> create_branch(const state::ClusterConfig& config, const TenantTimelineId& id,
                                         const BranchPoint& at);
Result<PageserverTimeline> pageserver_timeline(const state::ClusterConfig& config, const TenantTimelineId& id);

// Start, poll and cancel a verification of stored WAL and pages. Request and response bodies are JSON
// (docs/reference/pageserver-api.md).
Result<std::string> start_verification(const state::ClusterConfig& config, const TenantTimelineId& id,
                                       const std::string& body);
Result<std::string> verification_state(const state::ClusterConfig& config, const TenantTimelineId& id);
Status cancel_verification(const state::ClusterConfig& config, const TenantTimelineId& id);
// Makes the pageserver discard the layers of a branch and its descendants, and start to ingest their WAL again. `body`
// is JSON.
Status request_rebuild(const state::ClusterConfig& config, const TenantTimelineId& id, const std::string& body);

struct TermStart {
  uint64_t term = 0;
  Lsn lsn;
};

struct SafekeeperTimeline {
  uint64_t safekeeper_id = 0;
  uint64_t log_term = 0;
  Lsn flush_lsn;
  Lsn commit_lsn;
  std::vector<TermStart> term_history;
  wire::Membership membership;  // The membership that this safekeeper reports.
  bool filling = false;         // True for a new member that does not count toward the quorum yet.
  uint64_t term = 0;  // The highest election term in which the safekeeper has promised to reject earlier terms.
};

// Returns the ids of the safekeepers that respond to /v1/status.
std::vector<uint64_t> reachable_safekeepers(const state::ClusterConfig& config);
// Returns kUnavailable, naming the unresponsive safekeepers, if fewer than a majority respond.
Status check_safekeeper_majority(const state::ClusterConfig& config);
// Creates the timeline on one member. Succeeds if the member already has it with the same parameters.
Status create_on_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id, const TenantId& tenant,
                            const state::TimelineConfig& timeline);
// Deletes the timeline on one safekeeper. Succeeds if the safekeeper does not have it.
Status delete_on_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id, const TenantTimelineId& id);
// Queries all members in parallel and omits those that do not respond. Once a majority has responded, it waits only
// briefly for the others.
std::vector<SafekeeperTimeline> query_safekeepers(const state::ClusterConfig& config,
                                                  const std::vector<uint64_t>& members, const TenantTimelineId& id);
// Like query_safekeepers(), but queries only a bare majority, sequentially and without threads. Stops at the first
// member that does not respond quickly.
std::vector<SafekeeperTimeline> query_first_majority(const state::ClusterConfig& config,
                                                     const std::vector<uint64_t>& members, const TenantTimelineId& id);
// Sends a GET request and returns the JSON response body.
Result<std::string> get_from_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id,
                                        const std::string& path);
// Makes a safekeeper fetch the WAL that it lacks, up to `upto`, from the safekeeper `donor`.
Status catch_up_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id, const TenantTimelineId& id,
                           const SafekeeperTimeline& donor, Lsn upto);

struct TenantProblem {
  std::string state;  // "broken", "unattached", "detached" or "moving".
  std::string reason;
};
std::map<TenantId, TenantProblem> find_tenant_problems(const state::ClusterConfig& config);

struct InactiveTimelines {
  std::map<std::string, std::string> broken;
  std::set<std::string> archived;
};
InactiveTimelines find_inactive_timelines(const state::ClusterConfig& config, const TenantId& tenant);

inline constexpr Timeout kCreateTimeout = std::chrono::seconds(120);  // The request may have to run initdb.
inline constexpr Timeout kBulkTimeout = std::chrono::hours(6);  // For requests that read all WAL or upload all layers.

// Sends the request to the pageserver of the tenant that `path` names, or to any responding pageserver if the tenant is
// unknown. Returns the pageserver's own error, or kUnavailable or kTimeout with advice on what to do.
Result<nlohmann::json> call_pageserver(const state::ClusterConfig& config, std::string_view method,
                                       const std::string& path, const nlohmann::json& body = nullptr,
                                       Timeout timeout = kCreateTimeout);
Result<nlohmann::json> call_pageserver(const state::ClusterConfig& config, uint64_t pageserver_id,
                                       std::string_view method, const std::string& path,
                                       const nlohmann::json& body = nullptr, Timeout timeout = kCreateTimeout);
// Returns `error` with the sentence `hint` appended to the hint that it already has.
inline Error add_hint(Error error, std::string_view hint) {
  error.hint += (error.hint.empty() ? "" : " ") + std::string(hint);
  return error;
}

// Returns the LSN in a field of a response, or kInvalid if the field is missing or malformed.
Result<Lsn> lsn_field(const nlohmann::json& object, const char* name);
uint64_t number_field(const nlohmann::json& object, const char* name);  // Returns 0 if the field is missing.

inline std::string tenant_path(const TenantId& id) { return "/v1/tenant/" + to_string(id); }
inline std::string timeline_path(const TenantTimelineId& id) {
  return tenant_path(id.tenant) + "/timeline/" + to_string(id.timeline);
}

// Like get_from_safekeeper(), but returns the parsed response.
Result<nlohmann::json> get_json_from_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id,
                                                const std::string& path);

}  // namespace helium::clients
