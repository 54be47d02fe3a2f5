// Gives the roles that the API creates their privileges, as members of the role helium_owner.
// docs/concepts/roles.md lists the privileges, and docs/decisions/0043-owner-rights.md explains them.
//
// PostgreSQL records what was applied last in the setting helium.owner_rights of cloud_admin. The record therefore
// follows the roles into branches, restores and pg_upgrade, and a start that finds it current writes nothing.
// Errors: those of PgConnection. After an error the connection is in a failed transaction, and must be closed.
// Threads: one thread per connection.

#pragma once

#include <string>

#include "compute/agent/endpoint_spec.h"
#include "compute/agent/postgres/pg_connection.h"

namespace helium::agent {

// An SQL condition: the members of helium_owner have been made superusers.
inline constexpr const char* kOwnersAreSuperusers =
    "EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) setting WHERE setrole = 'cloud_admin'::regrole "
    "AND setting ~ '^helium.owner_rights=.*superuser')";

// Creates helium_owner if necessary, and makes the privileges of its members match `spec`. It is one transaction.
Status apply_owner_rights(PgConnection& connection, const EndpointSpec& spec);

// Takes SUPERUSER from the members of helium_owner, and records in PostgreSQL that they must never get it, whatever the
// project's settings are. The branches of this branch inherit the record.
Status forbid_superuser_owners(PgConnection& connection, const EndpointSpec& spec);

// Lets helium_owner use replication origins, if the project has logical replication. That needs a grant in each
// database, and is recorded in helium.origin_rights. A database that cannot be changed is logged, and the next call
// tries again. Call it after apply_owner_rights(), from one thread only.
Status apply_origin_rights(PgConnection& connection, const EndpointSpec& spec);

// Makes a new role a member of helium_owner. `name` is an SQL literal. Call it after apply_owner_rights(), in the
// transaction that creates the role.
Status add_owner(PgConnection& connection, const EndpointSpec& spec, const std::string& name);

// Calls apply_owner_rights() and apply_origin_rights(), unless the branch has only the operator's roles.
Status apply_all_rights(PgConnection& connection, const EndpointSpec& spec);

}  // namespace helium::agent
