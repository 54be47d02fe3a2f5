// Locates the stock programs of each PostgreSQL major version on this machine (docs/decisions/0038).
//
// The search path is:
//
//   1. `distrib_dir`, unless it is empty     DIR/vNN/bin or DIR/NN/bin
//   2. pg_download_dir()                     DIR/vNN/bin
//   3. the system's packages                 /usr/lib/postgresql/NN/bin (Debian, Ubuntu), /usr/pgsql-NN/bin (PGDG's
//                                            RPMs), and /usr/bin (Fedora, Arch)
//
// Each version is searched for separately, so a directory never hides the versions that it lacks. vNN may be a symbolic
// link. A cluster also records which build its projects use, so code that has a cluster calls the functions of
// common/state/postgres_builds.h instead.
//
// Every call checks the disk again. The functions are thread safe.

#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"

namespace helium {

// One installation of a major version.
struct PgBuild {
  enum class Source { kDistribDir, kDownload, kSystem };

  int pg_version = 0;
  std::filesystem::path bin_dir;  // Contains the program `postgres`.
  Source source = Source::kSystem;
};

// Succeeds for kOldestPgVersion to kNewestPgVersion. Otherwise returns kInvalid with the supported range in the
// message.
Status check_pg_version(int pg_version);

// Returns the directory of `helium postgres install`. It is $HELIUM_POSTGRES_DIR if that is set. Otherwise it is
// /opt/helium-postgresql for root, whose home PostgreSQL's user cannot enter, and ~/.local/share/helium/postgresql for
// other users. The home directory comes from the user database, so that a service and a shell agree on it.
std::filesystem::path pg_download_dir();

// Returns all builds of supported versions, in ascending order of version, and then in the order of the search path.
std::vector<PgBuild> find_pg_builds(const std::filesystem::path& distrib_dir);

// Returns the supported versions that are on the search path, in ascending order.
std::vector<int> installed_pg_versions(const std::filesystem::path& distrib_dir);

// Returns the newest installed version, which is the default for new projects, or kNotFound if there is none.
Result<int> newest_pg_version(const std::filesystem::path& distrib_dir);

// Returns kNotFound if `distrib_dir` is not empty and contains no build, which usually means that it is misspelled.
Status check_pg_distrib_dir(const std::filesystem::path& distrib_dir);

// Returns the bin directory that `records_dir` records for the version. The record is the file NN, which has one line.
std::optional<std::filesystem::path> recorded_pg_bin_dir(const std::filesystem::path& records_dir, int pg_version);

// Returns the directory that contains the version's `postgres` program. It is the one in `records_dir` if there is a
// record, and otherwise the first on the search path. Returns kInvalid for an unsupported version, and kNotFound if the
// version is not installed or the recorded build no longer exists.
Result<std::filesystem::path> find_pg_bin_dir(const std::filesystem::path& distrib_dir, int pg_version,
                                              const std::filesystem::path& records_dir = {});

}  // namespace helium
