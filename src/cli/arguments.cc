#include "cli/arguments.h"

#include "cli/prompt.h"
#include "common/base/output.h"
#include "common/state/table.h"

namespace helium::cli {

Command Command::subcommand(Text name, Text description) const {
  const Command command(app_->add_subcommand(name, description));
  command.app_->set_help_flag("-h,--help", "Print this help and exit.");
  command.app_->callback([details = command.details_] {
    if (details->after_parsing) details->after_parsing();
    if (details->action) selected_action = details->action;
  });
  return command;
}

Command Command::group(Text name, Text description) const {
  return Command(subcommand(name, description).app_->require_subcommand(1));
}

Command Command::with(CLI::Option* option, int traits) const {
  if (traits & kRequired) option->required();
  if (traits & kNotEmpty) not_empty(option);
  if (traits & kShowsDefault) option->capture_default_str();
  if (traits & kIsPort) option->check(CLI::Range(1, 65535).description("PORT"));
  if (traits & kRepeated) option->allow_extra_args(false);
  if (traits & kHidden) option->group("");
  return *this;
}

Command Command::flag(Text name, bool& variable, Text description, int traits) const {
  return with(app_->add_flag(name, variable, description), traits);
}

Command Command::flag_pair(Text name, std::optional<bool>& variable, Text if_true, Text if_false) const {
  app_->add_flag_callback("--" + name, [&variable] { variable = true; }, if_true);
  app_->add_flag_callback("--no-" + name, [&variable] { variable = false; }, if_false);
  return excludes("--" + name);
}

Command Command::json_value(Text key) const {
  static bool as_json = false;
  details_->action = [key, action = details_->action]() -> Status {
    if (!as_json) return action();
    HELIUM_ASSIGN(const std::string value, capture_result(action));
    return state::print_json({{key, value}});
  };
  return json_flag(as_json);
}

Command Command::deletion_flag() const {
  return flag("-y,--yes", confirmation().of_anything, "Do not ask before a permanent deletion.");
}

Command Command::stop_mode() const {
  const auto parse = [](Text text) {
    if (text != "fast" && text != "immediate")
      throw CLI::ValidationError(fmt::format("invalid value '{}' for -m: it must be 'fast' or 'immediate'", text));
    selected_stop_mode = text == "fast" ? node::StopMode::kFast : node::StopMode::kImmediate;
  };
  const char* const description =
      "How to stop. 'fast' shuts down cleanly. 'immediate' stops at once, without losing committed transactions.";
  app_->add_option_function<std::string>("-m,--mode", parse, description)->default_str("fast");
  return value_name("fast|immediate");
}

Command Command::project(std::string& variable, Text positional) const {
  details_->project = &variable;
  if (const char* name = std::getenv("HELIUM_PROJECT")) variable = name;
  return nonempty("--project,--tenant-id" + (positional.empty() ? "" : "," + positional), variable,
                  "Name or ID of the project. Default: $HELIUM_PROJECT, or else the default project.");
}

Command Command::point_in_time(clients::PointInTime& moment, Text lsn_option) const {
  nonempty(lsn_option, moment.lsn,
           "WAL position (LSN) to use, for example 0/16F9A00. It is rounded down to the end of a transaction. "
           "Default, unless --at is given: the latest commit.");
  nonempty("--at", moment.time, "Point in time to use, for example '10 minutes ago' or '2026-11-22 06:00:00+00'.");
  last_option()->transform([](Text text) {
    const std::optional<Timestamp> time = parse_relative_time(text, current_time());
    return time ? format_timestamp(*time) : text;
  });
  return excludes(lsn_option);
}

Result<std::string> capture_result(const Action& action) {
  std::string result;
  const OutputScope capture([&](std::FILE* stream, std::string_view text) {
    stream == stdout ? void(result += text) : print_with(nullptr, stream, text);
  });
  HELIUM_TRY(action());
  if (result.ends_with('\n')) result.pop_back();
  return result;
}

CLI::Option* not_empty(CLI::Option* option) {
  return option->check(
      [](const std::string& text) { return std::string(text.empty() ? "the value must not be empty" : ""); });
}

const CLI::App& parsed_command(const CLI::App& app) {
  return app.get_subcommands().empty() ? app : parsed_command(*app.get_subcommands().front());
}

std::string command_path(const CLI::App& command) {
  return (command.get_parent() == nullptr ? "" : command_path(*command.get_parent()) + " ") + command.get_name();
}

}  // namespace helium::cli
