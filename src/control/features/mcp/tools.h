// Describes the tools, and checks their arguments (docs/reference/mcp.md). Does no I/O.
#pragma once

#include "control/features/mcp/backend.h"

namespace helium::mcp {

struct Parameter {
  enum class Type { kText, kFlag, kInteger, kTexts, kValues };  // kValues is an array of any JSON values.
  std::string name;
  Type type = Type::kText;
  std::string description;
  bool is_required = false;
  int64_t maximum = 0;  // For an integer. Its minimum is 1.
};

struct Tool {
  // Clients use the effect to decide whether to ask their user first.
  enum class Effect { kReads, kAdds, kMayDestroy };
  std::string name, description;
  Effect effect = Effect::kReads;
  std::vector<Parameter> parameters;
  // Returns a JSON object. If that has the member "error", the call counts as failed. May throw ToolError.
  json (*run)(Backend&, const json& arguments) = nullptr;
};

const std::vector<Tool>& all_tools();
std::vector<Tool> branch_tools();
std::vector<Tool> sql_tools();
std::vector<Tool> review_tools();

json describe_tool(const Tool& tool);  // Returns its entry in the response to tools/list.
// Returns the arguments as an object without null members. Throws ToolError if one is unknown, missing or malformed.
json check_arguments(const Tool& tool, const json& arguments);

// Serializes JSON, replacing bytes that are not valid UTF-8.
inline std::string to_text(const json& value) { return value.dump(-1, ' ', false, json::error_handler_t::replace); }

}  // namespace helium::mcp
