#include "control/api/access/access.h"

#include <strings.h>

#include "common/state/error_codes.h"
#include "control/api/access/authorize.h"
#include "control/features/people/records.h"
#include "control/features/people/sessions.h"
#include "control/features/people/sso.h"

namespace helium::api {
namespace {

std::string cookie_name(const state::Cluster& cluster, std::string_view purpose) {
  return fmt::format("helium_{}_{}", purpose, cluster.config.cluster_id.substr(0, 8));
}

bool is_sign_in_overdue(const people::User& user) {
  return user.is_sso() && state::unix_millis() > user.signed_in_at + people::kSsoKeyDays * people::kDayMs;
}

control::ApiKey authenticate_key(const state::Cluster& cluster, const http::Request& request) {
  const std::string secret = bearer_secret(request);
  Result<control::ApiKey> key = control::authenticate(cluster, secret, request.peer);
  if (key && key->is_metrics_only)
    reject_request(kPermissionDenied, "this API key can only read metrics",
                   "Use a key that was created without --metrics.");
  if (key || key.error().code != ErrorCode::kNotFound) return or_throw(std::move(key));
  if (!secret.empty())
    reject_request(kUnauthenticated, "this API key is unknown or was revoked",
                   "Ask the server's operator for a new key.");
  reject_request(kUnauthenticated, "the request has no API key", "Send one in the header 'Authorization: Bearer KEY'.");
}

// Sets the user of a personal key. It also rejects an organization's key whose creator is no longer an admin. Such a
// key has not been revoked if a sign-in has changed the creator's groups.
void identify_key_user(const state::Cluster& cluster, const control::ApiKey& key, Caller& caller) {
  if (!key.source_user.empty() && !people::is_admin(cluster, {.user = key.source_user}, key.organization))
    reject_request(kUnauthenticated, "the user who created this API key is no longer an admin",
                   "Ask an admin of the organization for a new key.");
  if (!key.source_user.empty()) {
    const people::User creator = or_throw(people::load_user(cluster, key.source_user));
    if (is_sign_in_overdue(creator))
      reject_request(
          kUnauthenticated,
          fmt::format("the user who created this API key has not signed in for {} days", people::kSsoKeyDays),
          "Let that user sign in to the console, or let another admin create a new key.");
    caller.has_inactive_creator = !people::check_account_is_allowed(cluster, creator);
  }
  if (key.user.empty()) return;
  caller.user = load_caller(cluster, key.user);
  if (is_sign_in_overdue(*caller.user))
    reject_request(kUnauthenticated,
                   fmt::format("the user of this API key has not signed in for {} days", people::kSsoKeyDays),
                   "Sign in to the console to use the key again.");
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
  if (key_id == 0) return command_line_key();
  for (const control::ApiKey& key : or_throw(control::list_api_keys(cluster))) {
    if (key.id != key_id || key.has_expired(state::unix_millis())) continue;
    identify_key_user(cluster, key, caller);
    return key;
  }
  reject_request(kUnauthenticated, "the API key was revoked or has expired");
}

people::User load_caller(const state::Cluster& cluster, const std::string& id) {
  Result<people::User> user = people::load_user(cluster, id);
  if (!user && user.error().code == kObjectNotFound) reject_request(kUnauthenticated, "this user was removed");
  if (user) or_throw(people::check_account_is_allowed(cluster, *user));
  return or_throw(std::move(user));
}

std::string choose_organization(const Call& call, const Input& requested) {
  std::vector<people::Organization> candidates = visible_organizations(call);
  if (requested) std::erase_if(candidates, [&](const auto& each) { return each.id != requested.text(); });
  if (candidates.empty()) reject_request(kObjectNotFound, "organization not found");
  const auto writable = std::ranges::find_if(candidates, [&](const people::Organization& each) {
    return role_in(call.key, call.caller, each.id) >= people::Role::kMember;
  });
  const std::string id = (writable != candidates.end() ? *writable : candidates.front()).id;
  authorize(call, Permission::kNewProject, {.organization = id});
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

std::string bearer_secret(const http::Request& request) {
  const std::string header = request.header("authorization");
  return strncasecmp(header.c_str(), "Bearer ", 7) == 0 ? header.substr(7) : "";
}

}  // namespace helium::api
