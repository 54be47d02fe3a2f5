#include "common/wire/route.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <optional>
#include "common/base/text/json.h"
#include "common/base/text/fields.h"

namespace helium::wire {

namespace {

std::optional<IpAddress> parse_ip(std::string_view text) {
  const std::string as_v6 = fmt::format("{}{}", text.contains(':') ? "" : "::ffff:", text);
  IpAddress address;
  if (text.find_first_of(".:") == std::string_view::npos || text.contains('\0')) return std::nullopt;
  if (::inet_pton(AF_INET6, as_v6.c_str(), address.data()) != 1) return std::nullopt;
  return address;
}

// `bits` is the width of the address as written: 32 for IPv4, 128 for IPv6.
std::optional<IpRange> network_of(const IpAddress& address, std::string_view prefix, size_t bits) {
  size_t length = bits + 1;
  if (std::from_chars(prefix.begin(), prefix.end(), length).ptr != prefix.end() || length > bits) return std::nullopt;
  IpRange range{address, address};
  for (size_t bit = 128 - bits + length; bit < 128; ++bit) {
    range.first[bit / 8] &= static_cast<uint8_t>(~(0x80 >> bit % 8));
    range.last[bit / 8] |= static_cast<uint8_t>(0x80 >> bit % 8);
  }
  return range;
}

}  // namespace

Result<IpRange> parse_ip_range(std::string_view text) {
  const size_t at = text.find_first_of("/-");
  if (const std::optional<IpAddress> first = parse_ip(text.substr(0, at))) {
    if (at == std::string_view::npos) return IpRange{*first, *first};
    if (text[at] == '/') {
      if (const auto network = network_of(*first, text.substr(at + 1), text.contains(':') ? 128 : 32)) return *network;
    } else if (const std::optional<IpAddress> last = parse_ip(text.substr(at + 1)); last && *first <= *last) {
      return IpRange{*first, *last};
    }
  }
  return fail(ErrorCode::kInvalid,
              fmt::format("'{}' is not an IP address, network (10.0.0.0/8) or range (10.0.0.1-10.0.0.9)", text));
}

bool Route::allows(const IpAddress& address) const {
  return allowed_ips.empty() || std::ranges::any_of(allowed_ips, [&](const std::string& text) {
           const Result<IpRange> range = parse_ip_range(text);
           return range && range->first <= address && address <= range->last;
         });
}

HELIUM_REQUIRED_FIELDS(RouteRole, oid, verifier)
HELIUM_REQUIRED_FIELDS(TokenIssuer, keys, audience, roles)
HELIUM_REQUIRED_FIELDS(DataApiSettings, schemas, anonymous_role, role_claim, origins, max_rows, extra_search_path,
                       allows_aggregates)
HELIUM_REQUIRED_FIELDS(TokenAccess, issuers, data_apis, passwords)

std::string encode_route(const Route& route) {
  nlohmann::json out{{"folder", route.dir},
                     {"project", route.project},
                     {"branch", route.branch},
                     {"timeline", route.timeline},
                     {"roles_from", route.roles_from},
                     {"allowed_ips", route.allowed_ips},
                     {"disabled", route.disabled},
                     {"gated", route.gated}};
  if (route.pg_version != 0) out["pg_version"] = route.pg_version;
  if (!route.pending_roles.empty()) out["pending_roles"] = route.pending_roles;
  if (!route.pending_databases.empty()) out["pending_databases"] = route.pending_databases;
  if (route.past_for_all_roles) out["past_for_all_roles"] = true;
  if (route.tokens != TokenAccess()) out["tokens"] = route.tokens;
  if (!route.roles.empty()) out["roles"] = route.roles;
  if (route.node != 0) out["node"] = route.node;
  return out.dump() + "\n";
}

Result<Route> parse_route(std::string_view text) {
  try {
    const nlohmann::json in = parse_json(text);
    Route route;
    in.at("folder").get_to(route.dir);
    in.at("project").get_to(route.project);
    in.at("branch").get_to(route.branch);
    in.at("timeline").get_to(route.timeline);
    in.at("roles_from").get_to(route.roles_from);
    in.at("allowed_ips").get_to(route.allowed_ips);
    in.at("disabled").get_to(route.disabled);
    in.at("gated").get_to(route.gated);
    route.pg_version = get_field<int>(in, "pg_version", 0);
    route.pending_roles = in.value("pending_roles", route.pending_roles);
    route.pending_databases = in.value("pending_databases", route.pending_databases);
    route.past_for_all_roles = in.value("past_for_all_roles", false);
    route.tokens = in.value("tokens", TokenAccess());
    route.roles = in.value("roles", route.roles);
    route.node = get_field<uint64_t>(in, "node", 0);
    return route;
  } catch (const nlohmann::json::exception& error) {
    return fail(ErrorCode::kInvalid, fmt::format("could not parse route: {}", error.what()));
  }
}

}  // namespace helium::wire
