#include "control/core/tokens/token_records.h"

#include "control/core/catalog/catalog.h"
#include "control/core/catalog/password_encryption.h"
#include "control/store/documents.h"

namespace helium::control {
namespace {

wire::DataApiSettings data_api_settings(const nlohmann::json& stored) {
  wire::DataApiSettings settings;
  settings.schemas = stored.value("db_schemas", settings.schemas);
  settings.anonymous_role = stored.value("db_anon_role", "");
  settings.role_claim = stored.value("jwt_role_claim_key", settings.role_claim);
  settings.origins = stored.value("server_cors_allowed_origins", "");
  settings.max_rows = stored.value("db_max_rows", uint64_t{0});
  settings.extra_search_path = stored.value("db_extra_search_path", settings.extra_search_path);
  settings.allows_aggregates = stored.value("db_aggregates_enabled", false);
  return settings;
}

}  // namespace

Result<std::vector<nlohmann::json>> jwks_of_branch(const state::Cluster& cluster, const TenantId& tenant,
                                                   const std::string& branch_id) {
  HELIUM_ASSIGN(auto entries,
                select_documents<nlohmann::json>(cluster, {.kind = kJwksKind, .owner = to_string(tenant)}));
  // An entry without roles admits nobody.
  std::erase_if(entries, [&](const nlohmann::json& entry) {
    return !entry.contains("role_names") || entry.value("branch_id", branch_id) != branch_id;
  });
  return entries;
}

Result<wire::TokenAccess> load_token_access(const state::Cluster& cluster, const TenantId& tenant,
                                            const state::TimelineConfig& timeline) {
  wire::TokenAccess access;
  HELIUM_ASSIGN(const std::vector<nlohmann::json> entries, jwks_of_branch(cluster, tenant, timeline.branch.id));
  for (const nlohmann::json& entry : entries) {
    HELIUM_ASSIGN(FetchedKeys fetched, load_document<FetchedKeys>(cluster, kJwksKeysKind, entry.value("id", "")));
    access.issuers.push_back({std::move(fetched.keys), entry.value("jwt_audience", ""),
                              entry.at("role_names").get<std::vector<std::string>>()});
    for (const std::string& role : access.issuers.back().roles) access.passwords[role];
  }
  HELIUM_ASSIGN(const nlohmann::json apis, load_document<nlohmann::json>(cluster, kDataApiKind, timeline.branch.id));
  for (const auto& [database, stored] : apis.items()) {
    const wire::DataApiSettings& settings = access.data_apis[database] = data_api_settings(stored);
    if (!settings.anonymous_role.empty()) access.passwords[settings.anonymous_role];
  }
  if (access.passwords.empty()) return access;
  HELIUM_ASSIGN(const Catalog catalog, load_catalog(cluster, timeline.id));
  for (auto& [name, password] : access.passwords) {
    if (const auto role = catalog.roles.find(name);
        role != catalog.roles.end() && !role->second.sealed_password.empty())
      password = decrypt_password(cluster, tenant, name, role->second.sealed_password).value_or("");
  }
  return access;
}

}  // namespace helium::control
