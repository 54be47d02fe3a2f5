// Drops a role or a database although other objects or sessions depend on it.
//
// Both functions can be repeated after a failure or a crash. They run no code that a tenant wrote: the sessions have a
// fixed search_path, and event triggers do not fire.
// Errors: kExists when PostgreSQL or a rule refuses, with the reason; kUnavailable. Threads: any.

#pragma once

#include <cstdint>
#include <functional>

#include "common/base/result.h"
#include "common/io/net.h"
#include "compute/agent/postgres/pg_connection.h"

namespace helium::agent {

// Drops a role. The function first terminates the role's sessions, and refuses new ones while it works. In each
// database, the role's objects are reassigned to the database's owner, or to the role helium_orphans if that owner is a
// superuser or can use the server's files or programs. The role's privileges, default privileges, policies and
// memberships are removed, and so are the grants that it made. A role that owns a database is refused before anything
// changes.
Status drop_role_in_use(const HostPort& postgres, uint32_t role_oid);

// Drops a database, even a template. The function first rolls back the database's prepared transactions, drops its
// subscriptions (their slots at the publishers stay) and its logical replication slots, and ends its sessions.
Status drop_database_in_use(const HostPort& postgres, uint32_t database_oid);

// Connects to a database, even if its owner has set ALLOW_CONNECTIONS to false. `database` is an SQL expression for its
// oid, and `main` is a session in another database or the same one.
Result<PgConnection> connect_to_database(const HostPort& postgres, PgConnection& main, const std::string& database);

// Connects to each database except template0 in turn, and calls `work` until that fails.
Status for_each_database(const HostPort& postgres, PgConnection& main,
                         const std::function<Status(PgConnection&)>& work);

// Rolls back the prepared transactions of all databases.
Status roll_back_prepared_transactions(const HostPort& postgres, PgConnection& main);

// Runs `work` in one transaction in which no event trigger fires; other sessions never see the triggers disabled. An
// event trigger may call a function that a tenant can replace, and PostgreSQL has a setting for this only from 17 on.
// After an error the caller must close the connection.
Status without_event_triggers(PgConnection& connection, const std::function<Status()>& work);

}  // namespace helium::agent
