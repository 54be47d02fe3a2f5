// Describes who sent a request. Does no I/O.
#pragma once

#include "control/core/api_keys.h"
#include "control/features/people/session_records.h"
#include "control/features/people/users.h"

namespace helium::api {

struct Caller {
  std::optional<people::User> user;        // The user of a console session or a personal key.
  std::optional<people::Session> session;  // Set for a console session.
  // The scheme, host and port of the console as the browser addressed it. Empty if the request came to the API's port.
  std::string console_origin;
};

// Returns the caller's role in an organization, or nullopt if the caller has none. A key of the cluster or of the
// organization is an admin. The limits of read-only keys and project keys apply in addition.
inline std::optional<people::Role> role_in(const control::ApiKey& key, const Caller& caller,
                                           const std::string& organization) {
  if (key.belongs_to_cluster || (!key.organization.empty() && key.organization == organization))
    return people::Role::kAdmin;
  return caller.user ? caller.user->role_in(organization) : std::nullopt;
}

inline bool is_operator(const control::ApiKey& key, const Caller& caller) {
  return key.project.empty() && (key.belongs_to_cluster || (caller.user && caller.user->is_operator));
}

}  // namespace helium::api
