// Gives the objects that the source's bootstrap superuser has created to its successor
// (common/wire/source/adopted_roles.h).
//
// REASSIGN OWNED refuses that role, and ALTER ... OWNER would wait forever for the locks of a prepared transaction. So
// this code updates the catalogs, in the way of those commands. cloud_admin keeps the objects of initdb and of
// extensions, functions in untrusted languages, and the objects that only a superuser may own.
//
// Errors: those of PgConnection. Threads: one thread per connection.
// Source: PostgreSQL 14 to 19 alter.c, tablecmds.c (ATExecChangeOwner), pg_type.c, pg_shdepend.c.

#pragma once

#include "compute/agent/postgres/pg_connection.h"

namespace helium::agent {

// These functions cover the connection's database, and the databases and tablespaces themselves. Each is one
// transaction, and can be repeated.
Status reassign_local_objects(PgConnection& connection);
Status reassign_shared_objects(PgConnection& connection);

}  // namespace helium::agent
