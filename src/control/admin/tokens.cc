// Implements `helium auth rotate`, `token` and `revoke`, and the commands for join tokens.

#include <string>
#include <thread>
#include <vector>

#include "common/auth/identity.h"
#include "common/base/failpoint.h"
#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/state/names.h"
#include "common/state/work_lock.h"
#include "control/admin/commands.h"
#include "control/admin/nodes.h"
#include "control/clients/timelines.h"
#include "control/core/computes/node_calls.h"
#include "control/election/etcd_trust.h"
#include "control/nodes/join_tokens.h"
#include "control/nodes/orders.h"
#include "control/core/branch_rules.h"

namespace helium::admin {

// Each step begins only when all nodes have applied the one before. No node ever gets a token that it cannot verify.
Status rotate_keys(state::Cluster& cluster) {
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
  // Each node passes the key on to its endpoints once a second.
  std::this_thread::sleep_for(std::chrono::seconds(2));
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
  HELIUM_ASSIGN(const bool has_new_ca, election::replace_exposed_etcd_ca(cluster));
  if (has_new_ca)
    print_line("A removed node had the key of etcd's CA, so that CA was replaced too. The API pauses for some seconds "
               "while etcd restarts.");
  return {};
}

Status show_control_token(state::Cluster& cluster) {
  HELIUM_TRY(state::open_keys(cluster));
  print_line("{}", auth::own_client_token().token);
  return {};
}

Status make_replica_token(state::Cluster& cluster, const std::string& name, const std::string& tenant_id,
                          const std::string& chosen_branch) {
  HELIUM_TRY(state::check_name("replica", name));
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  const std::string branch_name = control::branch_name_or_default(*tenant, chosen_branch);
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

Status revoke_replica(state::Cluster& cluster, const std::string& name) {
  {
    HELIUM_ASSIGN(auth::Keyring keys, state::open_keys(cluster));
    HELIUM_TRY(keys.remove_replica(name));
  }
  warn_of_outdated_nodes(cluster);
  print_line("Revoked the token of replica {}", name);
  return {};
}

Status print_join_token(state::Cluster& cluster, const TokenOptions& options) {
  HELIUM_TRY(check_has_network(cluster));
  HELIUM_ASSIGN(const state::NodeRoles roles, state::parse_node_roles(options.roles));
  nodes::JoinToken wanted{
      .roles = state::format_node_roles(roles), .is_reusable = options.is_reusable, .name = options.name};
  if (!options.is_reusable || !options.lifetime.empty()) {
    HELIUM_ASSIGN(const uint64_t seconds, parse_duration(options.lifetime.empty() ? "1h" : options.lifetime));
    wanted.expires_at =
        state::unix_millis() + static_cast<state::UnixMillis>(1000 * std::min<uint64_t>(seconds, 365 * 86400));
  }
  wanted.secret = options.secret;
  HELIUM_ASSIGN(const std::string token, nodes::create_join_token(cluster, wanted));
  if (!options.secret.empty()) {
    print_line("The cluster accepts this token.");
    return {};
  }
  print_progress("Save this token in a file on the new machine, and run 'helium node join {} --token-file FILE' there:",
                 to_string(HostPort{cluster.config.host, cluster.config.control.listen.http_port}));
  print_line("{}", token);
  return {};
}

Status revoke_join_tokens(state::Cluster& cluster) {
  HELIUM_TRY(check_has_network(cluster));
  HELIUM_ASSIGN(const std::vector<nodes::JoinToken> valid, nodes::list_valid_join_tokens(cluster));
  HELIUM_TRY(nodes::revoke_join_tokens(cluster));
  print_line("Revoked {} join token{}. No machine can join until you run 'helium node token'.", valid.size(),
             valid.size() == 1 ? "" : "s");
  return {};
}

}  // namespace helium::admin
