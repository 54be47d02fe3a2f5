// Declares the commands that the leader runs (control/admin/commands.h). They also work with a remote context.

#pragma once

#include "cli/remote/api_command.h"

// Calls admin::function on the server, prints its output, and returns its Status.
#define HELIUM_CALL(api, function, ...) \
  ::helium::cli::call_command(api,      \
                              {#function, ::helium::cli::Arguments<decltype(admin::function)>::encode(__VA_ARGS__)})
// An AdminAction that only makes that call. It evaluates the arguments after the command line is parsed.
#define HELIUM_ADMIN_ACTION(function, ...)                                       \
  ::helium::cli::AdminAction {                                                   \
    [](const ApiClient& api) { return HELIUM_CALL(api, function, __VA_ARGS__); } \
  }

namespace helium::cli {

struct AdminAction {
  std::function<Status(const ApiClient&)> run;  // It is called again after the user has confirmed a deletion.
};
// Adds the option --context.
Action prepare_action(const Command& command, AdminAction action);

// Returns $HELIUM_PROJECT, or else the project of a remote context, or else an empty string.
std::string selected_project(const ApiClient& api);

template <typename Function>
struct Arguments;
template <typename... Parameters>
struct Arguments<Status(state::Cluster&, Parameters...)> {
  static nlohmann::json encode(Parameters... values) {
    nlohmann::json arguments = nlohmann::json::object();
    [[maybe_unused]] int position = 0;
    (field_codec::Writer{arguments}(std::to_string(++position).c_str(), values), ...);
    return arguments;
  }
};

// Errors: the command's, and kTimeout if the server was lost while it ran.
Status call_command(const ApiClient& api, const admin::CommandRequest& request);

}  // namespace helium::cli
