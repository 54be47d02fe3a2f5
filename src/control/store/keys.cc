#include "control/store/keys.h"

#include <algorithm>

#include "common/auth/random.h"
#include "common/base/output.h"
#include "common/state/config.h"
#include "control/store/etcd/replica.h"
#include "control/store/pgpass.h"
#include "control/store/state_files.h"

namespace helium::state {
namespace {

std::set<std::string> safekeeper_addresses(const ClusterConfig& config) {
  std::set<std::string> addresses;
  for (const SafekeeperConfig& each : config.safekeepers) {
    for (const SafekeeperAddress& at : {config.advertised_address(each), config.direct_address(each)})
      addresses.insert({to_string(at.pg()), to_string(at.http())});
  }
  return addresses;
}

}  // namespace

Status create_keys(const Cluster& cluster) {
  const char* chosen = std::getenv("HELIUM_ADMIN_PASSWORD");
  const std::string password = chosen != nullptr && *chosen != '\0' ? chosen : auth::random_password();
  if (std::ranges::any_of(password, [](char c) { return c < ' ' || c > '~'; }))
    return fail(ErrorCode::kInvalid, "HELIUM_ADMIN_PASSWORD must contain only printable ASCII characters",
                "Change it, or unset it to get a random password.");
  HELIUM_TRY(auth::Keyring::create(keys_dir(cluster), password));
  if (cluster.has_state()) HELIUM_TRY(load_file(cluster, kKeyringFile));  // Stores the new keyring in control.db.
  print_progress(
      "Authentication is on. Run 'helium auth password' to see the password of cloud_admin{}.",
      cluster.config.pgpass
          ? fmt::format(". Starting an endpoint also writes it to '{}', where psql finds it", pgpass_file().string())
          : "");
  return {};
}

Status publish_trust(const Cluster& cluster) {
  if (!cluster.config.auth || !cluster.config.runs_role(NodeRole::kControl)) return {};
  HELIUM_ASSIGN(auth::Keyring keys, open_keys(cluster));
  if (etcd::is_follower(cluster.dir())) return follow_keyring(cluster, keys);

  // Read the configuration under the keyring's lock. The caller's copy could still list a node that has been removed.
  HELIUM_ASSIGN(const std::string text, load_file(cluster, kConfigFile));
  HELIUM_ASSIGN(const ClusterConfig config, decode_config(text));
  std::map<NodeId, auth::TrustedNode> nodes;
  std::map<uint64_t, std::string> hosts;
  for (const NodeConfig& node : config.nodes)
    if (!node.host.empty()) nodes[node.id] = {node.host, node.keys};
  for (const SafekeeperConfig& each : config.safekeepers) {
    if (!nodes.empty()) hosts[each.id] = each.advertised->host;
  }
  HELIUM_TRY(keys.set_nodes(std::move(nodes), std::move(hosts)));
  return keys.set_safekeepers(safekeeper_addresses(config));
}

}  // namespace helium::state
