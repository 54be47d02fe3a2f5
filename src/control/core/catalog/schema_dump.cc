#include "control/core/catalog/schema_dump.h"

#include <sys/mman.h>
#include <unistd.h>

#include <semaphore>

#include "common/io/durable_file.h"
#include "common/io/privileges.h"
#include "common/pg/admin_session.h"
#include "common/sandbox/bubblewrap.h"
#include "common/state/error_codes.h"
#include "common/state/postgres_builds.h"
#include "control/core/computes/endpoint_sockets.h"
#include "control/core/operations/named_lock.h"

namespace helium::control {
namespace {

constexpr size_t kDumpBytesMax = 16 << 20;
// Each project runs one dump at a time, and never waits for another project's. To bound their memory, only a few dumps
// at once get the large limit.
constexpr size_t kLargeDumpMemoryBytes = 512 << 20, kSmallDumpMemoryBytes = 64 << 20;
constexpr ptrdiff_t kLargeDumpsMax = 4;
constexpr std::chrono::seconds kDumpQueueTimeout{30};

// PostgreSQL's user cannot enter the cluster's directory, so pg_dump gets the directory of the socket as a descriptor.
Result<process::ProgramResult> run_pg_dump(const state::Cluster& cluster, const Endpoint& endpoint,
                                           const Fd& socket_dir, const std::string& database, size_t memory_bytes) {
  HELIUM_ASSIGN(const std::filesystem::path bin_dir, state::find_postgres(cluster, endpoint.pg_version));
  if (!std::filesystem::exists(bin_dir / "pg_dump"))
    return fail(kObjectNotFound, fmt::format("pg_dump {} is not available on this server", endpoint.pg_version));
  std::vector<std::string> command{"/usr/bin/env",
                                   "-i",
                                   "-C",
                                   "/",
                                   "PGDATABASE=" + database,
                                   "PGOPTIONS=" + pg::admin_session_options(endpoint.pg_version),
                                   "/usr/bin/timeout",
                                   "-sKILL",
                                   "50",
                                   "/usr/bin/prlimit",
                                   "--core=0",
                                   fmt::format("--fsize={}", kDumpBytesMax),
                                   fmt::format("--data={}", memory_bytes)};
  HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
  const bool is_isolated = cluster.config.isolation.enabled;
  if (user && !is_isolated) {
    command.insert(command.end(), {"/usr/bin/setpriv", fmt::format("--reuid={}", user->uid),
                                   fmt::format("--regid={}", user->gid), "--clear-groups", "--no-new-privs"});
  }
  command.insert(command.end(),
                 {bin_dir / "pg_dump", "--schema-only", "--no-subscriptions", "--no-password", "-EUTF8",
                  "--role=pg_read_all_data", "-Ucloud_admin", fmt::format("-p{}", socket_port(endpoint))});
  process::SpawnOptions options{.argv = std::move(command)};
  sandbox::Sandbox sandbox;
  if (is_isolated) {
    options.argv.push_back("-h" + sandbox::Sandbox::socket_dir_path(socket_dir));
    sandbox.add_socket_dir(socket_dir);
    sandbox.add_postgres(bin_dir);
    HELIUM_TRY(sandbox.wrap(options));
  } else {
    options.argv.push_back(fmt::format("-h/proc/self/fd/{}", socket_dir.get()));
    options.inherited_fds.push_back(socket_dir.get());
  }
  return process::run_with_options(std::move(options), "");
}

}  // namespace

Result<std::string> run_schema_dump(const state::Cluster& cluster, const Endpoint& endpoint,
                                    const std::string& database) {
  static std::counting_semaphore<> large_slots(kLargeDumpsMax);
  HELIUM_ASSIGN(const SocketDir sockets, open_socket_dir(cluster, endpoint));
  const NamedLock named_lock("schema " + to_string(endpoint.tenant), kDumpQueueTimeout);
  const auto busy = [] {
    return fail(kTemporarilyUnavailable, "too many schema dumps are running", "Try again later.");
  };
  if (!named_lock) return busy();
  const bool is_large = large_slots.try_acquire();
  Result<process::ProgramResult> dumped =
      run_pg_dump(cluster, endpoint, sockets.dir, database, is_large ? kLargeDumpMemoryBytes : kSmallDumpMemoryBytes);
  if (is_large) large_slots.release();
  HELIUM_TRY(dumped);
  if (dumped->status == 0) return std::move(dumped->output);
  const bool lacks_memory = dumped->error.contains("out of memory") || dumped->error.contains("cannot allocate memory");
  if (lacks_memory && !is_large) return busy();
  if (dumped->output.size() >= kDumpBytesMax || lacks_memory) {
    return fail(kNotAllowed,
                fmt::format("the schema is too large for the API, which returns at most {} MB", kDumpBytesMax >> 20),
                "Run pg_dump --schema-only against the database instead.");
  }
  if (dumped->error.contains("does not exist"))
    return fail(kObjectNotFound, fmt::format("database '{}' not found", database));
  return fail(
      Error{kTemporarilyUnavailable, "pg_dump failed or timed out", std::move(dumped->error), "Try again later."});
}

// pg_dump writes a list of options as "OPTIONS (", a line break, and the names with their values as string constants.
std::string without_foreign_options(std::string_view dump) {
  constexpr std::string_view kStart = "OPTIONS (\n";
  std::string rest;
  for (size_t start; (start = dump.find(kStart)) != dump.npos;) {
    rest.append(dump.substr(0, start)).append("OPTIONS (...");
    size_t end = start + kStart.size();
    for (char quote = 0; end < dump.size() && (quote != 0 || dump[end] != ')'); ++end) {
      if (dump[end] == quote)
        quote = 0;
      else if (quote == 0 && (dump[end] == '\'' || dump[end] == '"'))
        quote = dump[end];
    }
    dump.remove_prefix(end);
  }
  return rest.append(dump);
}

Result<std::string> diff_schema_dumps(const std::string& old_dump, const std::string& new_dump,
                                      const std::string& database) {
  if (old_dump == new_dump) return "";
  const Fd old_file(::memfd_create("schema", MFD_CLOEXEC));
  if (!old_file) return fail_errno("could not create an in-memory file", errno);
  HELIUM_TRY(pwrite_all(old_file, as_bytes(old_dump), 0));
  HELIUM_ASSIGN(process::ProgramResult compared,
                process::run_program({"/usr/bin/timeout", "-sKILL", "20", "/usr/bin/diff", "--unified", "--text",
                                      "--label=a/" + database, "--label=b/" + database,
                                      fmt::format("/proc/{}/fd/{}", ::getpid(), old_file.get()), "-"},
                                     new_dump));
  if (compared.status == 1) return std::move(compared.output);
  return fail(Error{kTemporarilyUnavailable, "the comparison of the schemas failed or timed out",
                    std::move(compared.error), "Try again later."});
}

}  // namespace helium::control
