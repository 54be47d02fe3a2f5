// Handlers that switch the Data API of a database on and off (docs/guides/data-api.md). The proxy serves its requests.
#include <regex>

#include "control/api/call.h"
#include "control/api/connection_strings.h"
#include "control/api/handlers/jwks.h"
#include "control/core/endpoints/routes.h"
#include "control/core/tokens/token_records.h"
#include "control/store/documents.h"

namespace helium::api {
namespace {

constexpr const char* kAuthenticatedRole = "authenticated";
constexpr const char* kAnonymousRole = "anonymous";

// Returns the settings of the branch's Data APIs, by database.
json load_data_apis(Call& call) {
  const json apis =
      or_throw(control::load_document<json>(call.cluster, control::kDataApiKind, call.branch().branch.id));
  return apis.is_object() ? apis : json::object();
}

void stage_data_apis(Call& call, const json& apis) {
  call.cluster.stage({control::kDataApiKind, call.branch().branch.id, to_string(call.project().id),
                      apis.empty() ? "" : json_text(apis)});
}

json load_data_api(Call& call) {
  json apis = load_data_apis(call);
  // Do not reword "does not exist". Neon's command line tool matches it.
  if (!apis.contains(call.path["database"]))
    reject_request(kObjectNotFound, "the Data API of this database does not exist");
  return apis[call.path["database"]];
}

json read_data_api_settings(Call& call) {
  const Input input = call.body["settings"];
  for (const char* field : {"jwt_cache_max_lifetime", "server_timing_enabled"}) input[field].reject_if_set();
  input["openapi_mode"].one_of({"disabled"});
  json settings{{"db_schemas", json::array()}, {"jwt_role_claim_key", input["jwt_role_claim_key"].text(".role")}};
  static const std::regex kClaimPath(R"((\.[^.\[\]"]{1,64}){1,8})");
  if (!std::regex_match(settings["jwt_role_claim_key"].get<std::string>().substr(0, 600), kClaimPath))
    input["jwt_role_claim_key"].reject("must be a path such as .role or .app_metadata.role");
  for (const Input& schema : input["db_schemas"].items(32)) {
    const std::string name = schema.required().text();
    if (name.empty() || name.size() > 63 || name.starts_with("pg_") || name == "information_schema")
      schema.reject("must name a schema that is not a system schema");
    settings["db_schemas"].push_back(name);
  }
  if (settings["db_schemas"].empty()) settings["db_schemas"].push_back("public");
  if (const Input rows = input["db_max_rows"]) settings["db_max_rows"] = rows.integer(1, INT32_MAX, 0);
  if (input["db_aggregates_enabled"].flag()) settings["db_aggregates_enabled"] = true;
  if (const Input path = input["db_extra_search_path"]) {
    if (path.text().size() > 1000) path.reject("must have at most 1000 bytes");
    settings["db_extra_search_path"] = path.text();
  }
  if (const Input origins = input["server_cors_allowed_origins"]; !origins.text().empty())
    settings["server_cors_allowed_origins"] = origins.text();
  if (const Input role = input["db_anon_role"]; !role.text().empty()) {
    settings["db_anon_role"] = read_role_name(role);
    check_token_role(call, call.branch().branch.id, role.text());
  }
  return settings;
}

// Creates the roles that tokens and anonymous requests use, and gives a password to those whose password is unknown.
std::vector<control::CatalogChange> put_token_roles(Call& call, const control::Catalog& catalog,
                                                    const std::set<std::string>& names) {
  std::vector<control::CatalogChange> changes;
  for (const std::string& name : names) {
    control::Role role =
        catalog.roles.contains(name) ? catalog.roles.at(name) : control::Role{.created_at = state::unix_millis()};
    if (!role.sealed_password.empty()) continue;
    if (!role.can_login)
      reject_request(kNotAllowed, fmt::format("role '{}' cannot log in, but the proxy must log in as it", name),
                     "Run ALTER ROLE with LOGIN first. Clients still cannot use a password for this role.");
    const std::string old_verifier = role.verifier;
    or_throw(control::assign_new_password(call.cluster, call.project(), name, role));
    changes.push_back({.op = "put_token_role", .name = name, .role = role, .oid = role.oid, .replaces = old_verifier});
  }
  return changes;
}

// Serves both POST and PATCH. Either can be repeated, for example to create the roles again after a restore.
void submit_data_api(Call& call, bool is_creation) {
  const std::string database = call.path["database"];
  call.body["auth_provider"].one_of({"external"});
  if (!call.project().project.stores_passwords)
    reject_request(kNotAllowed, "the Data API needs a project that stores passwords");
  submit_catalog_changes(call, [&](const control::Catalog& catalog) {
    if (!catalog.databases.contains(database))
      reject_request(kObjectNotFound, fmt::format("database '{}' not found", database));
    const std::string branch_id = call.branch().branch.id;
    json apis = load_data_apis(call);
    if (!is_creation) load_data_api(call);
    if (is_creation || call.body["settings"]) apis[database] = read_data_api_settings(call);
    stage_data_apis(call, apis);

    std::set<std::string> roles{kAuthenticatedRole, kAnonymousRole};
    roles.insert(apis[database].value("db_anon_role", kAnonymousRole));
    const std::vector<json> trusted = or_throw(control::jwks_of_branch(call.cluster, call.project().id, branch_id));
    const std::string url = is_creation ? call.body["jwks_url"].text() : "";
    const auto is_same = [&](const json& each) {
      return each["jwks_url"] == url && each.value("jwt_audience", "") == call.body["jwt_audience"].text();
    };
    if (!url.empty() && std::ranges::none_of(trusted, is_same))
      stage_jwks(call, *call.planned_operation, branch_id, {kAuthenticatedRole, kAnonymousRole});

    std::vector<control::CatalogChange> changes = put_token_roles(call, catalog, roles);
    if (is_creation && !call.body["skip_auth_schema"].flag())
      changes.push_back({.op = "put_token_functions", .name = database});
    if (is_creation && call.body["add_default_grants"].flag())
      changes.push_back({.op = "grant_public_schema", .name = database, .owner = kAuthenticatedRole});
    return changes;
  });
}

std::string data_api_url(Call& call) {
  return format_data_api_url(call.cluster.config.proxy, call.primary_of(call.branch()).id(), call.path["database"]);
}

json data_api_view(Call& call) {
  json settings = load_data_api(call);
  return {{"url", data_api_url(call)}, {"status", "active"}, {"settings", std::move(settings)}};
}

json changed_data_api_response(Call& call) {
  activate_jwks(call);
  return data_api_view(call);
}

json delete_data_api(Call& call) {
  load_data_api(call);
  or_throw(control::change_token_records(call.cluster, TenantId(call.project().id), [&] {
    json apis = load_data_apis(call);
    apis.erase(call.path["database"]);
    stage_data_apis(call, apis);
  }));
  return json::object();
}

}  // namespace

Routes data_api_routes() {
  using enum Permission;
  return {
      {"GET", "B/data-api/:database", kRead, data_api_view},
      {"POST", "B/data-api/:database", kChange, changed_data_api_response,
       [](Call& call) { submit_data_api(call, true); }, 201},
      {"PATCH", "B/data-api/:database", kChange, changed_data_api_response,
       [](Call& call) { submit_data_api(call, false); }, 201},
      {"DELETE", "B/data-api/:database", kChange, delete_data_api},
  };
}

}  // namespace helium::api
