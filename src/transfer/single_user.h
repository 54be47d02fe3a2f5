// Stock PostgreSQL in single-user mode on the working directory: it recovers, runs statements, and stops cleanly.
//
// That mode listens nowhere and has no archiver, no workers and no autovacuum. It dies with the calling thread.
// Errors: kNotFound: no such database; kInvalid: what PostgreSQL complained of; kIo. Threads: in a process that has one.

#pragma once

#include <filesystem>
#include <string>

#include "base/result.h"

namespace helium::transfer {

// A statement of `script` ends with ";\n\n". Leaves the files script.sql and postgres.log.
Status run_single_user(const std::filesystem::path& postgres, const std::string& database, const std::string& script);

}  // namespace helium::transfer
