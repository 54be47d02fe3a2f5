// Authenticates requests, and decides whether the caller may use a route (docs/reference/permissions.md). The rules for
// protected branches are in handlers/protection.h.
#pragma once

#include "common/http/message.h"
#include "control/api/call.h"

namespace helium::api {

// Returns the request's API key, and sets the user and the session of `caller`. A console session gets a key with id 0
// that names its user. Throws kUnauthenticated. An expired key is returned, and the caller must reject it.
control::ApiKey authenticate_request(const state::Cluster& cluster, const http::Request& request, Caller& caller);
// Like authenticate_request(), for the session or key of an earlier request. An empty `session_id` and a `key_id` of 0
// stand for the operator's command line. An expired key is rejected.
control::ApiKey authenticate_again(const state::Cluster& cluster, const std::string& session_id, int64_t key_id,
                                   Caller& caller);
// Returns a key without any rights, for the routes that need no authentication.
inline control::ApiKey anonymous_key() { return {.is_read_only = true, .project = "none", .user = "none"}; }
// Returns the key that represents a user's console session.
inline control::ApiKey session_key(const people::User& user) { return {.name = user.label(), .user = user.id}; }

// The one permission check of every request. Throws kPermissionDenied, or kObjectNotFound if the path names a project
// or an organization in which the caller has no role.
void check_access(Call& call, const Route& route);
// Throws unless the caller has at least `role` in the organization.
void require_role(const Call& call, const std::string& organization, people::Role role);
// Returns true if the caller may change the protected branches of the request's project.
bool is_project_admin(Call& call);
// Returns the organization that the path names.
people::Organization path_organization(const Call& call);
// Returns the organizations in which the caller has a role. For a project key, that is the project's organization.
std::vector<people::Organization> visible_organizations(const Call& call);
// Returns the id of the organization for a new project: `requested`, or else the first in which the caller may create
// one.
std::string choose_organization(const Call& call, const Input& requested);

// Returns the value of one of the console's cookies, or an empty string. The name of a cookie includes the cluster's
// id, because browsers share cookies between all ports of a host.
std::string read_cookie(const state::Cluster& cluster, const std::string& cookie_header, std::string_view purpose);
void set_cookie(Call& call, std::string_view purpose, const std::string& value, int64_t max_age_seconds);

}  // namespace helium::api
