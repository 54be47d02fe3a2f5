// Helpers for declaring commands and their options. To add a command, write a function add_…_commands() in its own file
// and call it from command_line.cc.
#pragma once

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <cstdlib>
#include <functional>

#include "control/admin/commands.h"
#include "cli/relative_time.h"
#include "node/daemons/daemons.h"

namespace helium::cli {

// The work of the selected command. Parsing only stores it in CommandLine::action, and it runs after all arguments have
// been checked.
using Action = std::function<Status()>;

struct CommandLine {
  CLI::App app{"Helium is serverless PostgreSQL with branching.\nThe cluster's data is in "
               "$HELIUM_REPO_DIR, or by default in .helium in the current directory.\nIf Helium was installed "
               "from the Debian package, root otherwise uses /var/lib/helium/cluster.",
               "helium"};
  Action action;
};

inline CLI::App* add_command(CLI::App& parent, const std::string& name, const std::string& description) {
  CLI::App* command = parent.add_subcommand(name, description);
  command->set_help_flag("-h,--help", "Print this help and exit.");
  return command;
}

// Adds a command that selects `action` to be run after parsing.
inline CLI::App* add_action(CommandLine& line, CLI::App& parent, const std::string& name,
                            const std::string& description, Action action) {
  return add_command(parent, name, description)->callback([&line, action] { line.action = action; });
}

// Adds a command that requires one of its subcommands.
inline CLI::App* add_group(CLI::App& parent, const std::string& name, const std::string& description) {
  CLI::App* group = add_command(parent, name, description);
  group->require_subcommand(1);
  return group;
}

inline CLI::App& admin_group(CommandLine& line) { return *line.app.get_subcommand("admin"); }

inline void add_stop_mode_option(CLI::App* command, node::StopMode& mode) {
  command
      ->add_option_function<std::string>(
          "-m,--mode",
          [&mode](const std::string& text) {
            if (text != "fast" && text != "immediate") {
              throw CLI::ValidationError(
                  fmt::format("invalid value '{}' for -m: it must be 'fast' or 'immediate'", text));
            }
            mode = text == "fast" ? node::StopMode::kFast : node::StopMode::kImmediate;
          },
          "How to stop. 'fast' shuts down cleanly. 'immediate' stops at once, without losing committed transactions.")
      ->type_name("fast|immediate")
      ->default_str("fast");
}

inline void add_port_option(CLI::App* command, const std::string& name, uint16_t& port,
                            const std::string& description) {
  command->add_option(name, port, description)->check(CLI::Range(1, 65535).description("PORT"))->capture_default_str();
}

inline void add_initdb_options(CLI::App* command, state::InitdbOptions& cluster) {
  cluster.pg_version = 0;  // The command replaces this with the default.
  command->add_option("--pg-version", cluster.pg_version,
                      "Major version of PostgreSQL. Default: the newest installed version.");
  CLI::Option* on = command->add_flag_callback(
      "--data-checksums", [&cluster] { cluster.data_checksums = true; },
      "Enable data page checksums. They are enabled by default from "
      "PostgreSQL 18 on.");
  command
      ->add_flag_callback(
          "--no-data-checksums", [&cluster] { cluster.data_checksums = false; },
          "Disable data page checksums. They are disabled by default up to "
          "PostgreSQL 17.")
      ->excludes(on);
}

// Rejects an empty value, so that an unset shell variable cannot select "now" or the default tenant.
inline CLI::Option* not_empty(CLI::Option* option) {
  return option->check(
      [](const std::string& text) { return std::string(text.empty() ? "the value must not be empty" : ""); });
}

// Returns the variable of each command's --project.
inline std::map<const CLI::App*, std::string*>& project_options() {
  static std::map<const CLI::App*, std::string*> variables;
  return variables;
}

// Adds --project, which is how every command selects its project. Without it, `project` is $HELIUM_PROJECT, or else
// empty. `positional` is the name of an argument that means the same.
inline CLI::Option* add_project_option(CLI::App* command, std::string& project, const std::string& positional = "") {
  project_options()[command] = &project;
  if (const char* variable = std::getenv("HELIUM_PROJECT")) project = variable;
  return not_empty(
      command->add_option("--project,--tenant-id" + (positional.empty() ? "" : "," + positional), project,
                          "Name or ID of the project. Default: $HELIUM_PROJECT, or else the default project."));
}

inline void add_point_in_time_options(CLI::App* command, const std::string& lsn_option, clients::PointInTime& moment) {
  CLI::Option* lsn = command->add_option(lsn_option, moment.lsn,
                                         "WAL position (LSN) to use, for example 0/16F9A00. It is rounded down to "
                                         "the end of a transaction. Default, unless --at is given: the latest commit.");
  not_empty(command->add_option("--at", moment.time,
                                "Point in time to use, for example '10 minutes ago' or '2026-11-22 06:00:00+00'."))
      ->transform([](const std::string& text) {
        const std::optional<Timestamp> time = parse_relative_time(text, current_time());
        return time ? format_timestamp(*time) : text;
      })
      ->excludes(not_empty(lsn));
}

void add_tenant_commands(CommandLine& line);
void add_timeline_commands(CommandLine& line);
void add_transfer_commands(CommandLine& line);
void add_history_commands(CommandLine& line);
void add_lifecycle_commands(CommandLine& line);
void add_layer_commands(CommandLine& line);
void add_connect_commands(CommandLine& line);
void add_backup_commands(CommandLine& line);
void add_node_commands(CommandLine& line);
void add_placement_command(CommandLine& line);
void add_logs_command(CommandLine& line);
void add_doctor_command(CommandLine& line);
void add_service_commands(CommandLine& line);
void add_completion_command(CommandLine& line);
void add_auth_commands(CommandLine& line);
void add_people_commands(CommandLine& line);
void add_verify_command(CommandLine& line);
void add_endpoint_commands(CommandLine& line);
void add_cluster_commands(CommandLine& line);
void add_safekeeper_commands(CommandLine& line);
void add_pageserver_commands(CommandLine& line);
void add_postgres_commands(CommandLine& line);
void add_broker_commands(CommandLine& line);
void add_front_commands(CommandLine& line);

}  // namespace helium::cli
