// The credentials of this process, and what it does with them: as a client it brings its token, as a server it judges others'.
//
// A process that has adopted none runs with authentication off. The file stays open and is read again at each use, so whatever
// the keyring has written there is in force at once, also in a process that has dropped root and could not open it any more.
// While it is damaged, the last good content holds.
//
// Errors: a refusal is kUnavailable: the token may be a moment older than a rotation. Safe from any thread.

#pragma once

#include <sys/types.h>

#include <filesystem>
#include <functional>
#include <memory>

#include "auth/claims.h"
#include "io/net.h"

namespace helium::auth {

inline constexpr const char* kCredentialsHelp = "its file in the cluster's keys/holders; without it anybody may do anything";

// An empty path turns authentication off.
Status adopt_credentials(const std::filesystem::path& file);
bool is_on();
std::optional<Claims> own_claims();
std::string own_admin_verifier();

// -- as a client

// A token, and who may get it.
struct Pass {
  std::string token;
  std::optional<uid_t> server;  // that user, or root; nullopt: anybody
};
Pass own_pass();  // for the cluster's daemons, which are processes of the user who owns the keys

// Call before anything secret is sent, or anything received is believed. Errors: as peer_owner(); kUnavailable: somebody else.
Status check_server(int socket, const Pass& pass, Timeout timeout);
// tcp_connect() and check_server().
Result<Fd> connect_to_daemon(const HostPort& address, const Pass& pass, Timeout timeout);

// -- as a server

struct Caller {
  std::optional<Claims> claims = Claims();  // nullopt: authentication is off, and all is allowed
  std::string token;
  Status may(Action action, const std::optional<TenantTimelineId>& timeline = std::nullopt) const;
};
Result<Caller> authenticate(std::string_view token);

// Whether a daemon may connect to this "host:port" on a compute's word.
bool is_safekeeper_address(const std::string& address);

// For as long as it lives: calls `end` within a second when the caller's token does not count any more; from another thread,
// perhaps more than once. `end` is quick, and destroys no watch.
class TokenWatch {
 public:
  TokenWatch(const Caller& caller, std::function<void()> end);
  ~TokenWatch();
  TokenWatch(const TokenWatch&) = delete;
  TokenWatch& operator=(const TokenWatch&) = delete;
};

}  // namespace helium::auth
