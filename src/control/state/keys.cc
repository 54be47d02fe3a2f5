#include "control/state/keys.h"

#include <algorithm>

#include "common/auth/random.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "control/state/config.h"
#include "control/state/etcd/replica.h"
#include "control/state/pgpass.h"
#include "control/state/state_files.h"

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

// Rewrites the credentials files that differ from the keyring, which the leader has changed on another machine.
Status follow_keyring(const Cluster& cluster, const auth::Keyring& keys) {
  std::error_code error;
  for (std::filesystem::directory_iterator it(keys_dir(cluster) / "holders", error), end; !error && it != end;
       it.increment(error)) {
    const Result<auth::Credentials> present = auth::decode_credentials(read_text_file(it->path()).value_or(""));
    const std::optional<auth::Claims> claims = present ? auth::unverified_claims(present->token) : std::nullopt;
    if (!claims) continue;
    auth::Credentials wanted = keys.credentials_for(*claims);
    wanted.node_key = present->node_key;
    if (auth::encode_credentials(wanted) != auth::encode_credentials(*present))
      HELIUM_TRY(keys.issue(it->path().filename(), *claims));
  }
  return error ? fail_errno("list the credentials files", error.value()) : Status();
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
  HELIUM_ASSIGN(auth::Keyring keys, open_keys(cluster));
  if (etcd::is_follower(cluster.dir())) return follow_keyring(cluster, keys);
  if (!cluster.config.has_network()) {
    HELIUM_TRY(keys.set_nodes({}, {}));
    return keys.set_safekeepers(safekeeper_addresses(cluster.config));
  }
  // Read the configuration under the keyring's lock. The caller's copy could still list a node that has been removed.
  HELIUM_ASSIGN(const std::string text, load_file(cluster, kConfigFile));
  HELIUM_ASSIGN(const ClusterConfig config, decode_config(text));
  std::map<NodeId, auth::TrustedNode> nodes;
  std::map<uint64_t, std::string> hosts;
  for (const NodeConfig& node : config.nodes) nodes[node.id] = {node.host, node.keys};
  for (const SafekeeperConfig& each : config.safekeepers) {
    hosts[each.id] = each.advertised->host;
  }
  HELIUM_TRY(keys.set_nodes(std::move(nodes), std::move(hosts)));
  return keys.set_safekeepers(safekeeper_addresses(config));
}

Status issue_daemon_credentials(const Cluster& cluster, const auth::Claims& claims, std::vector<std::string>& argv) {
  if (!cluster.config.auth) return {};
  argv.insert(argv.end(), {"--credentials", credentials_file(cluster, credentials_name(claims)).string()});
  if (!cluster.config.runs_role(NodeRole::kControl)) return {};  // The file is part of the node's orders.
  HELIUM_TRY(publish_trust(cluster));
  HELIUM_ASSIGN(const auth::Keyring keys, open_keys(cluster));
  HELIUM_TRY(keys.issue(credentials_name(claims), claims));
  return {};
}

}  // namespace helium::state
