// Restricts what a key that is limited to one project may do with a protected branch. Such a key may list the branch's
// objects, start its endpoints and, unless the project forbids it, copy it. Everything else needs an owner key, which
// is neither read-only nor limited to a project. A member has the same limits as a project key, and an admin has the
// rights of an owner key.
//
// The functions reject a request with kPermissionDenied. docs/operations/api-keys.md has the rules, and
// docs/decisions/0025-tenant-boundaries.md has the reasons.
#pragma once

#include "control/api/call.h"

namespace helium::api {

// A project setting. If it is false, project keys cannot make branches and snapshots of protected branches, or restore
// from them. The default is true.
inline constexpr const char* kCopySetting = "project_keys_copy_protected_branches";

// Rejects a project key if the timeline is a protected branch or a snapshot of one.
void require_owner_if_protected(Call& call, const state::TimelineConfig& timeline);

// Rejects a project key's change or password request if the branch, endpoint or snapshot in the request's path is
// protected. An object that does not exist is left to the handler.
void check_protected_target(Call& call, const Route& route);

// Checks that the key may copy the data of `source` at `lsn` into a new branch, snapshot or restore. An LSN before the
// start of a branch counts as a copy of its ancestor.
void check_may_copy(Call& call, const state::TimelineConfig& source, Lsn lsn);

// Fails if the password is also valid on a protected branch. A branch shares passwords with a protected one if it was
// created before the protection was set.
Status check_password_not_protected(Call& call, const std::string& name, const control::Role& role,
                                    const std::string& password);

}  // namespace helium::api
