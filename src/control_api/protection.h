// What a key that is limited to one project may do with a protected branch. Such a key may list the branch's objects,
// start its endpoints and, unless the project forbids it, copy it. Everything else needs an owner key: one that is
// neither read-only nor limited to a project.
//
// The functions refuse with kForbidden. docs/api.md has the rules, docs/decisions/0025-tenant-boundaries.md the
// reasons.
#pragma once

#include "control_api/call.h"

namespace helium::control_api {

// A project setting. If it is false, project keys cannot make branches and snapshots of protected branches, or restore
// from them. The default is true.
inline constexpr const char* kCopySetting = "project_keys_copy_protected_branches";

void require_owner_if_protected(Call& call, const TimelineConfig& timeline);

// Checks the branch, endpoint or snapshot in the request's path. An object that does not exist is left to the handler.
void check_protected_target(Call& call, const Route& route);

// Checks a copy of `source` at `lsn`. An LSN before the start of a branch is a copy of its ancestor.
void check_may_copy(Call& call, const TimelineConfig& source, Lsn lsn);

// Refuses a password that also opens a protected branch. Branches share passwords if they were made before the
// protection.
Status check_password_not_protected(Call& call, const std::string& name, const Role& role, const std::string& password);

}  // namespace helium::control_api
