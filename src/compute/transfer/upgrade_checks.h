// Examines the cluster in the working directory before and after pg_upgrade, in single-user mode (single_user.h).
//
// The statements run as a superuser in databases that a tenant controls. They are chosen so that no function of the
// tenant runs with those rights: tables are read with COPY, which does not plan index expressions, and ANALYZE and
// amcheck switch to the table's owner. Single-user mode ignores event triggers and the settings of databases.

#pragma once

#include "compute/transfer/single_user.h"

namespace helium::transfer {

// Returns findings of these kinds. Objects within a database are named "NAME (database DB)".
//   install_user, encoding, collate, ctype   The options with which initdb has created the cluster.
//   database, subscription, extension, unlogged
//   content   One entry for each role, with a digest of its password, and for each table, with its number of rows.
//   versioned   The stored columns that contain values of a row type whose columns have the option pg_attver.
// It also disables all subscriptions. With `detaches_slots`, they forget their slots at the publishers too.
Result<Findings> examine_old_cluster(const PostgresLauncher& postgres, bool detaches_slots);

// Returns kUpgradeRefused if the empty new cluster cannot offer one of the old cluster's extensions.
Status check_extensions_available(const PostgresLauncher& postgres, int pg_version, const Findings& old_cluster);

// Returns kUpgradeRefused if the content differs from the old cluster's, or if amcheck finds a damaged B-tree index.
// Also collects the planner's statistics. Returns warnings for the user.
Result<std::vector<std::string>> verify_new_cluster(const PostgresLauncher& postgres, const Findings& old_cluster);

}  // namespace helium::transfer
