// Route: all that the proxy knows of an endpoint or a branch. The control plane writes it to run/routes/ID.json, and the proxy
// reads it for each client. Fields: docs/protocols/proxy.md. Pure. Errors: kInvalid.

#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace helium::wire {

inline constexpr const char* kRoutesFolder = "run/routes";
inline constexpr const char* kWakeSocket = "wake.sock";  // in it

using IpAddress = std::array<uint8_t, 16>;  // IPv4 as ::ffff:a.b.c.d
struct IpRange {
  IpAddress first, last;
};
// "10.0.0.1", "10.0.0.0/8" or "10.0.0.1-10.0.0.9"; IPv6 likewise.
Result<IpRange> parse_ip_range(std::string_view text);

struct Route {
  std::string folder;  // below endpoints/; empty for a branch
  std::string project;
  std::string branch;
  std::string timeline;
  std::string roles_from;  // the endpoint that knows the roles while this one sleeps: itself, or its primary
  std::vector<std::string> allowed_ips;  // none: all
  bool disabled = false;
  bool gated = false;  // the control plane works on it, and is to be asked even if it runs

  // Routes of earlier releases lack these.
  int pg_version = 0;  // the major version, which decides the protocol version offered to clients; 0: unknown
  // Names in hex digits that an open operation creates or changes. Clients that name one of them wait.
  std::vector<std::string> pending_roles{}, pending_databases{};
  bool past_for_all_roles = false;  // a point in time is not only for the owner of a database

  bool allows(const IpAddress& address) const;  // an entry that cannot be read allows nobody
  friend bool operator==(const Route&, const Route&) = default;
};

std::string encode_route(const Route& route);
Result<Route> parse_route(std::string_view text);

}  // namespace helium::wire
