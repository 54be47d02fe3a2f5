// Implements `helium branch run`. The branch has a short time to live, which this process renews. The server therefore
// deletes the branch even if this process is killed or its machine is lost.
#include "cli/projects/foreground_command.h"
#include "cli/projects/project_commands.h"
#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/base/threads/periodic_task.h"

namespace helium::cli {
namespace {

constexpr uint64_t kRenewalsPerTtl = 10;

std::vector<std::string> command_to_run;  // Set by split_off_command_to_run().

struct BranchRunArguments {
  std::string name, parent, ttl = "10min";
  clients::PointInTime moment;
  ConnectionArguments connection;
};

// Requests to this path fail if someone has chosen to keep the branch. The factor allows for steps of the server's
// clock.
std::string path_while_temporary(const ProjectClient& project, const json& branch, uint64_t ttl_seconds) {
  return fmt::format("{}?if_expires_within={}", project.path_of(branch), 2 * ttl_seconds);
}

Result<json> create_temporary_branch(const ProjectClient& project, const BranchRunArguments& arguments,
                                     uint64_t ttl_seconds) {
  HELIUM_ASSIGN(const json parent, project.find_parent(arguments.parent));
  json request{{"branch", {{"parent_id", parent.at("id")}, {"ttl_seconds", ttl_seconds}}}};
  if (!arguments.name.empty()) request["branch"]["name"] = arguments.name;
  HELIUM_TRY(add_moment(request["branch"], "parent", arguments.moment));
  request["endpoints"][0]["type"] = "read_write";
  HELIUM_ASSIGN(const json response, project.api.change("POST", project.path + "/branches", request));
  return response.at("branch");
}

// Returns the command's status from waitpid().
Result<int> run_while_renewing(const ProjectClient& project, const json& branch, BranchRunArguments arguments,
                               uint64_t ttl_seconds) {
  // The thread has its own copy of the client.
  const auto renew = [&, api = project.api, has_warned = false]() mutable {
    const Result<json> renewed = api.request("PATCH", path_while_temporary(project, branch, ttl_seconds),
                                             {{"branch", {{"ttl_seconds", ttl_seconds}}}});
    if (!std::exchange(has_warned, !renewed) && !renewed)
      print_progress("warning: could not postpone the expiry of branch '{}': {}", field_text(branch, "name"),
                     renewed.error().message);
  };
  const PeriodicTask renewal(Timeout(1000 * ttl_seconds / kRenewalsPerTtl), PeriodicTask::FirstRun::kAfterInterval,
                             renew);
  arguments.connection.branch = field_text(branch, "id");
  HELIUM_ASSIGN(const std::string uri, fetch_connection_uri(project, arguments.connection));
  return run_in_foreground(command_to_run, {"DATABASE_URL=" + uri, "HELIUM_BRANCH=" + field_text(branch, "id"),
                                            "HELIUM_PROJECT=" + field_text(branch, "project_id")});
}

void delete_temporary_branch(const ProjectClient& project, const json& branch, uint64_t ttl_seconds) {
  Result<json> deleted =
      project.api.request("DELETE", path_while_temporary(project, branch, ttl_seconds) + "&hard_delete=true");
  // The server refuses a permanent deletion if the command has left children behind.
  if (!deleted && deleted.error().code == ErrorCode::kInvalid)
    deleted = project.api.request("DELETE", path_while_temporary(project, branch, ttl_seconds));
  if (!deleted)
    print_progress("warning: did not delete branch '{}': {}", field_text(branch, "name"), deleted.error().message);
}

Status run_on_temporary_branch(const ProjectClient& project, const BranchRunArguments& arguments) {
  HELIUM_ASSIGN(const uint64_t ttl_seconds, parse_duration(arguments.ttl));
  catch_signals_for_command();
  const Result<json> branch = create_temporary_branch(project, arguments, ttl_seconds);
  const Result<int> wait_status =
      branch ? run_while_renewing(project, *branch, arguments, ttl_seconds) : fail(branch.error());
  if (branch) delete_temporary_branch(project, *branch, ttl_seconds);
  exit_if_signaled_before_command();
  HELIUM_TRY(wait_status);
  exit_with_wait_status(*wait_status);
}

}  // namespace

void add_branch_run_command(const Command& group) {
  static BranchRunArguments arguments;
  if (const char* parent = std::getenv("HELIUM_BRANCH")) arguments.parent = parent;
  const Command run =
      add_command(group, "run",
                  "Run a command with DATABASE_URL set to a new branch, and delete the branch afterwards.",
                  [](const ProjectClient& project) { return run_on_temporary_branch(project, arguments); })
          .nonempty("--from", arguments.parent,
                    "Name or ID of the parent branch. Default: $HELIUM_BRANCH, or else the default branch.")
          .point_in_time(arguments.moment)
          .nonempty("--name", arguments.name, "Name of the new branch. Default: its ID.")
          .nonempty("-d,--database", arguments.connection.database, "Name of the database. Default: the only one.")
          .nonempty("--role", arguments.connection.role, "Role to log in as. Default: the owner of the database.")
          .flag("--pooled", arguments.connection.is_pooled, "Connect through the endpoint's connection pool.")
          .nonempty("--ttl", arguments.ttl,
                    "Time after which the server deletes the branch if helium is killed or cannot reach it.",
                    kShowsDefault);
  run.get()->remove_option(run.get()->get_option("--json"));
  run.get()->footer("Full syntax: helium branch run [OPTIONS] -- COMMAND [ARGUMENTS]");
  run.after_parsing([] {
    if (command_to_run.empty()) throw CLI::ValidationError("the command is missing; put it after '--'");
  });
}

// CLI11 must not see the command, because it would split an argument such as "[1,2]".
void split_off_command_to_run(std::vector<std::string>& arguments) {
  const std::string kCommand[] = {"branch", "run"};
  const auto separator = std::ranges::find(arguments, "--");
  const auto word = std::search(arguments.begin(), separator, kCommand, kCommand + 2);
  if (separator == arguments.end() || word == separator) return;
  if (word != arguments.begin() && !arguments.front().starts_with("--context")) return;
  command_to_run.assign(separator + 1, arguments.end());
  arguments.erase(separator, arguments.end());
}

}  // namespace helium::cli
