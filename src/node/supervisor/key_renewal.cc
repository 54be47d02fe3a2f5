#include "node/supervisor/key_renewal.h"

#include "common/auth/node_identity.h"
#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "node/daemons/node_orders.h"

namespace helium::supervisor {
namespace {

// Puts the key into each credentials file that has another one. The processes reread their files by themselves.
Status install_key(const state::ClusterDir& cluster, const auth::SecretKey& key) {
  std::optional<auth::Keyring> keyring;  // On a control node, its lock keeps others from writing the same files.
  if (cluster.config.runs_role(state::NodeRole::kControl)) {
    HELIUM_ASSIGN(keyring, state::read_keys(cluster));
  }
  const std::filesystem::path dir = state::keys_dir(cluster);
  std::error_code error;
  for (std::filesystem::directory_iterator it(dir / "holders", error), end; !error && it != end; it.increment(error)) {
    HELIUM_ASSIGN(const std::string text, read_text_file(it->path()));
    Result<auth::Credentials> credentials = auth::decode_credentials(text);
    if (!credentials || !credentials->node_key || credentials->node_key == key) continue;
    credentials->node_key = key;
    HELIUM_TRY(auth::write_credentials(dir, it->path().filename(), *credentials, auth::Durability::kSynced));
  }
  return error ? fail_errno("list the credentials files", error.value()) : Status();
}

}  // namespace

Status KeyRenewal::describe(const state::ClusterDir& cluster, node::NodeReport& report) {
  if (!cluster.config.has_network()) return {};  // Only TLS needs the key.
  const std::filesystem::path dir = state::keys_dir(cluster);
  HELIUM_ASSIGN(const std::optional<auth::NodeIdentity> identity, auth::read_node_identity(dir));
  if (!identity) return fail(ErrorCode::kNotFound, "the file keys/node is missing");
  if (!is_installed_) HELIUM_TRY(install_key(cluster, identity->key));
  is_installed_ = true;
  report.key = state::format_node_key(identity->key.public_key());
  HELIUM_ASSIGN(std::optional<auth::NodeIdentity> next, auth::read_next_node_identity(dir));
  if (!next && node::is_key_renewal_due(cluster)) {
    next = auth::new_node_identity(identity->id);
    HELIUM_TRY(auth::write_next_node_identity(dir, *next));
    log::info("renewing the node's key");
  }
  if (next) report.next_key = state::format_node_key(next->key.public_key());
  return {};
}

Status KeyRenewal::switch_to(const state::ClusterDir& cluster, const std::string& accepted_key) {
  const std::filesystem::path dir = state::keys_dir(cluster);
  HELIUM_ASSIGN(const std::optional<auth::NodeIdentity> next, auth::read_next_node_identity(dir));
  if (!next || state::format_node_key(next->key.public_key()) != accepted_key) return {};
  is_installed_ = false;
  HELIUM_TRY(auth::use_next_node_identity(dir));
  HELIUM_TRY(install_key(cluster, next->key));
  is_installed_ = true;
  log::info("the node uses its new key");
  return {};
}

}  // namespace helium::supervisor
