#include "control/core/api_keys.h"

#include <map>

#include "common/base/text/fields.h"
#include "common/auth/random.h"
#include "common/base/log.h"
#include "common/base/sha256.h"
#include "common/io/durable_file.h"
#include "common/state/names.h"
#include "control/core/branch_rules.h"
#include "control/core/public_error.h"
#include "control/store/documents.h"

namespace helium::control {

void to_json(nlohmann::json& out, const ApiKey& key) {
  out = {
      {"name", key.name}, {"is_read_only", key.is_read_only}, {"project", key.project}, {"created_at", key.created_at}};
  if (key.expires_at != 0) out["expires_at"] = key.expires_at;
  if (key.source_key != 0) out["source_key"] = key.source_key;
  if (!key.source_user.empty()) out["source_user"] = key.source_user;
  if (!key.user.empty()) out["user"] = key.user;
  if (!key.organization.empty()) out["organization"] = key.organization;
  if (key.runs_server_commands) out["runs_server_commands"] = true;
  // A reader that ignores `is_metrics_only` must find a read-only key of no project.
  if (key.is_metrics_only) out.update({{"is_metrics_only", true}, {"is_read_only", true}, {"project", "metrics"}});
  if (!key.is_restricted()) return;
  // A reader that ignores `branches_of` must find no project, instead of granting the whole project.
  out["project"] = "restricted";
  out["branches_of"] = {{"project", key.project}, {"branch", key.branches_of}};
}

void from_json(const nlohmann::json& in, ApiKey& key) {
  in.at("name").get_to(key.name);
  in.at("is_read_only").get_to(key.is_read_only);
  in.at("project").get_to(key.project);
  in.at("created_at").get_to(key.created_at);
  key.expires_at = in.value("expires_at", state::UnixMillis{0});
  key.source_key = get_field<int64_t>(in, "source_key", 0);
  key.source_user = in.value("source_user", "");
  key.runs_server_commands = in.value("runs_server_commands", false);
  key.is_metrics_only = in.value("is_metrics_only", false);
  if (key.is_metrics_only) key.project.clear();
  key.user = in.value("user", "");
  key.organization = in.value("organization", "");
  key.belongs_to_cluster = key.user.empty() && key.organization.empty();  // create_api_key() has checked that.
  if (!in.contains("branches_of")) return;
  in.at("branches_of").at("project").get_to(key.project);
  in.at("branches_of").at("branch").get_to(key.branches_of);
}

namespace {

constexpr const char* kKeyKind = "api_key";
// A key's last use is stored in a separate document, so that recording a use cannot recreate a revoked key.
constexpr const char* kKeyUseKind = "api_key_use";
// It has the body of kKeyBranchesKind, and the project and the key's id as its id.
constexpr const char* kRevokedBranchesKind = "revoked_key_branches";
constexpr size_t kKeysMax = 1000;

std::string key_digest(std::string_view secret) { return auth::to_base64(Sha256().add(as_bytes(secret)).finish()); }

// A revoked key leaves an empty file outside control.db, so that an old copy of control.db does not bring it back.
std::filesystem::path revocation_file(const state::Cluster& cluster, const state::Document& key) {
  return cluster.dir() / "revoked_api_keys" / hex({reinterpret_cast<const uint8_t*>(key.id.data()), key.id.size()});
}

bool was_revoked(const state::Cluster& cluster, const state::Document& key) {
  std::error_code ignored;
  return std::filesystem::exists(revocation_file(cluster, key), ignored);
}

Result<ApiKey> decode_api_key(const state::Cluster& cluster, const state::Document& document) {
  HELIUM_ASSIGN(ApiKey key, decode_document<ApiKey>(kKeyKind, document.body));
  using Use = std::pair<state::UnixMillis, std::string>;
  HELIUM_ASSIGN(std::tie(key.used_at, key.used_from), load_document<Use>(cluster, kKeyUseKind, document.id));
  key.id = document.number;
  return key;
}

// Returns false if the key comes from one that was revoked, which happens if both requests ran at the same time. A
// source has a lower id than its key.
Result<bool> has_valid_source(const state::Cluster& cluster, ApiKey key) {
  if (key.source_key == 0) return true;
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list(kKeyKind, ""));
  while (key.source_key != 0) {
    const auto source = std::ranges::find(documents, key.source_key, &state::Document::number);
    if (source == documents.end() || key.source_key >= key.id || was_revoked(cluster, *source)) return false;
    HELIUM_ASSIGN(key, decode_api_key(cluster, *source));
  }
  return true;
}

// Removes the keys in one commit.
Status revoke_documents(const state::Cluster& cluster, const std::map<int64_t, const state::Document*>& keys) {
  std::vector<state::Document> changes;
  for (const auto& [number, document] : keys) {
    const std::string id = std::to_string(number);
    changes.insert(changes.end(), {{kKeyKind, document->id}, {kKeyUseKind, document->id}, {kKeyBranchesKind, id}});
    const Result<ApiKey> key = decode_document<ApiKey>(kKeyKind, document->body);
    if (const Result<state::Document> branches = cluster.state().find(kKeyBranchesKind, id); branches && key)
      changes.push_back({kRevokedBranchesKind, key->project + "/" + id, "", branches->body});
  }
  HELIUM_TRY(cluster.state().put(changes));
  for (const auto& [number, document] : keys) {
    const std::filesystem::path file = revocation_file(cluster, *document);
    if (make_dirs(file.parent_path())) (void)write_durable(file, {});  // a full disk must not prevent a revocation
  }
  return {};
}

}  // namespace

Result<std::string> create_api_key(const state::Cluster& cluster, ApiKey& key) {
  HELIUM_TRY(make_public(state::check_label("key", key.name)));
  CHECK(key.belongs_to_cluster + !key.user.empty() + !key.organization.empty() == 1);
  if (key.is_restricted() && (key.project.empty() || key.is_read_only))
    return fail(kInvalidRequest, "a key for the branches of one parent needs a project and cannot be read-only");
  if (key.has_expired(state::unix_millis()))
    return fail(kInvalidRequest, "the expiry time of the API key has already passed", "Choose a time in the future.");
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list(kKeyKind, ""));
  if (documents.size() >= kKeysMax)
    return fail(kNotAllowed, fmt::format("the limit of {} API keys is reached", kKeysMax),
                "Revoke keys that you no longer need.");
  const std::string secret = "helium_" + hex({reinterpret_cast<const uint8_t*>(auth::random_bytes(24).data()), 24});
  key.created_at = state::unix_millis();
  HELIUM_TRY(cluster.state().put({{kKeyKind, key_digest(secret), "", json_text(key)}}));
  HELIUM_ASSIGN(const state::Document stored, cluster.state().find(kKeyKind, key_digest(secret)));
  key.id = stored.number;
  return secret;
}

Result<ApiKey> authenticate(const state::Cluster& cluster, std::string_view secret, const std::string& address) {
  HELIUM_ASSIGN(const state::Document found, cluster.state().find(kKeyKind, key_digest(secret)));
  HELIUM_ASSIGN(const ApiKey key, decode_api_key(cluster, found));
  HELIUM_ASSIGN(const bool has_source, has_valid_source(cluster, key));
  if (!has_source || was_revoked(cluster, found)) return fail(ErrorCode::kNotFound, "the API key was revoked");
  if (key.is_metrics_only) return key;  // A scrape must not wait for a commit, which needs a leader and a disk.
  if (const state::UnixMillis now = state::unix_millis(); std::abs(now - key.used_at) > 60'000 && !key.has_expired(now))
    (void)cluster.state().put(
        // Record the key's use. Errors are ignored, so that authentication still works on a full disk.
        {{kKeyUseKind, found.id, "", json_text(std::pair(now, address))}});
  return key;
}

Result<std::vector<ApiKey>> list_api_keys(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list(kKeyKind, ""));
  std::vector<ApiKey> keys;
  for (const state::Document& each : documents) {
    if (was_revoked(cluster, each)) continue;
    HELIUM_ASSIGN(keys.emplace_back(), decode_api_key(cluster, each));
  }
  return keys;
}

Result<ApiKey> revoke_api_key(const state::Cluster& cluster, const std::string& id) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list(kKeyKind, ""));
  for (const state::Document& each : documents) {
    if (std::to_string(each.number) != id) continue;
    const Result<ApiKey> key = decode_api_key(cluster, each);
    std::map<int64_t, const state::Document*> all, revoked{{each.number, &each}};
    for (const state::Document& other : documents) all[other.number] = &other;
    for (const auto& [number, other] : all) {
      const Result<ApiKey> derived = decode_document<ApiKey>(kKeyKind, other->body);
      if (derived && revoked.contains(derived->source_key)) revoked[number] = other;
    }
    HELIUM_TRY(revoke_documents(cluster, revoked));
    return key;
  }
  return fail(
      Error{kObjectNotFound, fmt::format("no API key has the id '{}'", id), "'helium api-key list' shows the ids"});
}

Status expire_branches_of_revoked_keys(state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list(kRevokedBranchesKind, ""));
  for (const state::Document& each : documents) {
    HELIUM_ASSIGN(const auto ids, decode_document<std::vector<std::string>>(kRevokedBranchesKind, each.body));
    const TenantId id = parse_tenant_id(each.id.substr(0, each.id.find('/'))).value_or(TenantId());
    HELIUM_TRY(cluster.update(id, [&](state::ClusterConfig& config) {
      cluster.stage({kRevokedBranchesKind, each.id});
      state::TenantConfig* const tenant = config.find_tenant(id);
      for (const std::string& branch_id : tenant != nullptr ? ids : std::vector<std::string>()) {
        state::TimelineConfig* const timeline = find_branch_by_id(*tenant, branch_id);
        if (timeline != nullptr && timeline->branch.expires_at != 0) timeline->branch.expires_at = state::unix_millis();
      }
      return Status();
    }));
  }
  return {};
}

void log_key_event(std::string_view event, const ApiKey& key, const std::string& actor, const std::string& address) {
  log::info(fmt::format("an API key was {}", event), {{"key", key.id},
                                                      {"name", key.name},
                                                      {"read_only", key.is_read_only},
                                                      {"project", key.project},
                                                      {"branches_of", key.branches_of},
                                                      {"expires_at_ms", key.expires_at},
                                                      {"by", actor},
                                                      {"from", address}});
}

}  // namespace helium::control
