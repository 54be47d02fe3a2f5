// Implements `helium auth`: enable, rotate, status, password, token and revoke.

#include <nlohmann/json.hpp>
#include <thread>

#include "common/auth/identity.h"
#include "cli/arguments.h"
#include "cli/doors.h"
#include "cli/text.h"
#include "common/base/failpoint.h"
#include "control/state/keys.h"
#include "control/state/names.h"
#include "common/base/output.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/refusals.h"
#include "control/clients/timelines.h"

namespace helium::cli {
namespace {

Result<auth::Keyring> keys_here() {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  return open_keys(cluster);
}

bool is_advertised_elsewhere(const ClusterConfig& config) {
  std::set<std::string> hosts{config.broker_for_others().host};
  for (const PageserverConfig& each : config.pageservers) hosts.insert(config.address_for_others(each).host);
  for (const SafekeeperConfig& each : config.safekeepers) hosts.insert(config.address_for_others(each).host);
  return std::ranges::any_of(hosts, [](const std::string& host) { return !tcp_listen({host, 0}); });
}

// Enables authentication. The cluster is stopped while config.json changes, so no process ever runs without
// authentication in a cluster that is configured to require it.
Status enable_auth(bool pgpass) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  const bool was_running = !try_doors(cluster).empty();
  if (!was_running) tell("The cluster is not running. Run 'helium start' to start it.");
  if (cluster.config.auth) {
    const Result<auth::Keyring> keys = open_keys(cluster);
    if (keys) say("Authentication is already on");
    if (keys || keys.error().code != ErrorCode::kCorrupt) return keys ? Status() : fail(keys.error());
  }
  if (!cluster.config.auth && is_advertised_elsewhere(cluster.config))
    return fail(ErrorCode::kInvalid,
                "cannot enable authentication, because config.json advertises a daemon on another host",
                "Tokens are sent only to this machine. Remove the advertised address first.");
  const Status stopped = stop_cluster(StopMode::kFast);
  if (!stopped && stopped.error().code != kUncleanStop) return stopped;
  if (!stopped) tell("warning: {}", stopped.error().full_text());  // The cluster did stop, although not cleanly.
  HELIUM_TRY(cluster.update([&](ClusterConfig& config) -> Status {
    if (!try_doors(cluster).empty()) return fail(ErrorCode::kExists,
                        "the cluster was started while authentication was being enabled",
                        "Run the command again.");
    HELIUM_TRY(reclaim_registrations(cluster));
    config.auth = true;
    config.pgpass = pgpass;
    return create_keys(cluster);
  }));
  say("Roles without a password can no longer log in. Plain PostgreSQL standbys need a token from 'helium auth token "
      "--replica NAME'.");
  return was_running ? start_cluster(true) : Status();
}

Status rotation_step(Status (auth::Keyring::*step)()) {
  HELIUM_ASSIGN(auth::Keyring keys, keys_here());
  keys.after_write = may_die_here;
  return (keys.*step)();
}

Status rotate_keys() {
  HELIUM_TRY(rotation_step(&auth::Keyring::begin_rotation));
  say("All processes now have tokens signed with the new key.");
  std::this_thread::sleep_for(std::chrono::seconds(1));  // Let requests in flight finish.
  HELIUM_TRY(rotation_step(&auth::Keyring::end_rotation));
  say("The earlier keys are no longer accepted. Passwords and replica tokens are unchanged.");
  return {};
}

Status show_auth(bool as_json) {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  std::vector<std::string> key_ids, replicas;
  if (cluster.config.auth) {
    HELIUM_ASSIGN(const auth::Keyring keys, open_keys(cluster));
    for (const auth::PublicKey& key : keys.state().trust.keys) key_ids.push_back(key.id());
    for (const auto& [name, digest] : keys.state().trust.replicas) replicas.push_back(name);
  }
  nlohmann::json out{
      {"auth", cluster.config.auth}, {"keys", key_ids}, {"replicas", replicas}, {"processes", nlohmann::json::object()}};
  std::vector<std::vector<std::string>> rows;
  for (const Door& door : try_doors(cluster)) {
    out["processes"][door.name] = door.describe();
    rows.push_back({door.name, door.describe()});
  }
  if (as_json) {
    say("{}", out.dump(2));
  } else if (!cluster.config.auth) {
    say("Authentication is off, so every user of this machine has full access. Run 'helium auth enable' to turn it "
        "on.");
  } else {
    say("Authentication is on\nKey: {}{}\nReplicas: {}", join_names(key_ids),
        key_ids.size() > 1 ? " (a key rotation was interrupted; run 'helium auth rotate' to finish it)" : "", join_names(replicas));
    if (!rows.empty()) fmt::print("{}", format_table({"PROCESS", "TO STRANGERS"}, rows));
  }
  return {};
}

Status show_password() {
  HELIUM_ASSIGN(const auth::Keyring keys, keys_here());
  say("{}", keys.state().admin_password);
  return {};
}

Status show_control_token() {
  HELIUM_TRY(keys_here());
  say("{}", auth::own_pass().token);
  return {};
}

Status make_replica_token(const std::string& name, const std::string& tenant_id, const std::string& branch_name) {
  HELIUM_TRY(check_name("replica", name));
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, tenant_id));
  HELIUM_ASSIGN(const TimelineConfig* branch, find_branch(*tenant, branch_name));
  HELIUM_ASSIGN(auth::Keyring keys, open_keys(cluster));
  HELIUM_ASSIGN(const std::string token, keys.add_replica(name, {tenant->id, branch->id}));
  tell("Use this password to read the WAL of branch '{}' from its safekeepers. It is shown only once:", branch_name);
  say("{}", token);
  return {};
}

Status revoke_replica(const std::string& name) {
  HELIUM_ASSIGN(auth::Keyring keys, keys_here());
  HELIUM_TRY(keys.remove_replica(name));
  say("Revoked the token of replica {}", name);
  return {};
}

}  // namespace

void add_auth_commands(CommandLine& line) {
  static bool no_pgpass = false, as_json = false;
  static std::string replica, tenant_id, branch = "main";
  CLI::App& group = *add_group(line.app, "auth", "Manage authentication: signing keys, tokens, and the password of "
                                            "cloud_admin.");
  add_action(line, group, "enable", "Turn on authentication. A running cluster is restarted.", [] {
    return enable_auth(!no_pgpass);
  })->add_flag("--no-pgpass", no_pgpass, "Do not write the password of cloud_admin to ~/.pgpass.");
  add_action(line, group, "rotate", "Replace the signing key and the tokens of all processes, without a restart.", rotate_keys);
  add_action(line, group, "status", "Show the signing keys, the replica tokens, and whether each process rejects "
                                    "unauthenticated requests.", [] {
    return show_auth(as_json);
  })->add_flag("--json", as_json, "Print the output as JSON.");
  add_action(line, group, "password", "Print the password of the superuser cloud_admin.", show_password);
  CLI::App* token =
      add_action(line, group, "token", "Print the token for the daemons' HTTP APIs (Authorization: Bearer), or "
                                       "create a token for an external replica.",
                 [] { return replica.empty() ? show_control_token() : make_replica_token(replica, tenant_id, branch); });
  CLI::Option* named = not_empty(token->add_option("--replica", replica, "Create a token with this name, with which a plain PostgreSQL standby "
                                            "or pg_receivewal can read WAL."));
  token->add_option("--branch-name", branch, "Name of the branch whose WAL the replica may read.")->capture_default_str()->needs(named);
  add_tenant_id(token, tenant_id);
  token->get_option("--tenant-id")->needs(named);
  add_action(line, group, "revoke", "Revoke a replica's token and close its connections.", [] { return revoke_replica(replica); })
      ->add_option("replica", replica, "Name of the replica, as given to 'helium auth token --replica'.")
      ->required();
}

}  // namespace helium::cli
