// The tools for projects, branches and connection strings.
#include <fmt/format.h>

#include "common/base/timestamp.h"
#include "control/features/mcp/lookup.h"

namespace helium::mcp {
namespace {

json branch_summary(const json& branch) {
  return pick(branch, {"id", "name", "parent_id", "default", "protected", "created_at", "expires_at"});
}

// Waits for the operation of a response. Returns the branch, with the operation's status.
json finish_branch_change(Backend& backend, const Path& project, const json& response) {
  json operation = response.at("operations").at(0);
  operation =
      wait_while(backend, operation, "running", project / "operations" / operation.value("id", ""), "operation");
  if (operation.at("status") == "failed") throw ToolError{operation.value("error", "the operation failed")};
  return {{"branch", branch_summary(response.at("branch"))}, {"status", operation.at("status")}};
}

json list_projects(Backend& backend, const json&) {
  json projects = json::array();
  for (const json& each : fetch_projects(backend)) projects.push_back(pick(each, {"id", "name", "pg_version"}));
  return {{"projects", projects}};
}

json list_branches(Backend& backend, const json& arguments) {
  const json response = backend.get(find_project(backend, arguments) / "branches");
  json branches = json::array();
  for (const json& each : response.at("branches")) branches.push_back(branch_summary(each));
  return {{"branches", branches}};
}

json create_branch(Backend& backend, const json& arguments) {
  const Path project = find_project(backend, arguments);
  json branch = pick(arguments, {"name"});
  if (arguments.contains("parent")) branch["parent_id"] = find_branch(backend, project, arguments.value("parent", ""));
  const auto expiry = std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now()) +
                      std::chrono::hours(arguments.value("expires_in_hours", 24));
  const std::string time = format_timestamp(Timestamp(expiry.time_since_epoch()));
  branch["expires_at"] = fmt::format("{}T{}Z", time.substr(0, 10), time.substr(11, 8));
  const json request{{"branch", branch}, {"endpoints", json::array({{{"type", "read_write"}}})}};
  return finish_branch_change(backend, project, backend.post(project / "branches", request));
}

json delete_branch(Backend& backend, const json& arguments) {
  const Path project = find_project(backend, arguments);
  const std::string id = find_branch(backend, project, arguments.value("branch", ""));
  const json response = backend.request("DELETE", project / "branches" / id, {}, nullptr);
  if (response.is_null()) return {{"branch", {{"id", id}}}, {"status", "finished"}};
  return finish_branch_change(backend, project, response);
}

json get_connection_string(Backend& backend, const json& arguments) {
  const BranchLogin login = find_login(backend, arguments);
  return backend.get(login.project / "connection_uri",
                     {{"branch_id", login.branch_id},
                      {"database_name", login.database},
                      {"role_name", login.role},
                      {"pooled", arguments.value("pooled", false) ? "true" : "false"}});
}

}  // namespace

std::vector<Tool> branch_tools() {
  using enum Parameter::Type;
  using enum Tool::Effect;
  return {
      {"list_projects", "Lists the projects that the API key can use.", kReads, {}, list_projects},
      {"list_branches", "Lists the branches of a project.", kReads, {kProjectParameter}, list_branches},
      {"create_branch",
       "Creates a branch, which is an instant private copy of its parent's schema and data. Changes on the branch do not "
       "affect the parent. The branch is deleted when it expires.",
       kAdds,
       {kProjectParameter,
        {"name", kText, "The name of the new branch. Default: a generated name."},
        {"parent", kText, "The parent's name or id. Default: the key's parent branch, or else the default branch."},
        {"expires_in_hours", kInteger, "The lifetime of the branch. Default: 24.", false, 7 * 24}},
       create_branch},
      {"delete_branch",
       "Deletes a branch with its data.",
       kMayDestroy,
       {kProjectParameter, kBranchParameter},
       delete_branch},
      {"get_connection_string",
       "Returns a connection string for a branch, for example to run migrations or tests. It contains a password.",
       kReads, with_login({{"pooled", kFlag, "Whether to connect through the transaction pool. Default: false."}}),
       get_connection_string},
  };
}

}  // namespace helium::mcp
