// A project's egress policy says where its endpoints may connect to (docs/operations/isolation.md). The functions are
// pure.

#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "common/wire/route.h"

namespace helium::sandbox {

// The address at which a sandbox with a network reaches the machine's DNS server.
inline constexpr const char* kDnsAddress = "192.0.0.3";

struct Egress {
  struct Destination {
    wire::IpRange addresses;
    uint16_t port = 0;  // 0 allows all ports.
  };
  bool allows_public = false;
  std::vector<Destination> destinations;

  bool is_none() const { return !allows_public && destinations.empty(); }
};

// Parses "none", or a list like "public,10.1.0.0/16,10.0.0.7:5432,[fd00::/64]:443". Errors: kInvalid.
Result<Egress> parse_egress(std::string_view text);

// Returns a script for nft(8) that atomically replaces the rules of a sandbox's network namespace. `machines` are the
// addresses of the cluster's nodes.
std::string egress_rules(const Egress& egress, const std::set<wire::IpAddress>& machines, uint16_t proxy_port);

}  // namespace helium::sandbox
