// The one permission check of the API. It collects the facts about a request, and policy.h decides.
#pragma once

#include "control/api/call.h"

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
void authorize(const Call& call, const Route& route);
void authorize(const Call& call, Permission permission, const AccessTarget& target = {});
// Like authorize(), for a handler that leaves out what the caller may not see.
bool is_authorized(const Call& call, Permission permission, const AccessTarget& target = {});

// Returns the caller's role in a project, or nullopt if the caller must not learn that it exists.
std::optional<people::Role> role_in_project(const Call& call, const state::TenantConfig& tenant);

}  // namespace helium::api
