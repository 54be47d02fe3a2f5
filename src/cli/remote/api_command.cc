#include "cli/remote/api_command.h"

#include "common/base/output.h"
#include "common/state/table.h"

namespace helium::cli {

ApiOptions& api_options() {
  static ApiOptions options;
  return options;
}

void add_context_option(const Command& command) {
  command.nonempty("--context", api_options().context, "Server to use. Default: the current context.");
}

Result<ApiClient> connect_to_selected_context() {
  HELIUM_ASSIGN(const std::string context, selected_context(api_options().context));
  return ApiClient::for_context(context);
}

Action prepare_action(const Command& command, std::function<Status(const ApiClient&)> action) {
  add_context_option(command);
  command.json_flag(api_options().as_json);
  return [action]() -> Status {
    HELIUM_ASSIGN(const ApiClient api, connect_to_selected_context());
    try {
      return action(api);
    } catch (const json::exception& error) {
      return fail(ErrorCode::kCorrupt, fmt::format("the server's response has an unexpected form: {}", error.what()));
    }
  };
}

Status check_command_supports_context(const CLI::App& app) {
  const CLI::App& command = parsed_command(app);
  const std::string path = command_path(command);
  if (command.get_option_no_throw("--context") || path.starts_with("helium context") || path == "helium completion")
    return {};
  HELIUM_ASSIGN(const std::string context, selected_context(api_options().context));
  if (context == kLocalContext) return {};
  return fail(
      ErrorCode::kInvalid,
      fmt::format("'{}' works only on the server itself, but the remote context '{}' is selected", path, context),
      "Run it on the server. For a cluster on this machine, run 'helium context use local', or put "
      "'--context local' before the command.");
}

std::vector<std::string> expand_remote_shortcut(std::vector<std::string> arguments) {
  std::string option;
  auto word = arguments.begin();
  if (arguments.size() >= 2 && *word == "--context") {
    option = word[1];
    word += 2;
  } else if (!arguments.empty() && word->starts_with("--context=")) {
    option = word++->substr(std::string_view("--context=").size());
  }
  if (word == arguments.end() || (*word != "psql" && *word != "connection-string") ||
      selected_context(option).value_or(kLocalContext) == kLocalContext)
    return arguments;
  arguments.insert(word, "branch");
  return arguments;
}

Status print_result(const json& value, const std::string& text) {
  print_line("{}", api_options().as_json ? value.dump(2) : text);
  return {};
}

Status print_rows(const json& value, const std::vector<std::string>& header,
                  const std::vector<std::vector<std::string>>& rows) {
  std::string table = state::format_table(header, rows);
  table.pop_back();
  return print_result(value, table);
}

Status print_fields(const json& value, const std::vector<std::pair<std::string, std::string>>& fields) {
  size_t width = 0;
  for (const auto& [name, content] : fields) width = std::max(width, name.size() + 2);
  std::string text;
  for (const auto& [name, content] : fields) {
    if (!content.empty()) text += fmt::format("{}{:{}}{}", text.empty() ? "" : "\n", name + ":", width, content);
  }
  return print_result(value, text);
}

Result<std::string> api_time(const std::string& text) {
  HELIUM_ASSIGN(const Timestamp time, parse_time(text, current_time()));
  return format_rfc3339(time);
}

std::string field_time(const json& object, const std::string& field) {
  const Result<Timestamp> time = parse_timestamp(field_text(object, field));
  return time ? format_timestamp(*time).substr(0, 19) + "+00" : "";
}

}  // namespace helium::cli
