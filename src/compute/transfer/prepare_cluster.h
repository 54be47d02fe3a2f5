// Turns the copy of an import's source (see scratch_copy.h), which must be the working directory, into a cleanly
// stopped cluster that an endpoint can serve.
//
// Stock PostgreSQL replays the copy's WAL with a configuration that Helium writes. Afterwards the cluster has the
// superuser cloud_admin and a database named postgres, and its subscriptions are disabled. Error messages are meant for
// the user. The process must be single-threaded and must not run as root.

#pragma once

#include <string>
#include <vector>

#include "compute/transfer/backup_files.h"
#include "compute/transfer/postgres_launcher.h"

namespace helium::transfer {

// Returns notes about the result for the user, one sentence each.
Result<std::vector<std::string>> prepare_cluster(const PostgresLauncher& postgres, int pg_version,
                                                 const Locations& locations);

}  // namespace helium::transfer
