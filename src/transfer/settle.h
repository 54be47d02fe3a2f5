// Makes a scratch copy, which is the working directory, a cleanly stopped cluster that an endpoint can serve.
//
// Stock PostgreSQL replays its WAL with a configuration of ours. Then it has the superuser cloud_admin and a database
// postgres, and its subscriptions are disabled. Errors: for the user. Threads: in a process that has one, and is not root.

#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "transfer/backup_files.h"

namespace helium::transfer {

// What the user should know of the result, a sentence each.
Result<std::vector<std::string>> settle(const std::filesystem::path& postgres, int pg_version, const Locations& locations);

}  // namespace helium::transfer
