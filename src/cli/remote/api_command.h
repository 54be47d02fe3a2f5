// Declares commands that are clients of the public API, and so also work with a remote context.
#pragma once

#include "cli/arguments.h"
#include "cli/remote/api_client.h"

namespace helium::cli {

// The options that these commands share. A process runs only one command, so there is one instance.
struct ApiOptions {
  std::string context, project;
  bool as_json = false;
};
ApiOptions& api_options();

void add_context_option(const Command& command);
Result<ApiClient> connect_to_selected_context();

// Adds the options --context and --json. If `action` throws because a response lacks a field, the
// command fails with an error.
Action prepare_action(const Command& command, std::function<Status(const ApiClient&)> action);

// Returns an error if the parsed command works only on the server's machine, but a remote context is selected.
Status check_command_supports_context(const CLI::App& app);
// With a remote context, `helium psql` and `helium connection-string` stand for subcommands of
// `helium branch`. Returns the arguments, without the program's name, with that word inserted.
std::vector<std::string> expand_remote_shortcut(std::vector<std::string> arguments);

// These functions print a command's result: `value` with --json, and otherwise the text or the table.
Status print_result(const json& value, const std::string& text);
Status print_rows(const json& value, const std::vector<std::string>& header,
                  const std::vector<std::vector<std::string>>& rows);
// Prints one "name: value" line for each field that has a value.
Status print_fields(const json& value, const std::vector<std::pair<std::string, std::string>>& fields);
// Converts a time such as "in 2 days" to the API's form. Errors: those of parse_time().
Result<std::string> api_time(const std::string& text);
// Returns a time field as "2026-11-22 06:00:00+00", or an empty string if it is missing.
std::string field_time(const json& object, const std::string& field);

// Adds `helium context`, and --context before the command.
void add_context_commands(CommandLine& line);

}  // namespace helium::cli
