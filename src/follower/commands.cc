#include "follower/commands.h"

#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <iostream>
#include "common/io/privileges.h"
#include "common/process/spawn.h"
#include "compute/agent/sandbox/network.h"
#include "follower/base/inspection.h"
#include "follower/physical/preflight.h"
#include "common/base/text/json.h"
#include "follower/logical/preflight.h"
#include "follower/logical/publication.h"

namespace helium::follower {
namespace {

using nlohmann::json;

Result<json> check_source(const wire::SourceOrder& order) {
  HELIUM_ASSIGN(SourceConnection server, SourceConnection::open(order.options));
  HELIUM_ASSIGN(wire::SourceCheck check, inspect_server(server));
  HELIUM_ASSIGN(const Parameters parameters, source_parameters(order.options));
  check.hosts = parameters.at("host") + ":" + parameters.at("port");
  wire::SourceCheck logical = check;
  if (order.options.mode != wire::SourceMode::kLogical) {
    HELIUM_ASSIGN(const bool is_possible, check_physical(server, order, check));
    if (is_possible || order.options.mode == wire::SourceMode::kPhysical || check.is_standby) return json(check);
  }
  HELIUM_TRY(logical::preflight(order, logical));
  // A role that may not replicate at all gets the advice for the physical mode.
  return json(order.options.mode == wire::SourceMode::kAuto && logical.system_id.empty() ? check : logical);
}

bool is_shut_down(const wire::SourceOptions& options, Parameters host) {
  host["connect_timeout"] = "3";  // A refusal takes at most a second, even in a sandbox.
  const Result<SourceConnection> server = SourceConnection::open(options, host);
  return !server && proves_shutdown(server.error().message);
}

// After a failover, each host can have a slot.
Result<json> remove_from_source(const wire::SourceOrder& order) {
  HELIUM_ASSIGN(const Parameters parameters, source_parameters(order.options));
  json result{{"error", ""}, {"accepts_writes", false}, {"check_error", ""}};
  const auto record = [&](const Parameters& host, const Status& removed) {
    if (removed) return;
    result["error"] = removed.error().message;
    if (!is_shut_down(order.options, host)) result["check_error"] = removed.error().message;
  };
  if (order.options.mode == wire::SourceMode::kLogical) {
    std::optional<uint64_t> written_rows;
    record({}, logical::remove_from_source(order, written_rows));
    result["accepts_writes"] = written_rows && *written_rows > order.written_rows;
    if (written_rows && *written_rows < order.written_rows)
      result["check_error"] =
          "its statistics cannot be compared after a forced cutover, a crash, a reset or a dropped table";
    return result;
  }
  const auto remove_on = [&](const Parameters& host) -> Status {
    HELIUM_ASSIGN(SourceConnection server, SourceConnection::open(order.options, host));
    HELIUM_ASSIGN(const auto row,
                  server.query_row("SELECT pg_is_in_recovery(), system_identifier FROM pg_control_system()", 2));
    if (row[0] == "f" && row[1] == order.system_id) result["accepts_writes"] = true;
    return drop_physical_slot(server, order.slot);
  };
  for (const Parameters& host : each_host(parameters)) record(host, remove_on(host));
  return result;
}

Result<json> run_here(const std::string& command) {
  const rlimit memory{512 << 20, 512 << 20};  // A hostile server can send rows without end.
  ::setrlimit(RLIMIT_DATA, &memory);
  HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
  if (user) HELIUM_TRY(drop_privileges(*user));
  const auto order = parse_json(std::string(std::istreambuf_iterator<char>(std::cin), {})).get<wire::SourceOrder>();
  return command == "check" ? check_source(order) : remove_from_source(order);
}

// Returns only if the sandbox cannot be created.
Result<json> run_in_sandbox(const std::vector<std::string>& arguments) {
  constexpr const char* kPrivateDir = "/dev/shm";
  if (::unshare(CLONE_NEWNS) != 0 || ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0 ||
      ::mount("helium", kPrivateDir, "tmpfs", MS_NOSUID, "size=1m,mode=0700") != 0)
    return fail_errno("could not mount a file system", errno);
  HELIUM_ASSIGN(const sandbox::Egress egress, sandbox::parse_egress(arguments[1]));
  sandbox::Sandbox sandbox(sandbox::kFirstUid + ::getpid());
  agent::SandboxNetwork network(egress, arguments[2], kPrivateDir);
  HELIUM_ASSIGN(
      const pid_t pid,
      network.spawn(
          sandbox, {.argv = {sandbox.add_own_program(std::filesystem::read_symlink("/proc/self/exe")), arguments[0]}}));
  while (::waitpid(pid, nullptr, 0) < 0 && errno == EINTR) continue;
  std::_Exit(0);
}

}  // namespace

int run_command(const std::vector<std::string>& arguments) {
  ::alarm(50);
  const Result<json> result = arguments.size() == 3 ? run_in_sandbox(arguments) : run_here(arguments[0]);
  const json output =
      result ? json{{"result", *result}} : json{{"message", result.error().message}, {"hint", result.error().hint}};
  std::cout << output.dump(-1, ' ', false, json::error_handler_t::replace);
  return 0;
}

}  // namespace helium::follower
