#include "common/io/pg_distribution.h"

#include <fmt/format.h>
#include <unistd.h>

#include <optional>

#include "common/base/pg_version.h"

namespace helium {
namespace {

namespace fs = std::filesystem;

constexpr const char* kDebianDir = "/usr/lib/postgresql";

fs::path search_dir(const fs::path& distrib_dir) { return distrib_dir.empty() ? fs::path(kDebianDir) : distrib_dir; }

std::optional<fs::path> bin_dir_in(const fs::path& dir, int pg_version) {
  for (const std::string& name : {fmt::format("v{}", pg_version), std::to_string(pg_version)}) {
    fs::path bin = dir / name / "bin";
    if (::access((bin / "postgres").c_str(), X_OK) == 0) return bin;
  }
  return std::nullopt;
}

}  // namespace

Status check_pg_version(int pg_version) {
  if (is_supported_pg_version(pg_version)) return {};
  return fail(ErrorCode::kInvalid, fmt::format("PostgreSQL {} is not supported (supported versions: {} to {})",
                                               pg_version, kOldestPgVersion, kNewestPgVersion));
}

std::vector<int> installed_pg_versions(const fs::path& distrib_dir) {
  std::vector<int> versions;
  for (int version = kOldestPgVersion; version <= kNewestPgVersion; ++version) {
    if (bin_dir_in(search_dir(distrib_dir), version)) versions.push_back(version);
  }
  return versions;
}

Result<fs::path> find_pg_bin_dir(const fs::path& distrib_dir, int pg_version) {
  HELIUM_TRY(check_pg_version(pg_version));
  const fs::path dir = search_dir(distrib_dir);
  if (auto found = bin_dir_in(dir, pg_version)) return *found;
  std::string installed;
  for (const int version : installed_pg_versions(distrib_dir)) {
    installed += fmt::format("{}{}", installed.empty() ? "" : ", ", version);
  }
  return fail(
      ErrorCode::kNotFound,
      fmt::format("there is no PostgreSQL {} in '{}' (found: {})", pg_version, dir.string(),
                  installed.empty() ? "none" : installed),
      distrib_dir.empty()
          ? fmt::format("Install postgresql-{0}, or pass a directory that contains v{0}/bin/postgres to "
                        "'helium init --pg-distrib-dir'. For an existing cluster, set pg_distrib_dir in its "
                        "config.json.",
                        pg_version)
          : fmt::format("The directory must contain v{0}/bin/postgres. v{0} may be a symbolic link.", pg_version));
}

}  // namespace helium
