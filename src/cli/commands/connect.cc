// Implements `helium psql` and `helium connection-string`.

#include <fcntl.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>

#include "cli/arguments.h"
#include "cli/commands/backup.h"
#include "cli/psql_session.h"
#include "common/base/output.h"
#include "common/base/text/json.h"
#include "common/base/text/percent_encoding.h"
#include "common/io/durable_file.h"
#include "control/clients/timelines.h"
#include "control/core/branch_rules.h"
#include "control/core/computes/endpoint_sockets.h"
#include "control/core/computes/node_calls.h"
#include "control/records/endpoint.h"
#include "control/records/endpoint_records.h"
#include "control/state/etcd/replica.h"
#include "control/state/names.h"
#include "node/endpoints/agents.h"

namespace helium::cli {
namespace {

struct ConnectTarget {
  std::string name;  // A branch name, or else an endpoint name. Empty for the default branch.
  std::string tenant_id;
};

// Returns the endpoint to connect to. Creates a primary endpoint if the branch has none.
Result<control::Endpoint> endpoint_for(state::Cluster& cluster, const ConnectTarget& target) {
  const Result<state::TenantConfig*> tenant = clients::find_tenant(cluster.config, target.tenant_id);
  if (!tenant || !(*tenant)->find_branch(target.name)) {
    Result<control::Endpoint> named = control::load_endpoint(cluster, target.name);
    if (named && (target.tenant_id.empty() || (tenant && named->tenant == (*tenant)->id))) return named;
    const auto& all = cluster.config.tenants;
    const auto other = std::ranges::find_if(
        all, [&](const state::TenantConfig& each) { return each.find_branch(target.name) != nullptr; });
    if (tenant && target.tenant_id.empty() && other != all.end())
      return fail(ErrorCode::kNotFound, fmt::format("branch '{}' does not belong to the default tenant", target.name),
                  fmt::format("Add --tenant-id {}.", to_string(other->id)));
  }
  if (!tenant) return fail(tenant.error());
  const bool uses_default_branch = target.name.empty() && !(*tenant)->timelines.empty();
  HELIUM_ASSIGN(const state::TimelineConfig* branch,
                clients::find_branch(
                    **tenant, uses_default_branch ? control::default_branch(**tenant).branch_name : target.name));
  const std::vector<control::Endpoint> endpoints = control::endpoints_on(cluster, {(*tenant)->id, branch->id});
  if (const control::Endpoint* primary = control::primary_among(endpoints, branch->id)) return *primary;
  EndpointCreateOptions options;
  const bool name_is_free =
      state::check_name("endpoint", branch->branch_name) && !control::load_endpoint(cluster, branch->branch_name);
  options.name = name_is_free ? branch->branch_name : branch->branch.id;
  options.branch_name = branch->branch_name;
  options.tenant_id = to_string((*tenant)->id);
  HELIUM_TRY(create_endpoint(cluster, options));
  return control::load_endpoint(cluster, options.name);
}

Result<control::Endpoint> running_endpoint_for(state::Cluster& cluster, const ConnectTarget& target) {
  HELIUM_ASSIGN(const control::Endpoint endpoint, endpoint_for(cluster, target));
  if (control::compute_state(cluster, endpoint) == control::ComputeState::kRunning) return endpoint;
  // Redirect the start's progress messages to stderr, so that stdout carries only the command's result.
  const Fd saved_stdout(::fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0));
  ::dup2(STDERR_FILENO, STDOUT_FILENO);
  const Status started = control::start_one_endpoint(cluster, endpoint.name, control::IfBranchInUse::kRefuse);
  ::dup2(saved_stdout.get(), STDOUT_FILENO);
  HELIUM_TRY(started);
  // Reload the endpoint, because starting it may have changed its ports.
  return control::load_endpoint(cluster, endpoint.name);
}

// A follower cannot create or start an endpoint, but it forwards `helium connection-string` to the leader.
Result<control::Endpoint> start_through_leader(state::Cluster& cluster, const ConnectTarget& target) {
  HELIUM_ASSIGN(const std::filesystem::path helium, state::sibling_program("helium"));
  std::vector<std::string> command{helium.string(), "connection-string"};
  if (!target.tenant_id.empty()) command.insert(command.end(), {"--tenant-id", target.tenant_id});
  if (!target.name.empty()) command.push_back(target.name);
  HELIUM_ASSIGN(const process::ProgramResult started, process::run_program(command, ""));
  if (started.status != 0) {
    print_to(stderr, "{}", started.error);
    return fail(ErrorCode::kUnavailable, "the leader could not start the endpoint");
  }
  HELIUM_TRY(cluster.refresh());
  return endpoint_for(cluster, target);
}

// Returns the endpoint with the port that its running compute has. `endpoint set` may have changed the stored port
// since the start.
control::Endpoint with_current_port(const state::Cluster& cluster, control::Endpoint endpoint) {
  const auto status = try_parse_json(control::fetch_agent_status(cluster, endpoint).value_or(""));
  if (status.is_object())
    endpoint.pg_port = status.value("listens_on_tcp", true) ? status.value("pg_port", endpoint.pg_port) : 0;
  return endpoint;
}

Status exec_psql(ConnectTarget target, std::vector<std::string> arguments) {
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
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const control::Endpoint endpoint, state::etcd::is_follower(cluster.dir())
                                                      ? start_through_leader(cluster, target)
                                                      : running_endpoint_for(cluster, target));
  warn_if_not_uploaded(upload_state_without_daemon());  // The exec skips the upload at the end of a command.
  // Refer to the socket directory by a file descriptor, because its path may be too long for a socket address.
  HELIUM_ASSIGN(control::SocketDir sockets, control::open_socket_dir(cluster, endpoint));
  ::fcntl(sockets.dir.get(), F_SETFD, 0);
  arguments.insert(arguments.begin(),
                   {"psql", "-h", fmt::format("/proc/self/fd/{}", sockets.dir.get()), "-p",
                    std::to_string(control::socket_port(with_current_port(cluster, endpoint))), "-U", "cloud_admin"});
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

std::string uri_part(std::string_view text) { return percent_encode(text, "-_"); }

Status print_connection_string(const ConnectTarget& target, const std::string& database) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const control::Endpoint endpoint, running_endpoint_for(cluster, target));
  std::string user = "cloud_admin";
  if (cluster.config.auth) {
    HELIUM_ASSIGN(const auth::Keyring keys, state::open_keys(cluster));
    user += ":" + uri_part(keys.state().admin_password);
  }
  if (!control::is_local(cluster.config, endpoint) || state::etcd::is_replica(cluster.dir()))
    print_progress("This URI works only on node '{}', where the endpoint runs now. 'helium branch connection-string' "
                   "prints one that works on all nodes.",
                   control::node_name_of(cluster.config, endpoint));
  print_line("{}", node::direct_uri(cluster, with_current_port(cluster, endpoint), user, uri_part(database)));
  return {};
}

}  // namespace

void add_connect_commands(CommandLine& line) {
  static ConnectTarget target;
  static std::string database = "postgres";
  CLI::App* command = add_action(line, line.app, "psql",
                                 "Run psql as cloud_admin on a branch. Creates and starts the branch's "
                                 "endpoint if necessary.",
                                 [&line] { return exec_psql(target, line.app.get_subcommand("psql")->remaining()); });
  command->prefix_command()->footer("Full syntax: helium psql [--project NAME] [BRANCH or ENDPOINT] [psql options]");
  add_project_option(command, target.tenant_id);

  command = add_action(line, line.app, "connection-string",
                       "Print the connection URI of a branch, with the password of cloud_admin. Creates and starts "
                       "the branch's endpoint if necessary.",
                       [] { return print_connection_string(target, database); });
  not_empty(
      command->add_option("branch", target.name, "Name of a branch or an endpoint. Default: the default branch."));
  command->add_option("-d,--database", database, "Name of the database.")->capture_default_str();
  add_project_option(command, target.tenant_id);
}

}  // namespace helium::cli
