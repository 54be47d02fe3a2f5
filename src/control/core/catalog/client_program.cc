#include "control/core/catalog/client_program.h"

#include "common/io/privileges.h"
#include "common/pg/admin_session.h"
#include "common/sandbox/bubblewrap.h"
#include "common/state/postgres_builds.h"
#include "common/state/error_codes.h"

namespace helium::control {

// PostgreSQL's user cannot enter the cluster's directory, so the program gets the directory of the socket as a
// descriptor.
Result<process::ProgramResult> run_client_program(const state::Cluster& cluster, const state::Endpoint& endpoint,
                                                  const Fd& socket_dir, const ClientProgram& program) {
  HELIUM_ASSIGN(const std::filesystem::path bin_dir, state::find_postgres(cluster, endpoint.pg_version));
  if (!std::filesystem::exists(bin_dir / program.name))
    return fail(kObjectNotFound,
                fmt::format("{} {} is not available on this server", program.name, endpoint.pg_version));
  std::vector<std::string> command{"/usr/bin/env",
                                   "-i",
                                   "-C",
                                   "/",
                                   "PGDATABASE=" + program.database,
                                   "PGOPTIONS=" + pg::admin_session_options(endpoint.pg_version),
                                   "/usr/bin/timeout",
                                   "-sKILL",
                                   std::to_string(program.timeout.count()),
                                   "/usr/bin/prlimit",
                                   "--core=0",
                                   fmt::format("--fsize={}", program.output_bytes_max),
                                   fmt::format("--data={}", program.memory_bytes_max)};
  HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
  const bool is_isolated = cluster.config.isolation.enabled;
  if (user && !is_isolated) {
    command.insert(command.end(), {"/usr/bin/setpriv", fmt::format("--reuid={}", user->uid),
                                   fmt::format("--regid={}", user->gid), "--clear-groups", "--no-new-privs"});
  }
  command.insert(command.end(), {bin_dir / program.name, "--no-password", "-Ucloud_admin",
                                 fmt::format("-p{}", socket_port(endpoint))});
  command.insert(command.end(), program.arguments.begin(), program.arguments.end());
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

}  // namespace helium::control
