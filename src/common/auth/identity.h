// The credentials of this process. A client uses them to present its token, and a server uses them to verify the tokens
// of its callers.
//
// Authentication is off until the process calls load_credentials(). The file stays open and is read again on every
// use. Changes that the keyring writes to it therefore take effect immediately, even in a process that has dropped root
// and could no longer open the file. If the file is damaged, its last valid content stays in effect.
//
// A rejected token is reported as kUnavailable, because a key rotation may have replaced the token a moment ago and a
// retry can succeed. All functions are thread safe.

#pragma once

#include <sys/types.h>

#include <filesystem>
#include <functional>
#include <memory>

#include "common/auth/claims.h"
#include "common/auth/node_tls.h"
#include "common/io/net.h"

namespace helium::auth {

inline constexpr const char* kCredentialsHelp =
    "Credentials file of this process, in the cluster's keys/holders directory. Without it, authentication is off.";

// Makes `file` the credentials file of this process and disables core dumps. An empty path turns authentication off.
Status load_credentials(const std::filesystem::path& file);
// Returns true if this process authenticates its callers.
bool is_enabled();
// Returns the claims of this process's token, or nullopt if authentication is off.
std::optional<Claims> own_claims();
// Returns Credentials::admin_verifier, or "" if authentication is off.
std::string own_admin_verifier();

// Returns true if the credentials list nodes. Connections to other machines then use TLS (transport.h).
bool has_nodes();
// Returns the id of the node that has this host and this key.
std::optional<NodeId> node_at(const std::string& host, const PublicKey& key);
// Returns the current host of a safekeeper. `recorded` is its host in a membership, which may be older than the nodes.
std::string safekeeper_host(uint64_t id, const std::string& recorded);
// Returns the TLS configuration with this process's node key, if it has one.
NodeTls own_node_tls();

// -- Client side

// A token, together with the user that a server must run as to receive it.
struct ClientToken {
  std::string token;
  std::optional<uid_t> server_uid;  // The server must run as this user or as root. nullopt allows any server.
  bool allows_storage_user = true;  // If `server_uid` is root, the server may also run as the storage user.
};
// Returns this process's token for the cluster's daemons, which must run as the user that owns the keys.
ClientToken own_client_token();
// Returns the token for Action::kOperate, which is empty unless this process has the control plane's credentials.
ClientToken own_operator_token();

// -- Server side

struct Caller {
  std::optional<Claims> claims = Claims();  // nullopt means that authentication is off and everything is allowed.
  std::string token;
  // Returns kUnavailable if the claims do not allow `action` on `timeline`.
  Status authorize(Action action, const std::optional<TenantTimelineId>& timeline = std::nullopt) const;
};
// Verifies the token that `peer` presented. Returns kUnavailable if it is missing or invalid.
Result<Caller> authenticate(std::string_view token, const Peer& peer);

// Returns whether a daemon may connect to this "host:port" when a compute supplies it as a safekeeper address.
bool is_safekeeper_address(const std::string& address);

// While it exists, a TokenWatch calls `on_revoked` within a second after the caller's token becomes invalid, or
// after the node is removed from the cluster.
// `on_revoked` runs on another thread and may be called more than once. It must return quickly and must not destroy any
// TokenWatch.
class TokenWatch {
 public:
  TokenWatch(const Caller& caller, std::function<void()> on_revoked);
  TokenWatch(NodeId node, std::function<void()> on_revoked);
  ~TokenWatch();
  TokenWatch(const TokenWatch&) = delete;
  TokenWatch& operator=(const TokenWatch&) = delete;
};

}  // namespace helium::auth
