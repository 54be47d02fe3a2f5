// Implements `helium snapshot`.
#include "cli/projects/project_commands.h"
#include "cli/prompt.h"
#include "common/base/text/percent_encoding.h"

namespace helium::cli {
namespace {

struct SnapshotArguments {
  std::string name, new_name, branch, expiry;
  clients::PointInTime moment;
} snapshot_arguments;

std::string snapshot_path(const ProjectClient& project, const json& snapshot) {
  return project.path + "/snapshots/" + field_text(snapshot, "id");
}

Status list_snapshots(const ProjectClient& project) {
  HELIUM_ASSIGN(const json snapshots, project.snapshots());
  HELIUM_ASSIGN(const json branches, project.branches());
  std::vector<std::vector<std::string>> rows;
  for (const json& each : snapshots) {
    const std::string source = field_text(each, "source_branch_id");
    const Result<json> branch = pick_by_name(branches, "branch", source);
    rows.push_back({field_text(each, "name"), field_text(each, "id"), branch ? field_text(*branch, "name") : source,
                    field_time(each, "created_at"), field_time(each, "expires_at")});
  }
  return print_rows(snapshots, {"NAME", "ID", "BRANCH", "CREATED", "EXPIRES"}, rows);
}

Status create_snapshot(const ProjectClient& project) {
  const SnapshotArguments& arguments = snapshot_arguments;
  HELIUM_ASSIGN(const json branch, project.find_branch(arguments.branch));
  std::string path = project.path_of(branch) + "/snapshot?name=" + percent_encode(arguments.name);
  if (!arguments.moment.lsn.empty()) path += "&lsn=" + percent_encode(arguments.moment.lsn);
  for (const auto& [field, text] : {std::pair{"timestamp", arguments.moment.time}, {"expires_at", arguments.expiry}}) {
    if (text.empty()) continue;
    HELIUM_ASSIGN(const std::string time, api_time(text));
    path += fmt::format("&{}={}", field, percent_encode(time));
  }
  HELIUM_ASSIGN(const json response, project.api.change("POST", path));
  return print_result(response.at("snapshot"),
                      fmt::format("Created snapshot '{}' of branch '{}'.", arguments.name, field_text(branch, "name")));
}

Status restore_snapshot(const ProjectClient& project, const json& snapshot) {
  HELIUM_ASSIGN(const json response, project.api.change("POST", snapshot_path(project, snapshot) + "/restore",
                                                        {{"name", snapshot_arguments.new_name}}));
  return print_creation(response, "branch");
}

Status patch_snapshot(const ProjectClient& project, const json& snapshot, const json& fields) {
  HELIUM_ASSIGN(const json response,
                project.api.change("PATCH", snapshot_path(project, snapshot), {{"snapshot", fields}}));
  const json& changed = response.at("snapshot");
  const std::string expiry = field_time(changed, "expires_at");
  return print_result(changed, fmt::format("The snapshot is named '{}', and {}.", field_text(changed, "name"),
                                           expiry.empty() ? "does not expire" : "expires at " + expiry));
}

Status rename_snapshot(const ProjectClient& project, const json& snapshot) {
  return patch_snapshot(project, snapshot, {{"name", snapshot_arguments.new_name}});
}

Status set_snapshot_expiry(const ProjectClient& project, const json& snapshot) {
  if (snapshot_arguments.expiry == "never") return patch_snapshot(project, snapshot, {{"expires_at", nullptr}});
  HELIUM_ASSIGN(const std::string time, api_time(snapshot_arguments.expiry));
  return patch_snapshot(project, snapshot, {{"expires_at", time}});
}

Status delete_snapshot(const ProjectClient& project, const json& snapshot) {
  HELIUM_TRY(confirm_permanent_deletion(project.describe("snapshot", snapshot)));
  HELIUM_TRY(project.api.change("DELETE", snapshot_path(project, snapshot)));
  return print_result(snapshot, fmt::format("Deleted snapshot '{}'.", field_text(snapshot, "name")));
}

}  // namespace

void add_snapshot_commands(CommandLine& line) {
  SnapshotArguments& arguments = snapshot_arguments;
  const Command group =
      line.group("snapshot", "Manage snapshots, which keep a state of a branch beyond the retention period.");
  add_command(group, "list", "List the snapshots of a project.", list_snapshots);
  add_command(group, "create", "Take a snapshot of a branch.", create_snapshot)
      .nonempty("name", arguments.name, "Name of the new snapshot.", kRequired)
      .nonempty("--branch", arguments.branch, "Name or ID of the branch. Default: the default branch.")
      .point_in_time(arguments.moment)
      .nonempty("--expires", arguments.expiry,
                "Time at which the snapshot is deleted, for example 'in 30 days'. Default: never.");

  const auto add = [&](const char* name, const char* description, Status (*action)(const ProjectClient&, const json&)) {
    const Command command = add_command(group, name, description, [action](const ProjectClient& project) -> Status {
      HELIUM_ASSIGN(const json snapshots, project.snapshots());
      HELIUM_ASSIGN(const json snapshot, pick_by_name(snapshots, "snapshot", snapshot_arguments.name));
      return action(project, snapshot);
    });
    return command.nonempty("snapshot", arguments.name, "Name or ID of the snapshot.", kRequired);
  };
  add("restore", "Create a branch from a snapshot, and print its connection string.", restore_snapshot)
      .nonempty("new_branch", arguments.new_name, "Name of the new branch.", kRequired);
  add("rename", "Rename a snapshot.", rename_snapshot)
      .nonempty("new_name", arguments.new_name, "New name of the snapshot.", kRequired);
  add("expire", "Set the time at which a snapshot is deleted.", set_snapshot_expiry)
      .option("time", arguments.expiry, "A time such as 'in 2 days', or 'never'.", kRequired);
  add("delete", "Permanently delete a snapshot.", delete_snapshot).deletion_flag();
}

}  // namespace helium::cli
