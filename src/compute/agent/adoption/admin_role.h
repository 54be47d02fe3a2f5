// The first step of adoption, which gives the agent a role to log in as. It runs PostgreSQL in single-user mode. That
// mode acts as the bootstrap superuser whatever its name and attributes are, applies no settings of roles or databases,
// and fires no event triggers.

#pragma once

#include <functional>
#include "compute/agent/postgres/postgres_process.h"

namespace helium::agent {

// Renames the bootstrap superuser to cloud_admin, and creates its successor (common/wire/source/adopted_roles.h). It
// can be repeated. With `removes_passwords`, it removes those of all roles. `server` is the command of the
// postmaster, which must not run yet. `wait` returns the wait status of a process, or an error that ends the call.
// Errors: kInvalid with the end of PostgreSQL's log. Threads: main thread only.
Status create_admin_role(const PostgresCommand& server, bool removes_passwords,
                         const std::function<Result<int>(pid_t)>& wait);

}  // namespace helium::agent
