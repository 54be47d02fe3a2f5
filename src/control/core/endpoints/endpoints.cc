#include "control/core/endpoints/endpoints.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <thread>
#include <tuple>

#include "control/core/computes/compute_moves.h"
#include "control/core/computes/remote_computes.h"
#include "control/core/endpoints/agent_process.h"
#include "control/core/endpoints/endpoint_host.h"
#include "control/core/endpoints/endpoint_node.h"
#include "control/node/disk_reserve.h"
#include "common/base/failpoint.h"
#include "control/state/names.h"
#include "control/state/notice.h"
#include "common/base/output.h"
#include "common/process/ports.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoint_file.h"
#include "control/core/endpoints/hung_agents.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/endpoints/old_primaries.h"
#include "control/core/error_codes.h"
#include "common/http/client.h"
#include "common/io/durable_file.h"
#include "control/state/postgres_builds.h"
#include "common/wire/agent_heartbeat.h"
#include "common/wire/proxy_link.h"
#include "common/wire/unclean_stop.h"
#include "control/core/endpoints/endpoint_records.h"
#include "common/wire/endpoint_sockets.h"
#include "common/wire/relay/relay.h"
#include "common/http/socket_address.h"
#include "common/base/text/percent_encoding.h"
#include "control/core/units/local_limits.h"
#include "control/core/frozen/frozen_endpoints.h"
#include "control/core/frozen/frozen_records.h"
#include "control/core/units/isolation.h"
#include "common/base/text/json.h"
#include "common/base/text/fields.h"

namespace helium::control {

HELIUM_REQUIRED_FIELDS(ApiSettings, label, created_at, updated_at, suspend_timeout_seconds, min_units, max_units,
                       is_disabled)

namespace {

namespace fs = std::filesystem;
using nlohmann::json;

constexpr Timeout kEndpointStartTimeout = std::chrono::seconds(120);
constexpr const char* kFencedFile = "fenced";    // Written by compute_ctl when it is fenced.
constexpr const char* kElectedFile = "elected";  // Written by compute_ctl when it wins a takeover election.
constexpr const char* kTakeoverFile =
    "taken_over_by";  // Written by record_takeover(). Names the endpoint that took over.

std::string parse_agent_state(const std::string& body) {
  const json status = try_parse_json(body);
  if (!status.is_object() || !status.contains("status") || !status["status"].is_string()) return "";
  return status["status"].get<std::string>();
}

std::string parse_waiting_for(const std::string& body) {
  const json status = try_parse_json(body);
  const auto found = status.find("waiting_for");
  return found != status.end() && found->is_string() ? found->get<std::string>() : "";
}

node::Readiness compute_readiness(const std::string& body) {
  const std::string state_name = parse_agent_state(body);
  if (state_name == "running") return node::Readiness::kReady;
  return state_name == "failed" ? node::Readiness::kFailed : node::Readiness::kNotYet;
}

json pageserver_fields(const state::ClusterConfig& config, const Endpoint& endpoint) {
  json fields;
  const auto add = [&](const char* field, const state::PageserverConfig& pageserver) {
    fields[field] = to_string(config.advertised_address(pageserver));
    if (!endpoint.is_primary()) fields["pageserver_apis"].push_back(to_string(config.http_address(pageserver)));
  };
  add("pageserver", config.pageserver_of(endpoint.tenant));
  const state::TenantConfig* tenant = config.find_tenant(endpoint.tenant);
  if (tenant && tenant->moving_to && tenant->moving_to != tenant->pageserver)
    add("next_pageserver", *config.find_pageserver(*tenant->moving_to));
  return fields;
}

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

// Returns the processes that hold an flock() on a file with this inode number, on any file system. Source: proc(5).
std::vector<pid_t> lock_holders(ino_t inode) {
  std::vector<pid_t> holders;
  std::ifstream locks("/proc/locks");
  for (std::string line; std::getline(locks, line);) {
    pid_t pid = 0;
    uintmax_t locked = 0;
    if (std::sscanf(line.c_str(), "%*d: FLOCK %*s %*s %d %*x:%*x:%ju", &pid, &locked) == 2 && locked == inode)
      holders.push_back(pid);
  }
  return holders;
}

// Returns the agent addresses of all primaries of a standby's timeline. The standby finds out itself which one is
// running.
std::vector<std::string> primary_apis_for(const state::Cluster& cluster, const Endpoint& endpoint) {
  std::vector<std::string> apis;
  if (endpoint.mode != EndpointMode::kStandby) return apis;
  for (const Endpoint& other : endpoints_on(cluster, {endpoint.tenant, endpoint.timeline})) {
    if (other.is_primary() && other.timeline == endpoint.timeline)
      apis.push_back(peer_address(cluster, endpoint, other));
  }
  return apis;
}

std::vector<std::string> standby_apis_for(const state::Cluster& cluster, const Endpoint& primary) {
  std::vector<std::string> apis;
  for (const Endpoint& other : endpoints_on(cluster, {primary.tenant, primary.timeline})) {
    if (other.mode == EndpointMode::kStandby) apis.push_back(peer_address(cluster, primary, other));
  }
  return apis;
}

// Returns the fields of endpoint.json that come from the project and the installation. The field "settings" keeps only
// the endpoint's own settings, because the endpoint's record can be rebuilt from that file.
json inherited_fields(const state::Cluster& cluster, const Endpoint& endpoint) {
  const InheritedSettings inherited = inherited_settings(cluster.config, endpoint.tenant);
  const bool has_api_roles = cluster.state().find(state::kCatalogKind, to_string(endpoint.timeline)).has_value();
  json fields{{"extensions", inherited.extensions},
              {"owner_rights",
               {{"applies_at_start", inherited.has_api_settings || has_api_roles},
                {"adopts_first_owner", inherited.has_api_settings},
                {"replication", inherited.logical_replication},
                {"superuser", inherited.superuser}}}};
  // A temporary endpoint serves people who may only read, and rehearsals. Neither may have effects elsewhere.
  if (cluster.config.isolation.enabled && !is_temporary(endpoint)) fields["egress"] = inherited.egress;
  if (const auto effective = effective_pg_settings(cluster.config, endpoint.tenant, endpoint.settings);
      effective != endpoint.settings)
    fields["effective_settings"] = effective;
  return fields;
}

}  // namespace

std::string encode_endpoint(const Endpoint& endpoint, const state::ClusterConfig& config,
                            const state::TimelineConfig& timeline, const fs::path& pg_bin_dir,
                            const ClusterIdentity& storage, const std::vector<std::string>& peer_apis) {
  json safekeepers = json::array();
  for (const uint64_t id : timeline.members) {
    if (const state::SafekeeperConfig* member = config.find_safekeeper(id)) {
      const state::SafekeeperAddress address = config.advertised_address(*member);
      safekeepers.push_back(
          {{"id", id}, {"host", address.host}, {"pg_port", address.pg_port}, {"http_port", address.http_port}});
    }
  }
  json out{{"name", endpoint.name},
           {"tenant_id", to_string(endpoint.tenant)},
           {"timeline_id", to_string(endpoint.timeline)},
           {"branch_name", endpoint.branch_name},
           {"pg_version", endpoint.pg_version},
           {"host", endpoint_host(config)},
           {"pg_port", endpoint.pg_port},
           {"http_port", endpoint.http_port},
           {"safekeepers", std::move(safekeepers)},
           {"generation", timeline.generation},
           {"pg_bin_dir", pg_bin_dir.string()},
           {"settings", endpoint.settings},
           {"wanted", endpoint.autostart ? "running" : "stopped"},
           {"ports", endpoint.has_fixed_ports ? "chosen" : "found"}};
  if (!endpoint.is_primary()) out["mode"] = mode_name(endpoint.mode);
  if (endpoint.mode == EndpointMode::kStatic) out["lsn"] = to_string(endpoint.lsn);
  if (endpoint.mode == EndpointMode::kStandby) out["primary_apis"] = peer_apis;
  if (endpoint.is_primary() && !peer_apis.empty()) out["standby_apis"] = peer_apis;
  out.update(pageserver_fields(config, endpoint));
  if (!endpoint.backpressure.empty()) out["backpressure"] = endpoint.backpressure;
  if (endpoint.cache_bytes != 0) out["cache_bytes"] = endpoint.cache_bytes;
  if (endpoint.temp_limit_bytes != 0) out["temp_limit_bytes"] = endpoint.temp_limit_bytes;
  if (endpoint.node != 0) out["node"] = endpoint.node;
  if (endpoint.is_point_in_time) out.update({{"trusts_proxy", true}, {"wanted", "stopped"}});
  if (!endpoint.branch_id.empty()) out["branch_id"] = endpoint.branch_id;
  if (endpoint.api_settings != ApiSettings()) out["service"] = endpoint.api_settings;
  if (const int64_t seconds = endpoint.api_settings.effective_suspend_timeout_seconds())
    out["suspend_timeout_seconds"] = seconds;
  if (storage.is_known()) {
    out["cluster_id"] = storage.id;
    out["cluster_folder"] = storage.dir;
  }
  return out.dump(2, ' ', false, json::error_handler_t::replace) + "\n";
}

Result<Endpoint> decode_endpoint(std::string_view text) {
  const json in = try_parse_json(text);
  if (!in.is_object()) return fail(ErrorCode::kCorrupt, "not a JSON object");
  try {
    Endpoint endpoint;
    endpoint.name = in.at("name").get<std::string>();
    HELIUM_ASSIGN(endpoint.tenant, parse_tenant_id(in.at("tenant_id").get<std::string>()));
    HELIUM_ASSIGN(endpoint.timeline, parse_timeline_id(in.at("timeline_id").get<std::string>()));
    endpoint.branch_name = in.at("branch_name").get<std::string>();
    HELIUM_ASSIGN(endpoint.mode, parse_endpoint_mode(in.value("mode", "primary")));
    if (endpoint.mode == EndpointMode::kStatic) {
      HELIUM_ASSIGN(endpoint.lsn, parse_lsn(in.at("lsn").get<std::string>()));
    }
    endpoint.pg_version = in.at("pg_version").get<int>();
    endpoint.pg_port = in.at("pg_port").get<uint16_t>();
    endpoint.http_port = in.at("http_port").get<uint16_t>();
    endpoint.settings = in.at("settings").get<std::map<std::string, std::string>>();
    endpoint.backpressure = in.value("backpressure", endpoint.backpressure);
    endpoint.cache_bytes = in.value("cache_bytes", uint64_t{0});
    endpoint.temp_limit_bytes = in.value("temp_limit_bytes", uint64_t{0});
    endpoint.node = in.value("node", state::NodeId{0});
    endpoint.branch_id = in.value("branch_id", "");
    endpoint.is_point_in_time = in.value("trusts_proxy", false);
    endpoint.api_settings = in.value("service", ApiSettings());
    endpoint.autostart = in.value("wanted", "stopped") == "running";
    endpoint.has_fixed_ports = in.value("ports", "chosen") != "found";
    return endpoint;
  } catch (const std::exception& error) {
    return fail(ErrorCode::kCorrupt, error.what());
  }
}

const Endpoint* primary_among(const std::vector<Endpoint>& endpoints, const TimelineId& timeline) {
  const Endpoint* primary = nullptr;
  for (const Endpoint& each : endpoints) {
    if (each.timeline == timeline && each.is_primary() && (primary == nullptr || each.autostart)) primary = &each;
  }
  return primary;
}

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
  // which it would be assigned.
  if (described.members.empty()) described.members = cluster.config.safekeepers_for_new_timeline();
  json registration = parse_json(encode_endpoint(
      endpoint, cluster.config, described, pg_bin_dir, storage,
      endpoint.is_primary() ? standby_apis_for(cluster, endpoint) : primary_apis_for(cluster, endpoint)));
  registration.update(inherited_fields(cluster, endpoint));
  return registration.dump(2, ' ', false, json::error_handler_t::replace) + "\n";
}

Status write_registration(const state::Cluster& cluster, const std::string& name, const std::string& content) {
  const fs::path file = cluster.endpoint_files(name).dir / "endpoint.json";
  if (read_registration(cluster, file) == content) return {};
  HELIUM_TRY(make_dirs(file.parent_path()));
  return write_durable(file, as_bytes(content));
}

Status refresh_registration(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (!is_local(cluster.config, endpoint)) return {};  // The controller sends it to the endpoint's node.
  HELIUM_ASSIGN(const std::string content, build_registration(cluster, endpoint, {}));
  return write_registration(cluster, endpoint.name, content);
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

Result<std::pair<uint16_t, uint16_t>> choose_endpoint_ports(const state::Cluster& cluster) {
  if (cluster.config.isolation.enabled) return std::pair<uint16_t, uint16_t>(0, 0);
  const std::string host = endpoint_host(cluster.config);
  const auto is_usable = [&](uint16_t port) {
    return endpoints_with_port(cluster, port).empty() && !state::port_owner(cluster.config, port) &&
           process::is_port_free({host, port});
  };
  for (uint32_t port = cluster.config.endpoint_port; port + 1 <= UINT16_MAX; port += 2) {
    const auto pg_port = static_cast<uint16_t>(port);
    const auto http_port = static_cast<uint16_t>(port + 1);
    if (is_usable(pg_port) && is_usable(http_port)) return std::pair(pg_port, http_port);
  }
  return fail(ErrorCode::kNotFound,
              fmt::format("could not find two free ports from {} upwards", cluster.config.endpoint_port),
              "Choose the ports with --pg-port and --http-port.");
}

Status check_ports_unused(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (endpoint.pg_port == endpoint.http_port && endpoint.pg_port != 0) {
    return fail(ErrorCode::kInvalid, fmt::format("--pg-port and --http-port are both {}", endpoint.pg_port),
                "Choose two different ports.");
  }
  for (const uint16_t port : {endpoint.pg_port, endpoint.http_port}) {
    if (port == 0) continue;
    if (cluster.config.isolation.enabled)
      return fail(ErrorCode::kInvalid, "an endpoint in a sandbox cannot have a TCP port",
                  "Connect through the proxy, or with 'helium psql'.");
    if (const std::optional<std::string> owner = state::port_owner(cluster.config, port)) {
      return fail(ErrorCode::kExists, fmt::format("port {} belongs to {} of this cluster", port, *owner),
                  "Choose another port.");
    }
    for (const std::string& other : endpoints_with_port(cluster, port)) {
      if (other == endpoint.name) continue;
      return fail(ErrorCode::kExists, fmt::format("port {} belongs to endpoint '{}'", port, other),
                  "Choose another port.");
    }
  }
  return {};
}

Status acquire_ports(const state::Cluster& cluster, Endpoint& endpoint) {
  if (!is_local(cluster.config, endpoint)) return {};  // The agent reports a port that is in use on its node.
  const std::string host = endpoint_host(cluster.config);
  const std::string hint =
      fmt::format("Stop that program, or give the endpoint other ports with 'helium endpoint set {} "
                  "--pg-port PORT --http-port PORT'.",
                  endpoint.name);
  Status ports_status;
  if (endpoint.pg_port != 0)
    ports_status = process::wait_for_port({host, endpoint.pg_port}, fmt::format("endpoint {}", endpoint.name), hint);
  if (ports_status && endpoint.http_port != 0)
    ports_status =
        process::wait_for_port({host, endpoint.http_port}, fmt::format("endpoint {}'s HTTP", endpoint.name), hint);
  if (ports_status || endpoint.has_fixed_ports) return ports_status;
  HELIUM_ASSIGN(const auto ports, choose_endpoint_ports(cluster));
  print_line("{}; endpoint {} uses ports {} and {} instead", ports_status.error().message, endpoint.name, ports.first,
             ports.second);
  std::tie(endpoint.pg_port, endpoint.http_port) = ports;
  return {};
}

HostPort agent_address(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (endpoint.http_port != 0) return {endpoint_host(cluster.config), endpoint.http_port};
  return http::socket_address(cluster.endpoint_files(endpoint.name).dir / wire::kAgentHttpSocket);
}

uint16_t socket_port(const Endpoint& endpoint) {
  return endpoint.pg_port != 0 ? endpoint.pg_port : wire::kSocketOnlyPort;
}

std::string postgres_address(const state::Cluster& cluster, const Endpoint& endpoint) {
  return endpoint.pg_port != 0 ? to_string(HostPort{endpoint_host(cluster.config), endpoint.pg_port}) : "-";
}

std::string direct_uri(const state::Cluster& cluster, const Endpoint& endpoint, const std::string& user,
                       const std::string& database) {
  if (endpoint.pg_port != 0)
    return fmt::format("postgresql://{}@{}/{}", user, postgres_address(cluster, endpoint), database);
  const process::DaemonFiles files = cluster.endpoint_files(endpoint.name);
  fs::path dir = files.dir / wire::kSocketDir;
  // If the path is too long for a socket address, use a short one that is valid while this agent runs.
  if ((dir / wire::postgres_socket(wire::kSocketOnlyPort)).native().size() >= sizeof(sockaddr_un::sun_path)) {
    if (const std::optional<pid_t> pid = process::running_pid(files.pid_file))
      dir = fmt::format("/proc/{}/cwd/{}", *pid, wire::kSocketDir);
  }
  return fmt::format("postgresql://{}@{}:{}/{}", user, percent_encode(dir.native()), wire::kSocketOnlyPort, database);
}

std::optional<pid_t> find_compute(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (!is_local(cluster.config, endpoint)) return find_remote_compute(cluster, endpoint);
  const process::DaemonFiles files = cluster.endpoint_files(endpoint.name);
  if (endpoint.http_port != 0) return process::find_daemon("compute_ctl", files, endpoint.http_port);
  if (const std::optional<pid_t> pid = process::running_pid(files.pid_file)) return pid;
  // The pid file may have been lost. An agent removes its socket when it exits, unless it is killed.
  struct stat file{};
  if (::lstat((files.dir / wire::kAgentHttpSocket).c_str(), &file) != 0 ||
      ::lstat((files.dir / "compute_ctl.lock").c_str(), &file) != 0)
    return std::nullopt;
  for (const pid_t holder : lock_holders(file.st_ino)) {
    if (const std::optional<pid_t> pid = process::adopt_if_daemon("compute_ctl", files, holder)) return pid;
  }
  return std::nullopt;
}

std::string_view to_string(ComputeState state) {
  switch (state) {
    case ComputeState::kStopped: return "stopped";
    case ComputeState::kStarting: return "starting";
    case ComputeState::kRunning: return "running";
    case ComputeState::kStopping: return "stopping";
    case ComputeState::kFailed: return "failed";
    case ComputeState::kUnresponsive: return "not answering";
    case ComputeState::kFenced: return "fenced";
  }
  return "unknown";
}

Result<http::Response> call_agent(const state::Cluster& cluster, const Endpoint& endpoint, std::string_view method,
                                  const std::string& path, const std::string& body, Timeout timeout) {
  if (!is_local(cluster.config, endpoint)) return call_remote_agent(cluster, endpoint, method, path, body, timeout);
  std::optional<state::WorkLock> stays_thawed;
  if (is_frozen(cluster, endpoint.name)) {
    if (method == "GET") return fail(ErrorCode::kUnavailable, "the endpoint is suspended");
    // A frozen agent must get changes too, because even its stop needs the pageserver's address.
    HELIUM_ASSIGN(state::WorkLock lock, lock_freezer(cluster, endpoint.name));
    stays_thawed.emplace(std::move(lock));
    thaw_processes(cluster, endpoint.name);
  }
  HELIUM_ASSIGN(const auth::ClientToken token, agent_credentials(cluster, endpoint.name));
  Result<http::Response> response = http::request(token, agent_address(cluster, endpoint), method, path, body, timeout);
  // A hostile tenant could otherwise repeat changes to keep running without being charged.
  if (stays_thawed && cluster.config.isolation.enabled && is_frozen(cluster, endpoint.name))
    signal_agent(cluster, endpoint.name, SIGTERM);
  return response;
}

Result<std::string> fetch_agent_status(const state::Cluster& cluster, const Endpoint& endpoint) {
  constexpr std::chrono::seconds kTimeout{2};
  if (is_local(cluster.config, endpoint) && is_frozen(cluster, endpoint.name))
    return fail(ErrorCode::kUnavailable, "the endpoint is suspended");
  return http::expect_ok(is_local(cluster.config, endpoint)
                             ? http::request(agent_address(cluster, endpoint), "GET", "/v1/status", "", kTimeout)
                             : call_remote_agent(cluster, endpoint, "GET", "/v1/status", "", kTimeout));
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
  HELIUM_TRY(publish_sandbox_addresses(cluster));
  return send_to_agent(cluster, endpoint, "pageserver", "the pageserver address",
                       pageserver_fields(cluster.config, endpoint).dump());
}

Status send_suspend_timeout(const state::Cluster& cluster, const Endpoint& endpoint) {
  return send_to_agent(cluster, endpoint, "suspend_timeout", "the suspend timeout",
                       json{{"seconds", endpoint.api_settings.effective_suspend_timeout_seconds()}}.dump());
}

void notify_standbys(const state::Cluster& cluster, const Endpoint& primary) {
  for (const Endpoint& standby : endpoints_on(cluster, {primary.tenant, primary.timeline})) {
    if (standby.mode != EndpointMode::kStandby || standby.timeline != primary.timeline) continue;
    const Status sent = send_to_agent(cluster, standby, "primary", "the primary's address",
                                      json{{"primary_apis", primary_apis_for(cluster, standby)}}.dump());
    if (!sent) print_line("warning: {}", sent.error().full_text());
  }
}

void notify_primaries(const state::Cluster& cluster, const Endpoint& standby) {
  if (standby.mode != EndpointMode::kStandby) return;
  // With limits, a primary needs to know of every standby, because it is frozen only if it has none.
  if (!cluster.config.compute_limits.enabled &&
      !effective_pg_settings(cluster.config, standby.tenant, standby.settings).contains("hot_standby_feedback"))
    return;
  for (const Endpoint& primary : endpoints_on(cluster, {standby.tenant, standby.timeline})) {
    if (!primary.is_primary() || !find_compute(cluster, primary)) continue;
    const json body{{"standby_apis", standby_apis_for(cluster, primary)}};
    (void)call_agent(cluster, primary, "PUT", "/v1/standbys", body.dump(), std::chrono::seconds(1));
  }
}

ComputeState compute_state(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (!is_local(cluster.config, endpoint)) {
    // Listing many sleeping endpoints must not need a request for each.
    const std::optional<Assignment> assignment = load_assignment(cluster, endpoint.name).value_or(std::nullopt);
    return assignment && assignment->is_running ? remote_compute_state(cluster, endpoint).first
                                                : ComputeState::kStopped;
  }
  if (is_paused(cluster, endpoint.name)) return ComputeState::kStopped;
  if (!find_compute(cluster, endpoint)) {
    std::error_code ignored;
    return fs::exists(cluster.endpoint_files(endpoint.name).dir / kFencedFile, ignored) ? ComputeState::kFenced
                                                                                        : ComputeState::kStopped;
  }
  const Result<std::string> body = fetch_agent_status(cluster, endpoint);
  // A timeout means that the agent hangs. Any other error is taken to mean that it has just started and has not opened
  // its HTTP port yet.
  if (!body) return body.error().code == ErrorCode::kTimeout ? ComputeState::kUnresponsive : ComputeState::kStarting;
  const std::string state_name = parse_agent_state(*body);
  if (state_name == "running") return ComputeState::kRunning;
  if (state_name == "stopping") return ComputeState::kStopping;
  if (state_name == "failed") return ComputeState::kFailed;
  return ComputeState::kStarting;
}

std::string describe_state(const state::Cluster& cluster, const Endpoint& endpoint, ComputeState state) {
  if (!is_local(cluster.config, endpoint)) {
    const bool has_details = state == ComputeState::kStopped || state == ComputeState::kFenced;
    return has_details ? remote_compute_state(cluster, endpoint).second : std::string(to_string(state));
  }
  const fs::path dir = cluster.endpoint_files(endpoint.name).dir;
  if (state == ComputeState::kStopped && is_paused(cluster, endpoint.name)) return kFrozenState;
  if (state == ComputeState::kStopped && !endpoint.api_settings.is_disabled &&
      wire::find_in_roles_copy(read_endpoint_file(dir / wire::kRolesCopy, wire::kRolesCopyBytes),
                               to_string(endpoint.timeline), ""))
    return "asleep";
  if (state != ComputeState::kFenced) return std::string(to_string(state));
  const std::string successor = read_endpoint_file(dir / kTakeoverFile, 1024);
  return state::check_name("endpoint", successor) ? fmt::format("fenced by {}", successor)
                                                  : std::string(to_string(state));
}

bool RunningPrimary::is_serving() const {
  return state == ComputeState::kStarting || state == ComputeState::kRunning || state == ComputeState::kStopping;
}

std::vector<RunningPrimary> conflicting_primaries(const state::Cluster& cluster, const Endpoint& endpoint) {
  std::vector<RunningPrimary> primaries;
  for (Endpoint& other : endpoints_on(cluster, {endpoint.tenant, endpoint.timeline})) {
    if (!other.conflicts_with(endpoint)) continue;
    const ComputeState state = compute_state(cluster, other);
    if (state != ComputeState::kStopped && state != ComputeState::kFenced)
      primaries.push_back({std::move(other), state});
  }
  return primaries;
}

void drop_stale_role_caches(const state::Cluster& cluster, const Endpoint& endpoint) {
  for (const Endpoint& other : endpoints_on(cluster, {endpoint.tenant, endpoint.timeline})) {
    const fs::path dir = cluster.endpoint_files(other.name).dir;
    if (!other.conflicts_with(endpoint)) continue;
    if (::unlink((dir / wire::kRolesCopy).c_str()) == 0) (void)sync_dir(dir);
    // Its node must not wake it either. If that cannot be ensured, this endpoint's election still fences it.
    if (!find_compute(cluster, other)) (void)end_assignment(cluster, other);
  }
}

void record_takeover(const state::Cluster& cluster, const Endpoint& primary, const std::string& successor) {
  if (!is_local(cluster.config, primary)) return;
  const fs::path file = cluster.endpoint_files(primary.name).dir / kTakeoverFile;
  if (!write_durable(file, as_bytes(successor)))
    print_line("warning: could not record which endpoint took over from '{}'", primary.name);
}

bool has_taken_over(const state::Cluster& cluster, const Endpoint& endpoint) {
  std::error_code ignored;
  return fs::exists(cluster.endpoint_files(endpoint.name).dir / kElectedFile, ignored);
}

void free_space_for_launch(const state::Cluster& cluster, const Endpoint& endpoint) {
  constexpr uintmax_t kFreeBytesMin = 64 << 10;
  const fs::path dir = cluster.endpoint_files(endpoint.name).dir, saved_cache = dir / "kept_cache";
  std::error_code error;
  // Remove the cache and reserved space that a killed run left. The agent would do this, but it first needs space for a
  // pid file.
  if (fs::space(dir, error).available < kFreeBytesMin && !error) fs::remove_all(dir / "cache", error);
  if (fs::space(saved_cache, error).available >= kFreeBytesMin || error) return;
  fs::remove_all(saved_cache, error);
  if (!error)
    print_line("the disk is full: removed the saved cache of endpoint {}, so its unlogged tables start empty",
               endpoint.name);
}

Result<LaunchedCompute> spawn_agent(const state::Cluster& cluster, const Endpoint& endpoint, bool takes_over,
                                    const std::vector<std::string>& flags) {
  HELIUM_ASSIGN(const fs::path program, state::sibling_program("compute_ctl"));
  const process::DaemonFiles files = cluster.endpoint_files(endpoint.name);
  LaunchedCompute launched;
  std::error_code error;
  launched.log_offset = fs::file_size(files.log_file, error);
  if (error) launched.log_offset = 0;
  for (const char* stale_file : {kTakeoverFile, kElectedFile, wire::kHeartbeatFile})
    fs::remove(files.dir / stale_file, error);
  // Agents that run as PostgreSQL's user reach each other's sockets through this directory.
  if (endpoint.http_port == 0 && ::geteuid() == 0) ::chmod(cluster.endpoints_dir().c_str(), 0711);
  std::vector<std::string> argv{program.string(), "--endpoint-dir", files.dir.string()};
  argv.insert(argv.end(), flags.begin(), flags.end());
  const uint64_t temp_limit =
      endpoint.temp_limit_bytes != 0 ? endpoint.temp_limit_bytes : cluster.config.temp_limit_bytes.value_or(0);
  argv.push_back(fmt::format("--temp-limit-bytes={}", temp_limit));
  argv.push_back(fmt::format("--disk-reserve-bytes={}", node::disk_reserve_at(cluster, files.dir)));
  add_primary_lock(cluster, endpoint, argv);
  HELIUM_ASSIGN(const std::vector<std::string> isolation, sandbox_flags(cluster, endpoint));
  argv.insert(argv.end(), isolation.begin(), isolation.end());
  Fd cancel_pipe_read_end;
  if (takes_over) {
    argv.push_back("--take-over");
    int ends[2];
    if (::pipe2(ends, O_CLOEXEC) != 0) return fail_errno("create pipe", errno);
    cancel_pipe_read_end = Fd(ends[0]);
    launched.cancel_pipe = Fd(ends[1]);
  }
  HELIUM_ASSIGN(const Reservation reservation, reserve_capacity(cluster, endpoint));
  argv.insert(argv.end(), reservation.agent_flags.begin(), reservation.agent_flags.end());
  const auto enter_limits = [&] { return reservation.enter(); };
  HELIUM_ASSIGN(launched.pid,
                process::spawn_daemon(argv, files, cancel_pipe_read_end, &launched.ready_pipe, enter_limits));
  return launched;
}

Status wait_for_compute(const state::Cluster& cluster, const Endpoint& endpoint, const LaunchedCompute& compute) {
  if (!is_local(cluster.config, endpoint)) return wait_for_remote_compute(cluster, endpoint, compute);
  return node::wait_until_ready("endpoint " + endpoint.name, compute.pid, agent_address(cluster, endpoint),
                                cluster.endpoint_files(endpoint.name), compute.log_offset, kEndpointStartTimeout,
                                compute_readiness, parse_waiting_for, compute.ready_pipe);
}

std::vector<std::string> compute_notices(const state::Cluster& cluster, const Endpoint& endpoint) {
  const Result<std::string> body = fetch_agent_status(cluster, endpoint);
  std::vector<std::string> notices;
  if (!body) return notices;
  const json status = try_parse_json(*body);
  if (!status.is_object() || !status.contains("notices") || !status["notices"].is_array()) return notices;
  for (const json& notice : status["notices"]) {
    if (notice.is_string()) notices.push_back(notice.get<std::string>());
  }
  return notices;
}

namespace {

// Waits for the agent to exit. The deadline moves while the agent reports that its stop makes progress.
bool wait_for_agent_exit(const state::Cluster& cluster, const Endpoint& endpoint, Timeout remaining,
                         Timeout stall_timeout) {
  const fs::path pid_file = cluster.endpoint_files(endpoint.name).pid_file;
  if (wait_for_stop_or_kill(cluster, endpoint, std::max(remaining, Timeout(0)))) return true;
  while (stall_timeout > Timeout(0)) {
    json status = try_parse_json(fetch_agent_status(cluster, endpoint).value_or(""));
    // An agent closes its API a few seconds before it exits.
    if (!status.is_object()) return process::wait_until_stopped(pid_file, std::chrono::seconds(5));
    if (!status["stop_stalled_seconds"].is_number()) break;
    if (std::chrono::duration<double>(status["stop_stalled_seconds"].get<double>()) >= stall_timeout) break;
    if (process::wait_until_stopped(pid_file, std::chrono::seconds(1))) return true;
  }
  return false;
}

}  // namespace

std::vector<Endpoint> running_among(const state::Cluster& cluster, std::vector<Endpoint> endpoints) {
  std::erase_if(endpoints, [&](const Endpoint& each) { return !find_compute(cluster, each); });
  return endpoints;
}

Status check_stopped_cleanly(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints) {
  constexpr size_t kReasonBytesMax = 256;
  std::string message;
  for (const Endpoint& endpoint : endpoints) {
    const fs::path file = cluster.endpoint_files(endpoint.name).dir / wire::kUncleanStopFile;
    std::string reason;
    if (is_local(cluster.config, endpoint)) {
      if (std::error_code ignored; !fs::exists(file, ignored)) continue;
      reason = read_endpoint_file(file, kReasonBytesMax);
    } else {
      const Result<ComputeReply> read = fetch_endpoint_file(cluster, endpoint, wire::kUncleanStopFile, kReasonBytesMax);
      if (!read && read.error().code != ErrorCode::kUnavailable) continue;
      reason = read ? read->data : read.error().message;
    }
    std::erase_if(reason, [](char c) { return c < ' ' || c > '~'; });
    if (reason.empty()) reason = "its log has the reason";
    message += fmt::format("endpoint {} did not stop cleanly ({}); ", endpoint.name, reason);
  }
  if (message.empty()) return {};
  return fail(kUncleanStop, message + "unlogged tables will be empty, but no commits to other tables are lost");
}

Status stop_computes(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints, node::StopMode mode,
                     Timeout timeout) {
  std::vector<const Endpoint*> stopping;
  std::vector<Endpoint> remote;
  for (const Endpoint& endpoint : endpoints) {
    if (!is_local(cluster.config, endpoint)) {
      remote.push_back(endpoint);
      continue;
    }
    find_compute(cluster, endpoint);  // Recreates the pid file if it was lost.
    const bool signalled = signal_agent(cluster, endpoint.name, mode == node::StopMode::kFast ? SIGTERM : SIGINT);
    if (signalled) stopping.push_back(&endpoint);
  }
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  Status status = stop_remote_computes(cluster, remote, mode, timeout);
  for (const Endpoint* endpoint : stopping) {
    const auto remaining = std::chrono::duration_cast<Timeout>(deadline - std::chrono::steady_clock::now());
    if (wait_for_agent_exit(cluster, *endpoint, remaining, mode == node::StopMode::kFast ? timeout : Timeout(0))) {
      (void)import_system_settings(cluster, *endpoint);  // The next start repeats this.
      print_line("endpoint {} stopped", endpoint->name);
    } else if (status) {
      status = fail(ErrorCode::kTimeout,
                    fmt::format("endpoint {} did not stop within {} s", endpoint->name, timeout.count() / 1000),
                    "A fast stop needs a majority of the safekeepers. Stop it with '-m immediate', which loses no "
                    "acknowledged commit.");
    }
  }
  if (!stopping.empty()) update_limits(cluster, {});
  return status;
}

}  // namespace helium::control
