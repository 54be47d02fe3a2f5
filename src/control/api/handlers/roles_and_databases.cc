// Handlers for roles, databases, connection strings and schemas. Reading roles and databases does not wake an endpoint,
// but changing them does.
#include "common/state/endpoint.h"
#include "common/state/names.h"
#include "common/wire/proxy_link.h"
#include "control/api/access/authorize.h"
#include "control/api/call.h"
#include "control/api/handlers/locales.h"
#include "control/api/views.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/schema_dump.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/points_in_time.h"
#include "control/core/endpoints/wake.h"
#include "control/core/tokens/token_records.h"
#include "control/store/endpoint_records.h"
#include "control/api/connection_strings.h"
#include "control/core/storage_errors.h"

namespace helium::api {
namespace {

// Returns the catalog from PostgreSQL if it is running and responds, or else as it was when the endpoint suspended.
control::Catalog current_catalog(Call& call) {
  const TimelineId id = call.branch().id;
  const auto primary = call.branch().awaits_catalog ? std::nullopt : call.find_primary(call.branch());
  if (!primary || control::compute_state(call.cluster, *primary) != state::ComputeState::kRunning)
    return or_throw(control::observe_catalog(call.cluster, {call.project().id, id}));
  (void)control::sync_catalog(call.cluster, *primary);
  return or_throw(control::load_catalog(call.cluster, id));
}

template <typename T>
T get_entry(const std::map<std::string, T>& entries, const std::string& name) {
  if (!entries.contains(name))
    reject_request(kObjectNotFound,
                   fmt::format("{} '{}' not found", std::is_same_v<T, control::Role> ? "role" : "database", name));
  return entries.at(name);
}

template <typename T>
void check_unused(const std::map<std::string, T>& entries, const std::string& name) {
  if (entries.contains(name)) {
    reject_request(kObjectConflict,
                   fmt::format("{} '{}' already exists", std::is_same_v<T, control::Role> ? "role" : "database", name),
                   "Choose another name.");
  }
}

void check_entry_limit(const auto& entries, const char* what) {
  if (entries.size() >= wire::kCatalogEntries)
    reject_request(kNotAllowed, fmt::format("the API manages at most {} {} per branch", wire::kCatalogEntries, what),
                   "Delete one first.");
}

std::vector<control::CatalogChange> put_role(Call& call, const std::string& name, control::Role role) {
  const std::string old_verifier = role.verifier;
  if (role.can_login)
    call.new_password = or_throw(control::assign_new_password(call.cluster, call.project(), name, role));
  // A role that tokens or anonymous requests use must not become a member of helium_owner.
  const bool is_for_tokens =
      or_throw(control::load_token_access(call.cluster, call.project().id, call.branch())).passwords.contains(name);
  return {{.op = is_for_tokens ? "put_token_role" : "put_role",
           .name = name,
           .role = role,
           .oid = role.oid,
           .replaces = old_verifier}};
}

void create_role(Call& call) {
  const std::string name = read_role_name(call.body["role"]["name"].required());
  submit_catalog_changes(call, [&](const control::Catalog& catalog) {
    check_unused(catalog.roles, name);
    check_entry_limit(catalog.roles, "roles");
    return put_role(call, name,
                    {.can_login = !call.body["role"]["no_login"].flag(), .created_at = state::unix_millis()});
  });
}

void reset_password(Call& call) {
  submit_catalog_changes(call, [&](const control::Catalog& catalog) {
    const control::Role role = get_entry(catalog.roles, call.path["role"]);
    if (!role.can_login) reject_request(kNotAllowed, "this role cannot log in, so it has no password to reset");
    return put_role(call, call.path["role"], role);
  });
}

void delete_role(Call& call) {
  submit_catalog_changes(call, [&](const control::Catalog& catalog) -> std::vector<control::CatalogChange> {
    const control::Role role = get_entry(catalog.roles, call.path["role"]);
    return {{.op = "drop_role",
             .name = call.path["role"],
             .role = {.can_login = role.can_login, .created_at = role.created_at},
             .oid = role.oid}};
  });
}

json changed_role_response(Call& call) {
  const control::CatalogChange change = or_throw(control::decode_change(call.operation.steps.back().input));
  json view = role_view(call.branch(), change.name, change.role);
  if (const auto password = reveal_stored_password(call, change.name, change.role)) view["password"] = *password;
  return with_operation(call, "role", view);
}

json get_role(Call& call) {
  const control::Role role = get_entry(current_catalog(call).roles, call.path["role"]);
  return {{"role", role_view(call.branch(), call.path["role"], role)}};
}

json reveal_password(Call& call) {
  return {{"password", or_throw(reveal_stored_password(call, call.path["role"],
                                                       get_entry(current_catalog(call).roles, call.path["role"])))}};
}

void create_database(Call& call) {
  const Input input = call.body["database"];
  const std::string name = read_database_name(input["name"].required()), owner = input["owner_name"].required().text();
  const control::DatabaseLocale locale = read_locale(call, input, call.branch().pg_version);
  submit_catalog_changes(call, [&](const control::Catalog& catalog) -> std::vector<control::CatalogChange> {
    check_unused(catalog.databases, name);
    check_entry_limit(catalog.databases, "databases");
    get_entry(catalog.roles, owner);
    return {{.op = "put_database", .name = name, .owner = owner, .locale = locale}};
  });
}

void update_database(Call& call) {
  const Input input = call.body["database"].required();
  const std::string name = call.path["database"], new_name = read_database_name(input["name"], name);
  submit_catalog_changes(call, [&](const control::Catalog& catalog) {
    const std::string owner = get_entry(catalog.databases, name).owner, new_owner = input["owner_name"].text(owner);
    if (new_name != name) check_unused(catalog.databases, new_name);
    const uint32_t oid = catalog.databases.at(name).oid;
    std::vector<control::CatalogChange> changes{{"rename_database", name, new_name, owner, {}, oid}};
    if (new_owner == owner) return changes;
    get_entry(catalog.roles, new_owner);
    changes.push_back({.op = "put_database", .name = new_name, .owner = new_owner, .oid = oid, .replaces = owner});
    return changes;
  });
}

void delete_database(Call& call) {
  submit_catalog_changes(call, [&](const control::Catalog& catalog) -> std::vector<control::CatalogChange> {
    const control::Database database = get_entry(catalog.databases, call.path["database"]);
    return {{.op = "drop_database", .name = call.path["database"], .owner = database.owner, .oid = database.oid}};
  });
}

json changed_database_response(Call& call) {
  const control::CatalogChange change = or_throw(control::decode_change(call.operation.steps.back().input));
  const std::string& name = change.new_name.empty() ? change.name : change.new_name;
  control::Catalog catalog = or_throw(control::load_catalog(call.cluster, call.branch().id));
  catalog.databases.emplace(name, control::Database{change.owner, call.operation.created_at});
  return with_operation(call, "database", database_view(call.branch(), name, catalog.databases[name]));
}

json get_database(Call& call) {
  const control::Database database = get_entry(current_catalog(call).databases, call.path["database"]);
  return {{"database", database_view(call.branch(), call.path["database"], database)}};
}

json list_catalog_entries(Call& call, const char* part) {
  const control::Catalog catalog = current_catalog(call);
  return {{part, catalog_view(call.branch(), catalog)[part]}};
}

// Returns the option that selects the point in time of a connection string, or "" for a string that names an endpoint.
std::string point_in_time_option(Call& call, const state::TimelineConfig& branch) {
  const Input lsn = call.query["lsn"], time = call.query["timestamp"];
  const clients::PointInTime moment = read_point_in_time(lsn, time);
  if (lsn && !parse_lsn(moment.lsn)) lsn.reject("must be an LSN such as 0/16F9A00");
  if (!branch.branch.has_source && (lsn || time)) call.primary_of(branch);  // The proxy checks the login there.
  if (lsn || time) return lsn ? "neon_lsn:" + moment.lsn : "neon_timestamp:" + moment.time;
  if (!branch.branch.has_source || call.find_primary(branch)) return "";
  const auto now = clients::choose_branch_point(call.cluster.config, call.project().id, branch, {});
  if (!now) throw control::branch_point_error(call.cluster.config, call.project().id, now.error());
  return "neon_lsn:" + to_string(now->lsn);
}

json connection_uri(Call& call) {
  ClientLogin login{.role = call.query["role_name"].required().text(),
                    .database = call.query["database_name"].required().text(),
                    .proxies = listed_proxies(call.cluster.config)};
  const Input endpoint_id = call.query["endpoint_id"], branch = call.query["branch_id"];
  const std::string branch_id = endpoint_id ? call.endpoint(endpoint_id.text()).branch_id
                                            : branch.text(control::default_branch(call.project()).branch.id);
  if (branch.text(branch_id) != branch_id) endpoint_id.reject("names an endpoint that does not belong to branch_id");
  call.path["branch"] = branch_id;
  authorize(call, Permission::kChange, {.timeline = &call.branch(branch_id)});
  login.point_in_time = point_in_time_option(call, call.branch());
  login.endpoint = branch_id;
  if (login.point_in_time.empty()) {
    login.endpoint = (endpoint_id ? call.endpoint(endpoint_id.text()) : call.primary_of(call.branch())).id();
    if (call.query["pooled"].flag()) login.endpoint += "-pooler";
  }
  const control::Catalog catalog = current_catalog(call);
  if (login.database != "postgres") get_entry(catalog.databases, login.database);
  const control::Role found = get_entry(catalog.roles, login.role);
  if (!found.sealed_password.empty()) login.password = or_throw(reveal_stored_password(call, login.role, found));
  const state::ProxyConfig& proxy = call.cluster.config.proxy;
  return {{"uri", format_connection_uri(proxy, login)}, {"jdbc_url", format_jdbc_url(proxy, login)}};
}

// Removes the psql commands \restrict and \unrestrict that pg_dump puts around its output. Their random key would make
// any two dumps differ.
std::string without_restrict_key(std::string dump) {
  for (const size_t at : {dump.rfind("\n\\unrestrict "), dump.find("\n\\restrict ")}) {
    if (at < dump.size()) dump.erase(at, dump.find('\n', at + 1) - at);
  }
  return dump;
}

// Wakes the branch's primary, or a point-in-time endpoint, and returns its name.
std::string wake_for_schema(Call& call, const std::string& branch_id, const Input& lsn, const Input& time) {
  const clients::PointInTime moment = read_point_in_time(lsn, time);
  if (!lsn.text().empty() || time || call.branch(branch_id).branch.has_source)
    return or_throw(control::wake_point_in_time(call.cluster, branch_id, moment));
  const std::string name = call.primary_of(call.branch(branch_id)).name;
  or_throw(control::wake_endpoint(call.cluster, name));
  return name;
}

std::string schema_of(Call& call, const std::string& branch_id, const Input& lsn, const Input& time) {
  const std::string database = call.query["db_name"].required().text();
  const std::string name = wake_for_schema(call, branch_id, lsn, time);
  const state::Endpoint endpoint = or_throw(control::find_endpoint(call.cluster, name));
  return without_restrict_key(or_throw(control::run_schema_dump(call.cluster, endpoint, database)));
}

// Returns a database's schema as SQL. The route needs the permission to read passwords, because a dump may hold
// secrets, for example in the bodies of functions.
json dump_schema(Call& call) {
  call.query["format"].one_of({"sql"});
  return {{"sql", schema_of(call, std::string(call.branch().branch.id), call.query["lsn"], call.query["timestamp"])}};
}

// Returns the unified diff from the dump of a base branch, by default the parent, to that of the path's branch. A
// caller who may copy the base could dump the copy, so that is the permission which the base needs. A copy may lack the
// secret options of foreign servers, so only an admin gets to see options.
json compare_schema(Call& call) {
  const std::string branch_id = call.branch().branch.id;
  const Input named = call.query["base_branch_id"];
  const state::TimelineConfig* parent = control::parent_of(call.project(), call.branch());
  if (!named && parent == nullptr) named.reject("is required, because the branch has no parent");
  const std::string base_id = named ? named.text() : parent->branch.id;
  authorize(call, Permission::kCopyBranch, {.timeline = &call.branch(base_id)});
  std::string base = schema_of(call, base_id, call.query["base_lsn"], call.query["base_timestamp"]);
  std::string own = schema_of(call, branch_id, call.query["lsn"], call.query["timestamp"]);
  if (!is_authorized(call, Permission::kAllProjects)) {
    for (std::string* dump : {&base, &own}) *dump = control::without_foreign_options(*dump);
  }
  return {{"diff", or_throw(control::diff_schema_dumps(base, own, call.query["db_name"].text()))}};
}

}  // namespace

void submit_catalog_changes(Call& call,
                            const std::function<std::vector<control::CatalogChange>(const control::Catalog&)>& plan) {
  Status synced = control::wake_endpoint(call.cluster, call.primary_of(call.branch()).name);
  if (synced) synced = control::sync_catalog(call.cluster, call.primary_of(call.branch()));
  // Do not pass on kNotFound, which a DELETE would report as nothing to delete.
  if (!synced && synced.error().code == ErrorCode::kNotFound) synced.error().code = ErrorCode::kUnavailable;
  or_throw(synced);
  call.timeout = std::chrono::seconds(30);  // Wait longer, so that the response can carry PostgreSQL's error.
  call.submit([&](control::Operation& operation, state::Instant) {
    const state::Endpoint primary = call.primary_of(call.branch());
    operation.shares = {operation.branch_id = primary.branch_id, operation.endpoint_id = primary.id()};
    operation.holds = {"catalog of " + primary.branch_id};
    for (control::CatalogChange& change : plan(or_throw(control::load_catalog(call.cluster, primary.timeline)))) {
      change.id = hex(random_id_bytes());
      operation.steps.push_back({.kind = control::StepKind::kChangeCatalog,
                                 .endpoint = primary.name,
                                 .input = control::encode_change(change)});
    }
  });
}

std::string read_role_name(const Input& input, const std::string& default_value) {
  const std::string name = input.text(default_value);
  or_reject(state::check_label("role", name, state::kNameLengthMax));
  if (name.starts_with("pg_") || wire::is_reserved_role(name) || name == "public" || name == "none")
    input.reject("is reserved", "Choose another name.");
  return name;
}

std::string read_database_name(const Input& input, const std::string& default_value) {
  const std::string name = input.text(default_value);
  or_reject(state::check_label("database", name, state::kNameLengthMax));
  if (name == "postgres" || name == "template0" || name == "template1")
    input.reject("is reserved", "Choose another name.");
  return name;
}

Routes catalog_routes() {
  using enum Permission;
  return {
      {"GET", "B/roles", kRead, [](Call& call) { return list_catalog_entries(call, "roles"); }},
      {"POST", "B/roles", kChange, changed_role_response, create_role, 201},
      {"GET", "B/roles/:role", kRead, get_role},
      {"DELETE", "B/roles/:role", kChange, changed_role_response, delete_role},
      {"POST", "B/roles/:role/reset_password", kChange, changed_role_response, reset_password},
      {"GET", "B/roles/:role/reveal_password", kPasswords, reveal_password},
      {"GET", "B/databases", kRead, [](Call& call) { return list_catalog_entries(call, "databases"); }},
      {"POST", "B/databases", kChange, changed_database_response, create_database, 201},
      {"GET", "B/databases/:database", kRead, get_database},
      {"PATCH", "B/databases/:database", kChange, changed_database_response, update_database},
      {"DELETE", "B/databases/:database", kChange, changed_database_response, delete_database},
      {"GET", "P/connection_uri", kPasswords, connection_uri},
      {"GET", "B/schema", kPasswords, dump_schema},
      {"GET", "B/compare_schema", kPasswords, compare_schema},
  };
}

}  // namespace helium::api
