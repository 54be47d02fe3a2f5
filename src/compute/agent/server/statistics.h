// Reads PostgreSQL's statistics for the console. Each function returns one JSON object as text, whose names and queries
// may be invalid UTF-8 (docs/protocols/compute_spec.md). The queries of superusers are left out, because they can
// contain the operator's secrets.
// Errors: those of PgConnection. Threads: one thread per connection.

#pragma once

#include <string>

#include "compute/agent/postgres/pg_connection.h"

namespace helium::agent {

// Returns the number of connections, the `pids` of the postmaster's children, and the counters of all databases
// together.
Result<std::string> read_counters(PgConnection& connection);
// Returns up to 500 client sessions and up to 500 locks.
Result<std::string> read_sessions(PgConnection& connection);
// Returns the 100 statements with the highest total time, or {"state": "disabled"} unless pg_stat_statements is loaded
// and the connection's database has the function of statements_function_sql().
Result<std::string> read_slow_queries(PgConnection& connection);
// Returns the statement that creates the function through which the agent reads pg_stat_statements.
std::string statements_function_sql();

}  // namespace helium::agent
