// The schema of a tenant's database as SQL, written by that version's pg_dump over the endpoint's own socket.
//
// The tenant chooses what pg_dump reads and how much that is. So pg_dump runs as PostgreSQL's user when the caller is
// root, with the role pg_read_all_data and fixed settings, and with limits on its time, memory and output.
// Threads: any. One dump of a project and a few of the cluster run at a time; the others wait.
#pragma once

#include "control/endpoints.h"

namespace helium::control {

// The endpoint must run. Errors: kNoSuchObject: no such database, or no pg_dump; kNotAllowed: the schema is too large;
// kTryAgain.
Result<std::string> run_schema_dump(const Cluster& cluster, const Endpoint& endpoint, const std::string& database);

}  // namespace helium::control
