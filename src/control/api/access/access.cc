#include "control/api/access/access.h"

#include <strings.h>

#include "control/api/access/restricted_keys.h"
#include "control/people/records.h"
#include "control/people/sso.h"

namespace helium::api {
namespace {

std::string cookie_name(const state::Cluster& cluster, std::string_view purpose) {
  return fmt::format("helium_{}_{}", purpose, cluster.config.cluster_id.substr(0, 8));
}

people::User load_caller(const state::Cluster& cluster, const std::string& id) {
  Result<people::User> user = people::load_user(cluster, id);
  if (!user && user.error().code == control::kObjectNotFound)
    reject_request(control::kUnauthenticated, "this user was removed");
  return or_throw(std::move(user));
}

control::ApiKey authenticate_key(const state::Cluster& cluster, const http::Request& request) {
  const std::string header = request.header("authorization");
  const bool is_bearer = strncasecmp(header.c_str(), "Bearer ", 7) == 0;
  Result<control::ApiKey> key = control::authenticate(cluster, is_bearer ? header.substr(7) : "", request.peer);
  if (key || key.error().code != ErrorCode::kNotFound) return or_throw(std::move(key));
  if (is_bearer)
    reject_request(control::kUnauthenticated, "this API key is unknown or was revoked",
                   "Ask the server's operator for a new key.");
  reject_request(control::kUnauthenticated, "the request has no API key",
                 "Send one in the header 'Authorization: Bearer KEY'.");
}

// Sets the user of a personal key.
void identify_key_user(const state::Cluster& cluster, const control::ApiKey& key, Caller& caller) {
  if (key.user.empty()) return;
  caller.user = load_caller(cluster, key.user);
  if (caller.user->is_sso() && state::unix_millis() > caller.user->signed_in_at + people::kSsoKeyDays * people::kDayMs)
    reject_request(control::kUnauthenticated,
                   fmt::format("the user of this API key has not signed in for {} days", people::kSsoKeyDays),
                   "Sign in to the console to use the key again.");
}

void check_key_limits(const Call& call, const Route& route) {
  using enum Permission;
  const Permission permission = route.permission;
  if (call.key.is_read_only && (route.method != "GET" || permission != kNone))
    reject_request(control::kPermissionDenied, "this API key is read-only", "Use a key that is not read-only.");
  if (!call.key.project.empty() && permission != kNone && permission != kPasswords && permission != kAnyWriter)
    reject_request(control::kPermissionDenied, "this API key is limited to one project",
                   "Use a key that is valid for all projects.");
  // Otherwise the holder of an expiring key could give themselves an account that lasts.
  if (call.key.expires_at != 0 && route.method != "GET" && (permission == kPeople || permission == kOperator))
    reject_request(control::kPermissionDenied, "an API key that expires cannot make this request",
                   "Use the console, or a key that does not expire.");
}

people::Role required_role(const Route& route) {
  switch (route.permission) {
    case Permission::kNone: return route.method == "GET" ? people::Role::kViewer : people::Role::kMember;
    case Permission::kAccount: return people::Role::kViewer;
    case Permission::kPasswords:
    case Permission::kAnyWriter:
    case Permission::kNewProject: return people::Role::kMember;
    default: return people::Role::kAdmin;
  }
}

}  // namespace

// A key and a session's token are accepted only in headers, which a cross-origin page cannot make a browser send.
control::ApiKey authenticate_request(const state::Cluster& cluster, const http::Request& request, Caller& caller) {
  if (const std::string token = request.header("x-helium-token"); !token.empty() && !caller.console_origin.empty()) {
    caller.session =
        or_throw(people::find_session(cluster, {read_cookie(cluster, request.header("cookie"), "session"), token}));
    caller.user = load_caller(cluster, caller.session->user);
    return session_key(*caller.user);
  }
  const control::ApiKey key = authenticate_key(cluster, request);
  identify_key_user(cluster, key, caller);
  return key;
}

control::ApiKey authenticate_again(const state::Cluster& cluster, const std::string& session_id, int64_t key_id,
                                   Caller& caller) {
  if (!session_id.empty()) {
    caller.session = or_throw(people::load_session(cluster, session_id));
    caller.user = load_caller(cluster, caller.session->user);
    return session_key(*caller.user);
  }
  if (key_id == 0) return {.name = "operator"};
  for (const control::ApiKey& key : or_throw(control::list_api_keys(cluster))) {
    if (key.id != key_id || key.has_expired(state::unix_millis())) continue;
    identify_key_user(cluster, key, caller);
    return key;
  }
  reject_request(control::kUnauthenticated, "the API key was revoked or has expired");
}

void check_access(Call& call, const Route& route) {
  if (route.permission == Permission::kPublic) {
    if (!call.caller.console_origin.empty()) return;
    reject_request(control::kPermissionDenied, "this route is served only at the console's address");
  }
  check_restricted_key(call, route);
  check_key_limits(call, route);
  if (route.permission == Permission::kSession && !call.caller.session)
    reject_request(control::kPermissionDenied, "this route needs a console session, not an API key");
  if (route.permission == Permission::kOperator && !is_operator(call.key, call.caller))
    reject_request(control::kPermissionDenied, "only the server's operator can make this request");
  if (call.path.contains("organization")) require_role(call, path_organization(call).id, required_role(route));
  if (call.path.contains("project") && !call.key.user.empty())
    require_role(call, people::organization_of(call.project(true).project), required_role(route));
}

void require_role(const Call& call, const std::string& organization, people::Role role) {
  const std::optional<people::Role> own = role_in(call.key, call.caller, organization);
  if (!own) reject_request(control::kObjectNotFound, "organization not found");
  if (*own < role)
    reject_request(control::kPermissionDenied,
                   fmt::format("this request needs the role {}, but you have the role {}", people::role_name(role),
                               people::role_name(*own)),
                   "Ask an admin of the organization.");
}

bool is_project_admin(Call& call) {
  if (!call.key.project.empty()) return false;
  return call.key.user.empty() ||
         role_in(call.key, call.caller, people::organization_of(call.project(true).project)) == people::Role::kAdmin;
}

people::Organization path_organization(const Call& call) {
  for (const people::Organization& each : visible_organizations(call)) {
    if (each.id == call.path.at("organization")) return each;
  }
  reject_request(control::kObjectNotFound, "organization not found");
}

std::vector<people::Organization> visible_organizations(const Call& call) {
  const Result<TenantId> project = parse_tenant_id(call.key.project);
  const state::TenantConfig* tenant = project ? call.cluster.config.find_tenant(*project) : nullptr;
  std::vector<people::Organization> visible = or_throw(people::list_organizations(call.cluster));
  std::erase_if(visible, [&](const people::Organization& each) {
    return !role_in(call.key, call.caller, each.id) ||
           (!call.key.project.empty() && (tenant == nullptr || people::organization_of(tenant->project) != each.id));
  });
  return visible;
}

std::string choose_organization(const Call& call, const Input& requested) {
  std::vector<people::Organization> candidates = visible_organizations(call);
  if (requested) std::erase_if(candidates, [&](const auto& each) { return each.id != requested.text(); });
  if (candidates.empty()) reject_request(control::kObjectNotFound, "organization not found");
  const auto writable = std::ranges::find_if(candidates, [&](const people::Organization& each) {
    return role_in(call.key, call.caller, each.id) != people::Role::kViewer;
  });
  const std::string id = (writable != candidates.end() ? *writable : candidates.front()).id;
  require_role(call, id, people::Role::kMember);
  return id;
}

std::string read_cookie(const state::Cluster& cluster, const std::string& cookie_header, std::string_view purpose) {
  const std::string cookies = "; " + cookie_header, prefix = "; " + cookie_name(cluster, purpose) + "=";
  const size_t found = cookies.find(prefix);
  if (found == cookies.npos) return "";
  const std::string rest = cookies.substr(found + prefix.size());
  return rest.substr(0, rest.find(';'));
}

void set_cookie(Call& call, std::string_view purpose, const std::string& value, int64_t max_age_seconds) {
  call.response_headers.emplace_back(
      "Set-Cookie",
      fmt::format("{}={}; Path=/api/; Max-Age={}; HttpOnly; SameSite=Strict{}", cookie_name(call.cluster, purpose),
                  value, max_age_seconds, call.caller.console_origin.starts_with("https:") ? "; Secure" : ""));
}

}  // namespace helium::api
