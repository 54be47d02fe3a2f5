// Keeps the password of a protected branch from callers who are not admins (docs/decisions/0025-tenant-boundaries.md).
#pragma once

#include "control/api/call.h"

namespace helium::api {

// Fails if the password is also valid on a protected branch. A branch shares passwords with a protected one if it was
// created before the protection was set.
Status check_password_not_protected(Call& call, const std::string& name, const control::Role& role,
                                    const std::string& password);

}  // namespace helium::api
