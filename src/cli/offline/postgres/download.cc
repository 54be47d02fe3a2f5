#include "cli/offline/postgres/download.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <optional>
#include <sstream>

#include "common/base/output.h"
#include "common/base/text/json.h"
#include "common/io/durable_file.h"
#include "common/io/pg_distribution.h"
#include "common/io/privileges.h"
#include "common/process/spawn.h"
#include "common/state/postgres_builds.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

fs::path environment_dir(int pg_version) { return pg_download_dir() / fmt::format("conda-{}", pg_version); }

std::string system_package_advice(int pg_version) {
  return fmt::format("install PostgreSQL {0} from your system or from https://www.postgresql.org/download/ (the "
                     "package postgresql-{0} on Debian and Ubuntu), which Helium finds by itself",
                     pg_version);
}

// Looks for micromamba beside Helium's programs, and then on the PATH.
Result<fs::path> find_micromamba(int pg_version) {
  if (const Result<fs::path> sibling = state::sibling_program("micromamba")) return sibling;
  const char* path = std::getenv("PATH");
  std::istringstream dirs(path != nullptr ? path : "");
  for (std::string dir; std::getline(dirs, dir, ':');) {
    if (const fs::path program = fs::path(dir) / "micromamba"; dir.starts_with('/') && !::access(program.c_str(), X_OK))
      return program;
  }
  return fail(
      ErrorCode::kNotFound, "micromamba, which downloads PostgreSQL from conda-forge, is not installed",
      fmt::format("Get it from https://mamba.readthedocs.io and put it on the PATH or into '{}'. Or {}.",
                  fs::read_symlink("/proc/self/exe").parent_path().string(), system_package_advice(pg_version)));
}

Result<Fd> lock_downloads() {
  const fs::path dir = pg_download_dir();
  if (Status made = make_dirs(dir); !made) {
    return fail(made.error().code, made.error().message,
                "Set HELIUM_POSTGRES_DIR to a directory that you can write to, for all Helium commands.");
  }
  HELIUM_ASSIGN(Fd lock, open_file(dir / "lock", O_CREAT | O_RDWR, 0600));
  if (::flock(lock.get(), LOCK_EX | LOCK_NB) == 0) return lock;
  print_progress("Waiting for another 'helium postgres' command ...");
  if (::flock(lock.get(), LOCK_EX) != 0) return fail_errno(fmt::format("lock '{}'", dir.string()), errno);
  return lock;
}

// Runs a program until it ends, or until this process ends. Returns true if its exit status is 0.
Result<bool> run(process::SpawnOptions options) {
  options.stdin_fd = process::kDevNull;
  options.die_with_parent = true;
  HELIUM_ASSIGN(const pid_t child, process::spawn(options));
  int status = -1;
  while (::waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  return status == 0;
}

// Runs `micromamba create` for the version's environment.
class Micromamba {
 public:
  Micromamba(fs::path program, int pg_version) : program_(std::move(program)), pg_version_(pg_version) {}

  // Returns the release of PostgreSQL that `packages` would install, or nullopt if conda-forge does not have these
  // packages in versions that fit together. A network failure is an error.
  Result<std::optional<std::string>> solve(const std::vector<std::string>& packages) const {
    const fs::path output = pg_download_dir() / "cache" / "solution.json";
    HELIUM_ASSIGN(const Fd file, open_file(output, O_CREAT | O_TRUNC | O_WRONLY));
    HELIUM_ASSIGN(const Fd log, open_file(log_file(), O_CREAT | O_TRUNC | O_WRONLY, 0600));
    std::vector<std::string> argv = command(packages);
    argv.insert(argv.end(), {"--dry-run", "--json"});
    HELIUM_ASSIGN(const bool succeeded, run({.argv = argv, .stdout_fd = file.get(), .stderr_fd = log.get()}));
    HELIUM_ASSIGN(const std::string text, read_text_file(output));
    const json solution = try_parse_json(text);
    if (solution.contains("solver_problems")) return std::nullopt;
    if (const json::json_pointer links("/actions/LINK"); succeeded && solution.contains(links)) {
      for (const json& package : solution[links]) {
        if (package.is_object() && package.value("name", "") == "postgresql") return package.value("version", "");
      }
    }
    return fail(ErrorCode::kUnavailable, "micromamba could not read the list of conda-forge's packages",
                fmt::format("Check the network connection. The details are in '{}'.", log_file().string()));
  }

  // Installs the packages. micromamba shows its own progress, on stderr.
  Status install(const std::vector<std::string>& packages) const {
    HELIUM_ASSIGN(const bool succeeded, run({.argv = command(packages), .stdout_fd = STDERR_FILENO}));
    if (succeeded) return {};
    return fail(ErrorCode::kIo, fmt::format("micromamba could not install PostgreSQL {}", pg_version_),
                "Nothing was installed. Fix the problem that it has printed, and run the command again.");
  }

 private:
  static fs::path log_file() { return pg_download_dir() / "micromamba.log"; }

  std::vector<std::string> command(const std::vector<std::string>& packages) const {
    std::vector<std::string> argv{program_,
                                  "create",
                                  "--yes",
                                  "--root-prefix",
                                  pg_download_dir() / "cache",
                                  "--prefix",
                                  environment_dir(pg_version_),
                                  "--override-channels",
                                  "--channel",
                                  "conda-forge"};
    argv.insert(argv.end(), packages.begin(), packages.end());
    return argv;
  }

  fs::path program_;
  int pg_version_;
};

// Returns the newest release and the extensions that fit it. An extension never holds back a release of PostgreSQL,
// because releases fix security problems.
Result<std::vector<std::string>> choose_packages(const Micromamba& micromamba, int pg_version) {
  print_progress("Looking for PostgreSQL {} on conda-forge ...", pg_version);
  HELIUM_ASSIGN(const auto release, micromamba.solve({fmt::format("postgresql={}", pg_version)}));
  if (!release) {
    return fail(ErrorCode::kNotFound, fmt::format("conda-forge has no PostgreSQL {} for this machine", pg_version),
                fmt::format("Choose another version, or {}.", system_package_advice(pg_version)));
  }
  std::vector<std::string> packages{"postgresql==" + *release};
  for (const char* extension : {"pgvector", "postgis"}) {
    packages.emplace_back(extension);
    HELIUM_ASSIGN(const auto solved, micromamba.solve(packages));
    if (solved) continue;
    packages.pop_back();
    print_progress("note: conda-forge has no {} for PostgreSQL {}, so it is left out.", extension, *release);
  }
  return packages;
}

// Checks that the user who runs the endpoints can run the new server.
Status check_server_runs(const fs::path& bin_dir) {
  HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
  process::SpawnOptions options{
      .argv = {bin_dir / "postgres", "--version"}, .working_dir = "/", .stdout_fd = process::kDevNull};
  if (user) options.user = process::user_ids_with_groups(*user);
  if (run(options).value_or(false)) return {};
  return fail(ErrorCode::kIo,
              fmt::format("the downloaded server in '{}' does not run{}", bin_dir.string(),
                          user ? " as user " + user->name : ""),
              "Nothing was installed. Set HELIUM_POSTGRES_DIR to a directory that this user can enter, on a file "
              "system that allows programs to run.");
}

Status create_environment(const fs::path& program, int pg_version) {
  const fs::path environment = environment_dir(pg_version);
  HELIUM_TRY(make_dirs(pg_download_dir() / "cache"));
  const Micromamba micromamba(program, pg_version);
  HELIUM_ASSIGN(const std::vector<std::string> packages, choose_packages(micromamba, pg_version));
  print_progress("Installing {} ...", fmt::join(packages, ", "));
  HELIUM_TRY(micromamba.install(packages));
  HELIUM_TRY(check_server_runs(environment / "bin"));
  return make_dirs(environment / state::kBuildUsersDir);
}

}  // namespace

fs::path downloaded_postgres_dir(int pg_version) { return pg_download_dir() / fmt::format("v{}", pg_version); }

Status download_postgres(int pg_version) {
  const fs::path link = downloaded_postgres_dir(pg_version), environment = environment_dir(pg_version);
  if (fs::exists(link / "bin" / "postgres")) return {};
  HELIUM_ASSIGN(const fs::path micromamba, find_micromamba(pg_version));
  ::umask(0022);  // PostgreSQL may run as another user.
  HELIUM_ASSIGN(const Fd lock, lock_downloads());
  if (fs::exists(link / "bin" / "postgres")) return {};
  for (const fs::path& remains : {link, environment, pg_download_dir() / "cache"}) fs::remove_all(remains);
  const Status created = create_environment(micromamba, pg_version);
  fs::remove_all(pg_download_dir() / "cache");
  if (!created) {
    fs::remove_all(environment);
    return created;
  }
  if (::syncfs(lock.get()) != 0) return fail_errno(fmt::format("sync '{}'", environment.string()), errno);
  fs::create_directory_symlink(environment.filename(), link);
  return sync_dir(pg_download_dir());
}

Status remove_downloaded_postgres(int pg_version, const std::function<Status()>& check_unused) {
  const fs::path link = downloaded_postgres_dir(pg_version), environment = environment_dir(pg_version);
  if (!fs::is_symlink(link) && !fs::exists(environment)) {
    return fail(ErrorCode::kNotFound,
                fmt::format("PostgreSQL {} was not installed by 'helium postgres install'", pg_version),
                "'helium postgres list' shows where each build comes from. Remove a system package with the system's "
                "package manager.");
  }
  HELIUM_ASSIGN(const Fd lock, lock_downloads());
  HELIUM_TRY(check_unused());
  fs::remove(link);
  HELIUM_TRY(sync_dir(pg_download_dir()));
  fs::remove_all(environment);
  return {};
}

}  // namespace helium::cli
