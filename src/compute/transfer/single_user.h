// Runs stock PostgreSQL in single-user mode on the working directory. It recovers, runs statements, and stops cleanly.
//
// In that mode PostgreSQL has no listening sockets, archiver, workers or autovacuum. It is killed if the calling thread
// exits. The calling process must be single-threaded.
// Errors: kNotFound if the database does not exist, kInvalid with PostgreSQL's error message, and kIo.

#pragma once

#include <filesystem>
#include <string>

#include "common/base/result.h"

namespace helium::transfer {

// Each statement in `script` must end with ";\n\n". Leaves script.sql and postgres.log in the working directory.
Status run_single_user(const std::filesystem::path& postgres, const std::string& database, const std::string& script);

}  // namespace helium::transfer
