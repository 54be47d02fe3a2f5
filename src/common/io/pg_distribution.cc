#include "common/io/pg_distribution.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <pwd.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "common/base/pg_version.h"
#include "common/io/durable_file.h"
#include "common/io/root_helper.h"

namespace helium {
namespace {

namespace fs = std::filesystem;

bool has_postgres(const fs::path& bin_dir) { return ::access((bin_dir / "postgres").c_str(), X_OK) == 0; }

// Returns true if /usr/bin/postgres has this version. Fedora and Arch install one version there, and its catalog
// script begins with the line "# PostgreSQL NN" (PostgreSQL 14 to 18, genbki.pl).
bool is_version_in_usr_bin(int pg_version) {
  if (!has_postgres("/usr/bin")) return false;
  for (const char* script : {"/usr/share/pgsql/postgres.bki", "/usr/share/postgresql/postgres.bki"}) {
    const Result<Fd> file = open_file(script, O_RDONLY);
    const std::string expected = fmt::format("# PostgreSQL {}\n", pg_version);
    std::string found(expected.size(), '\0');
    if (file && ::read(file->get(), found.data(), found.size()) > 0 && found == expected) return true;
  }
  return false;
}

std::vector<PgBuild> builds_of(const fs::path& distrib_dir, int pg_version) {
  std::vector<PgBuild> builds;
  const auto add = [&](const fs::path& prefix, PgBuild::Source source) {
    const fs::path bin_dir = prefix / "bin";
    if (has_postgres(bin_dir) && !std::ranges::count(builds, bin_dir, &PgBuild::bin_dir))
      builds.push_back({pg_version, bin_dir, source});
  };
  const std::string number = std::to_string(pg_version);
  if (!distrib_dir.empty()) {
    add(distrib_dir / ("v" + number), PgBuild::Source::kDistribDir);
    add(distrib_dir / number, PgBuild::Source::kDistribDir);
  }
  add(pg_download_dir() / ("v" + number), PgBuild::Source::kDownload);
  add("/usr/lib/postgresql/" + number, PgBuild::Source::kSystem);
  add("/usr/pgsql-" + number, PgBuild::Source::kSystem);
  if (is_version_in_usr_bin(pg_version)) add("/usr", PgBuild::Source::kSystem);
  return builds;
}

}  // namespace

Status check_pg_version(int pg_version) {
  if (is_supported_pg_version(pg_version)) return {};
  return fail(ErrorCode::kInvalid, fmt::format("PostgreSQL {} is not supported (supported versions: {} to {})",
                                               pg_version, kOldestPgVersion, kNewestPgVersion));
}

fs::path pg_download_dir() {
  if (const char* chosen = std::getenv("HELIUM_POSTGRES_DIR"); chosen != nullptr && *chosen != '\0') {
    std::error_code ignored;
    return fs::absolute(chosen, ignored).lexically_normal();
  }
  static const fs::path default_dir = [] {
    passwd entry{}, *found = nullptr;
    char buffer[4096];
    if (::geteuid() != 0) ::getpwuid_r(::geteuid(), &entry, buffer, sizeof(buffer), &found);
    return found ? fs::path(found->pw_dir) / ".local/share/helium/postgresql" : fs::path("/opt/helium-postgresql");
  }();
  return default_dir;
}

std::vector<PgBuild> find_pg_builds(const fs::path& distrib_dir) {
  std::vector<PgBuild> builds;
  for (int version = kOldestPgVersion; version <= kNewestPgVersion; ++version) {
    for (PgBuild& build : builds_of(distrib_dir, version)) builds.push_back(std::move(build));
  }
  return builds;
}

std::vector<int> installed_pg_versions(const fs::path& distrib_dir) {
  std::vector<int> versions;
  for (const PgBuild& build : find_pg_builds(distrib_dir)) {
    if (versions.empty() || versions.back() != build.pg_version) versions.push_back(build.pg_version);
  }
  return versions;
}

Result<int> newest_pg_version(const fs::path& distrib_dir) {
  if (const std::vector<int> versions = installed_pg_versions(distrib_dir); !versions.empty()) return versions.back();
  return fail(
      ErrorCode::kNotFound,
      fmt::format("no PostgreSQL server of the versions {} to {} is installed", kOldestPgVersion, kNewestPgVersion),
      "Run 'helium postgres install 18', or install your system's PostgreSQL server package.");
}

Status check_pg_distrib_dir(const fs::path& distrib_dir) {
  if (distrib_dir.empty() ||
      std::ranges::count(find_pg_builds(distrib_dir), PgBuild::Source::kDistribDir, &PgBuild::source))
    return {};
  return fail(ErrorCode::kNotFound, fmt::format("there is no PostgreSQL in '{}'", distrib_dir.string()),
              "The directory must contain vNN/bin/postgres, for example v17/bin/postgres. vNN may be a symbolic link.");
}

std::optional<fs::path> recorded_pg_bin_dir(const fs::path& records_dir, int pg_version) {
  if (records_dir.empty()) return std::nullopt;
  const Result<std::string> text = read_granted_file(records_dir / std::to_string(pg_version));
  if (!text || !text->starts_with('/') || !text->ends_with('\n')) return std::nullopt;
  return fs::path(text->substr(0, text->size() - 1));
}

Result<fs::path> find_pg_bin_dir(const fs::path& distrib_dir, int pg_version, const fs::path& records_dir) {
  HELIUM_TRY(check_pg_version(pg_version));
  if (const std::optional<fs::path> recorded = recorded_pg_bin_dir(records_dir, pg_version)) {
    if (has_postgres(*recorded)) return *recorded;
    return fail(ErrorCode::kNotFound,
                fmt::format("there is no PostgreSQL {} in '{}', which this cluster's projects use", pg_version,
                            recorded->string()),
                fmt::format("Install it again, or switch to another build with 'helium postgres use {} DIRECTORY'.",
                            pg_version));
  }
  if (const std::vector<PgBuild> builds = builds_of(distrib_dir, pg_version); !builds.empty())
    return builds.front().bin_dir;
  std::string installed;
  for (const int version : installed_pg_versions(distrib_dir))
    installed += fmt::format("{}{}", installed.empty() ? "" : ", ", version);
  return fail(ErrorCode::kNotFound,
              fmt::format("there is no PostgreSQL {} on this machine (found: {})", pg_version,
                          installed.empty() ? "none" : installed),
              fmt::format("Run 'helium postgres install {0}', or install your system's package of that version. For "
                          "your own build, put v{0}/bin/postgres into {1}.",
                          pg_version,
                          distrib_dir.empty() ? "a directory and run 'helium config set pg-distrib-dir DIRECTORY'"
                                              : "'" + distrib_dir.string() + "'"));
}

}  // namespace helium
