#include "control/core/tokens/jwks_fetch.h"

#include <set>

#include "common/base/log.h"
#include "common/base/text/json.h"
#include "common/base/threads/mutex.h"
#include "control/core/endpoints/routes.h"
#include "control/core/public_request.h"
#include "control/core/tokens/token_records.h"
#include "control/store/documents.h"

namespace helium::control {
namespace {

constexpr std::chrono::seconds kJwksTimeout{5}, kJwksRefreshInterval{300}, kJwksRetryInterval{15};
constexpr size_t kJwksBytesMax = 64 << 10, kStoredKeysBytesMax = 16 << 10, kJwksKeysMax = 20, kJwksFetchesMax = 32;

// The ids of the JWKS for which request_jwks_refresh() was called.
Mutex requested_refreshes_mutex;
std::set<std::string> requested_refreshes GUARDED_BY(requested_refreshes_mutex);

// Returns only the fields of public keys, so that a URL cannot be used to read other content.
Result<std::string> public_keys_in(std::string_view text) {
  const nlohmann::json set = try_parse_json(text);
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
  HELIUM_ASSIGN(
      const s3::Response response,
      send_public_request(url, {.method = "GET", .response_max_bytes = kJwksBytesMax}, allowed_networks, kJwksTimeout));
  if (response.status != 200)
    return fail(ErrorCode::kUnavailable, fmt::format("the server responded with status {}", response.status));
  return public_keys_in(as_text(response.body));
}

}  // namespace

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

Status request_jwks_refresh(const state::Cluster& cluster, const TenantId& tenant, const std::string& branch_id) {
  HELIUM_ASSIGN(const std::vector<nlohmann::json> entries, jwks_of_branch(cluster, tenant, branch_id));
  const MutexLock lock(requested_refreshes_mutex);
  for (const nlohmann::json& entry : entries) requested_refreshes.insert(entry.value("id", ""));
  return {};
}

Status JwksRefresher::tick(const state::Cluster& cluster) {
  const auto now = std::chrono::steady_clock::now();
  const MutexLock lock(mutex_);
  std::erase_if(fetches_, [&](const auto& each) {
    if (!each.second || now - *each.second < kJwksRetryInterval) return false;
    if (const MutexLock requests_lock(requested_refreshes_mutex); requested_refreshes.erase(each.first) > 0)
      return true;
    const Result<FetchedKeys> fetched = load_document<FetchedKeys>(cluster, kJwksKeysKind, each.first);
    return now - *each.second >= kJwksRefreshInterval || !fetched || !fetched->error.empty();
  });
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(kJwksKind));
  for (const state::Document& document : documents) {
    if (!fetches_.try_emplace(document.id).second) continue;
    engine_.queue().submit({"token keys", kJwksFetchesMax, 2}, document.owner, [this, id = document.id] {
      const auto begin = std::chrono::steady_clock::now();
      const auto own = engine_.borrow_cluster();
      if (const Status done = own ? refresh_jwks(**own, id) : fail(own.error()); !done)
        log::info("could not refresh a JWKS", {{"id", id}, {"error", done.error()}});
      const MutexLock result_lock(mutex_);
      fetches_[id] = begin;
    });
  }
  return {};
}

}  // namespace helium::control
