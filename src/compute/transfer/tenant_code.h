// Keeps pg_upgrade from running a tenant's code as a superuser.
//
// pg_upgrade recreates the schema as a superuser, and PostgreSQL evaluates some expressions while it does so. It calls
// immutable functions with constant arguments in generated columns and partition keys, and it checks constants against
// the constraints of their domains. A superuser can run any program, and so reach all projects on the machine.
//
// The functions work on the cluster in the working directory, in single-user mode (single_user.h).

#pragma once

#include "compute/transfer/single_user.h"

namespace helium::transfer {

// PostgreSQL's error for a call of a blocked function contains this text.
inline constexpr const char* kBlockedFunctionMarker = "blocked_during_upgrade";

// Makes every call of a tenant's function fail, by adding a setting with an invalid value to the function. pg_upgrade
// copies that setting. Returns kUpgradeRefused if a tenant's domain calls another function that is not safe.
Status block_tenant_code(const PostgresLauncher& postgres, const std::vector<std::string>& databases);

// Removes that setting from the functions.
Status unblock_tenant_code(const PostgresLauncher& postgres, const std::vector<std::string>& databases);

}  // namespace helium::transfer
