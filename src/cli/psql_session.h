// The session settings of 'helium psql', which connects as a superuser to databases that tenants control.

#pragma once

#include <string>
#include <vector>

namespace helium::cli {

struct PsqlTarget {
  std::string database;  // a name or a connection string; empty: libpq's default
  std::string user;      // empty: none is given
};
// What psql will make of its command line; `words[0]` is the program. Uses getopt, so only one thread may call it.
// Source: PostgreSQL 14 to 18 psql/startup.c.
PsqlTarget parse_psql_target(std::vector<std::string> words);

// The value of PGOPTIONS for this command line: those of pg/admin_session.h's settings that are needed on this server,
// with the search_path "public". If a role that is no superuser has put a function or an operator there that could be
// chosen in place of a built-in one, the search_path is "pg_catalog", and a warning goes to stderr. Runs psql to find
// that out, in the named database and in up to 20 others. `words` must begin with
// "psql -h HOST -p PORT -U cloud_admin". The result is empty if they go on to name another user, or if all roles of the
// server are superusers.
std::string psql_session_options(const std::vector<std::string>& words, int pg_version);

}  // namespace helium::cli
