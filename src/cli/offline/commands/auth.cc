// Declares `helium auth`, and implements enable, status and password.

#include <nlohmann/json.hpp>

#include "cli/offline/auth_probe.h"
#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "common/state/names.h"
#include "common/state/table.h"
#include "common/state/work_lock.h"
#include "control/store/keys.h"
#include "node/daemons/daemons.h"

namespace helium::cli {
namespace {

bool is_advertised_elsewhere(const state::ClusterConfig& config) {
  std::set<std::string> hosts{config.advertised_broker_address().host};
  for (const state::PageserverConfig& each : config.pageservers) hosts.insert(config.advertised_address(each).host);
  for (const state::SafekeeperConfig& each : config.safekeepers) hosts.insert(config.advertised_address(each).host);
  return std::ranges::any_of(hosts, [](const std::string& host) { return !tcp_listen({host, 0}); });
}

// Enables authentication. The cluster is stopped while config.json changes, so no process ever runs without
// authentication in a cluster that is configured to require it.
Status enable_auth(bool no_pgpass) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  const bool was_running = !probe_authentication(cluster).empty();
  if (!was_running) print_progress("The cluster is not running. Run 'helium start' to start it.");
  if (cluster.config.auth) {
    const Result<auth::Keyring> keys = state::open_keys(cluster);
    if (keys) print_line("Authentication is already on");
    if (keys || keys.error().code != ErrorCode::kCorrupt) return keys ? Status() : fail(keys.error());
  }
  if (!cluster.config.auth && is_advertised_elsewhere(cluster.config))
    return fail(ErrorCode::kInvalid,
                "cannot enable authentication, because config.json advertises a daemon on another host",
                "Tokens are sent only to this machine. Remove the advertised address first.");
  HELIUM_TRY(tolerate_unclean_stop(stop_cluster(node::StopMode::kFast)));
  {
    HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
    HELIUM_TRY(cluster.load());
    if (!probe_authentication(cluster).empty())
      return fail(ErrorCode::kExists, "the cluster was started while authentication was being enabled",
                  "Run the command again.");
    HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
      config.auth = true;
      if (no_pgpass) config.pgpass = false;
      return state::create_keys(cluster);
    }));
  }
  print_line(
      "Roles without a password can no longer log in. Plain PostgreSQL standbys need a token from 'helium auth token "
      "--replica NAME'.");
  return was_running ? start_cluster(true) : Status();
}

Status show_auth(const state::Cluster& cluster) {
  std::vector<std::string> key_ids, replicas;
  if (cluster.config.auth) {
    HELIUM_ASSIGN(const auth::Keyring keys, state::open_keys(cluster));
    for (const auth::PublicKey& key : keys.state().trust.keys) key_ids.push_back(key.id());
    for (const auto& [name, digest] : keys.state().trust.replicas) replicas.push_back(name);
  }
  json out{{"auth", cluster.config.auth}, {"keys", key_ids}, {"replicas", replicas}, {"processes", json::object()}};
  std::vector<std::vector<std::string>> rows;
  for (const AuthProbe& probe : probe_authentication(cluster)) {
    out["processes"][probe.name] = probe.describe();
    rows.push_back({probe.name, probe.describe()});
  }
  if (api_options().as_json) return state::print_json(out);
  if (!cluster.config.auth) {
    print_line(
        "Authentication is off, so every user of this machine has full access. Run 'helium auth enable' to turn it "
        "on.");
  } else {
    print_line("Authentication is on\nKey: {}{}\nReplicas: {}", state::join_names(key_ids),
               key_ids.size() > 1 ? " (a key rotation was interrupted; run 'helium auth rotate' to finish it)" : "",
               state::join_names(replicas));
    if (!rows.empty()) print_to(stdout, "{}", state::format_table({"PROCESS", "UNAUTHENTICATED ACCESS"}, rows));
  }
  return {};
}

Status show_password(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const auth::Keyring keys, state::open_keys(cluster));
  print_line("{}", keys.state().admin_password);
  return {};
}

}  // namespace

void add_auth_commands(CommandLine& line) {
  static bool no_pgpass = false;
  static std::string replica, tenant_id, branch;
  const AdminAction token{[](const ApiClient& api) {
    return replica.empty() ? HELIUM_CALL(api, show_control_token)
                           : HELIUM_CALL(api, make_replica_token, replica, tenant_id, branch);
  }};
  const Command group =
      line.group("auth", "Manage authentication: signing keys, tokens, and the password of cloud_admin.");
  add_command(group, "enable", "Turn on authentication. A running cluster is restarted.", [] {
    return enable_auth(no_pgpass);
  }).flag("--no-pgpass", no_pgpass, "Do not write the password of cloud_admin to ~/.pgpass.");
  add_command(group, "rotate", "Replace the signing key and the tokens of all processes, without a restart.",
              HELIUM_ADMIN_ACTION(rotate_keys));
  add_command(group, "status",
              "Show the signing keys, the replica tokens, and whether each process rejects unauthenticated requests.",
              show_auth)
      .json_flag(api_options().as_json);
  add_command(group, "password", "Print the password of the superuser cloud_admin.", show_password)
      .json_value("password");
  add_command(group, "token",
              "Print the token for the daemons' HTTP APIs (Authorization: Bearer), or create a token for an "
              "external replica.",
              token)
      .json_value("token")
      .nonempty("--replica", replica,
                "Create a token with this name, with which a plain PostgreSQL standby or pg_receivewal can read WAL.")
      .option("--branch-name", branch,
              "Name of the branch whose WAL the replica may read. Default: the default branch.", kNotEmpty)
      .needs("--replica")
      .project(tenant_id)
      .needs("--replica");
  add_command(group, "revoke", "Revoke a replica's token and close its connections.",
              HELIUM_ADMIN_ACTION(revoke_replica, replica))
      .option("replica", replica, "Name of the replica, as given to 'helium auth token --replica'.", kRequired);
}

}  // namespace helium::cli
