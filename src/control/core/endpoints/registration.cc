#include "control/core/endpoints/registration.h"

#include <fmt/format.h>
#include <signal.h>
#include <unistd.h>

#include <cerrno>
#include <thread>

#include "common/base/failpoint.h"
#include "common/base/output.h"
#include "common/base/text/json.h"
#include "common/http/client.h"
#include "common/http/socket_address.h"
#include "common/io/durable_file.h"
#include "common/state/config.h"
#include "common/state/notice.h"
#include "common/state/postgres_builds.h"
#include "common/wire/endpoint_sockets.h"
#include "common/wire/relay/relay.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/endpoints/routes.h"
#include "control/core/endpoints/system_settings.h"
#include "control/store/endpoint_records.h"
#include "control/store/etcd/replica.h"
#include "node/endpoints/agents.h"
#include "node/endpoints/sandbox_addresses.h"
#include "control/core/catalog/catalog.h"
#include "common/state/source_endpoints.h"

namespace helium::control {

namespace {

namespace fs = std::filesystem;
using nlohmann::json;

constexpr int kCommitAttempts = 10;

}  // namespace

namespace {

// Returns the address at which another agent reaches this one. A path is relative to that agent's directory, because it
// may have no access to the cluster directory.
// On a node, the address leads through the relay, so it stays valid when either endpoint moves.
std::string peer_address(const state::Cluster& cluster, const Endpoint& caller, const Endpoint& endpoint) {
  if (cluster.config.has_network() && endpoint.http_port == 0)
    return fmt::format("{}{}/{}:0", wire::kRelayedAgentPrefix, caller.id(), endpoint.id());
  return to_string(endpoint.http_port != 0
                       ? agent_address(cluster, endpoint)
                       : http::socket_address(fs::path("..") / endpoint.name / wire::kAgentHttpSocket));
}

// Returns the agent addresses of all primaries of a standby's timeline. The standby finds out itself which one is
// running.
Result<std::vector<std::string>> primary_apis_for(const state::Cluster& cluster, const Endpoint& endpoint) {
  std::vector<std::string> apis;
  if (endpoint.mode != EndpointMode::kStandby && !endpoint.is_follower()) return apis;
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {endpoint.tenant, endpoint.timeline}));
  for (const Endpoint& other : endpoints) {
    if (other.is_primary() && other.timeline == endpoint.timeline)
      apis.push_back(peer_address(cluster, endpoint, other));
  }
  return apis;
}

Result<std::vector<std::string>> standby_apis_for(const state::Cluster& cluster, const Endpoint& primary) {
  std::vector<std::string> apis;
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {primary.tenant, primary.timeline}));
  for (const Endpoint& other : endpoints) {
    if (other.mode == EndpointMode::kStandby) apis.push_back(peer_address(cluster, primary, other));
  }
  return apis;
}

// Returns the fields of endpoint.json that come from the project and the installation. The field "settings" keeps only
// the endpoint's own settings, because the endpoint's record can be rebuilt from that file.
Result<json> inherited_fields(const state::Cluster& cluster, const Endpoint& endpoint) {
  const InheritedSettings inherited = inherited_settings(cluster.config, endpoint.tenant);
  const bool has_api_roles = cluster.state().find(state::kCatalogKind, to_string(endpoint.timeline)).has_value();
  json fields{{"extensions", inherited.extensions},
              {"owner_rights",
               {{"applies_at_start", inherited.has_api_settings || has_api_roles},
                {"adopts_first_owner", inherited.has_api_settings},
                {"replication", inherited.logical_replication},
                {"superuser", inherited.superuser}}}};
  auto effective = effective_pg_settings(cluster.config, endpoint.tenant, endpoint.settings);
  HELIUM_ASSIGN(const Catalog catalog, load_catalog(cluster, endpoint.timeline));
  // The follower manages all roles of its target.
  const bool is_target = state::is_target_primary(endpoint);
  if (is_target) fields.erase("owner_rights");
  if (catalog.adoption.is_pending && endpoint.is_primary() && !is_target)
    fields["adoption"] = {{"is_cutover", catalog.adoption.is_cutover},
                          {"needs_reindex", catalog.adoption.needs_reindex}};
  if (catalog.clears_secrets && endpoint.is_primary()) fields["will_clear_secrets"] = true;
  if (catalog.clears_secrets) effective.erase("vacuum_defer_cleanup_age");  // It would preserve the old row versions.
  const bool blocks_connections =
      is_target ||
      (catalog.blocks_connections && (catalog.is_restricted || effective["helium.outgoing_connections"] != "on"));
  if (blocks_connections) effective["helium.outgoing_connections"] = "off";
  // The owners of a source's data have BYPASSRLS, with which they can write a superuser's job into cron.job.
  const bool has_source_roles = catalog.adoption.is_needed_at(0) || catalog.blocks_connections;
  if (has_source_roles && (!inherited.superuser || catalog.forbids_superusers || catalog.clears_secrets ||
                           catalog.secrets_cleared_lsn != 0))
    effective["cron.enable_superuser_jobs"] = "off";
  // A temporary endpoint serves people who may only read, and rehearsals. Neither may have effects elsewhere.
  if (cluster.config.isolation.enabled && !is_temporary(endpoint) && !blocks_connections)
    fields["egress"] = endpoint.is_follower() ? cluster.config.isolation.source_egress : inherited.egress;
  if (effective != endpoint.settings) fields["effective_settings"] = effective;
  return fields;
}

}  // namespace

Result<std::string> build_registration(const state::Cluster& cluster, const Endpoint& endpoint,
                                       const ClusterIdentity& storage) {
  const state::TenantConfig* tenant = cluster.config.find_tenant(endpoint.tenant);
  const state::TimelineConfig* timeline = tenant == nullptr ? nullptr : tenant->find_timeline(endpoint.timeline);
  if (timeline == nullptr) {
    return fail(ErrorCode::kNotFound,
                fmt::format("endpoint '{}' belongs to timeline {}, which does not exist in this cluster", endpoint.name,
                            to_string(endpoint.timeline)),
                fmt::format("Remove the endpoint with 'helium endpoint stop {} --destroy'.", endpoint.name));
  }
  HELIUM_ASSIGN(const fs::path pg_bin_dir, state::select_postgres(cluster, endpoint.pg_version));
  state::TimelineConfig described = *timeline;
  // A timeline is assigned its safekeepers when its first endpoint starts. Until then, list the active safekeepers,
  // from which they will be chosen.
  if (described.members.empty()) described.members = cluster.config.active_safekeepers();
  Endpoint sized = endpoint;
  if (is_temporary(endpoint)) {
    HELIUM_ASSIGN(const wire::ComputeUnits units, temporary_units(cluster, endpoint.tenant));
    sized.api_settings.min_units = units.min;
    sized.api_settings.max_units = units.max;
  }
  HELIUM_ASSIGN(const std::vector<std::string> peer_apis,
                endpoint.is_primary() ? standby_apis_for(cluster, endpoint) : primary_apis_for(cluster, endpoint));
  json registration = parse_json(encode_endpoint(sized, cluster.config, described, pg_bin_dir, storage, peer_apis));
  HELIUM_ASSIGN(const json inherited, inherited_fields(cluster, endpoint));
  registration.update(inherited);
  return registration.dump(2, ' ', false, json::error_handler_t::replace) + "\n";
}

Status refresh_registration(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (!is_local(cluster.config, endpoint)) return {};  // The controller sends it to the endpoint's node.
  HELIUM_ASSIGN(const std::string content, build_registration(cluster, endpoint, {}));
  return node::write_registration(cluster, endpoint.name, content);
}

Status check_endpoint_settings(const state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_ASSIGN(const std::string content, build_registration(cluster, endpoint, {}));
  HELIUM_ASSIGN(const fs::path program, state::sibling_program("compute_ctl"));
  const state::WaitNotice notice("PostgreSQL to check the settings");
  HELIUM_ASSIGN(const process::ProgramResult result, process::run_program({program.string(), "--check-spec"}, content));
  if (result.status == 0) return {};
  std::string reason = result.error.substr(0, result.error.find('\n'));
  constexpr std::string_view kPrefix = "compute_ctl: ";
  if (reason.starts_with(kPrefix)) reason.erase(0, kPrefix.size());
  return fail(ErrorCode::kInvalid, std::move(reason));
}

namespace {

// Sends `body` to PUT /v1/`resource` of the agent, if one is running. `description` names the content for errors.
Status send_to_agent(const state::Cluster& cluster, const Endpoint& endpoint, const std::string& resource,
                     std::string_view description, const std::string& body) {
  // Retry for this long, because an agent that has just started may not have opened its HTTP port yet.
  constexpr std::chrono::seconds kTimeout{10};
  const auto deadline = std::chrono::steady_clock::now() + kTimeout;
  // The endpoint of a node that is down moves. If the node returns first, the controller sends the current values.
  while (!is_on_down_node(cluster, endpoint) && find_compute(cluster, endpoint)) {
    const auto response = call_agent(cluster, endpoint, "PUT", "/v1/" + resource, body, kTimeout);
    hit_cli_failpoint();
    const Result<std::string> sent = http::expect_ok(response);
    if (sent) break;
    if (response || std::chrono::steady_clock::now() >= deadline) {
      return fail(
          sent.error().code,
          fmt::format("could not send {} to endpoint '{}': {}", description, endpoint.name, sent.error().description()),
          fmt::format("Run 'helium endpoint restart {}'.", endpoint.name));
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
  return {};
}

}  // namespace

Status send_pageserver_addresses(const state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_TRY(node::publish_sandbox_addresses(cluster));
  return send_to_agent(cluster, endpoint, "pageserver", "the pageserver address",
                       pageserver_fields(cluster.config, endpoint).dump());
}

Status send_suspend_timeout(const state::Cluster& cluster, const Endpoint& endpoint) {
  return send_to_agent(cluster, endpoint, "suspend_timeout", "the suspend timeout",
                       json{{"seconds", endpoint.api_settings.effective_suspend_timeout_seconds()}}.dump());
}

Status notify_standbys(const state::Cluster& cluster, const Endpoint& primary) {
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {primary.tenant, primary.timeline}));
  for (const Endpoint& standby : endpoints) {
    if (standby.mode != EndpointMode::kStandby || standby.timeline != primary.timeline) continue;
    HELIUM_ASSIGN(const std::vector<std::string> apis, primary_apis_for(cluster, standby));
    const Status sent =
        send_to_agent(cluster, standby, "primary", "the primary's address", json{{"primary_apis", apis}}.dump());
    if (!sent) print_line("warning: {}", sent.error().full_text());
  }
  return {};
}

Status notify_primaries(const state::Cluster& cluster, const Endpoint& standby) {
  if (standby.mode != EndpointMode::kStandby) return {};
  // With limits, a primary needs to know of every standby, because it is frozen only if it has none.
  if (!cluster.config.compute_limits.enabled &&
      !effective_pg_settings(cluster.config, standby.tenant, standby.settings).contains("hot_standby_feedback"))
    return {};
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {standby.tenant, standby.timeline}));
  for (const Endpoint& primary : endpoints) {
    if (!primary.is_primary() || !find_compute(cluster, primary)) continue;
    HELIUM_ASSIGN(const std::vector<std::string> apis, standby_apis_for(cluster, primary));
    const json body{{"standby_apis", apis}};
    (void)call_agent(cluster, primary, "PUT", "/v1/standbys", body.dump(), std::chrono::seconds(1));
  }
  return {};
}

Status store_endpoint(const state::Cluster& cluster, const Endpoint& endpoint, const ClusterIdentity& storage) {
  HELIUM_ASSIGN(const std::string registration, build_registration(cluster, endpoint, storage));
  HELIUM_ASSIGN(const std::vector<state::Document> writes, endpoint_writes(cluster, endpoint));
  if (!writes.empty()) HELIUM_TRY(cluster.state().put(writes));
  publish_routes(cluster, {endpoint.tenant, endpoint.timeline});
  return is_local(cluster.config, endpoint) ? node::write_registration(cluster, endpoint.name, registration) : Status();
}

Status import_endpoint_directories(const state::Cluster& cluster) {
  // Another leader may have deleted an endpoint whose directory is still on this machine.
  if (state::etcd::is_replica(cluster.dir())) return {};
  state::RecordStore& records = cluster.state().records();
  // The commit fails if an endpoint was created or destroyed during the scan.
  for (int attempt = 1;; ++attempt) {
    HELIUM_ASSIGN(const state::Revision revision, records.revision());
    std::vector<state::Document> found;
    std::error_code error;
    for (std::filesystem::directory_iterator entry(cluster.endpoints_dir(), error), end; !error && entry != end;
         entry.increment(error)) {
      const std::string name = entry->path().filename();
      if (cluster.state().find(state::kEndpointKind, name)) continue;
      Result<Endpoint> endpoint =
          state::decode_endpoint(node::read_registration(cluster, entry->path() / "endpoint.json").value_or(""));
      if (!endpoint) continue;
      endpoint->name = name;
      follow_branch(cluster.config, *endpoint);
      found.push_back(endpoint_document(*endpoint));
    }
    if (error && error != std::errc::no_such_file_or_directory) return fail_errno("list the endpoints", error.value());
    if (found.empty()) return {};
    const Result<state::Revision> committed = records.commit(revision, found, {state::kEndpointKind});
    if (committed) return {};
    if (committed.error().code != ErrorCode::kExists || attempt == kCommitAttempts) return fail(committed.error());
  }
}

Status sync_derived_files(const state::Cluster& cluster) {
  HELIUM_TRY(state::sync_state_files(cluster));
  HELIUM_TRY(import_endpoint_directories(cluster));
  HELIUM_TRY(make_dirs(cluster.endpoints_dir()));
  // The start of an endpoint repeats this work and reports its errors, so they do not affect the other endpoints.
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(state::kEndpointKind));
  const std::string dir = cluster.endpoints_dir();
  for (const state::Document& document : documents) {
    const bool is_registered = ::access(fmt::format("{}/{}/endpoint.json", dir, document.id).c_str(), F_OK) == 0;
    if (is_registered && cluster.config.tenants.size() > kTenantsCheckedAtStartMax) continue;
    const Result<Endpoint> endpoint = find_endpoint(cluster, document.id);
    if (!endpoint || !is_local(cluster.config, *endpoint)) continue;
    (void)sync_system_settings(cluster, *endpoint);
    // An existing registration stays, because it may show that control.db is an older copy (endpoint_start.cc).
    if (!is_registered) (void)refresh_registration(cluster, *endpoint);
  }
  return {};
}

void write_derived_files(const state::Cluster& cluster, const state::StateChanges& changes) {
  for (const std::string& name : changes.endpoints) {
    // The endpoint's start repeats this, and reports an error.
    if (const Result<Endpoint> endpoint = find_endpoint(cluster, name)) (void)refresh_registration(cluster, *endpoint);
  }
  publish_changes(cluster, changes);
}

}  // namespace helium::control
