// Backend is what the tools need from the control plane. Everything that it does has the rights of the caller's API
// key. Its functions block, and throw ToolError.
#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "control/features/mcp/sql_session.h"
#include "control/features/mcp/statement_log.h"

namespace helium::mcp {

using nlohmann::json;

// Ends a tool. The agent reads the message, so it should say what to do.
struct ToolError {
  std::string message;
};

using Path = std::vector<std::string>;  // The segments of a route after /api/v2. They need no escaping.
using Query = std::map<std::string, std::string>;

inline Path operator/(Path path, std::string segment) {
  path.push_back(std::move(segment));
  return path;
}

class Backend {
 public:
  virtual ~Backend() = default;
  // Sends a request to the API. Returns the body of a successful response, which is null if it is empty.
  virtual json request(const std::string& method, const Path& path, const Query& query, const json& body) = 0;
  // Redeems a ticket of the route sql_tickets. Wakes its compute, and logs in as its role, which is not a superuser.
  virtual SqlSession open_session(const std::string& ticket) = 0;
  // These three check no permission. The caller must first have found the branch through request().
  virtual BranchTimeline find_timeline(const std::string& branch_id) = 0;
  // An empty `target_id` stands for the branch's parent.
  virtual UnmergedRange find_unmerged(const std::string& branch_id, const std::string& target_id,
                                      const std::string& database) = 0;
  virtual StatementLog& statement_log() = 0;

  json get(const Path& path, const Query& query = {}) { return request("GET", path, query, nullptr); }
  json post(const Path& path, const json& body) { return request("POST", path, {}, body); }
};

}  // namespace helium::mcp
