// Describes what a PostgreSQL build and this machine put into the result of initdb. A server can use a cluster that
// another machine has initialized if both descriptions are equal. Minor versions may differ.

#pragma once

#include <filesystem>
#include <string>

#include "common/base/result.h"

namespace helium {

// Returns a text such as "catalog 202209061, x86_64, glibc 2.36, ICU 72". initdb stores the collation versions of glibc
// and ICU. The function reads the program `postgres` in `bin_dir`, returns the errors of that, and is thread safe.
Result<std::string> describe_pg_platform(const std::filesystem::path& bin_dir, int pg_version);

}  // namespace helium
