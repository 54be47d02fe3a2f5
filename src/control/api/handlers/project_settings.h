// Handles the settings of a project that decide how its PostgreSQL runs: `pg_settings`, `enable_logical_replication`
// and `superuser`. control/core/endpoints/inherited_settings.h passes them on to the endpoints.
#pragma once

#include "control/api/call.h"
#include "control/core/operations/operation.h"
#include "common/state/config.h"

namespace helium::api {

// Applies the fields of `input`, which is the request's `settings`, to the stored settings of `tenant`. Adds steps that
// restart the running endpoints if the rights of the owner change. Call it within submit().
void change_postgres_settings(Call& call, state::TenantConfig& tenant, control::Operation& operation,
                              const Input& input);

}  // namespace helium::api
