// Decides which roles have too many privileges for tokens and anonymous requests (docs/guides/jwt.md#roles). The proxy
// applies the rule in each transaction, and an endpoint's agent reports it so that the API can refuse such a role
// early.

#pragma once

namespace helium::pg {

// An SQL query for the roles that a token's role must neither be nor be a member of. Its columns are `oid`, `rolname`,
// `rolsuper` and `reason`, which completes the words "a role that". Any role can run it.
//
// A membership counts even without INHERIT, because a SELECT can call set_config('role', …). A role with REPLICATION
// can read all tables through a slot.
inline constexpr const char* kPrivilegedRoles = R"(
  SELECT * FROM (
    SELECT oid, rolname, rolsuper,
           CASE WHEN rolsuper THEN 'is a superuser'
                WHEN rolname OPERATOR(pg_catalog.=) 'helium_owner'
                     OR pg_catalog.starts_with(rolname::pg_catalog.text, 'pg_')
                  THEN pg_catalog.textcat('is a member of ', rolname::pg_catalog.text)
                WHEN rolreplication THEN 'has REPLICATION'
                WHEN rolcreaterole THEN 'has CREATEROLE'
                WHEN oid OPERATOR(pg_catalog.=) ANY (SELECT datdba FROM pg_catalog.pg_database) THEN 'owns a database'
           END AS reason
    FROM pg_catalog.pg_roles) roles
  WHERE reason IS NOT NULL)";

}  // namespace helium::pg
