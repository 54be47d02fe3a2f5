#include "control/features/mcp/lookup.h"

#include <fmt/format.h>

#include <thread>

namespace helium::mcp {
namespace {

std::string find_id(const json& objects, const char* kind, const std::string& name) {
  std::vector<std::string> ids;
  for (const json& each : objects) {
    if (each.at("id") == name) return name;
    if (each.at("name") == name) ids.push_back(each.at("id").get<std::string>());
  }
  if (ids.size() == 1) return ids[0];
  if (ids.empty()) throw ToolError{fmt::format("{} '{}' was not found, or this API key cannot use it", kind, name)};
  throw ToolError{fmt::format("more than one {} has the name '{}'. Use its id.", kind, name)};
}

}  // namespace

json fetch_projects(Backend& backend) {
  constexpr size_t kPageSize = 400;
  json projects = json::array();
  for (Query query{{"limit", std::to_string(kPageSize)}};;) {
    const json page = backend.get({"projects"}, query);
    projects.insert(projects.end(), page.at("projects").begin(), page.at("projects").end());
    if (page.at("projects").size() < kPageSize) return projects;
    query["cursor"] = page.at("pagination").at("cursor").get<std::string>();
  }
}

Path find_project(Backend& backend, const json& arguments) {
  const json projects = fetch_projects(backend);
  if (arguments.contains("project")) return {"projects", find_id(projects, "project", arguments.value("project", ""))};
  if (projects.size() == 1) return {"projects", projects[0].value("id", "")};
  throw ToolError{
      fmt::format("this API key has {} projects. Choose one with the argument 'project'.", projects.size())};
}

std::string find_branch(Backend& backend, const Path& project, const std::string& name) {
  return find_id(backend.get(project / "branches", {{"search", name}}).at("branches"), "branch", name);
}

BranchLogin find_login(Backend& backend, const json& arguments) {
  BranchLogin login;
  login.project = find_project(backend, arguments);
  login.branch_id = find_branch(backend, login.project, arguments.value("branch", ""));
  const json access = backend.get(login.branch() / "sql_access");
  login.may_write = access.at("access") == "read_write";
  login.database = arguments.value("database", access.value("default_database", ""));
  if (access.at("default_role").is_string()) login.role = access.value("default_role", "");
  for (const json& database : access.at("databases")) {
    for (const json& role : access.at("roles")) {
      if (database.at("name") == login.database && database.at("owner_name") == role.at("name") &&
          role.at("has_stored_password") == true)
        login.role = role.value("name", "");
    }
  }
  login.role = arguments.value("role", login.role);
  if (login.role.empty()) throw ToolError{"the branch has no role that can log in. Ask a person to create one."};
  return login;
}

json pick(const json& object, std::initializer_list<const char*> names) {
  json picked = json::object();
  for (const char* name : names) {
    if (object.contains(name)) picked[name] = object[name];
  }
  return picked;
}

json wait_while(Backend& backend, json object, const char* busy_status, const Path& path, const char* field) {
  const auto deadline = std::chrono::steady_clock::now() + kToolWait;
  while (object.at("status") == busy_status && std::chrono::steady_clock::now() < deadline) {
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    object = backend.get(path).at(field);
  }
  return object;
}

}  // namespace helium::mcp
