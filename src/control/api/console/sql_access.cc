// Handlers with which the console opens SQL sessions without a password in the browser.
#include "control/api/console/sql_access.h"

#include "common/auth/base64.h"
#include "common/state/endpoint.h"
#include "control/api/access/access.h"
#include "control/api/access/audit.h"
#include "control/api/access/authorize.h"
#include "control/api/connection_strings.h"
#include "control/api/views.h"
#include "control/clients/branch_point.h"
#include "control/clients/storage_api.h"
#include "control/core/catalog/password_encryption.h"
#include "control/core/storage_errors.h"

namespace helium::api {
namespace {

constexpr const char* kEditorRole = "editor";

people::SqlTickets issued_tickets;

bool must_only_read(Call& call) { return !is_authorized(call, Permission::kChange, {.timeline = &call.branch()}); }

control::Catalog known_catalog(Call& call) {
  return or_throw(control::observe_catalog(call.cluster, {call.project().id, call.branch().id}));
}

json connection_parts(Call& call) {
  const std::optional<state::Endpoint> primary = call.find_primary(call.branch());
  if (!primary) return nullptr;
  json parts = connection_view(call, *primary, "", "", "")["connection_parameters"];
  for (const char* name : {"database", "role", "password"}) parts.erase(name);
  parts["endpoint_id"] = primary->id();
  if (const std::optional<HostPort> address = client_address(call.cluster.config.proxy))
    parts["address"] = {{"host", address->host}, {"port", address->port}, {"needs_tls", needs_tls(*address)}};
  return parts;
}

json describe_sql_access(Call& call) {
  const control::Catalog catalog = known_catalog(call);
  const bool is_viewer = !is_authorized(call, Permission::kAnyWriter);
  json view{{"access", is_viewer                                                 ? "none"
                       : must_only_read(call) || call.branch().branch.has_source ? "read_only"
                                                                                 : "read_write"},
            {"roles", json::array()},
            {"databases", json::array()},
            {"default_role", nullptr},
            {"default_database", "postgres"},
            {"can_create_editor_role", is_authorized(call, Permission::kOperator)},
            {"connection", connection_parts(call)}};
  // The defaults are the oldest database, and its owner or else a role whose password is stored.
  const auto oldest = std::ranges::min_element(catalog.databases, {}, [](const auto& each) { return each.second.oid; });
  if (oldest != catalog.databases.end()) view["default_database"] = oldest->first;
  int best_rank = -1;
  for (const auto& [name, role] : catalog.roles) {
    if (!role.can_login || role.verifier.empty()) continue;
    view["roles"].push_back({{"name", name}, {"has_stored_password", !role.sealed_password.empty()}});
    const int rank =
        2 * (oldest != catalog.databases.end() && oldest->second.owner == name) + !role.sealed_password.empty();
    if (rank > best_rank) view["default_role"] = name;
    best_rank = std::max(best_rank, rank);
  }
  for (const auto& [name, database] : catalog.databases)
    view["databases"].push_back({{"name", name}, {"owner_name", database.owner}});
  if (!catalog.databases.contains("postgres"))
    view["databases"].push_back({{"name", "postgres"}, {"owner_name", "cloud_admin"}});
  return view;
}

bool choose_newest_state(Call& call, people::SqlLogin& login) {
  const Result<clients::BranchPoint> now =
      clients::choose_branch_point(call.cluster.config, call.project().id, call.branch(), {});
  if (!now) throw control::branch_point_error(call.cluster.config, call.project().id, now.error());
  login.lsn = to_string(now->lsn);
  return true;
}

// Chooses the compute of a ticket, and returns true if it is read-only. A caller who may only read always gets such a
// compute, because a client can leave a READ ONLY transaction.
bool choose_compute(Call& call, people::SqlLogin& login) {
  const Input endpoint_id = call.body["endpoint_id"], lsn = call.body["lsn"], time = call.body["timestamp"];
  const state::TimelineConfig& branch = call.branch();
  const clients::PointInTime moment = read_point_in_time(lsn, time);
  if (lsn && !parse_lsn(lsn.text())) lsn.reject("must be an LSN such as 0/16F9A00");
  login.id = branch.branch.id;
  login.lsn = moment.lsn;
  login.timestamp = moment.time;
  if (lsn || time) return true;
  if (branch.branch.has_source) return choose_newest_state(call, login);

  const state::Endpoint requested = endpoint_id ? call.endpoint(endpoint_id.text()) : call.primary_of(branch);
  if (requested.branch_id != branch.branch.id) endpoint_id.reject("names an endpoint of another branch");
  // A superuser on a standby can run programs that write to the primary. A point-in-time endpoint cannot reach it.
  const bool has_superusers = call.cluster.config.isolation.enabled;
  const bool needs_read_only = must_only_read(call) || call.body["read_only"].flag();
  if (needs_read_only && has_superusers && requested.mode == EndpointMode::kStatic) {
    login.lsn = to_string(requested.lsn);
    return true;
  }
  if (!needs_read_only || (!requested.is_primary() && !has_superusers)) {
    login.id = requested.id();
    return !requested.is_primary();
  }
  for (const state::Endpoint& each : call.endpoints_of(branch)) {
    if (has_superusers || each.mode != EndpointMode::kStandby || each.api_settings.is_disabled) continue;
    login.id = each.id();
    return true;
  }
  return choose_newest_state(call, login);
}

std::string stored_password(Call& call, const std::string& name) {
  const control::Catalog catalog = known_catalog(call);
  if (!catalog.roles.contains(name) || catalog.roles.at(name).sealed_password.empty())
    reject_request(kPasswordNotStored, fmt::format("the password of role '{}' is not stored", name),
                   "Send the password with the request.");
  return or_throw(
      control::decrypt_password(call.cluster, call.project().id, name, catalog.roles.at(name).sealed_password));
}

// A grant holds no secret. The proxy keeps it, so that a session can still be checked after the control plane restarts.
std::string encode_grant(Call& call, bool is_read_only) {
  const json grant{{"session", call.caller.session ? call.caller.session->id : ""},
                   {"key", call.key.id},
                   {"project", call.path["project"]},
                   {"branch", call.path["branch"]},
                   {"read_only", is_read_only}};
  return auth::to_base64(as_bytes(json_text(grant)), auth::Base64::kUrl);
}

json issue_sql_ticket(Call& call) {
  people::SqlLogin login{.role = read_role_name(call.body["role_name"].required()),
                         .database = call.body["database_name"].required().text(),
                         .password = call.body["password"].text()};
  // Reading a protected branch gives the same data as copying it.
  authorize(call, Permission::kCopyBranch, {.timeline = &call.branch()});
  if (login.database.size() > 63) call.body["database_name"].reject("must not be longer than 63 bytes");
  if (login.password.size() > 1024) call.body["password"].reject("must not be longer than 1024 bytes");
  if (login.password.empty()) login.password = stored_password(call, login.role);
  login.hides_secrets = must_only_read(call);
  const bool is_read_only = choose_compute(call, login);
  login.grant = encode_grant(
      call, is_read_only && (!call.cluster.config.isolation.enabled || login.id == call.branch().branch.id));

  json response{{"read_only", is_read_only},
                {"expires_at", rfc3339(state::unix_millis() + 1000 * people::SqlTickets::kLifetime.count())}};
  call.audit_details = {
      {"role", login.role}, {"database", login.database}, {"read_only", is_read_only ? "true" : "false"}};
  for (const auto& [name, value] : {std::pair("endpoint_id", login.id.starts_with("br-") ? "" : login.id),
                                    {"lsn", login.lsn},
                                    {"timestamp", login.timestamp}}) {
    if (!value.empty()) response[name] = call.audit_details[name] = value;
  }
  (void)people::append_audit_entry(call.cluster, audit_entry(call, "sql_ticket"));
  response["ticket"] =
      or_throw(issued_tickets.issue(fmt::format("{} {}", call.key.id, call.key.user), std::move(login)));
  return response;
}

// A project that the command line created has only the superuser cloud_admin, which the proxy refuses. This gives it an
// ordinary role for the editor.
void create_editor_role(Call& call) {
  const std::string database = call.body["database_name"].text("postgres");
  submit_catalog_changes(call, [&](const control::Catalog& catalog) {
    if (database != "postgres" && !catalog.databases.contains(database))
      reject_request(kObjectNotFound, fmt::format("database '{}' not found", database));
    std::vector<control::CatalogChange> changes;
    if (!catalog.roles.contains(kEditorRole)) {
      control::Role role{.created_at = state::unix_millis()};
      call.new_password = or_throw(control::assign_new_password(call.cluster, call.project(), kEditorRole, role));
      changes.push_back({.op = "put_editor_role", .name = kEditorRole, .role = role});
    } else if (catalog.roles.at(kEditorRole).sealed_password.empty()) {
      reject_request(kObjectConflict, "a role named 'editor' already exists, and its password is not stored",
                     "Rename the role, or reset its password.");
    }
    changes.push_back({.op = "grant_tables", .name = database, .owner = kEditorRole});
    return changes;
  });
}

json editor_role_response(Call& call) {
  control::Catalog catalog = or_throw(control::load_catalog(call.cluster, call.branch().id));
  return with_operation(call, "role", role_view(call.branch(), kEditorRole, catalog.roles[kEditorRole]));
}

}  // namespace

void check_sql_grant(Call& call, const std::string& encoded) {
  const Bytes text = auth::from_base64(encoded, auth::Base64::kUrl).value_or(Bytes());
  const json fields = parse_body(as_text(text));
  const Input grant(&fields, "grant");
  call.key = authenticate_again(call.cluster, grant["session"].text(),
                                grant["key"].required().integer(0, kJsonIntegerMax, 0), call.caller);
  call.path = {{"project", grant["project"].required().text()}, {"branch", grant["branch"].required().text()}};
  authorize(call, Route{.method = "POST", .pattern = "B/sql_tickets", .permission = Permission::kAnyWriter});
  authorize(call, Permission::kCopyBranch, {.timeline = &call.branch()});
  if (!grant["read_only"].flag()) authorize(call, Permission::kChange, {.timeline = &call.branch()});
}

people::SqlLogin redeem_sql_ticket(Call& call, const std::string& ticket) {
  const std::optional<people::SqlLogin> login = issued_tickets.redeem(ticket);
  if (!login) reject_request(kObjectNotFound, "the ticket is unknown, was already used or has expired");
  check_sql_grant(call, login->grant);
  return *login;
}

Routes sql_access_routes() {
  using enum Permission;
  return {
      {"GET", "B/sql_access", kRead, describe_sql_access},
      {"POST", "B/sql_tickets", kAnyWriter, issue_sql_ticket, nullptr, 201},
      {"POST", "B/editor_role", kOperator, editor_role_response, create_editor_role, 201},
  };
}

}  // namespace helium::api
