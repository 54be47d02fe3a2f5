// Logs an authenticated client in to a read-only compute at a past moment of a branch.
//
// The privileges of that moment may have been revoked since. The proxy therefore first logs in to the branch's primary
// with the client's SCRAM key, so that the control plane and PostgreSQL apply every check of an ordinary login to the
// current state. The role must also own the database, unless the project allows all roles.
// The rules are in docs/guides/point-in-time-queries.md.
// Errors: those of log_in(), kInsufficientPrivilege and kNotAuthorized. Runs on the worker's thread.

#pragma once

#include "proxy/session/backend.h"

namespace helium::proxy {

Task<ClientResult<Backend>> log_in_at_point_in_time(Worker& worker, const Client& client);

}  // namespace helium::proxy
