// Implements `helium postgres list`, `install`, `remove` and `use`. The first three also work without a cluster.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "cli/offline/commands/commands.h"
#include "cli/offline/postgres/download.h"
#include "common/base/output.h"
#include "common/base/pg_version.h"
#include "common/base/text/json.h"
#include "common/io/durable_file.h"
#include "common/io/pg_distribution.h"
#include "common/process/process.h"
#include "common/state/postgres_builds.h"
#include "common/state/table.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

// Returns the cluster. If there is none, the result has an empty configuration and exists() is false.
Result<state::Cluster> open_cluster_if_any() {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::locate());
  if (cluster.exists()) HELIUM_TRY(cluster.load());
  return cluster;
}

bool is_same_dir(const fs::path& a, const fs::path& b) {
  std::error_code ignored;
  return a == b || fs::equivalent(a, b, ignored);
}

// Returns the release, such as "17.10", from the output "postgres (PostgreSQL) 17.10 (Debian …)". The result is empty
// if the server does not run.
std::string release_of(const fs::path& bin_dir) {
  const auto result = process::run_program({(bin_dir / "postgres").string(), "--version"}, "");
  const size_t at = result && result->status == 0 ? result->output.find(") ") : std::string::npos;
  if (at == std::string::npos) return "";
  const std::string rest = result->output.substr(at + 2);
  return rest.substr(0, rest.find_first_of(" \n"));
}

// Returns those of pgvector and PostGIS that the build has. The directories are those of conda-forge, of a build from
// source, of PGDG's RPMs, of Fedora and of Debian.
std::vector<std::string> notable_extensions(const PgBuild& build) {
  std::error_code ignored;
  const fs::path prefix = fs::weakly_canonical(build.bin_dir, ignored).parent_path();
  std::vector<fs::path> share_dirs{prefix / "share", prefix / "share/postgresql", prefix / "share/pgsql"};
  if (prefix.parent_path() == "/usr/lib/postgresql") share_dirs = {"/usr/share/postgresql" / prefix.filename()};
  std::vector<std::string> found;
  for (const std::string name : {"vector", "postgis"}) {
    const auto has_it = [&](const fs::path& dir) {
      return fs::exists(dir / "extension" / (name + ".control"), ignored);
    };
    if (std::ranges::any_of(share_dirs, has_it)) found.push_back(name);
  }
  return found;
}

const char* source_name(PgBuild::Source source) {
  if (source == PgBuild::Source::kSystem) return "system";
  return source == PgBuild::Source::kDownload ? "conda-forge" : "custom";
}

// Returns the bin directory that the cluster has selected for the version, even if that build no longer exists.
std::optional<fs::path> selected_bin_dir(const state::Cluster& cluster, int pg_version) {
  if (const Result<fs::path> found = state::find_postgres(cluster, pg_version)) return *found;
  if (state::tenants_of_version(cluster.config, pg_version).empty()) return std::nullopt;
  return recorded_pg_bin_dir(state::postgres_records_dir(cluster), pg_version);
}

// Returns the output of `helium postgres list --json`. A selected build is listed even if it is not on the search path.
json describe_builds(const state::Cluster& cluster) {
  const std::vector<PgBuild> found = find_pg_builds(cluster.config.pg_distrib_dir);
  json list = json::array();
  for (int version = kOldestPgVersion; version <= kNewestPgVersion; ++version) {
    const std::optional<fs::path> selected = selected_bin_dir(cluster, version);
    std::vector<PgBuild> builds;
    std::ranges::copy_if(found, std::back_inserter(builds),
                         [&](const auto& each) { return each.pg_version == version; });
    if (selected && !std::ranges::count(builds, *selected, &PgBuild::bin_dir))
      builds.push_back({version, *selected, PgBuild::Source::kDistribDir});
    for (const PgBuild& build : builds) {
      const bool is_selected = selected == build.bin_dir;
      json projects = json::array();
      for (const state::TenantConfig* tenant : state::tenants_of_version(cluster.config, version)) {
        if (is_selected)
          projects.push_back(tenant->project.name.empty() ? to_string(tenant->id) : tenant->project.name);
      }
      list.push_back({{"pg_version", version},
                      {"release", release_of(build.bin_dir)},
                      {"source", source_name(build.source)},
                      {"bin_dir", build.bin_dir.string()},
                      {"extensions", notable_extensions(build)},
                      {"is_selected", is_selected},
                      {"is_default", is_selected && !found.empty() && version == found.back().pg_version},
                      {"projects", projects}});
    }
  }
  return list;
}

Status list_builds() {
  HELIUM_ASSIGN(const state::Cluster cluster, open_cluster_if_any());
  const json builds = describe_builds(cluster);
  if (api_options().as_json) return state::print_json(builds);
  std::vector<std::vector<std::string>> rows;
  for (const json& build : builds) {
    const std::string release = build["release"];
    const char* status = release.empty()                    ? "does not run"
                         : build["is_default"].get<bool>()  ? "default"
                         : build["is_selected"].get<bool>() ? "available"
                                                            : "not selected";
    rows.push_back({build["pg_version"].dump(), release, status, std::to_string(build["projects"].size()),
                    fmt::format("{}", fmt::join(build["extensions"].get<std::vector<std::string>>(), ", ")),
                    build["source"].get<std::string>(), build["bin_dir"].get<std::string>()});
  }
  HELIUM_TRY(
      print_rows(builds, {"VERSION", "RELEASE", "STATUS", "PROJECTS", "EXTENSIONS", "SOURCE", "DIRECTORY"}, rows));
  if (rows.empty()) print_line("No PostgreSQL server is installed. Run 'helium postgres install 18'.");
  return {};
}

Status install_build(int pg_version) {
  HELIUM_TRY(check_pg_version(pg_version));
  HELIUM_ASSIGN(state::Cluster cluster, open_cluster_if_any());
  // Record the builds first, because their records may be missing.
  if (cluster.exists()) state::select_all_postgres(cluster);
  HELIUM_TRY(download_postgres(pg_version));
  const PgBuild build{pg_version, downloaded_postgres_dir(pg_version) / "bin", PgBuild::Source::kDownload};
  const std::vector<std::string> extensions = notable_extensions(build);
  print_line("PostgreSQL {} is installed in '{}'{}{}.", release_of(build.bin_dir), build.bin_dir.string(),
             extensions.empty() ? "" : ", with ", fmt::join(extensions, " and "));
  if (cluster.exists()) HELIUM_TRY(cluster.load());
  if (const auto selected = selected_bin_dir(cluster, pg_version); selected && selected != build.bin_dir) {
    print_line("This cluster keeps using the build in '{}' for version {}. To switch, run 'helium postgres use {} {}'.",
               selected->string(), pg_version, pg_version, build.bin_dir.string());
  } else if (newest_pg_version(cluster.config.pg_distrib_dir).value_or(0) == pg_version) {
    print_line("New projects use this version by default.");
  } else {
    print_line("To use it, run 'helium project create NAME --pg-version {}'.", pg_version);
  }
  return {};
}

// Fails if a project uses the build in `bin_dir`. `builds` is the result of describe_builds() for its cluster.
Status check_no_project_uses(const json& builds, const fs::path& bin_dir, const std::string& cluster_dir) {
  for (const json& build : builds) {
    const json& projects = build.at("projects");
    if (projects.empty() || !is_same_dir(build.at("bin_dir").get<std::string>(), bin_dir)) continue;
    return fail(ErrorCode::kInvalid,
                fmt::format("PostgreSQL {} is in use by project '{}'{} of the cluster in '{}'",
                            build.at("pg_version").dump(), projects[0].get<std::string>(),
                            projects.size() > 1 ? fmt::format(" and {} more", projects.size() - 1) : "", cluster_dir),
                "Delete those projects and branches, or switch them to another build with 'helium postgres use'. A "
                "deleted project counts until it is purged, because it can be recovered.");
  }
  return {};
}

// Fails if a running process executes the build's server. An endpoint does so until it restarts after a switch.
Status check_no_server_runs(const fs::path& bin_dir) {
  std::error_code ignored;
  for (const fs::directory_entry& process : fs::directory_iterator("/proc", ignored)) {
    if (!fs::equivalent(process.path() / "exe", bin_dir / "postgres", ignored)) continue;
    return fail(
        ErrorCode::kInvalid,
        fmt::format("the server in '{}' is in use by process {}", bin_dir.string(), process.path().filename().string()),
        "Stop or restart the endpoints of this version first.");
  }
  return {};
}

// Checks this cluster, and all others that have selected the build, because they share the user's downloads.
Status check_unused(const fs::path& build_dir) {
  HELIUM_ASSIGN(const state::Cluster cluster, open_cluster_if_any());
  HELIUM_TRY(check_no_project_uses(describe_builds(cluster), build_dir / "bin", cluster.display_path()));
  std::error_code ignored;
  for (const fs::directory_entry& file : fs::directory_iterator(build_dir / state::kBuildUsersDir, ignored)) {
    const std::string dir = read_text_file(file.path()).value_or("");
    if (dir.empty() || dir == cluster.dir() || !fs::exists(dir, ignored)) continue;
    // A process can open only one cluster.
    HELIUM_ASSIGN(const process::ProgramResult listed,
                  process::run_program({"/usr/bin/env", "HELIUM_REPO_DIR=" + dir, "HELIUM_CONTEXT=local",
                                        fs::read_symlink("/proc/self/exe"), "postgres", "list", "--json"},
                                       ""));
    const json builds = try_parse_json(listed.output);
    if (listed.status != 0 || !builds.is_array()) {
      return fail(ErrorCode::kIo, fmt::format("could not check whether the cluster in '{}' uses this version", dir),
                  fmt::format("If it does not, delete '{}' and run the command again.", file.path().string()));
    }
    HELIUM_TRY(check_no_project_uses(builds, build_dir / "bin", dir));
  }
  return check_no_server_runs(build_dir / "bin");
}

Status remove_build(int pg_version) {
  HELIUM_TRY(check_pg_version(pg_version));
  const fs::path build_dir = downloaded_postgres_dir(pg_version);
  HELIUM_TRY(remove_downloaded_postgres(pg_version, [&] { return check_unused(build_dir); }));
  print_line("Removed PostgreSQL {} from '{}'.", pg_version, pg_download_dir().string());
  return {};
}

Status use_build(int pg_version, const std::string& dir) {
  HELIUM_TRY(check_pg_version(pg_version));
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  fs::path bin_dir = fs::absolute(dir).lexically_normal();
  if (!bin_dir.has_filename()) bin_dir = bin_dir.parent_path();
  if (fs::exists(bin_dir / "bin" / "postgres")) bin_dir /= "bin";
  if (const std::string release = release_of(bin_dir); std::atoi(release.c_str()) != pg_version) {
    return fail(ErrorCode::kInvalid,
                fmt::format("'{}' contains {}", bin_dir.string(),
                            release.empty() ? "no PostgreSQL server that runs"
                                            : fmt::format("PostgreSQL {}, not {}", release, pg_version)),
                "'helium postgres list' shows the directories of the installed builds.");
  }
  if (state::tenants_of_version(cluster.config, pg_version).empty()) {
    return fail(ErrorCode::kInvalid, fmt::format("no project of this cluster has PostgreSQL {}", pg_version),
                fmt::format("The first project gets the first build on the search path. To put a build first, link it "
                            "as v{} in a directory, and run 'helium config set pg-distrib-dir DIRECTORY'.",
                            pg_version));
  }
  HELIUM_TRY(state::record_postgres(cluster, pg_version, bin_dir));
  print_line("Each endpoint of version {} uses '{}' from its next start.", pg_version, bin_dir.string());
  print_line("That build must have the extensions that your databases use. If its ICU library differs, run REINDEX on "
             "the indexes that have an ICU collation.");
  return {};
}

}  // namespace

void add_postgres_commands(CommandLine& line) {
  static int pg_version = 0;
  static std::string dir;
  const Command group = line.group("postgres", "List, install and remove PostgreSQL versions.");
  const auto add = [&](const char* name, const char* description, const Action& action) {
    return add_command(group, name, description, action)
        .option("version", pg_version, "Major version of PostgreSQL, for example 17.", kRequired);
  };
  add_command(group, "list", "List the installed PostgreSQL builds and the projects that use them.", list_builds)
      .json_flag(api_options().as_json);
  add("install", "Download a PostgreSQL version from conda-forge, with pgvector and PostGIS. Requires micromamba.",
      [] { return install_build(pg_version); });
  add("remove", "Remove a downloaded PostgreSQL version that no project uses.",
      [] { return remove_build(pg_version); });
  add("use", "Switch all projects of a major version to another build of that version.", [] {
    return use_build(pg_version, dir);
  }).nonempty("directory", dir, "Directory of the build, as shown by 'helium postgres list'.", kRequired);
}

}  // namespace helium::cli
