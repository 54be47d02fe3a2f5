#include "control/core/catalog/schema_dump.h"

#include <sys/mman.h>
#include <unistd.h>

#include <semaphore>

#include "common/io/durable_file.h"
#include "common/state/error_codes.h"
#include "control/core/computes/endpoint_sockets.h"
#include "control/core/operations/named_lock.h"
#include "control/core/catalog/client_program.h"

namespace helium::control {
namespace {

constexpr size_t kDumpBytesMax = 16 << 20;
// Each project runs one dump at a time, and never waits for another project's. To bound their memory, only a few dumps
// at once get the large limit.
constexpr size_t kLargeDumpMemoryBytes = 512 << 20, kSmallDumpMemoryBytes = 64 << 20;
constexpr ptrdiff_t kLargeDumpsMax = 4;
constexpr std::chrono::seconds kDumpQueueTimeout{30};

Result<process::ProgramResult> run_pg_dump(const state::Cluster& cluster, const Endpoint& endpoint,
                                           const Fd& socket_dir, const std::string& database, size_t memory_bytes) {
  return run_client_program(cluster, endpoint, socket_dir,
                            {.name = "pg_dump",
                             .arguments = {"--schema-only", "--no-subscriptions", "-EUTF8", "--role=pg_read_all_data"},
                             .database = database,
                             .timeout = std::chrono::seconds(50),
                             .output_bytes_max = kDumpBytesMax,
                             .memory_bytes_max = memory_bytes});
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
