// The one permission check of the API. It collects the facts about a request, and policy.h decides.
#pragma once

#include "common/state/config.h"
#include "control/api/call_context.h"

namespace helium::api {

// The object of a permission, within the request's project. Each permission reads only the fields that it needs.
struct AccessTarget {
  // Without a timeline, kChange and kPasswords find no protected branch.
  const state::TimelineConfig* timeline = nullptr;
  std::optional<Lsn> lsn{};    // Data from before the start of `timeline` belongs to its ancestor.
  std::string branch_id{};     // For kUseBranch. The branch need not exist.
  int64_t creator_key_id = 0;  // For kSeeResult.
  std::string organization{};  // If this is set, it replaces the project.
};

// These functions throw the errors of decide_access(). The first checks the route's permission for the objects that the
// path names. An object that does not exist in the project is left to the handler.
void authorize(const CallContext& call, const Route& route);
void authorize(const CallContext& call, Permission permission, const AccessTarget& target = {});
// Like authorize(), for a handler that leaves out what the caller may not see.
bool is_authorized(const CallContext& call, Permission permission, const AccessTarget& target = {});

// Returns the caller's role in a project, or nullopt if the caller must not learn that it exists.
std::optional<people::Role> role_in_project(const CallContext& call, const state::TenantConfig& tenant);

// Returns the organizations in which the caller has a role. For a project key, that is the project's organization.
std::vector<people::Organization> visible_organizations(const CallContext& call);

// Returns the ids of the branches that the key has created. One is its own as long as it has an expiry time.
std::vector<std::string> created_branches(const CallContext& call);

}  // namespace helium::api
