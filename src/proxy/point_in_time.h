// Logs an authenticated client in to a read-only compute at a past moment of a branch.
//
// The privileges at that moment may have been revoked since. So the proxy first logs in to the branch's primary with
// the client's key: the control plane and PostgreSQL then apply every check of an ordinary login, as of now. The role
// must also own the database, unless the project allows all roles. docs/proxy.md has the rules.
// Errors: those of log_in(); kInsufficientPrivilege; kNotAuthorized. Threads: the worker's.

#pragma once

#include "proxy/backend.h"

namespace helium::proxy {

Task<Verdict<Backend>> log_in_to_past(Worker& worker, const Client& client);

}  // namespace helium::proxy
