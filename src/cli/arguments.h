// Command declares a command and its options:
//
//   add_command(group, "stop", "Stop an endpoint.", action)
//       .option("name", name, "Name of the endpoint.", kRequired)
//       .flag("--destroy", destroys, "Also delete the endpoint.");
//
// To add a command, write a function add_…_commands() beside its code, and list it in offline/command_line.cc. Only
// the main thread may use these types.

#pragma once

#include <CLI/CLI.hpp>
#include <functional>
#include "cli/relative_time.h"
#include "control/admin/commands.h"

namespace helium::cli {

// The work of a command. Parsing only selects it, and it runs after all arguments have been checked.
using Action = std::function<Status()>;
inline Action selected_action;
inline node::StopMode selected_stop_mode = node::StopMode::kFast;

// The properties of an option, which can be combined with |. A kRepeated option takes one value each time.
enum OptionTrait { kRequired = 1, kNotEmpty = 2, kShowsDefault = 4, kIsPort = 8, kRepeated = 16, kHidden = 32 };

// Refers to a command of the CommandLine, so copies are the same command. The variables of its options must be static.
class Command {
 public:
  using Text = const std::string&;

  explicit Command(CLI::App* app) : app_(app) {}
  CLI::App* get() const { return app_; }
  // Returns an existing subcommand, so that the caller can add commands to it.
  Command operator[](Text name) const { return Command(app_->get_subcommand(name)); }

  // Adds a subcommand that requires one of its own subcommands.
  Command group(Text name, Text description) const;
  // Adds a subcommand. The type of `action` selects an overload of prepare_action(), which adds the options of that
  // kind of command, and opens what the action needs.
  friend Command add_command(const Command& parent, Text name, Text description, const auto& action) {
    const Command command = parent.subcommand(name, description);
    command.details_->action = prepare_action(command, action);
    return command;
  }

  // Adds an option, or a positional argument if the name has no dash.
  Command option(Text name, auto& variable, Text description, int traits = 0) const {
    return with(app_->add_option(name, variable, description), traits);
  }
  Command nonempty(Text name, auto& variable, Text description, int traits = 0) const {
    return option(name, variable, description, traits | kNotEmpty);
  }
  Command flag(Text name, bool& variable, Text description, int traits = 0) const;
  // Adds --NAME and --no-NAME, which exclude each other.
  Command flag_pair(Text name, std::optional<bool>& variable, Text if_true, Text if_false) const;

  // These apply to the option that was added last.
  CLI::Option* last_option() const { return app_->get_options().back(); }
  Command excludes(Text name) const { return with(last_option()->excludes(name)); }
  Command needs(Text name) const { return with(last_option()->needs(name)); }
  Command check(const CLI::Validator& validator) const { return with(last_option()->check(validator)); }
  Command value_name(Text name) const { return with(last_option()->type_name(name)); }

  Command json_flag(bool& as_json) const { return flag("--json", as_json, "Print the output as JSON."); }
  // Adds --json to a command whose only output is one value. It then prints {"KEY": "VALUE"}.
  Command json_value(Text key) const;
  // Adds --yes to a command that calls confirm_permanent_deletion().
  Command deletion_flag() const;
  // Adds --mode, which sets selected_stop_mode.
  Command stop_mode() const;
  // Adds --project, which is how every command selects its project. Without it, `variable` is $HELIUM_PROJECT, or else
  // empty. `positional` is the name of an argument that means the same.
  Command project(std::string& variable, Text positional = "") const;
  std::string* project_variable() const { return details_->project; }  // It is null without --project.
  // Adds --at, and an option for an LSN.
  Command point_in_time(clients::PointInTime& moment, Text lsn_option = "--lsn") const;

  // Calls `function` if this command is selected. It may throw a CLI::ParseError.
  void after_parsing(std::function<void()> function) const { details_->after_parsing = std::move(function); }

 private:
  struct Details {
    Action action;
    std::function<void()> after_parsing;
    std::string* project = nullptr;
  };

  Command subcommand(Text name, Text description) const;
  Command with(CLI::Option* option, int traits = 0) const;

  CLI::App* app_;
  std::shared_ptr<Details> details_ = std::make_shared<Details>();
};

inline Action prepare_action(const Command&, Action action) { return action; }

// The command `helium` itself.
struct CommandLine : Command {
  CommandLine() : Command(&app) {}
  CLI::App app{"Helium is serverless PostgreSQL with branching.\nThe cluster's data is in "
               "$HELIUM_REPO_DIR, or by default in .helium in the current directory.\nIf Helium was installed "
               "from the Debian package, root otherwise uses /var/lib/helium/cluster.",
               "helium"};
};

inline CLI::App* add_group(CLI::App& parent, const std::string& name, const std::string& description) {
  return Command(&parent).group(name, description).get();
}
// Runs `action`, and returns what it would have printed to the standard output, without the last newline.
Result<std::string> capture_result(const Action& action);

// Rejects an empty value, so that an unset shell variable cannot select "now" or the default tenant.
CLI::Option* not_empty(CLI::Option* option);

// Returns the deepest command that was parsed.
const CLI::App& parsed_command(const CLI::App& app);
// Returns a text such as "helium endpoint create".
std::string command_path(const CLI::App& command);

void add_tenant_commands(CommandLine& line);
void add_timeline_commands(CommandLine& line);
void add_verify_command(CommandLine& line);
void add_endpoint_commands(CommandLine& line);
void add_people_commands(CommandLine& line);
void add_key_commands(CommandLine& line);

}  // namespace helium::cli
