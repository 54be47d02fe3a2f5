// Implements `helium auth`: enable, rotate, status, password, token and revoke.

#include <nlohmann/json.hpp>
#include <thread>

#include "cli/arguments.h"
#include "cli/auth_probe.h"
#include "cli/nodes/local_node.h"
#include "cli/text.h"
#include "common/auth/identity.h"
#include "common/base/failpoint.h"
#include "common/base/output.h"
#include "control/clients/timelines.h"
#include "control/core/computes/node_calls.h"
#include "control/nodes/orders.h"
#include "control/records/error_codes.h"
#include "control/state/keys.h"
#include "control/state/names.h"
#include "control/state/work_lock.h"
#include "node/daemons/daemons.h"
#include "node/daemons/leader/etcd_trust.h"

namespace helium::cli {
namespace {

Result<auth::Keyring> open_cluster_keys() {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  return state::open_keys(cluster);
}

bool is_advertised_elsewhere(const state::ClusterConfig& config) {
  std::set<std::string> hosts{config.advertised_broker_address().host};
  for (const state::PageserverConfig& each : config.pageservers) hosts.insert(config.advertised_address(each).host);
  for (const state::SafekeeperConfig& each : config.safekeepers) hosts.insert(config.advertised_address(each).host);
  return std::ranges::any_of(hosts, [](const std::string& host) { return !tcp_listen({host, 0}); });
}

// Enables authentication. The cluster is stopped while config.json changes, so no process ever runs without
// authentication in a cluster that is configured to require it.
Status enable_auth(bool pgpass) {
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
  const Status stopped = stop_cluster(node::StopMode::kFast);
  if (!stopped && stopped.error().code != control::kUncleanStop) return stopped;
  if (!stopped)
    print_progress("warning: {}", stopped.error().full_text());  // The cluster did stop, although not cleanly.
  {
    HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
    HELIUM_TRY(cluster.load());
    if (!probe_authentication(cluster).empty())
      return fail(ErrorCode::kExists, "the cluster was started while authentication was being enabled",
                  "Run the command again.");
    HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
      config.auth = true;
      config.pgpass = pgpass;
      return state::create_keys(cluster);
    }));
  }
  print_line(
      "Roles without a password can no longer log in. Plain PostgreSQL standbys need a token from 'helium auth token "
      "--replica NAME'.");
  return was_running ? start_cluster(true) : Status();
}

// Each step begins only when all nodes have applied the one before. No node ever gets a token that it cannot verify.
Status rotate_keys() {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  constexpr Timeout kStepTimeout = std::chrono::seconds(30);
  HELIUM_ASSIGN(const state::WorkLock lock, state::WorkLock::acquire(cluster, "the signing key"));
  HELIUM_TRY(nodes::wait_for_nodes(cluster, kStepTimeout));
  const auto run_step = [&](auto step, auto... arguments) {
    Result<auth::Keyring> keys = state::open_keys(cluster);
    if (keys) keys->after_write = hit_cli_failpoint;
    return keys ? ((*keys).*step)(arguments...) : fail(keys.error());
  };
  HELIUM_ASSIGN(const auth::SecretKey key, run_step(&auth::Keyring::add_signing_key));
  HELIUM_TRY(nodes::wait_for_nodes(cluster, kStepTimeout));
  // Each other node passes the key on to its endpoints once a second.
  if (cluster.config.has_network()) std::this_thread::sleep_for(std::chrono::seconds(2));
  print_line("All nodes accept the new key.");
  HELIUM_TRY(run_step(&auth::Keyring::use_signing_key, key));
  HELIUM_TRY(nodes::wait_for_nodes(cluster, kStepTimeout));
  HELIUM_TRY(control::renew_all_compute_tokens(cluster));
  print_line("All processes now have tokens signed with the new key.");
  std::this_thread::sleep_for(std::chrono::seconds(1));
  HELIUM_TRY(run_step(&auth::Keyring::end_rotation));
  HELIUM_TRY(nodes::wait_for_nodes(cluster, kStepTimeout));
  print_line("The earlier keys are no longer accepted. Passwords and replica tokens are unchanged.");
  // This step is last, because the restart of etcd can end this node's leadership.
  HELIUM_ASSIGN(const bool has_new_ca, node::replace_exposed_etcd_ca(cluster));
  if (has_new_ca)
    print_line("A removed node had the key of etcd's CA, so that CA was replaced too. The API pauses for some seconds "
               "while etcd restarts.");
  return {};
}

Status show_auth(bool as_json) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  std::vector<std::string> key_ids, replicas;
  if (cluster.config.auth) {
    HELIUM_ASSIGN(const auth::Keyring keys, state::open_keys(cluster));
    for (const auth::PublicKey& key : keys.state().trust.keys) key_ids.push_back(key.id());
    for (const auto& [name, digest] : keys.state().trust.replicas) replicas.push_back(name);
  }
  nlohmann::json out{{"auth", cluster.config.auth},
                     {"keys", key_ids},
                     {"replicas", replicas},
                     {"processes", nlohmann::json::object()}};
  std::vector<std::vector<std::string>> rows;
  for (const AuthProbe& probe : probe_authentication(cluster)) {
    out["processes"][probe.name] = probe.describe();
    rows.push_back({probe.name, probe.describe()});
  }
  if (as_json) {
    print_line("{}", out.dump(2));
  } else if (!cluster.config.auth) {
    print_line(
        "Authentication is off, so every user of this machine has full access. Run 'helium auth enable' to turn it "
        "on.");
  } else {
    print_line("Authentication is on\nKey: {}{}\nReplicas: {}", state::join_names(key_ids),
               key_ids.size() > 1 ? " (a key rotation was interrupted; run 'helium auth rotate' to finish it)" : "",
               state::join_names(replicas));
    if (!rows.empty()) print_to(stdout, "{}", format_table({"PROCESS", "UNAUTHENTICATED ACCESS"}, rows));
  }
  return {};
}

Status show_password() {
  HELIUM_ASSIGN(const auth::Keyring keys, open_cluster_keys());
  print_line("{}", keys.state().admin_password);
  return {};
}

Status show_control_token() {
  HELIUM_TRY(open_cluster_keys());
  print_line("{}", auth::own_client_token().token);
  return {};
}

Status make_replica_token(const std::string& name, const std::string& tenant_id, const std::string& branch_name) {
  HELIUM_TRY(state::check_name("replica", name));
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* branch, clients::find_branch(*tenant, branch_name));
  std::string token;
  {
    HELIUM_ASSIGN(auth::Keyring keys, state::open_keys(cluster));
    HELIUM_ASSIGN(token, keys.add_replica(name, {tenant->id, branch->id}));
  }
  warn_of_outdated_nodes(cluster);
  print_progress("Use this password to read the WAL of branch '{}' from its safekeepers. It is shown only once:",
                 branch_name);
  print_line("{}", token);
  return {};
}

Status revoke_replica(const std::string& name) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  {
    HELIUM_ASSIGN(auth::Keyring keys, state::open_keys(cluster));
    HELIUM_TRY(keys.remove_replica(name));
  }
  warn_of_outdated_nodes(cluster);
  print_line("Revoked the token of replica {}", name);
  return {};
}

}  // namespace

void add_auth_commands(CommandLine& line) {
  static bool no_pgpass = false, as_json = false;
  static std::string replica, tenant_id, branch = "main";
  CLI::App& group = *add_group(line.app, "auth",
                               "Manage authentication: signing keys, tokens, and the password of "
                               "cloud_admin.");
  add_action(line, group, "enable", "Turn on authentication. A running cluster is restarted.", [] {
    return enable_auth(!no_pgpass);
  })->add_flag("--no-pgpass", no_pgpass, "Do not write the password of cloud_admin to ~/.pgpass.");
  add_action(line, group, "rotate", "Replace the signing key and the tokens of all processes, without a restart.",
             rotate_keys);
  add_action(line, group, "status",
             "Show the signing keys, the replica tokens, and whether each process rejects "
             "unauthenticated requests.",
             [] { return show_auth(as_json); })
      ->add_flag("--json", as_json, "Print the output as JSON.");
  add_action(line, group, "password", "Print the password of the superuser cloud_admin.", show_password);
  CLI::App* token = add_action(
      line, group, "token",
      "Print the token for the daemons' HTTP APIs (Authorization: Bearer), or "
      "create a token for an external replica.",
      [] { return replica.empty() ? show_control_token() : make_replica_token(replica, tenant_id, branch); });
  CLI::Option* replica_option =
      not_empty(token->add_option("--replica", replica,
                                  "Create a token with this name, with which a plain PostgreSQL standby "
                                  "or pg_receivewal can read WAL."));
  token->add_option("--branch-name", branch, "Name of the branch whose WAL the replica may read.")
      ->capture_default_str()
      ->needs(replica_option);
  add_project_option(token, tenant_id);
  token->get_option("--tenant-id")->needs(replica_option);
  add_action(line, group, "revoke", "Revoke a replica's token and close its connections.",
             [] { return revoke_replica(replica); })
      ->add_option("replica", replica, "Name of the replica, as given to 'helium auth token --replica'.")
      ->required();
}

}  // namespace helium::cli
