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

// -- Client side

// A token, together with the user that a server must run as to receive it.
struct ClientToken {
  std::string token;
  std::optional<uid_t> server_uid;  // The server must run as this user or as root. nullopt allows any server.
};
// Returns this process's token for the cluster's daemons, which must run as the user that owns the keys.
ClientToken own_client_token();

// Checks that the process at the other end of `socket` runs as a user that `client_token` allows. Call it before
// sending any secret or trusting any received data. Returns the errors of peer_owner(), or kUnavailable if the server
// runs as another user.
Status check_server(int socket, const ClientToken& client_token, Timeout timeout);
// Connects with tcp_connect() and then calls check_server().
Result<Fd> connect_to_daemon(const HostPort& address, const ClientToken& client_token, Timeout timeout);

// -- Server side

struct Caller {
  std::optional<Claims> claims = Claims();  // nullopt means that authentication is off and everything is allowed.
  std::string token;
  // Returns kUnavailable if the claims do not allow `action` on `timeline`.
  Status authorize(Action action, const std::optional<TenantTimelineId>& timeline = std::nullopt) const;
};
// Verifies the token that a client presented. Returns kUnavailable if it is missing or invalid.
Result<Caller> authenticate(std::string_view token);

// Returns whether a daemon may connect to this "host:port" when a compute supplies it as a safekeeper address.
bool is_safekeeper_address(const std::string& address);

// While it exists, a TokenWatch calls `on_revoked` within a second after the caller's token becomes invalid.
// `on_revoked` runs on another thread and may be called more than once. It must return quickly and must not destroy any
// TokenWatch.
class TokenWatch {
 public:
  TokenWatch(const Caller& caller, std::function<void()> on_revoked);
  ~TokenWatch();
  TokenWatch(const TokenWatch&) = delete;
  TokenWatch& operator=(const TokenWatch&) = delete;
};

}  // namespace helium::auth
