#include "control/features/mcp/tools.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::mcp {
namespace {

json parameter_schema(const Parameter& parameter) {
  switch (parameter.type) {
    case Parameter::Type::kText: return {{"type", "string"}};
    case Parameter::Type::kFlag: return {{"type", "boolean"}};
    case Parameter::Type::kInteger: return {{"type", "integer"}, {"minimum", 1}, {"maximum", parameter.maximum}};
    case Parameter::Type::kTexts: return {{"type", "array"}, {"items", {{"type", "string"}}}};
    case Parameter::Type::kValues: break;
  }
  return {{"type", "array"}, {"items", json::object()}};
}

// PostgreSQL's protocol ends a string at a zero byte.
bool is_text(const json& value) { return value.is_string() && !value.get_ref<const std::string&>().contains('\0'); }

bool fits(const Parameter& parameter, const json& value) {
  switch (parameter.type) {
    case Parameter::Type::kText: return is_text(value);
    case Parameter::Type::kFlag: return value.is_boolean();
    case Parameter::Type::kInteger: return value.is_number_integer() && value >= 1 && value <= parameter.maximum;
    case Parameter::Type::kTexts: return value.is_array() && std::all_of(value.begin(), value.end(), is_text);
    case Parameter::Type::kValues: break;
  }
  return value.is_array();
}

}  // namespace

const std::vector<Tool>& all_tools() {
  static const std::vector<Tool> kTools = [] {
    std::vector<Tool> tools;
    for (const auto part : {branch_tools, sql_tools, review_tools})
      std::ranges::copy(part(), std::back_inserter(tools));
    return tools;
  }();
  return kTools;
}

json describe_tool(const Tool& tool) {
  json schema{
      {"type", "object"}, {"properties", json::object()}, {"required", json::array()}, {"additionalProperties", false}};
  for (const Parameter& each : tool.parameters) {
    (schema["properties"][each.name] = parameter_schema(each))["description"] = each.description;
    if (each.is_required) schema["required"].push_back(each.name);
  }
  return {{"name", tool.name},
          {"description", tool.description},
          {"inputSchema", schema},
          {"annotations",
           {{"readOnlyHint", tool.effect == Tool::Effect::kReads},
            {"destructiveHint", tool.effect == Tool::Effect::kMayDestroy},
            {"openWorldHint", false}}}};
}

json check_arguments(const Tool& tool, const json& arguments) {
  if (!arguments.is_null() && !arguments.is_object()) throw ToolError{"the arguments must be an object"};
  json checked = json::object();
  for (const auto& [name, value] : arguments.items()) {
    const auto parameter = std::ranges::find(tool.parameters, name, &Parameter::name);
    if (parameter == tool.parameters.end()) throw ToolError{fmt::format("{} has no argument '{}'", tool.name, name)};
    if (value.is_null()) continue;
    if (!fits(*parameter, value))
      throw ToolError{fmt::format("argument '{}' must match {}", name, to_text(parameter_schema(*parameter)))};
    checked[name] = value;
  }
  for (const Parameter& each : tool.parameters) {
    if (each.is_required && !checked.contains(each.name))
      throw ToolError{fmt::format("argument '{}' is required", each.name)};
  }
  return checked;
}

}  // namespace helium::mcp
