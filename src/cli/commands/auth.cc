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
  if (!was_running) tell("The cluster does not run: 'helium start' starts it");
  if (cluster.config.auth) {
    const Result<auth::Keyring> keys = open_keys(cluster);
    if (keys) say("Authentication is on already");
    if (keys || keys.error().code != ErrorCode::kCorrupt) return keys ? Status() : fail(keys.error());
  }
  if (!cluster.config.auth && is_advertised_elsewhere(cluster.config))
    return fail(ErrorCode::kInvalid,
                "tokens go to this machine only, and config.json advertises a daemon at another host: take that out first");
  const Status stopped = stop_cluster(StopMode::kFast);
  if (!stopped && stopped.error().code != kUncleanStop) return stopped;
  if (!stopped) tell("warning: {}", stopped.error().message);  // The cluster did stop, although not cleanly.
  HELIUM_TRY(cluster.update([&](ClusterConfig& config) -> Status {
    if (!try_doors(cluster).empty()) return fail(ErrorCode::kExists, "somebody has started the cluster meanwhile: try again");
    HELIUM_TRY(reclaim_registrations(cluster));
    config.auth = true;
    config.pgpass = pgpass;
    return create_keys(cluster);
  }));
  say("Roles without a password cannot log in any more; stock standbys need 'helium auth token --replica NAME'");
  return was_running ? start_cluster(true) : Status();
}

Status rotation_step(Status (auth::Keyring::*step)()) {
  HELIUM_ASSIGN(auth::Keyring keys, keys_here());
  keys.after_write = may_die_here;
  return (keys.*step)();
}

Status rotate_keys() {
  HELIUM_TRY(rotation_step(&auth::Keyring::begin_rotation));
  say("Every process has a token of a new key");
  std::this_thread::sleep_for(std::chrono::seconds(1));  // Let requests in flight finish.
  HELIUM_TRY(rotation_step(&auth::Keyring::end_rotation));
  say("Earlier keys open nothing any more. Passwords and the tokens of replicas stay as they were");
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
    say("Authentication is off: anybody on this machine may do anything. 'helium auth enable' turns it on");
  } else {
    say("Authentication is on\nKey: {}{}\nReplicas: {}", join_names(key_ids),
        key_ids.size() > 1 ? " (a rotation was cut short: 'helium auth rotate' ends it)" : "", join_names(replicas));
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
  tell("The password for the WAL of branch '{}' at its safekeepers. It is shown this once:", branch_name);
  say("{}", token);
  return {};
}

Status revoke_replica(const std::string& name) {
  HELIUM_ASSIGN(auth::Keyring keys, keys_here());
  HELIUM_TRY(keys.remove_replica(name));
  say("The token of replica {} opens nothing any more", name);
  return {};
}

}  // namespace

void add_auth_commands(CommandLine& line) {
  static bool no_pgpass = false, as_json = false;
  static std::string replica, tenant_id, branch = "main";
  CLI::App& group = *add_group(line.app, "auth", "keys, tokens, and cloud_admin's password");
  add_action(line, group, "enable", "turn authentication on; a cluster that runs is restarted", [] {
    return enable_auth(!no_pgpass);
  })->add_flag("--no-pgpass", no_pgpass, "keep cloud_admin's password out of ~/.pgpass");
  add_action(line, group, "rotate", "replace the key and the tokens of all processes, while they run", rotate_keys);
  add_action(line, group, "status", "the key, replicas, and whether each process refuses strangers", [] {
    return show_auth(as_json);
  })->add_flag("--json", as_json, "print JSON");
  add_action(line, group, "password", "print cloud_admin's password", show_password);
  CLI::App* token =
      add_action(line, group, "token", "print the token for the daemons' HTTP APIs (Authorization: Bearer), or make a replica's",
                 [] { return replica.empty() ? show_control_token() : make_replica_token(replica, tenant_id, branch); });
  CLI::Option* named = not_empty(token->add_option("--replica", replica, "a name for a stock standby or pg_receivewal"));
  token->add_option("--branch-name", branch, "whose WAL it may read")->capture_default_str()->needs(named);
  add_tenant_id(token, tenant_id);
  token->get_option("--tenant-id")->needs(named);
  add_action(line, group, "revoke", "end a replica's token, and its connections", [] { return revoke_replica(replica); })
      ->add_option("replica", replica, "its name")
      ->required();
}

}  // namespace helium::cli
