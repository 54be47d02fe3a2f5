// Finds what the common arguments of the tools name, through the API. The functions throw ToolError.
#pragma once

#include "control/features/mcp/tools.h"

namespace helium::mcp {

// How long a tool waits for long work before it reports the work as unfinished. Clients commonly give up after a
// minute.
inline constexpr std::chrono::seconds kToolWait{40};

inline const Parameter kProjectParameter{"project", Parameter::Type::kText,
                                         "The project's name or id. Omit it if the API key has only one project."};
inline const Parameter kBranchParameter{"branch", Parameter::Type::kText, "The branch's name or id.", true};
inline const Parameter kDatabaseParameter{"database", Parameter::Type::kText, "Default: the oldest database."};
inline const Parameter kRoleParameter{"role", Parameter::Type::kText,
                                      "The PostgreSQL role. Default: the database's owner."};

// Returns these four parameters, followed by `others`.
inline std::vector<Parameter> with_login(std::vector<Parameter> others) {
  others.insert(others.begin(), {kProjectParameter, kBranchParameter, kDatabaseParameter, kRoleParameter});
  return others;
}

json fetch_projects(Backend& backend);
// Returns the API path of the project that the argument "project" names.
Path find_project(Backend& backend, const json& arguments);
// Returns the id of the branch with this name or id.
std::string find_branch(Backend& backend, const Path& project, const std::string& name);

struct BranchLogin {
  Path project;
  std::string branch_id, database, role;
  bool may_write = false;
  Path branch() const { return project / "branches" / branch_id; }
};
// Resolves the arguments "project", "branch", "database" and "role".
BranchLogin find_login(Backend& backend, const json& arguments);

// Returns those of the named members that `object` has.
json pick(const json& object, std::initializer_list<const char*> names);
// Polls `path` while the "status" of `object` is `busy_status`, for kToolWait at most. `field` is the member of the
// response that holds the object. Returns the object's last version.
json wait_while(Backend& backend, json object, const char* busy_status, const Path& path, const char* field);

}  // namespace helium::mcp
