// Declares `helium project`, `branch`, `snapshot`, `masking`, `role`, `database` and `webhook`, and the helpers that
// these commands share.
#pragma once

#include "cli/projects/lookup.h"
#include "cli/remote/api_command.h"

namespace helium::cli {

void add_project_commands(CommandLine& line);
void add_project_member_commands(const Command& group);
void add_branch_commands(CommandLine& line);
void add_branch_connect_commands(const Command& group);
void add_branch_run_command(const Command& group);
void add_snapshot_commands(CommandLine& line);
void add_masking_commands(CommandLine& line);
void add_role_commands(CommandLine& line);
void add_database_commands(CommandLine& line);
void add_webhook_commands(CommandLine& line);
void add_source_commands(CommandLine& line);

// If `arguments` are those of `helium branch psql`, removes the first option that helium does not know and everything
// after it, and saves them for psql. Call it before parsing.
void split_off_psql_arguments(const CLI::App& app, std::vector<std::string>& arguments);
// Does the same for `helium branch run`, with "--" and everything after it.
void split_off_command_to_run(std::vector<std::string>& arguments);

// Adds the options --context, --json and --project.
Action prepare_action(const Command& command, std::function<Status(const ProjectClient&)> action);
inline CLI::App* add_project_command(CommandLine&, CLI::App& parent, const std::string& name,
                                     const std::string& description,
                                     std::function<Status(const ProjectClient&)> action) {
  return add_command(Command(&parent), name, description, action).get();
}

// The help text of --max-inherited-role.
inline constexpr const char* kInheritedRoleHelp =
    "Highest role that the organization's viewers and members inherit in the project: member, viewer or none. With none, "
    "only admins and people with a project role see it.";

// Selects a connection string. Empty names stand for the default branch, its only database, and the owner of that.
struct ConnectionArguments {
  std::string branch, database, role;
  clients::PointInTime moment;
  bool is_pooled = false, is_read_only = false, is_jdbc = false;
};
Result<std::string> fetch_connection_uri(const ProjectClient& project, ConnectionArguments arguments);

// Sets PREFIX_lsn or PREFIX_timestamp in a request.
Status add_moment(json& request, const std::string& prefix, const clients::PointInTime& moment);

// The options --locale and --locale-provider of a new project or database.
struct LocaleOptions {
  std::string name, provider;

  // `default_locale` completes the help text "Default: ...". The object must outlive the command.
  void add_to(const Command& command, const std::string& default_locale);
  // Sets the API's fields in a `project` or `database` object, for the options that the user has given.
  void fill(json& object) const;
};

// Prints the result of creating a project or a branch. Only the connection string goes to stdout, for use in scripts.
Status print_creation(const json& response, const std::string& kind);

// Prints the names that can follow `words`, which is the command line so far. Returns false if the
// next word is not the name of a context, project, branch, role, database or setting. Ignores errors.
bool complete_api_names(const CLI::App& command, const std::vector<std::string>& words);

// When an anonymized branch refreshes, and how long its replaced generations may be used.
struct RefreshOptions {
  std::string frequency, max_age;
  std::optional<int> hour;

  // `frequency_option` names the option or argument for the frequency. The object must outlive the command.
  void add_to(const Command& command, const std::string& frequency_option, int traits = 0);
  // Returns the API's fields. The hour and the day come from the `current` schedule unless the options replace them.
  Result<json> request(const json& current = json::array()) const;
};

// The options of `helium branch create` that make a schema-only or anonymized copy.
struct CopyOptions {
  bool is_schema_only = false, is_anonymized = false;
  std::string rules_file, to_project;
  RefreshOptions refresh;
  bool is_writable = false, has_stable_pseudonyms = false;
  bool is_set() const { return is_schema_only || is_anonymized || !to_project.empty(); }
};

// Creates a copy and waits for it. `request` is the request that would create an ordinary branch in `project`.
Status create_branch_copy(const ProjectClient& project, const json& request, const CopyOptions& options);

}  // namespace helium::cli
