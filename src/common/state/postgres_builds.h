// Decides which build of a PostgreSQL major version a cluster uses (docs/decisions/0038).
//
// Builds of one version can differ in their collations and extensions. The first project of a version therefore fixes
// the build, in the file postgresql/NN of the cluster directory, and only `helium postgres use` changes it. While no
// branch has the version, the record follows the search path of common/io/pg_distribution.h. The records describe this
// machine, so backups do not include them.
//
// The functions return a bin directory, have the errors of find_pg_bin_dir(), and may be called from any thread.

#pragma once

#include <filesystem>
#include <vector>

#include "common/state/cluster_dir.h"

namespace helium::state {

// A downloaded build has this subdirectory, with one file for each cluster that has selected the build. The file
// contains the cluster's directory. `helium postgres remove` asks these clusters whether they use the build.
inline constexpr const char* kBuildUsersDir = "helium-clusters";

std::filesystem::path postgres_records_dir(const ClusterDir& cluster);

// Returns the tenants that have a branch of this version, including deleted ones that can still be recovered.
std::vector<const TenantConfig*> tenants_of_version(const ClusterConfig& config, int pg_version);

// Returns the build that the cluster uses for the version, or would use for a new project. Changes nothing.
Result<std::filesystem::path> find_postgres(const ClusterDir& cluster, int pg_version);

// Like find_postgres(), but also records the build. Call it before running PostgreSQL, and before asking a pageserver
// to run initdb.
Result<std::filesystem::path> select_postgres(const ClusterDir& cluster, int pg_version);

// Calls select_postgres() for all versions. Their errors are reported when a version is needed.
void select_all_postgres(const ClusterDir& cluster);

// Durably records the build. Endpoints use it from their next start.
Status record_postgres(const ClusterDir& cluster, int pg_version, const std::filesystem::path& bin_dir);

}  // namespace helium::state
