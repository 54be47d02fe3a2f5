// Turns a branch whose owners are superusers into one whose owners are ordinary roles, for good. The first primary of a
// restricted key's branch, or of a protected branch's child, does this before it admits clients
// (docs/concepts/roles.md#who-never-gets-a-superuser).
//
// Errors: those of run_api_statement() in server/catalog.h. Threads: one thread per connection.

#pragma once

#include "compute/agent/endpoint_spec.h"
#include "compute/agent/postgres/pg_connection.h"

namespace helium::agent {

// `main` is not in a transaction. The function runs no code that a tenant wrote, and can be repeated after a failure.
// It does nothing if the owners are ordinary roles already. The superusers of such a branch are the operator's, and the
// API could change their passwords once they were demoted.
Status remove_superusers(const EndpointSpec& spec, PgConnection& main);

// These two functions are the steps of remove_superusers(). The first gives the objects of the extensions in one
// database to cloud_admin, and must run while their owners are still superusers. The second takes from all other roles
// the rights that give access to the server.
Status take_over_extension_objects(PgConnection& connection);
enum class BypassRls { kIsRemoved, kStays };
Status demote_roles(const EndpointSpec& spec, PgConnection& main, BypassRls bypass_rls);

}  // namespace helium::agent
