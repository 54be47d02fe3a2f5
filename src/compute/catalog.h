// Roles and databases: what the control plane orders and lists, and the verifiers that proxies ask for. pg_authid is the truth.
//
// No password comes here, only verifiers, and no statement reaches PostgreSQL's log or statistics.
// Errors: kInvalid: a bad or reserved name; kNotFound; kExists: PostgreSQL refuses, with its words; kUnavailable.
// Threads: as the connection. JSON: docs/protocols/compute_spec.md.

#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "compute/pg_connection.h"
#include "wire/proxy_link.h"

namespace helium::compute {

// An SQL condition on a row `r` of pg_authid: the role is a superuser, or can become one by SET ROLE.
inline constexpr const char* kIsSuperuser =
    "EXISTS (SELECT FROM unnest(ARRAY(SELECT oid FROM pg_authid WHERE rolsuper)) s "
    "WHERE pg_has_role(r.oid, s, 'MEMBER'))";

// A session that nothing logs, and that no setting of a user's leads astray.
Result<PgConnection> connect_quietly(const HostPort& postgres);
Result<PgConnection> connect_quietly(const HostPort& postgres, const std::string& database);

// Runs a statement for a caller of the API. An error has PostgreSQL's message and nothing of the statement.
Result<PgConnection::Rows> run_for_caller(PgConnection& connection, const std::string& sql);

// Each change is an ensure. They are made in order, up to the first that fails.
Status change_catalog(const HostPort& postgres, PgConnection& connection, std::string_view changes_json);
// The query that lists roles and databases as one JSON value. `lsn` is an SQL expression for its field "lsn".
std::string catalog_query(std::string_view lsn);
Result<std::string> catalog_json(PgConnection& connection);

// The roles that have a SCRAM password: all, or the one of that name (in hex digits). A NOLOGIN role has the oid 0.
Result<std::vector<wire::LinkRole>> read_roles(PgConnection& connection, const std::optional<std::string>& name = {});

}  // namespace helium::compute
