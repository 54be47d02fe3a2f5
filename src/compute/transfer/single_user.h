// Runs stock PostgreSQL in single-user mode on the working directory. It recovers, runs statements, and stops cleanly.
//
// In that mode PostgreSQL has no listening sockets, archiver, workers or autovacuum. It is killed if the calling thread
// exits. The calling process must be single-threaded.
// Errors: kNotFound if the database does not exist, kInvalid with PostgreSQL's error message, and kIo.

#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "compute/transfer/postgres_launcher.h"

namespace helium::transfer {

// Each statement in `script` must end with ";\n\n". Leaves script.sql and postgres.log in the working directory.
Status run_single_user(const PostgresLauncher& postgres, const std::string& database, const std::string& script);

// Maps each kind of finding, such as "superuser", to the names of the roles, databases or other objects concerned.
using Findings = std::map<std::string, std::vector<std::string>>;
// Runs the script `setup` and then `query` in `database`, and adds the query's (kind, name) rows to `findings`.
Status add_findings(const PostgresLauncher& postgres, const std::string& database, const std::string& query,
                    Findings& findings, const std::string& setup = "");

}  // namespace helium::transfer
