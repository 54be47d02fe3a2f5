// The parts of the JWKS handlers that the handlers of the Data API also use.
#pragma once

#include "control/api/call.h"

namespace helium::api {

// Validates the fields jwks_url, provider_name and jwt_audience of the request, and stages a JWKS for `role_names`.
// An empty `branch_id` means all branches. Call it within submit().
void stage_jwks(Call& call, const control::Operation& operation, const std::string& branch_id,
                const std::vector<std::string>& role_names);
// Fetches the keys of the JWKS that the call's operation staged, if it staged one, and publishes the project's routes.
void activate_jwks(Call& call);
// Rejects a role that owns a database on the branch, because a role for tokens can no longer log in with a password.
// Also rejects one that the stored catalog knows to be privileged (common/pg/token_role.h).
// An empty `branch_id` means all branches.
void check_token_role(Call& call, const std::string& branch_id, const std::string& role);

}  // namespace helium::api
