#include "control/api_keys.h"

#include "auth/random.h"
#include "base/sha256.h"
#include "cluster/names.h"
#include "control/documents.h"
#include "control/refusals.h"

namespace helium::control {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(ApiKey, name, is_read_only, project, created_at)

namespace {

constexpr const char* kKeyKind = "api_key";
constexpr const char* kKeyUseKind = "api_key_use";  // apart, so that noting a use cannot bring a revoked key back
constexpr size_t kKeysMax = 1000;

std::string key_digest(std::string_view text) { return auth::to_base64(Sha256().add(as_bytes(text)).finish()); }

Result<ApiKey> decode_api_key(const Cluster& cluster, const Document& document) {
  HELIUM_ASSIGN(ApiKey key, decode_document<ApiKey>(kKeyKind, document.body));
  using Use = std::pair<UnixMillis, std::string>;
  HELIUM_ASSIGN(std::tie(key.used_at, key.used_from), load_document<Use>(cluster, kKeyUseKind, document.id));
  key.id = document.number;
  return key;
}

}  // namespace

Result<std::string> create_api_key(const Cluster& cluster, ApiKey& key) {
  HELIUM_TRY(check_label("key", key.name));
  HELIUM_ASSIGN(const std::vector<Document> all, cluster.state().list(kKeyKind, ""));
  if (all.size() >= kKeysMax) return fail(kNotAllowed, fmt::format("there are {} API keys: revoke some", all.size()));
  const std::string text = "helium_" + hex({reinterpret_cast<const uint8_t*>(auth::random_bytes(24).data()), 24});
  key.created_at = unix_millis();
  HELIUM_TRY(cluster.state().put({{kKeyKind, key_digest(text), "", json_text(key)}}));
  HELIUM_ASSIGN(const Document stored, cluster.state().find(kKeyKind, key_digest(text)));
  key.id = stored.number;
  return text;
}

Result<ApiKey> authenticate(const Cluster& cluster, std::string_view text, const std::string& address) {
  HELIUM_ASSIGN(const Document found, cluster.state().find(kKeyKind, key_digest(text)));
  HELIUM_ASSIGN(const ApiKey key, decode_api_key(cluster, found));
  if (const UnixMillis now = unix_millis(); std::abs(now - key.used_at) > 60'000)  // on a full disk reading goes on
    (void)cluster.state().put({{kKeyUseKind, found.id, "", json_text(std::pair(now, address))}});
  return key;
}

Result<std::vector<ApiKey>> list_api_keys(const Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<Document> all, cluster.state().list(kKeyKind, ""));
  std::vector<ApiKey> keys;
  for (const Document& each : all) {
    HELIUM_ASSIGN(keys.emplace_back(), decode_api_key(cluster, each));
  }
  return keys;
}

Result<ApiKey> revoke_api_key(const Cluster& cluster, const std::string& id) {
  HELIUM_ASSIGN(const std::vector<Document> all, cluster.state().list(kKeyKind, ""));
  for (const Document& each : all) {
    if (std::to_string(each.number) != id) continue;
    const Result<ApiKey> key = decode_api_key(cluster, each);
    HELIUM_TRY(cluster.state().put({{kKeyKind, each.id}, {kKeyUseKind, each.id}}));
    return key;
  }
  return fail(ErrorCode::kNotFound, fmt::format("no API key has the id '{}': 'helium api-key list' shows them", id));
}

}  // namespace helium::control
