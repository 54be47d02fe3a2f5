// Blocking requests to the HTTP APIs of pageservers and safekeepers. Error messages explain what to do.

#pragma once

#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "common/base/cluster_identity.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/state/config.h"
#include "common/state/error_codes.h"
#include "common/wire/membership.h"
#include "common/wire/term_history.h"

namespace helium {
HELIUM_REQUIRED_FIELDS(TermSwitch, term, lsn)
inline void to_json(nlohmann::json& out, const ShardId& id) { out = to_string(id); }
inline void from_json(const nlohmann::json& in, ShardId& id) { id = parse_shard_id(in.get<std::string>()).value(); }
}  // namespace helium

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
  // The highest LSN that the pageserver knows to be committed. It exceeds last_record_lsn if a branch point or data in
  // the object store proves that later WAL was committed.
  Lsn known_commit_lsn;
  TermHistory history;
  uint64_t latest_term = 0;
  std::optional<TimelineId> ancestor_id;
  int pg_version = 0;
  bool is_archived = false;
  std::string state, reason;  // In the state "Broken", only the ids and the reason are set.
};
HELIUM_FIELDS(PageserverTimeline, (timeline_id, id), (initdb_lsn, start_lsn), (ancestor_lsn, start_lsn),
              last_record_lsn, readable_lsn, disk_consistent_lsn, (system_identifier, system_id), ingest_error,
              known_commit_lsn, (term_history, history), latest_term, (ancestor_timeline_id, ancestor_id), pg_version,
              is_archived, state, reason)

struct PageserverTenant {
  ShardId id;
  std::string state, reason;  // The reason is empty unless the tenant cannot be used.
};
HELIUM_FIELDS(PageserverTenant, id, state, reason)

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
// Chooses a pageserver for a tenant. Returns the responding one with the fewest shards.
Result<uint64_t> choose_pageserver(const state::ClusterConfig& config, std::optional<uint64_t> except = std::nullopt);

// The following functions send their request to the pageserver of shard 0. Creation may be repeated, and succeeds if
// the tenant or timeline already exists.

// Creates the tenant with one shard and no timeline.
Status create_empty_tenant(const state::ClusterConfig& config, const TenantId& tenant);
// Creates the tenant, and its root timeline from a fresh initdb. The timeline's `creation` must be set.
Result<PageserverTimeline> create_root_timeline(const state::ClusterConfig& config, const TenantId& tenant,
                                                const state::TimelineConfig& root);
Result<PageserverTimeline> create_branch(const state::ClusterConfig& config, const TenantTimelineId& id,
                                         const BranchPoint& at);
Result<PageserverTimeline> pageserver_timeline(const state::ClusterConfig& config, const TenantTimelineId& id);
Result<PageserverTimeline> pageserver_timeline(const state::ClusterConfig& config, const ShardId& shard,
                                               const TimelineId& timeline);

// A timeline on all shards that computes use. It has only the WAL that every shard has, but knows of the commits and
// terms that any shard knows. pageserver_timeline() returns this too, unless it is given a shard.
struct CombinedTimeline : PageserverTimeline {
  Lsn furthest_record_lsn{};  // The highest last_record_lsn. `history` is from that shard.
};
CombinedTimeline combine_shards(std::span<const PageserverTimeline> shards);  // Does no I/O.
// Queries the shards. Only shard 0 causes kNotFound.
Result<CombinedTimeline> timeline_on_all_shards(const state::ClusterConfig& config, const TenantTimelineId& id);

// Makes the pageserver discard the layers of a branch and its descendants, and start to ingest their WAL again. `body`
// is JSON.
Status request_rebuild(const state::ClusterConfig& config, const TenantTimelineId& id, const std::string& body);

struct SafekeeperTimeline {
  uint64_t safekeeper_id = 0;
  uint64_t log_term = 0;
  Lsn flush_lsn;
  Lsn commit_lsn;
  TermHistory term_history;
  wire::Membership membership;  // The membership that this safekeeper reports.
  bool filling = false;         // True for a new member that does not count toward the quorum yet.
  uint64_t term = 0;  // The highest election term in which the safekeeper has promised to reject earlier terms.
};

// Returns the ids of the `members` that respond to /v1/status. An empty list stands for all active safekeepers.
std::vector<uint64_t> reachable_safekeepers(const state::ClusterConfig& config, std::vector<uint64_t> members = {});
// Returns kUnavailable, naming the unresponsive safekeepers, if fewer than a majority of them respond.
Status check_safekeeper_majority(const state::ClusterConfig& config, std::vector<uint64_t> members = {});
// Creates the timeline on one member. Succeeds if the member already has it with the same parameters.
Status create_on_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id, const TenantId& tenant,
                            const state::TimelineConfig& timeline);
// Deletes the timeline on one safekeeper. Succeeds if the safekeeper does not have it.
Status delete_on_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id, const TenantTimelineId& id);
// Returns the error of the request, such as kNotFound if the safekeeper lacks the timeline.
Result<SafekeeperTimeline> query_safekeeper(const state::ClusterConfig& config, uint64_t member,
                                            const TenantTimelineId& id, Timeout timeout = std::chrono::seconds(2));
// Queries all members in parallel and omits those that do not respond. Once a majority has responded, it waits only
// briefly for the others.
std::vector<SafekeeperTimeline> query_safekeepers(const state::ClusterConfig& config,
                                                  const std::vector<uint64_t>& members, const TenantTimelineId& id);
// Like query_safekeepers(), but queries only a bare majority, sequentially and without threads. Stops at the first
// member that does not respond quickly.
std::vector<SafekeeperTimeline> query_first_majority(const state::ClusterConfig& config,
                                                     const std::vector<uint64_t>& members, const TenantTimelineId& id);
// Makes a safekeeper fetch the WAL that it lacks, up to `upto`, from the safekeeper `donor`.
Status catch_up_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id, const TenantTimelineId& id,
                           const SafekeeperTimeline& donor, Lsn upto);

struct TenantProblem {
  std::string state;  // "broken", "unattached", "detached" or "moving".
  std::string reason;
};
std::map<TenantId, TenantProblem> find_tenant_problems(const state::ClusterConfig& config);
// Returns the `helium tenant migrate` command that moves the shard to the pageserver.
std::string migration_command(const state::TenantConfig& tenant, uint32_t shard_number, uint64_t pageserver);

struct InactiveTimelines {
  std::map<std::string, std::string> broken;
  std::set<std::string> archived;
};
InactiveTimelines find_inactive_timelines(const state::ClusterConfig& config, const TenantId& tenant);

inline constexpr Timeout kCreateTimeout = std::chrono::seconds(120);  // The request may have to run initdb.
inline constexpr Timeout kBulkTimeout = std::chrono::hours(6);  // For requests that read all WAL or upload all layers.

// Sends the request to the pageserver of the shard that `path` names, or to any responding pageserver if the shard is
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

inline std::string tenant_path(const ShardId& id) { return "/v1/tenant/" + to_string(id); }
inline std::string timeline_path(const ShardId& shard, const TimelineId& timeline) {
  return tenant_path(shard) + "/timeline/" + to_string(timeline);
}
inline std::string timeline_path(const TenantTimelineId& id) { return timeline_path(id.tenant, id.timeline); }

// Sends a GET request, and returns the parsed response.
Result<nlohmann::json> get_json_from_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id,
                                                const std::string& path);

// Converts a response to a declared struct, or passes its error on. Returns kInvalid if a field is malformed, or if one
// of `required_keys` is missing.
template <typename T>
Result<T> decode_response(const Result<nlohmann::json>& response,
                          std::initializer_list<const char*> required_keys = {}) try {
  if (!response) return fail(response.error());
  for (const char* key : required_keys) {
    if (!response->contains(key)) throw FieldError(key, "is missing");
  }
  return response->get<T>();
} catch (const nlohmann::json::exception& error) {
  return fail(ErrorCode::kInvalid, "invalid response " + response->dump().substr(0, 200) + ": " + error.what());
}

}  // namespace helium::clients
