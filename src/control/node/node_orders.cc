#include "control/node/node_orders.h"

#include "common/auth/node_identity.h"
#include "common/io/durable_file.h"
#include "control/state/keys.h"
#include "control/state/names.h"

namespace helium::node {
namespace {

std::filesystem::path orders_file(const state::Cluster& cluster) { return cluster.dir() / "orders.json"; }

}  // namespace

Result<NodeOrders> read_applied_orders(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::string text, read_text_file(orders_file(cluster)));
  return decode_message<NodeOrders>(text);
}

Status apply_orders(state::Cluster& cluster, const NodeOrders& orders) {
  if (orders.revision < read_applied_orders(cluster).value_or(NodeOrders()).revision) return {};
  HELIUM_ASSIGN(state::ClusterConfig config, state::decode_config(orders.config));
  HELIUM_ASSIGN(const auth::NodeIdentity identity, auth::ensure_node_identity(state::keys_dir(cluster)));
  for (const auto& [name, text] : orders.credentials) {
    HELIUM_TRY(state::check_name("credentials", name));
    HELIUM_ASSIGN(auth::Credentials credentials, auth::decode_credentials(text));
    credentials.node_key = identity.key;
    HELIUM_TRY(auth::write_credentials(state::keys_dir(cluster), name, credentials, auth::Durability::kSynced));
  }
  if (cluster.exists()) {
    HELIUM_TRY(cluster.update([&](state::ClusterConfig& stored) -> Status {
      stored = std::move(config);
      return {};
    }));
  } else {
    cluster.config = std::move(config);
    HELIUM_TRY(cluster.store());
  }
  HELIUM_TRY(cluster.load());
  return write_durable(orders_file(cluster), as_bytes(encode_message(orders)));
}

}  // namespace helium::node
