// Dumps the schema of a tenant's database as SQL, using the matching version of pg_dump over the endpoint's Unix
// socket.
//
// The tenant controls what and how much pg_dump reads. pg_dump therefore runs as PostgreSQL's user when the caller is
// root, with the role pg_read_all_data and fixed settings, and with limits on its time, memory and output. Thread safe.
// One dump per project and a few per cluster run at a time, and the others wait.
#pragma once

#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

// The endpoint must be running. Errors: kObjectNotFound if the database or pg_dump is missing, kNotAllowed if the
// schema is too large, and kTemporarilyUnavailable.
Result<std::string> run_schema_dump(const state::Cluster& cluster, const Endpoint& endpoint,
                                    const std::string& database);
// Returns the dump with "..." in place of the options of foreign servers, wrappers and tables. Does no I/O.
std::string without_foreign_options(std::string_view dump);
// Returns the unified diff of two dumps, with the file names a/DATABASE and b/DATABASE. It is empty if they are equal.
Result<std::string> diff_schema_dumps(const std::string& old_dump, const std::string& new_dump,
                                      const std::string& database);

}  // namespace helium::control
