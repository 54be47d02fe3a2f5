#include "control/core/tokens/jwks_fetch.h"

#include <netinet/in.h>

#include <cstring>

#include "common/base/log.h"
#include "common/object_store/s3/http_connection.h"
#include "control/core/documents.h"
#include "control/core/tokens/token_records.h"

namespace helium::control {
namespace {

constexpr std::chrono::seconds kJwksTimeout{5}, kJwksRefreshInterval{300}, kJwksRetryInterval{15};
constexpr size_t kJwksBytesMax = 64 << 10, kStoredKeysBytesMax = 16 << 10, kJwksKeysMax = 20, kJwksFetchesMax = 32;

bool is_in_any(const std::vector<std::string>& ranges, const wire::IpAddress& address) {
  return !ranges.empty() && wire::Route{.allowed_ips = ranges}.allows(address);
}

wire::IpAddress ip_address_of(const sockaddr& socket_address) {
  wire::IpAddress address{};
  if (socket_address.sa_family == AF_INET6) {
    std::memcpy(address.data(), &reinterpret_cast<const sockaddr_in6&>(socket_address).sin6_addr, 16);
  } else if (socket_address.sa_family == AF_INET) {
    address[10] = address[11] = 0xff;
    std::memcpy(address.data() + 12, &reinterpret_cast<const sockaddr_in&>(socket_address).sin_addr, 4);
  }
  return address;
}

// Returns only the fields of public keys, so that a URL cannot be used to read other content.
Result<std::string> public_keys_in(std::string_view text) {
  const nlohmann::json set = nlohmann::json::parse(text, nullptr, false);
  if (!set.is_object() || !set.contains("keys") || !set["keys"].is_array() || set["keys"].size() > kJwksKeysMax)
    return fail(ErrorCode::kInvalid, fmt::format("the response is not a JWK Set of at most {} keys", kJwksKeysMax));
  nlohmann::json keys = nlohmann::json::array();
  for (const nlohmann::json& key : set["keys"]) {
    nlohmann::json& copy = keys.emplace_back(nlohmann::json::object());
    for (const char* field : {"kty", "kid", "use", "alg", "crv", "n", "e", "x", "y"}) {
      if (key.is_object() && key.contains(field) && key[field].is_string()) copy[field] = key[field];
    }
  }
  // The proxy parses the keys at each login, as a part of the route.
  std::string stored = json_text({{"keys", keys}});
  if (stored.size() > kStoredKeysBytesMax)
    return fail(ErrorCode::kInvalid, fmt::format("the keys are larger than {} bytes", kStoredKeysBytesMax));
  return stored;
}

// The messages of the errors are for the tenant.
Result<std::string> fetch_public_keys(const std::string& url, const std::vector<std::string>& allowed_networks) {
  const size_t path = std::min(url.find('/', url.find("//") + 2), url.size());
  bool was_refused = false;
  s3::Request request{.method = "GET", .path = url.substr(path), .response_max_bytes = kJwksBytesMax};
  request.allows_address = [&](const sockaddr& socket_address) {
    const wire::IpAddress address = ip_address_of(socket_address);
    const bool is_allowed =
        is_in_any(allowed_networks, address) || (url.starts_with("https:") && is_public_address(address));
    was_refused = !is_allowed;
    return is_allowed;
  };
  HELIUM_ASSIGN(const auto connection, s3::HttpConnection::create(url.substr(0, path), ""));
  const auto deadline = std::chrono::steady_clock::now() + kJwksTimeout;
  const Result<s3::Response> response = connection->exchange(request, [&](uint64_t) -> Status {
    return std::chrono::steady_clock::now() < deadline ? Status() : fail(ErrorCode::kTimeout, "timed out");
  });
  if (!response && was_refused)
    return fail(ErrorCode::kInvalid,
                "the URL must use https and a public address, unless the operator allows its network");
  if (!response && response.error().code == ErrorCode::kIo)
    return fail(ErrorCode::kInvalid, "the server's certificate is not trusted");
  if (!response) return fail(ErrorCode::kUnavailable, "the server did not respond, or its response is too large");
  if (response->status != 200)
    return fail(ErrorCode::kUnavailable, fmt::format("the server responded with status {}", response->status));
  return public_keys_in(as_text(response->body));
}

}  // namespace

bool is_public_address(const wire::IpAddress& address) {
  static const std::vector<std::string> kGlobal{"0.0.0.0/0", "2000::/3"};
  static const std::vector<std::string> kSpecial{"0.0.0.0/8",      "10.0.0.0/8",    "100.64.0.0/10",   "127.0.0.0/8",
                                                 "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24",    "192.0.2.0/24",
                                                 "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24",
                                                 "224.0.0.0/3",    "2001::/23",     "2001:db8::/32",   "2002::/16"};
  return is_in_any(kGlobal, address) && !is_in_any(kSpecial, address);
}

Status refresh_jwks(state::Cluster& cluster, const std::string& id) {
  HELIUM_ASSIGN(const state::Document document, cluster.state().find(kJwksKind, id));
  HELIUM_ASSIGN(const nlohmann::json entry, decode_document<nlohmann::json>(kJwksKind, document.body));
  HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(document.owner));
  if (!entry.contains("role_names")) return {};
  const Result<std::string> keys = fetch_public_keys(entry.value("jwks_url", ""), cluster.config.control.jwks_networks);
  HELIUM_ASSIGN(const FetchedKeys before, load_document<FetchedKeys>(cluster, kJwksKeysKind, id));
  const FetchedKeys after = keys ? FetchedKeys{*keys, ""} : FetchedKeys{before.keys, keys.error().message};
  if (after == before) return {};
  return change_token_records(cluster, tenant, [&] {
    if (cluster.state().find(kJwksKind, id)) cluster.stage({kJwksKeysKind, id, document.owner, json_text(after)});
  });
}

void JwksRefresher::tick() {
  const auto cluster = engine_.borrow_cluster();
  if (!cluster) return;
  const auto now = std::chrono::steady_clock::now();
  const auto is_running = [](const auto& each) {
    return each.second.done.wait_for(std::chrono::seconds(0)) != std::future_status::ready;
  };
  std::erase_if(fetches_, [&](const auto& each) {
    if (is_running(each) || now - each.second.started_at < kJwksRetryInterval) return false;
    const Result<FetchedKeys> fetched = load_document<FetchedKeys>(**cluster, kJwksKeysKind, each.first);
    return now - each.second.started_at >= kJwksRefreshInterval || !fetched || !fetched->error.empty();
  });
  auto running = static_cast<size_t>(std::ranges::count_if(fetches_, is_running));
  std::set<std::string> projects;  // Each project starts one fetch per tick, so that none can take all threads.
  for (const state::Document& document :
       (*cluster)->state().list_all(kJwksKind).value_or(std::vector<state::Document>())) {
    if (running >= kJwksFetchesMax || fetches_.contains(document.id) || !projects.insert(document.owner).second)
      continue;
    ++running;
    fetches_[document.id] = {now, std::async(std::launch::async, [&engine = engine_, id = document.id] {
                               const auto own = engine.borrow_cluster();
                               if (const Status done = own ? refresh_jwks(**own, id) : fail(own.error()); !done)
                                 log::info("could not refresh a JWKS", {{"id", id}, {"error", done.error()}});
                             })};
  }
}

}  // namespace helium::control
