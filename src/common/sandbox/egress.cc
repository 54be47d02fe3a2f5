#include "common/sandbox/egress.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>

#include "common/io/net.h"

namespace helium::sandbox {
namespace {

constexpr size_t kDestinationsMax = 200;

bool is_ipv4(const wire::IpAddress& address) {
  constexpr std::array<uint8_t, 12> kPrefix{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};
  return std::equal(kPrefix.begin(), kPrefix.end(), address.begin());
}

std::string address_text(const wire::IpAddress& address) {
  char text[INET6_ADDRSTRLEN];
  return is_ipv4(address) ? ::inet_ntop(AF_INET, &address[12], text, sizeof(text))
                          : ::inet_ntop(AF_INET6, address.data(), text, sizeof(text));
}

// Returns the expression of nftables that matches packets to a destination.
std::string match(const Egress::Destination& destination) {
  const auto& [first, last] = destination.addresses;
  std::string text = (is_ipv4(first) ? "ip daddr " : "ip6 daddr ") + address_text(first);
  if (last != first) text += "-" + address_text(last);
  return destination.port == 0 ? text : fmt::format("{} tcp dport {}", text, destination.port);
}

Result<Egress::Destination> parse_destination(std::string_view text) {
  HostPort parts{std::string(text), 0};
  if (text.starts_with('[') || std::ranges::count(text, ':') == 1) {
    parts = parse_host_port(text).value_or(HostPort());
    if (parts.port == 0)
      return fail(ErrorCode::kInvalid, fmt::format("'{}' does not end with a port from 1 to 65535", text));
  }
  HELIUM_ASSIGN(const wire::IpRange range, wire::parse_ip_range(parts.host));
  if (is_ipv4(range.first) != is_ipv4(range.last))
    return fail(ErrorCode::kInvalid, fmt::format("'{}' mixes IPv4 and IPv6", text));
  if (is_ipv4(range.first) ? range.first[12] == 127 : address_text(range.first) == "::1")
    return fail(ErrorCode::kInvalid, fmt::format("'{}' is a loopback address, which a sandbox can never reach", text));
  return Egress::Destination{range, parts.port};
}

// Makes a connection that the server has refused fail after a second. Debian 12's pasta reports the refusal with a
// reset that lacks the flag ACK, which a client must ignore (RFC 9293, section 3.10.7.3). These rules respond to the
// client's next SYN with a valid reset. They cannot add the flag, because not every kernel lets nftables change it.
std::string refusal_rules(const char* family, const char* address_type) {
  return fmt::format(R"(
set refused_{0} {{ type {1} . inet_service . inet_service; flags dynamic; timeout 2s; size 4096; }}
chain record_refusal_{0} {{
  type filter hook input priority 0;
  iif != lo tcp flags == rst update @refused_{0} {{ {0} saddr . tcp sport . tcp dport }}
}}
chain repeat_refusal_{0} {{
  type filter hook output priority 1;
  tcp flags syn {0} daddr . tcp dport . tcp sport @refused_{0} reject with tcp reset
}}
)",
                     family, address_type);
}

}  // namespace

Result<Egress> parse_egress(std::string_view text) {
  Egress egress;
  if (text == "none") return egress;
  for (size_t begin = 0, end; begin <= text.size(); begin = end + 1) {
    end = std::min(text.find(',', begin), text.size());
    std::string_view item = text.substr(begin, end - begin);
    while (item.starts_with(' ')) item.remove_prefix(1);
    if (item == "none") return fail(ErrorCode::kInvalid, "'none' cannot be combined with other entries");
    if (item.starts_with("public:"))
      return fail(ErrorCode::kInvalid, "'public' cannot have a port",
                  "Use 'public' alone, or list addresses with their ports.");
    if (item == "public") {
      egress.allows_public = true;
    } else if (const auto destination = parse_destination(item)) {
      egress.destinations.push_back(*destination);
    } else {
      return fail(ErrorCode::kInvalid, destination.error().message,
                  "Use 'none', 'public', or a list such as '10.1.0.0/16,10.0.0.7:5432'.");
    }
  }
  if (egress.destinations.size() > kDestinationsMax)
    return fail(ErrorCode::kInvalid, fmt::format("an egress policy can have at most {} entries", kDestinationsMax));
  return egress;
}

std::string egress_rules(const Egress& egress, const std::set<wire::IpAddress>& machines, uint16_t proxy_port) {
  std::string rules;
  const auto allow = [&](const std::string& packets) { rules += packets + " accept\n"; };
  const auto deny = [&](const std::string& packets) { rules += packets + " goto deny\n"; };
  allow("oif lo");
  allow("icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert }");
  allow(fmt::format("ip daddr {} udp dport 53", kDnsAddress));
  // Outside the sandbox, these addresses would mean the machine itself.
  deny("ip daddr { 0.0.0.0/8, 127.0.0.0/8, 192.0.0.0/29, 224.0.0.0/3 }");
  deny("ip6 daddr { ::/64, fe80::/10, ff00::/8 }");
  // Only an entry with one address and one port can open the cluster's machines or a metadata service.
  for (const Egress::Destination& each : egress.destinations) {
    if (each.addresses.first == each.addresses.last && each.port != 0) allow(match(each));
  }
  for (const wire::IpAddress& machine : machines) {
    if (proxy_port != 0) allow(match({{machine, machine}, proxy_port}));
    deny(match({{machine, machine}, 0}));
  }
  // The metadata services of cloud providers hand out the machine's credentials.
  deny("ip daddr { 169.254.0.0/16, 168.63.129.16, 100.100.100.200, 192.0.0.192 }");
  deny("ip6 daddr { fd00:ec2::/32, fd20:ce::254 }");
  for (const Egress::Destination& each : egress.destinations) allow(match(each));
  if (egress.allows_public) {
    // Source: RFC 6890. The two IPv6 networks are Teredo and 6to4, whose addresses can contain a private IPv4 address.
    deny("ip daddr { 10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.0.0.0/24, 192.168.0.0/16, 198.18.0.0/15 }");
    deny("ip6 daddr { 2001::/32, 2002::/16 }");
    deny("tcp dport 25");
    allow("meta nfproto ipv4");
    allow("ip6 daddr 2000::/3");
  }
  return "add table inet helium\ndelete table inet helium\ntable inet helium {\n"
         // A denied connection must not look refused, because a follower takes that for a stopped server.
         "chain deny {\nreject with icmpx type admin-prohibited\n}\n"
         "chain output {\ntype filter hook output priority 0; policy drop;\n" +
         rules + "goto deny\n}\n" + refusal_rules("ip", "ipv4_addr") + refusal_rules("ip6", "ipv6_addr") + "}\n";
}

}  // namespace helium::sandbox
