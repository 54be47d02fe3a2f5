// A Route holds everything that the proxy knows about an endpoint or a branch. The control plane writes it to
// run/routes/ID.json, and the proxy reads it for each client. docs/protocols/proxy.md describes the fields. The
// functions are pure and fail with kInvalid.

#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "common/wire/token_access.h"

namespace helium::wire {

inline constexpr const char* kRoutesDir = "run/routes";
// The Unix socket in kRoutesDir on which the control plane receives the proxy's requests to start (wake) an endpoint.
inline constexpr const char* kWakeSocket = "wake.sock";
// The Unix socket in kRoutesDir to which the proxy forwards the requests for the console.
inline constexpr const char* kConsoleSocket = "console.sock";

using IpAddress = std::array<uint8_t, 16>;  // IPv4 as ::ffff:a.b.c.d
struct IpRange {
  IpAddress first, last;
};
// Parses "10.0.0.1", "10.0.0.0/8" or "10.0.0.1-10.0.0.9", or the same forms for IPv6.
Result<IpRange> parse_ip_range(std::string_view text);

struct RouteRole {
  uint32_t oid = 0;
  std::string verifier;
  friend bool operator==(const RouteRole&, const RouteRole&) = default;
};

struct Route {
  std::string dir;  // The endpoint's directory under endpoints/. Empty for a branch.
  std::string project;
  std::string branch;
  std::string timeline;
  std::string roles_from;  // The endpoint that supplies the roles while this one is suspended: itself or its primary.
  std::vector<std::string> allowed_ips;  // An empty list allows all addresses.
  bool disabled = false;
  // True while the control plane is working on the branch. Before the proxy lets a client in, it must then send the
  // control plane a wake request and wait for the response, even if the endpoint is running.
  bool gated = false;

  // The following fields are optional in the encoding.
  int pg_version = 0;  // The major version (0 if unknown), which determines the protocol version offered to clients.
  // The hex-encoded names of the roles and databases that an unfinished operation creates or changes. Clients that use
  // one of them must wait.
  std::vector<std::string> pending_roles{}, pending_databases{};
  bool past_for_all_roles = false;  // All roles, not only a database's owner, may connect to a past point in time.
  TokenAccess tokens{};
  uint64_t node = 0;  // The node that runs the endpoint, or the primary of a branch. It is 0 on one machine.
  // The roles that may read a branch that follows a source, by hex-encoded name. Such a branch has no `roles_from`.
  std::map<std::string, RouteRole> roles{};

  bool allows(const IpAddress& address) const;  // An entry that cannot be parsed matches no address.
  friend bool operator==(const Route&, const Route&) = default;
};

std::string encode_route(const Route& route);
Result<Route> parse_route(std::string_view text);

}  // namespace helium::wire
