// The session settings of 'helium psql', which connects as a superuser to databases that untrusted users control, so
// their settings and functions must not affect the session.

#pragma once

#include <string>
#include <vector>

namespace helium::cli {

struct PsqlTarget {
  std::string database;  // A name or a connection string. Empty for libpq's default.
  std::string user;      // Empty if no user is given.
};
// Returns the database and user that psql will take from its command line. `arguments[0]` is the program name. Uses
// getopt, so only one thread may call it. Source: PostgreSQL 14 to 18 psql/startup.c.
PsqlTarget parse_psql_target(std::vector<std::string> arguments);

// Returns the value of PGOPTIONS for this command line: the settings from common/pg/admin_session.h that this server
// needs, with search_path set to "public". If a non-superuser has created a function or operator there that could be
// chosen instead of a built-in one, search_path is "pg_catalog" and a warning goes to stderr. Runs psql to check this,
// in the named database and in up to 20 others. `arguments` must begin with "psql -h HOST -p PORT -U cloud_admin". The
// result is empty if later arguments name another user, or if all roles of the server are superusers.
std::string psql_session_options(const std::vector<std::string>& arguments, int pg_version);

}  // namespace helium::cli
