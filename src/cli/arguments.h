// Helpers for declaring commands and their options. To add a command, write a function add_…_commands() in its own file
// and call it from command_line.cc.
#pragma once

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <functional>

#include "cli/commands/commands.h"

namespace helium::cli {

// The function that a leaf command stores for main() to run after all arguments have been checked.
using Action = std::function<Status()>;

struct CommandLine {
  CLI::App app{"Helium: serverless, branchable PostgreSQL on one machine.\n"
               "State lives in .helium in the current directory, or in $HELIUM_REPO_DIR.",
               "helium"};
  Action action;
};

inline CLI::App* add_command(CLI::App& parent, const std::string& name, const std::string& description) {
  CLI::App* command = parent.add_subcommand(name, description);
  command->set_help_flag("-h,--help", "print this help");
  return command;
}

inline CLI::App* add_action(CommandLine& line, CLI::App& parent, const std::string& name, const std::string& description,
                            Action action) {
  return add_command(parent, name, description)->callback([&line, action] { line.action = action; });
}

inline CLI::App* add_group(CLI::App& parent, const std::string& name, const std::string& description) {
  CLI::App* group = add_command(parent, name, description);
  group->require_subcommand(1);
  return group;
}

Status on_the_cluster(auto command, const auto& options) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  return command(cluster, options);
}

inline void add_mode(CLI::App* command, StopMode& mode) {
  command
      ->add_option_function<std::string>(
          "-m,--mode",
          [&mode](const std::string& text) {
            if (text != "fast" && text != "immediate") {
              throw CLI::ValidationError(fmt::format("-m {}: choose 'fast' or 'immediate'", text));
            }
            mode = text == "fast" ? StopMode::kFast : StopMode::kImmediate;
          },
          "fast: end cleanly; immediate: end at once, nothing acknowledged is lost")
      ->type_name("fast|immediate")
      ->default_str("fast");
}

inline void add_port(CLI::App* command, const std::string& name, uint16_t& port, const std::string& description) {
  command->add_option(name, port, description)->check(CLI::Range(1, 65535).description("PORT"))->capture_default_str();
}

inline void add_new_cluster(CLI::App* command, NewCluster& cluster) {
  command->add_option("--pg-version", cluster.pg_version, "major version of PostgreSQL, 14 to 18")->capture_default_str();
  CLI::Option* on = command->add_flag_callback("--data-checksums", [&cluster] { cluster.data_checksums = true; },
                                               "pages have checksums; that is so from 18 on if nothing is said");
  command->add_flag_callback("--no-data-checksums", [&cluster] { cluster.data_checksums = false; }, "they have none")
      ->excludes(on);
}

// Rejects an empty value, so that an unset shell variable cannot select "now" or the default tenant.
inline CLI::Option* not_empty(CLI::Option* option) {
  return option->check([](const std::string& text) { return std::string(text.empty() ? "it is empty" : ""); });
}

inline void add_tenant_id(CLI::App* command, std::string& tenant_id, const std::string& option = "--tenant-id") {
  not_empty(command->add_option(option, tenant_id, "the tenant; the default one if not given"));
}

inline void add_moment(CLI::App* command, const std::string& lsn_option, Moment& moment) {
  CLI::Option* lsn = command->add_option(lsn_option, moment.lsn,
                                         "position in the WAL (0/16F9A00), rounded down to the end of a transaction; "
                                         "without it or --at: everything acknowledged so far");
  not_empty(command->add_option("--at", moment.time, "a time, with its zone: '2026-11-22 06:00:00+00'"))->excludes(not_empty(lsn));
}

inline void add_budgets(CLI::App* command, PageserverConfig& pageserver, const std::string& usual_disk, const std::string& usual_memory) {
  command->add_option("--disk-budget", pageserver.disk_budget,
                      "how much of the layers stays on a pageserver's disk, like 100GB; without it, " + usual_disk);
  command->add_option("--memory-budget", pageserver.memory_budget,
                      "a pageserver's memory for WAL that is not in layers yet; without it, " + usual_memory);
  command->add_option("--job-budget", pageserver.job_budget,
                      "what a pageserver's compaction writes a second, before compression, like 256MB; 0: no limit");
}

void add_tenant_commands(CommandLine& line);
void add_timeline_commands(CommandLine& line);
void add_transfer_commands(CommandLine& line);
void add_history_commands(CommandLine& line);
void add_lifecycle_commands(CommandLine& line);
void add_layer_commands(CommandLine& line);
void add_connect_commands(CommandLine& line);
void add_logs_command(CommandLine& line);
void add_doctor_command(CommandLine& line);
void add_service_commands(CommandLine& line);
void add_completion_command(CommandLine& line);
void add_auth_commands(CommandLine& line);
void add_verify_command(CommandLine& line);
void add_endpoint_commands(CommandLine& line);
void add_cluster_commands(CommandLine& line);
void add_safekeeper_commands(CommandLine& line);
void add_pageserver_commands(CommandLine& line);
void add_broker_commands(CommandLine& line);
void add_front_options(CLI::App* init, ClusterConfig& config);
void add_front_commands(CommandLine& line);

}  // namespace helium::cli
