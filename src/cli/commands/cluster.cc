// Implements `helium init`, `start`, `stop`, and the commands for the broker.

#include <fmt/format.h>

#include "cli/commands/commands.h"
#include "cli/commands/transfer.h"
#include "control/node/front.h"
#include "control/state/keys.h"
#include "common/base/output.h"
#include "common/process/ports.h"
#include "control/core/catalog/catalog.h"
#include "control/core/endpoints/endpoints.h"
#include "control/core/operations/migration.h"
#include "common/io/durable_file.h"
#include "common/io/pg_distribution.h"
#include "control/clients/broken.h"
#include "control/clients/history_check.h"
#include "control/clients/timelines.h"
#include "common/object_store/open_store.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;

constexpr Timeout kFastStopTimeout = std::chrono::seconds(30);
constexpr Timeout kImmediateStopTimeout = std::chrono::seconds(10);

// Checks that init may use the cluster directory. It must be absent, empty, or hold only leftovers of an interrupted
// init.
Status check_place(const Cluster& cluster) {
  if (cluster.exists()) {
    return fail(ErrorCode::kExists,
                fmt::format("a cluster already exists in '{}'", cluster.shown()),
                "Nothing was changed. Run 'helium start' to start it, or remove the directory to create a new "
                "cluster.");
  }
  std::error_code error;
  for (fs::directory_iterator entry(cluster.folder(), error), end; !error && entry != end; entry.increment(error)) {
    const std::string name = entry->path().filename();
    const bool is_ours = name == "safekeepers" || name == "object_store" || name == "endpoints" || name == "lock" || name == "config.json.tmp" ||
                         name == "keys" || name.starts_with("pageserver_") || name.starts_with("control.db");
    if (!is_ours) {
      return fail(ErrorCode::kExists,
                  fmt::format("directory '{}' is not empty (it contains '{}') and is not a cluster", cluster.shown(), name),
                  "Set HELIUM_REPO_DIR to another directory.");
    }
  }
  return {};
}

// Makes the configured paths absolute, because daemons run in a different working directory. Also opens or creates the
// object store to report mistakes now, because daemons only log a warning if the store rejects them.
Status prepare_object_store(ClusterConfig& config) {
  for (std::string* file : {&config.s3.keys_file, &config.s3.ca_file, &config.proxy.tls_cert, &config.proxy.tls_key}) {
    if (!file->empty()) *file = fs::absolute(*file).lexically_normal();
  }
  if (const StoreLocation location{config.object_store, config.s3}; !location.is_folder() || config.s3 != S3Access()) {
    HELIUM_TRY(open_store(location));
    return {};
  }
  if (config.object_store.empty() || config.object_store == "none") return {};
  config.object_store = fs::absolute(config.object_store).lexically_normal();
  return make_folders(config.object_store);
}

Status start_one(Result<Daemon> daemon) {
  if (!daemon) return fail(std::move(daemon).error());
  return start_daemons({std::move(*daemon)});
}

Status stop_one(Result<Daemon> daemon, StopMode mode) {
  if (!daemon) return fail(std::move(daemon).error());
  return stop_daemons({std::move(*daemon)}, mode);
}

// Prints a note if a configured port is in use. This is not an error, because the port may be free by the time the
// cluster starts, but it can mean that two clusters were given the same ports.
void warn_of_taken_ports(const Cluster& cluster) {
  for (const Daemon& daemon : storage_daemons(cluster)) {
    for (const auto& [address, purpose] : daemon.ports) {
      if (is_port_free(address)) continue;
      tell("note: port {} for {} is taken by {}, so this cluster cannot start. Stop that program, or remove '{}' and "
           "choose other ports (see 'helium init --help').", address.port, purpose, describe(find_port_user(address.port)), cluster.shown());
      return;
    }
  }
}

// Moves the broker to free ports if its default ports are in use. They lie in the ephemeral range, where an outgoing
// connection can hold one for hours. A port is moved only if it has the default value and no storage daemon is running.
// The ports of the other daemons lie outside that range, and are recorded in memberships.
Status move_taken_broker_ports(Cluster& cluster) {
  ClusterConfig& config = cluster.config;
  const ClusterConfig defaults;
  for (const Daemon& daemon : storage_daemons(cluster)) {
    if (find_daemon(daemon)) return {};
  }
  const auto move = [&](uint16_t& port, uint16_t standard, const char* what) -> Status {
    if (port != standard) return {};
    const Status free = wait_for_port({config.host, port}, what, broker_daemon(cluster).remedy);
    if (free) return {};
    // Another cluster uses the port.
    if (const std::optional<PortUser> user = find_port_user(port); user && !user->folder.empty()) return free;
    uint16_t candidate = port;
    while (candidate < UINT16_MAX && (port_owner(config, candidate) || !is_port_free({config.host, candidate}))) ++candidate;
    say("{}; using port {} instead", free.error().message, candidate);
    port = candidate;
    return cluster.store();
  };
  HELIUM_TRY(move(config.broker_port, defaults.broker_port, "the storage broker"));
  return move(config.broker_http_port, defaults.broker_http_port, "the storage broker's HTTP");
}

}  // namespace

Status init_cluster(InitOptions options) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::at_default_place());
  HELIUM_TRY(check_place(cluster));

  ClusterConfig& config = options.config;
  if (options.safekeeper_count == 0 || options.safekeeper_count > 9) {
    return fail(ErrorCode::kInvalid,
                fmt::format("invalid value {} for --num-safekeepers", options.safekeeper_count),
                "Choose a number from 1 to 9. An odd number is best.");
  }
  const uint32_t last = options.safekeeper_count - 1;
  if (options.safekeeper_port + last > UINT16_MAX || options.safekeeper_http_port + last > UINT16_MAX) {
    return fail(ErrorCode::kInvalid,
                "the ports of the safekeepers would exceed 65535",
                "Choose lower ports.");
  }
  config.pageservers.clear();
  config.last_pageserver_id = 0;
  for (uint64_t i = 0; i < options.pageserver_count; ++i) {
    PageserverConfig pageserver = options.pageserver;
    if (std::max(pageserver.port, pageserver.http_port) + i > UINT16_MAX)
      return fail(ErrorCode::kInvalid,
                  "the ports of the pageservers would exceed 65535",
                  "Choose lower ports.");
    pageserver.port += i;
    pageserver.http_port += i;
    HELIUM_TRY(config.add_pageserver(std::move(pageserver)));
  }
  config.safekeepers = make_safekeepers(options.safekeeper_count, options.safekeeper_port, options.safekeeper_http_port);
  HELIUM_TRY(check_ports_differ(config));
  if (!config.pg_distrib_dir.empty()) config.pg_distrib_dir = fs::absolute(config.pg_distrib_dir).lexically_normal();
  HELIUM_TRY(prepare_object_store(config));
  if (installed_pg_versions(config.pg_distrib_dir).empty()) {
    HELIUM_ASSIGN([[maybe_unused]] const fs::path bin, find_pg_bin_dir(config.pg_distrib_dir, kDefaultPgVersion));
  }

  config.cluster_id = new_cluster_id();
  cluster.config = std::move(config);
  for (const PageserverConfig& pageserver : cluster.config.pageservers) {
    say("Initializing pageserver node {} at '{}' in \"{}\".", pageserver.id, to_string(HostPort{cluster.config.host, pageserver.port}),
        cluster.shown());
    HELIUM_TRY(make_folders(cluster.pageserver_files(pageserver.id).folder));
  }
  for (const SafekeeperConfig& safekeeper : cluster.config.safekeepers) {
    HELIUM_TRY(make_folders(cluster.safekeeper_files(safekeeper.id).folder));
  }
  HELIUM_TRY(make_folders(cluster.endpoints_folder()));
  if (cluster.config.auth) HELIUM_TRY(create_keys(cluster));
  HELIUM_TRY(cluster.store());  // This comes last, because it turns the directory into a cluster.
  warn_of_taken_ports(cluster);
  return {};
}

Status start_cluster(bool with_endpoints) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  // Remember the first error and continue. A pageserver that fails to start, or unfinished work of an interrupted
  // command, must not prevent unrelated endpoints from starting.
  Status first;
  {
    HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
    HELIUM_TRY(cluster.load());
    HELIUM_TRY(cluster.ensure_id());
    HELIUM_TRY(move_taken_broker_ports(cluster));
    HELIUM_TRY(start_daemons(storage_daemons(cluster), &first));
    HELIUM_TRY(forget_moved_tenants(cluster));
  }
  const std::vector<SafekeeperConfig> safekeepers = cluster.config.safekeepers;
  for (const SafekeeperConfig& safekeeper : safekeepers) {
    if (safekeeper.role == SafekeeperRole::kRetired) continue;
    keep_first(first, create_missed_timelines(cluster, safekeeper.id));
  }
  keep_first(first, finish_migrations(cluster));
  keep_first(first, finish_all_creations(cluster));
  for (const auto& [id, trouble] : troubled_tenants(cluster.config)) {
    if (trouble.state != "detached") tell("tenant {} is {}: {}", to_string(id), trouble.state, trouble.why);
  }
  clear_dead_imports(cluster);
  for (const std::string& message : find_unmatched_timelines(cluster.config)) tell("warning: {}", message);
  if (!with_endpoints) return first;
  keep_first(first, start_front(cluster));
  std::vector<std::string> wanted;
  for (const Endpoint& endpoint : load_endpoints(cluster)) {
    // Skip endpoints that may not start, and auto-suspending ones, which the next client wakes.
    if (endpoint.service.sleeps_after_seconds() > 0 || !check_may_start(cluster, endpoint)) continue;
    if (endpoint.wanted && !find_compute(cluster, endpoint)) wanted.push_back(endpoint.name);
  }
  keep_first(first, start_endpoints(cluster, wanted));
  return first;
}

Status stop_cluster(StopMode mode) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  // Stop the control plane and the proxy first, because they would wake endpoints and may hold the cluster lock.
  std::vector<Daemon> front = front_daemons(cluster);
  std::erase_if(front, [](const Daemon& each) { return !find_daemon(each); });
  HELIUM_TRY(stop_daemons(front, mode));
  if (mode == StopMode::kFast) {
    for (const Endpoint& endpoint : running_among(cluster, load_endpoints(cluster)))
      (void)remember_catalog(cluster, endpoint);
  }
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  const std::vector<Endpoint> endpoints = load_endpoints(cluster);
  const std::vector<Endpoint> running = running_among(cluster, endpoints);
  Status computes = stop_computes(cluster, endpoints, mode, mode == StopMode::kFast ? kFastStopTimeout : kImmediateStopTimeout);
  if (!computes && mode == StopMode::kFast) {
    // Without a majority of safekeepers, a compute cannot write its final WAL record. It is safe to stop without it.
    say("{}", computes.error().full_text());
    computes = stop_computes(cluster, endpoints, StopMode::kImmediate, kImmediateStopTimeout);
  }
  HELIUM_TRY(std::move(computes));
  // Signal all daemons together, but signal and wait for the broker last.
  std::vector<Daemon> daemons = storage_daemons(cluster);
  std::rotate(daemons.begin(), daemons.begin() + 1, daemons.end());
  HELIUM_TRY(stop_daemons(daemons, mode));
  return mode == StopMode::kFast ? check_stopped_cleanly(cluster, running) : Status();
}

Status start_broker() {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  return start_one(broker_daemon(cluster));
}

Status stop_broker(StopMode mode) {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  return stop_one(broker_daemon(cluster), mode);
}

Status broker_status() {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  return print_daemon_status(broker_daemon(cluster));
}

}  // namespace helium::cli
