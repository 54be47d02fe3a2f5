#include "pageserver/ingest/initdb_run.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/io/durable_file.h"
#include "common/io/fd.h"
#include "common/io/privileges.h"
#include "common/process/spawn.h"
#include "common/base/project_template.h"

namespace helium::pageserver {
namespace {

namespace fs = std::filesystem;

// Runs a program, as `user` if one is given, and returns what it printed.
Result<std::string> run_program(const std::vector<std::string>& arguments, const std::optional<RunAs>& user,
                                int stdin_fd = process::SpawnOptions().stdin_fd) {
  int pipe_fds[2];
  if (pipe2(pipe_fds, O_CLOEXEC) != 0) return fail_errno("pipe", errno);
  Fd read_end(pipe_fds[0]), write_end(pipe_fds[1]);
  const process::SpawnOptions options{
      .argv = arguments,
      // The pageserver's locale and PG* variables must not affect the cluster.
      .environment = std::vector<std::string>{"PATH=/usr/bin:/bin", "LC_ALL=C", "TZ=UTC"},
      .working_dir = "/",
      .stdin_fd = stdin_fd,
      .stdout_fd = write_end.get(),
      .stderr_fd = write_end.get(),
      .unblock_signals = true,
      .user = user ? std::optional(process::UserIds{user->uid, user->gid, {user->gid}}) : std::nullopt,
      .failure_prefix = "",
  };
  HELIUM_ASSIGN(const pid_t child, process::spawn(options));
  write_end.reset();
  std::string output;
  char buffer[4096];
  while (true) {
    const ssize_t bytes_read = read(read_end.get(), buffer, sizeof(buffer));
    if (bytes_read < 0 && errno == EINTR) continue;
    if (bytes_read <= 0) break;
    output.append(buffer, static_cast<size_t>(bytes_read));
    if (output.size() > 64 * 1024) output.erase(0, output.size() - 32 * 1024);
  }
  int status = 0;
  while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  if (!WIFEXITED(status) || WEXITSTATUS(status) != 0) {
    while (!output.empty() && output.back() == '\n') output.pop_back();
    return fail(ErrorCode::kIo,
                "run " + arguments.front() + (user ? " as user " + user->name : "") + ": it failed: " + output);
  }
  return output;
}

// A temporary directory that the destructor removes.
class TemporaryDir {
 public:
  static Result<TemporaryDir> create() {
    std::string path = "/tmp/helium-initdb-XXXXXX";
    if (!mkdtemp(path.data())) return fail_errno("create temporary directory " + path, errno);
    return TemporaryDir(path);
  }
  TemporaryDir(TemporaryDir&& other) noexcept : path_(std::exchange(other.path_, {})) {}
  ~TemporaryDir() {
    std::error_code ignored;
    if (!path_.empty()) fs::remove_all(path_, ignored);
  }
  const fs::path& path() const { return path_; }

 private:
  explicit TemporaryDir(fs::path path) : path_(std::move(path)) {}
  fs::path path_;
};

// The suffix of the cache key for a cluster with project_statements(). Change it whenever they change.
constexpr const char* kProjectKeySuffix = "-project1";

// Returns one statement per line. A single-user server continues with initdb's OIDs, which mark built-in objects, so
// the first statement uses those up. FILE_COPY keeps the new database's pages equal to those of template1.
std::string project_statements(int pg_version) {
  return fmt::format(
      "SELECT FROM generate_series(1, {0}) WHERE pg_nextoid('pg_am', 'oid', 'pg_am_oid_index') >= {0} LIMIT 1\n"
      "CREATE ROLE {1} LOGIN CREATEDB\n"
      "CREATE DATABASE {2} OWNER {1}{3}\n"
      "ALTER ROLE cloud_admin SET helium.last_first_start = '{4}'\n",
      pg::kFirstNormalObjectId - 1, kTemplateOwner, kTemplateDatabase, pg_version >= 15 ? " STRATEGY FILE_COPY" : "",
      kTemplateFirstStart);
}

Status add_project_database(const InitdbSpec& spec, const fs::path& cluster, const std::optional<RunAs>& user) {
  const Fd input(memfd_create("statements", MFD_CLOEXEC));
  if (input.get() < 0) return fail_errno("memfd_create", errno);
  HELIUM_TRY(pwrite_all(input, as_bytes(project_statements(spec.pg_version)), 0));
  HELIUM_TRY(run_program({(spec.bin_dir / "postgres").string(), "--single", "-F", "-D", cluster.string(), "-c",
                          "exit_on_error=on", "template1"},
                         user, input.get()));
  return {};
}

Status run_initdb(const InitdbSpec& spec, const char* checksum_option, const fs::path& target) {
  HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
  HELIUM_ASSIGN(const TemporaryDir dir, TemporaryDir::create());
  if (user && chown(dir.path().c_str(), user->uid, user->gid) != 0)
    return fail_errno("change the owner of " + dir.path().string() + " to " + user->name, errno);
  const fs::path cluster = dir.path() / "cluster";
  std::vector<std::string> arguments{(spec.bin_dir / "initdb").string(),
                                     "-D",
                                     cluster.string(),
                                     "-U",
                                     "cloud_admin",
                                     "--auth=trust",
                                     "-E",
                                     "UTF8",
                                     "--locale=C.UTF-8",
                                     "--no-sync",
                                     "--no-instructions"};
  if (checksum_option) arguments.push_back(checksum_option);
  HELIUM_TRY(run_program(arguments, user));
  if (spec.has_project_database) HELIUM_TRY(add_project_database(spec, cluster, user));
  std::error_code error;
  fs::copy(cluster, target, fs::copy_options::recursive, error);
  if (error) return fail(ErrorCode::kIo, "copy the new cluster to " + target.string() + ": " + error.message());
  return {};
}

Result<fs::path> cached_data_dir(const fs::path& cache_dir, const InitdbSpec& spec) {
  const auto& [bin_dir, pg_version, data_checksums, has_project_database] = spec;
  // Serializes the runs of initdb, which share the cache directory.
  static Mutex initdb_mutex;
  MutexLock lock(initdb_mutex);
  if (access((bin_dir / "initdb").c_str(), X_OK) != 0)
    return fail(ErrorCode::kNotFound, "could not create the timeline: initdb was not found",
                "Install the PostgreSQL server programs in " + bin_dir.string() + ".");

  // The minor version is part of the cache key: "initdb (PostgreSQL) 15.18 (Debian …)".
  HELIUM_ASSIGN(const std::string version, run_program({(bin_dir / "initdb").string(), "--version"}, std::nullopt));
  std::string cache_key;
  for (const char c : version.substr(0, version.find('\n')))
    if (isalnum(static_cast<unsigned char>(c)) || c == '.')
      cache_key += c;
    else if (!cache_key.empty() && cache_key.back() != '_')
      cache_key += '_';
  // The size of the server tells two builds of one release apart, which may have different collations.
  std::error_code error;
  cache_key += "-" + std::to_string(fs::file_size(bin_dir / "postgres", error));
  cache_key += "-cloud_admin-UTF8-C.UTF-8";
  // Pass a checksum option only if it differs from initdb's default, because versions before 18 lack
  // --no-data-checksums.
  const char* checksum_option = nullptr;
  if (data_checksums != has_checksums_by_default(pg_version))
    checksum_option = data_checksums ? "--data-checksums" : "--no-data-checksums";
  if (data_checksums) cache_key += "-checksums";
  if (has_project_database) cache_key += kProjectKeySuffix;

  const fs::path cached_dir = cache_dir / cache_key;
  if (fs::exists(cached_dir / "global" / "pg_control", error)) return cached_dir;

  HELIUM_TRY(make_dirs(cache_dir));
  const fs::path partial = cache_dir / (cache_key + ".partial");
  fs::remove_all(partial, error);  // Left over from an interrupted attempt.
  const auto started = std::chrono::steady_clock::now();
  HELIUM_TRY(run_initdb(spec, checksum_option, partial));
  {
    HELIUM_ASSIGN(const Fd dir, open_file(cache_dir, O_RDONLY | O_DIRECTORY));
    if (syncfs(dir.get()) != 0) return fail_errno("sync " + partial.string(), errno);
  }
  fs::rename(partial, cached_dir, error);
  if (error) return fail(ErrorCode::kIo, "publish " + cached_dir.string() + ": " + error.message());
  HELIUM_TRY(sync_dir(cache_dir));
  log::info(
      "initdb finished, cached the new cluster",
      {{"path", cached_dir.string()},
       {"ms",
        std::chrono::duration_cast<std::chrono::milliseconds>(std::chrono::steady_clock::now() - started).count()}});
  return cached_dir;
}

}  // namespace

Result<ClusterImage> cached_initdb(const fs::path& cache_dir, const InitdbSpec& spec) {
  HELIUM_ASSIGN(const fs::path cluster, cached_data_dir(cache_dir, spec));
  HELIUM_ASSIGN(ClusterImage image, ClusterImage::open(cluster));
  if (image.pg_version() != spec.pg_version)
    return fail(ErrorCode::kInvalid, fmt::format("the initdb in {} belongs to PostgreSQL {}, not {}",
                                                 spec.bin_dir.string(), image.pg_version(), spec.pg_version));
  if (image.data_checksums() != spec.data_checksums)
    return fail(ErrorCode::kCorrupt, "the cached result of initdb has the wrong data checksum setting",
                "Remove " + cluster.string() + " and try again.");
  return image;
}

}  // namespace helium::pageserver
