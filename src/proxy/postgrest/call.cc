#include "proxy/postgrest/call.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::postgrest {
namespace {

bool is_given(const Request& request, const Function::Argument& argument) {
  return !argument.name.empty() && std::binary_search(request.columns.begin(), request.columns.end(), argument.name);
}

bool takes_named_arguments(const Request& request, const Function& function) {
  size_t given_count = 0;
  for (size_t i = 0; i < function.arguments.size(); ++i) {
    if (is_given(request, function.arguments[i]))
      ++given_count;
    else if (i < function.required_count)
      return false;
  }
  return request.raw_type.empty() && given_count == request.columns.size();
}

bool takes_whole_body(const Request& request, const Function& function) {
  if (function.arguments.size() != 1 || !function.arguments[0].name.empty()) return false;
  const std::string& type = function.arguments[0].type;
  return request.has_json_body ? type == "json" || type == "jsonb" : type == request.raw_type;
}

[[noreturn]] void reject_missing_function(const Request& request) {
  const std::string name = request.schema + "." + request.name(), names = join(request.columns, ", ");
  std::string signature = names.empty() ? " without parameters" : "(" + names + ")";
  std::string searched = names.empty() ? "without parameters"
                                       : (request.columns.size() > 1 ? "with parameters " : "with parameter ") + names;
  if (request.has_json_body) searched += " or with a single unnamed json/jsonb parameter";
  if (!request.raw_type.empty()) {
    signature.clear();
    searched = "with a single unnamed " + request.raw_type + " parameter";
  }
  reject(
      404, "PGRST202", fmt::format("Could not find the function {}{} in the schema cache", name, signature),
      fmt::format("Searched for the function {} {}, but no matches were found in the schema cache.", name, searched));
}

std::string bytea_literal(std::string_view bytes) {
  std::string text = "\\x";
  for (const unsigned char byte : bytes) text.append(1, "0123456789abcdef"[byte / 16]) += "0123456789abcdef"[byte % 16];
  return text;
}

// Returns the value of an argument in the URL or a form. A variadic one collects all values with its name.
std::string text_argument(const Request& request, const std::string& name, bool is_variadic) {
  Names values;
  for (const auto& [key, value] : request.arguments) {
    if (key == name) values.push_back(value);
  }
  if (values.empty()) reject_missing_function(request);
  return is_variadic ? array_literal(values) : values.back();
}

}  // namespace

const Function& find_function(const Request& request, const Catalog& catalog) {
  for (const auto matches : {takes_named_arguments, takes_whole_body}) {
    const Function* found = nullptr;
    Names signatures;
    for (const Function& function : catalog.functions) {
      if (function.name != request.name() || !matches(request, function)) continue;
      found = &function;
      Names arguments;
      for (const Function::Argument& each : function.arguments) arguments.push_back(each.name + " => " + each.type);
      signatures.push_back(fmt::format("{}.{}({})", request.schema, function.name, join(arguments, ", ")));
    }
    if (signatures.size() > 1)
      reject(
          300, "PGRST203", "Could not choose the best candidate function between: " + join(signatures, ", "), "",
          "Try renaming the parameters or the function itself in the database so function overloading can be resolved");
    if (found != nullptr) return *found;
  }
  reject_missing_function(request);
}

Call write_call(Request& request, const Function& function, SqlBuilder& sql) {
  const std::string name = column_of(request.schema, function.name);
  std::string& body = request.message.body;
  if (!takes_named_arguments(request, function)) {
    const std::string value = sql.parameter(request.raw_type == "bytea" ? bytea_literal(body) : std::move(body));
    return {fmt::format("{}({}::{})", name, value, function.arguments[0].type), ""};
  }
  const bool reads_body = request.arguments.empty() && !request.columns.empty();
  const std::string object =
      reads_body ? fmt::format("({}::json{})", sql.parameter(std::move(body)), request.has_array_body ? " -> 0" : "")
                 : "";
  Names arguments, definitions;
  for (const Function::Argument& each : function.arguments) {
    if (!is_given(request, each)) continue;
    const bool is_variadic = function.is_variadic && &each == &function.arguments.back();
    std::string value;
    if (!reads_body) {
      value = sql.parameter(text_argument(request, each.name, is_variadic)) + "::" + each.type;
    } else if (each.is_scalar) {
      // The planner computes this value, so it can plan an inlined function as if the argument were a constant.
      value = fmt::format("({} ->> {}::text)::{}", object, sql.parameter(each.name), each.type);
    } else {
      value = column_of("request body", each.name);
      definitions.push_back(quote_name(each.name) + " " + each.type);
    }
    arguments.push_back(fmt::format("{}{} => {}", is_variadic ? "VARIADIC " : "", quote_name(each.name), value));
  }
  return {fmt::format("{}({})", name, join(arguments, ", ")),
          definitions.empty() ? ""
                              : fmt::format("json_to_record{} \"request body\" ({})", object, join(definitions, ", "))};
}

}  // namespace helium::postgrest
