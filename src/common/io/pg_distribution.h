// Locates the stock binaries of each PostgreSQL major version on this machine.
//
// A distribution directory has one subdirectory per major version, named vNN or NN (vNN takes precedence), which
// contains bin/postgres. An empty `distrib_dir` means Debian's /usr/lib/postgresql. A subdirectory may be a symbolic
// link, so v17 can point to any unpacked PostgreSQL.
//
// A kNotFound error names the directory that was searched and the versions found there, and has a hint. Every
// call checks the disk again. The functions are thread safe.

#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "common/base/result.h"

namespace helium {

// Succeeds for kOldestPgVersion to kNewestPgVersion. Otherwise returns kInvalid with the supported range in the
// message.
Status check_pg_version(int pg_version);

// Returns the supported versions whose `postgres` binary is installed, in ascending order.
std::vector<int> installed_pg_versions(const std::filesystem::path& distrib_dir);

// Returns the directory that contains the version's `postgres` binary. An unsupported version gives kInvalid, as in
// check_pg_version().
Result<std::filesystem::path> find_pg_bin_dir(const std::filesystem::path& distrib_dir, int pg_version);

}  // namespace helium
