// Names the roles that matter when a session must not have a superuser's rights
// (docs/decisions/0074-untrusted-authors.md).

#pragma once

namespace helium::pg {

// The role as which someone who may only read a protected branch is logged in, if its owners are superusers. It can
// read all rows. It has no password, so it can log in only to a point-in-time endpoint, which trusts its Unix socket.
inline constexpr const char* kReaderRole = "helium_reader";

// An SQL query for the `oid` of the roles that control the server and that Helium never demotes: the superuser that
// initdb has created, Helium's own superuser, and the predefined roles for the server's files and programs.
inline constexpr const char* kServerRoles = R"(
  SELECT oid FROM pg_roles WHERE oid = 10
    OR rolname IN ('cloud_admin', 'pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files'))";

}  // namespace helium::pg
