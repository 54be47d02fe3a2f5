// Implements `helium psql` and `helium connection-string`.

#include <fcntl.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <sstream>

#include "cli/offline/commands/backup.h"
#include "cli/offline/commands/commands.h"
#include "cli/offline/psql_session.h"
#include "common/base/output.h"
#include "common/state/endpoint.h"
#include "control/core/computes/endpoint_sockets.h"
#include "control/store/endpoint_records.h"

namespace helium::cli {
namespace {

Status exec_psql(admin::ConnectTarget target, std::vector<std::string> arguments) {
  if (!arguments.empty() && !arguments.front().starts_with('-')) {
    if (arguments.front().empty()) return fail(ErrorCode::kInvalid, "the branch name is empty");
    target.name = arguments.front();
    arguments.erase(arguments.begin());
  }
  // The command-line parser leaves everything after the branch name unparsed, to be passed to psql. A --project among
  // those arguments is meant for helium, so extract it here.
  for (const char* name : {"--project", "--tenant-id"}) {
    const auto option = std::ranges::find(arguments, name);
    if (arguments.end() - option < 2) continue;
    if (option[1].empty()) return fail(ErrorCode::kInvalid, "the project's name is empty");
    target.tenant_id = option[1];
    arguments.erase(option, option + 2);
  }
  if (!arguments.empty() && arguments.front() == "--") arguments.erase(arguments.begin());
  const Action print_socket = [&] { return HELIUM_CALL(ApiClient(), print_socket, target); };
  HELIUM_ASSIGN(const std::string found, capture_result(print_socket));
  std::string name, port;
  std::istringstream(found) >> name >> port;
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::Endpoint endpoint, control::load_endpoint(cluster, name));
  warn_if_not_uploaded(upload_state_without_daemon());  // The exec skips the upload at the end of a command.
  // Refer to the socket directory by a file descriptor, because its path may be too long for a socket address.
  HELIUM_ASSIGN(control::SocketDir sockets, control::open_socket_dir(cluster, endpoint));
  ::fcntl(sockets.dir.get(), F_SETFD, 0);
  arguments.insert(arguments.begin(),
                   {"psql", "-h", fmt::format("/proc/self/fd/{}", sockets.dir.get()), "-p", port, "-U", "cloud_admin"});
  ::setenv("PGDATABASE", "postgres", 0);
  for (const char* variable : {"PGHOSTADDR", "PGSERVICE"}) ::unsetenv(variable);
  // The user's own options are appended last, so they take precedence.
  const char* user_options = std::getenv("PGOPTIONS");
  const std::string options =
      psql_session_options(arguments, endpoint.pg_version) + " " + (user_options ? user_options : "");
  ::setenv("PGOPTIONS", options.c_str(), 1);
  std::signal(SIGPIPE, SIG_DFL);
  std::vector<char*> argv;
  for (std::string& word : arguments) argv.push_back(word.data());
  argv.push_back(nullptr);
  const char* const failure = "could not run psql (from the Debian package postgresql-client)";
  if (sockets.forwarder == nullptr) {
    ::execvp(argv[0], argv.data());
    return fail_errno(failure, errno);
  }
  // This process forwards the connections to the endpoint's node, so it has to outlive psql.
  pid_t psql = 0;
  if (const int error = ::posix_spawnp(&psql, argv[0], nullptr, nullptr, argv.data(), environ))
    return fail_errno(failure, error);
  for (const int signal : {SIGINT, SIGQUIT, SIGPIPE}) std::signal(signal, SIG_IGN);
  int status = 0;
  while (::waitpid(psql, &status, 0) < 0 && errno == EINTR) continue;
  sockets.forwarder.reset();
  std::_Exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
}

}  // namespace

void add_connect_commands(CommandLine& line) {
  static admin::ConnectTarget target;
  static std::string database = "postgres";
  const Command psql = add_command(
      line, "psql", "Run psql as cloud_admin on a branch. Creates and starts the branch's endpoint if necessary.",
      [&line] { return exec_psql(target, line["psql"].get()->remaining()); });
  psql.project(target.tenant_id).get()->prefix_command();
  psql.get()->footer("Full syntax: helium psql [--project NAME] [BRANCH or ENDPOINT] [psql options]");
  add_command(line, "connection-string",
              "Print the connection URI of a branch, with the password of cloud_admin. Creates and starts the "
              "branch's endpoint if necessary.",
              [] { return HELIUM_CALL(ApiClient(), print_connection_string, target, database); })
      .json_value("uri")
      .nonempty("branch", target.name, "Name of a branch or an endpoint. Default: the default branch.")
      .option("-d,--database", database, "Name of the database.", kShowsDefault)
      .project(target.tenant_id);
}

}  // namespace helium::cli
