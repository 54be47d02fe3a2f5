// Implements the subcommands of `helium branch` that manage branches.
#include <thread>

#include "cli/changes/diff_text.h"
#include "cli/projects/project_commands.h"
#include "cli/prompt.h"
#include "cli/relative_time.h"
#include "common/base/output.h"
#include "common/base/quantity.h"

namespace helium::cli {
namespace {

struct BranchArguments {
  std::string name, new_name, source, expiry, backup_name;
  clients::PointInTime moment;
  int64_t reserved_ids = 0;
  CopyOptions copy;
  bool is_deleted = false, has_no_endpoint = false, is_protected = false, is_permanent = false, is_read_only = false;
  bool may_exist = false, replaces = false;
};

// The work of a command on the branch that its first argument names.
using BranchAction = Status (*)(const ProjectClient&, const json& branch, const BranchArguments&);

std::string name_for_old_state(const json& branch) {
  return field_text(branch, "name") + "_old_" + format_rfc3339(current_time()).substr(0, 23) + "Z";
}

std::string branch_flags(const json& branch) {
  std::string text = field_text(branch, "current_state");
  for (const char* flag : {"default", "protected"}) {
    if (branch.at(flag) == true) text += fmt::format(", {}", flag);
  }
  return text;
}

Status print_branch_change(const json& response, const std::string& what_happened) {
  const json& branch = response.at("branch");
  return print_result(branch, fmt::format("Branch '{}' {}.", field_text(branch, "name"), what_happened));
}

Status patch_branch(const ProjectClient& project, const json& branch, const char* field, const json& value,
                    const std::string& what_happened) {
  HELIUM_ASSIGN(const json response,
                project.api.change("PATCH", project.path_of(branch), {{"branch", {{field, value}}}}));
  return print_branch_change(response, what_happened);
}

Status list_branches(const ProjectClient& project, bool is_deleted) {
  HELIUM_ASSIGN(const json branches, project.branches(is_deleted ? Listing::kDeleted : Listing::kExisting));
  std::map<std::string, std::string> names;
  for (const json& each : branches) names[field_text(each, "id")] = field_text(each, "name");
  std::vector<std::vector<std::string>> rows;
  for (const json& each : branches) {
    std::vector<std::string>& row = rows.emplace_back();
    row = {field_text(each, "name"), field_text(each, "id")};
    if (is_deleted) {
      for (const char* field : {"deleted_at", "recoverable_until"}) row.push_back(field_time(each["recovery"], field));
    } else {
      row.insert(row.end(), {names[field_text(each, "parent_id")], branch_flags(each), field_time(each, "created_at"),
                             field_time(each, "expires_at")});
    }
  }
  if (is_deleted) return print_rows(branches, {"NAME", "ID", "DELETED", "RECOVERABLE UNTIL"}, rows);
  return print_rows(branches, {"NAME", "ID", "PARENT", "STATE", "CREATED", "EXPIRES"}, rows);
}

void print_reserved_ids(const json& outcome) {
  const auto name_of = [](const json& each) {
    return terminal_text(field_text(each, "schema") + "." + field_text(each, "name"));
  };
  for (const json& each : outcome.at("reserved"))
    print_progress("Reserved {} to {} of {}.", field_text(each, "first"), field_text(each, "last"), name_of(each));
  for (const json& each : outcome.at("skipped"))
    print_progress("warning: reserved no ids of {}: {}", name_of(each), terminal_text(field_text(each, "reason")));
}

Status create_branch(const ProjectClient& project, const BranchArguments& arguments,
                     const std::string& replaced_id = "") {
  HELIUM_ASSIGN(const json parent, project.find_parent(arguments.source));
  json branch{{"parent_id", parent.at("id")}, {"protected", arguments.is_protected}};
  if (replaced_id.empty())
    branch["name"] = arguments.name;
  else
    branch["replaces"] = replaced_id;
  HELIUM_TRY(add_moment(branch, "parent", arguments.moment));
  if (!arguments.expiry.empty()) {
    HELIUM_ASSIGN(branch["expires_at"], api_time(arguments.expiry));
  }
  if (arguments.reserved_ids != 0) branch["reserve_ids"] = arguments.reserved_ids;
  json request{{"branch", branch}};
  if (!arguments.has_no_endpoint) request["endpoints"][0]["type"] = "read_write";
  if (arguments.copy.is_set()) return create_branch_copy(project, request, arguments.copy);
  HELIUM_ASSIGN(json response, project.api.change("POST", project.path + "/branches", request));
  if (!replaced_id.empty()) {  // The response may be from before the branch got its name.
    HELIUM_ASSIGN(const json current, project.api.get(project.path_of(response.at("branch"))));
    response["branch"] = current.at("branch");
  }
  if (const std::string time = field_time(response.at("branch"), "parent_timestamp");
      parent.value("has_source", false) && !api_options().as_json)
    print_progress("The branch has the source's data as of {}.",
                   time.empty() ? "LSN " + field_text(response.at("branch"), "parent_lsn") : time);
  if (response.contains("reserved_ids")) print_reserved_ids(response["reserved_ids"]);
  return print_creation(response, "branch");
}

// Like create_branch(), but the error for an existing name suggests the options that apply.
Status create_new_branch(const ProjectClient& project, const BranchArguments& arguments) {
  Status created = create_branch(project, arguments);
  if (!created && created.error().code == ErrorCode::kExists && arguments.copy.to_project.empty() &&
      project.find_branch(arguments.name)) {
    created.error().message = fmt::format("branch '{}' already exists", arguments.name);
    created.error().hint =
        fmt::format("Choose another name, or pass --replace{}.", arguments.copy.is_set() ? "" : " or --if-not-exists");
  }
  return created;
}

// Waits for an operation that another client has begun, which may still have to add the branch's endpoint.
Status wait_for_branch_creation(const ProjectClient& project, const json& branch) {
  const auto creates_it = [&](const json& each) {
    return each.at("status") == "running" && each.at("action") == "create_branch" &&
           field_text(each, "branch_id") == field_text(branch, "id");
  };
  for (int attempt = 0;; ++attempt) {
    HELIUM_ASSIGN(const json listed, project.api.get(project.path + "/operations?limit=1000"));
    if (std::ranges::none_of(listed.at("operations"), creates_it)) return {};
    if (attempt == 2) print_progress("Waiting for another request that creates the branch ...");
    std::this_thread::sleep_for(Timeout(500));
  }
}

Status create_branch_if_missing(const ProjectClient& project, const BranchArguments& arguments) {
  Result<json> existing = project.find_branch(arguments.name);
  if (!existing) {
    const Status created = create_branch(project, arguments);
    if (created || created.error().code != ErrorCode::kExists) return created;
    existing = project.find_branch(arguments.name);  // Another client was faster.
    if (!existing) return created;
  }
  // A script that takes the name from Git must not get the connection string of production.
  HELIUM_ASSIGN(const json parent, project.find_parent(arguments.source));
  if (field_text(*existing, "parent_id") != field_text(parent, "id") || existing->at("default") == true ||
      existing->at("protected") != arguments.is_protected)
    return fail(ErrorCode::kExists,
                fmt::format("branch '{}' exists, but is not {} child of '{}'", arguments.name,
                            arguments.is_protected ? "a protected" : "an ordinary", field_text(parent, "name")),
                "Choose another name, or use 'helium branch connection-string'.");
  HELIUM_TRY(wait_for_branch_creation(project, *existing));
  HELIUM_ASSIGN(json response, project.api.get(project.path_of(*existing)));
  if (response.at("branch").value("belongs_to_another_key", false))
    return fail(
        ErrorCode::kExists,
        fmt::format("branch '{}' exists, but belongs to a restricted API key, whose holder can read and change it",
                    arguments.name),
        "Choose another name, or pass --replace instead of --if-not-exists.");
  print_progress("Branch '{}' already exists ({}).", arguments.name, field_text(*existing, "id"));
  HELIUM_ASSIGN(const json databases, project.list_in(*existing, "databases"));
  if (arguments.has_no_endpoint || databases.empty())
    return api_options().as_json ? print_result(response, "") : Status();
  HELIUM_ASSIGN(const std::string uri, fetch_connection_uri(project, {.branch = field_text(*existing, "id"),
                                                                      .database = field_text(databases[0], "name")}));
  response["connection_uris"][0]["connection_uri"] = uri;
  return print_result(response, uri);
}

Status create_or_replace_branch(const ProjectClient& project, const BranchArguments& arguments) {
  HELIUM_ASSIGN(const json all, project.branches());
  const Result<json> old = pick_by_name(all, "branch", arguments.name);
  if (!old) return create_branch(project, arguments);
  HELIUM_TRY(create_branch(project, arguments, field_text(*old, "id")));
  print_progress("The previous branch is deleted. 'helium branch recover {}' brings it back.", field_text(*old, "id"));
  return {};
}

Status show_branch(const ProjectClient& project, const json& listed, const BranchArguments&) {
  HELIUM_ASSIGN(const json response, project.api.get(project.path_of(listed)));
  json branch = response.at("branch");
  HELIUM_ASSIGN(branch["endpoints"], project.list_in(listed, "endpoints"));
  const std::string parent_id = field_text(branch, "parent_id");
  std::vector<std::pair<std::string, std::string>> fields{
      {"Name", field_text(branch, "name")},
      {"ID", field_text(branch, "id")},
      {"State", branch_flags(branch)},
      {"PostgreSQL", field_text(branch, "pg_version")},
      {"Parent", parent_id.empty() ? "" : field_text(project.find_branch(parent_id).value_or(nullptr), "name")},
      {"Parent LSN", field_text(branch, "parent_lsn")},
      {"Size", branch.contains("logical_size") ? format_size(branch["logical_size"]) : ""},
      {"Created", field_time(branch, "created_at")},
      {"Last restored", field_time(branch, "last_reset_at")},
      {"Expires", field_time(branch, "expires_at")}};
  for (const json& each : branch["endpoints"]) {
    fields.emplace_back("Endpoint", fmt::format("{} ({}, {})", field_text(each, "id"), field_text(each, "type"),
                                                field_text(each, "current_state")));
  }
  return print_fields(branch, fields);
}

Status delete_branch(const ProjectClient& project, const BranchArguments& arguments) {
  Result<json> branch = project.find_branch(arguments.name);
  if (!branch && branch.error().code == ErrorCode::kNotFound && arguments.is_permanent) {
    HELIUM_ASSIGN(const json deleted, project.branches(Listing::kDeleted));
    if (auto found = pick_by_name(deleted, "branch", arguments.name);
        found || found.error().code != ErrorCode::kNotFound)
      branch = std::move(found);
  }
  HELIUM_TRY(branch);
  if (arguments.is_permanent) HELIUM_TRY(confirm_permanent_deletion(project.describe("branch", *branch)));
  HELIUM_ASSIGN(
      const json response,
      project.api.change("DELETE", fmt::format("{}?hard_delete={}", project.path_of(*branch), arguments.is_permanent)));
  const json deleted = response.is_null() ? *branch : response.at("branch");
  std::string text = fmt::format("Deleted branch '{}'.", field_text(*branch, "name"));
  if (!arguments.is_permanent && deleted.contains("recovery"))
    text += fmt::format(" 'helium branch recover' can undo that until {}.",
                        field_time(deleted["recovery"], "recoverable_until"));
  return print_result(deleted, text);
}

Status recover_branch(const ProjectClient& project, const std::string& name) {
  HELIUM_ASSIGN(const json deleted, project.branches(Listing::kDeleted));
  HELIUM_ASSIGN(const json branch, pick_by_name(deleted, "deleted branch", name));
  HELIUM_ASSIGN(const json response, project.api.change("POST", project.path_of(branch) + "/recover"));
  return print_branch_change(response, "was recovered");
}

Status restore_branch_from(const ProjectClient& project, const json& branch, const std::string& source_name,
                           const BranchArguments& arguments) {
  HELIUM_ASSIGN(const json source, project.find_branch(source_name));
  json request{{"source_branch_id", source.at("id")}};
  HELIUM_TRY(add_moment(request, "source", arguments.moment));
  std::string backup = arguments.backup_name;
  if (source.at("id") == branch.at("id")) {
    if (request.size() == 1) {
      return fail(ErrorCode::kInvalid, "a restore needs a point in time or another branch",
                  "Pass --at, --lsn or --from, for example --at '10 minutes ago'.");
    }
    // The API requires a backup in this case, as Neon's does.
    if (backup.empty()) backup = name_for_old_state(branch);
  }
  if (!backup.empty()) request["preserve_under_name"] = backup;
  HELIUM_TRY(project.api.change("POST", project.path_of(branch) + "/restore", request));
  HELIUM_ASSIGN(const json restored, project.api.get(project.path_of(branch)));
  const std::string previous_state = backup.empty()
                                         ? fmt::format("the deleted branch '{}_old'", field_text(branch, "name"))
                                         : fmt::format("branch '{}'", backup);
  return print_branch_change(restored, fmt::format("was restored from '{}'. Its previous state is in {}",
                                                   field_text(source, "name"), previous_state));
}

Status restore_named_branch(const ProjectClient& project, const json& branch, const BranchArguments& arguments) {
  return restore_branch_from(project, branch, arguments.source.empty() ? field_text(branch, "id") : arguments.source,
                             arguments);
}

Status reset_to_parent(const ProjectClient& project, const json& branch, const BranchArguments& arguments) {
  if (branch.contains("parent_id"))
    return restore_branch_from(project, branch, field_text(branch, "parent_id"), arguments);
  return fail(ErrorCode::kInvalid, fmt::format("branch '{}' has no parent", field_text(branch, "name")),
              "To return it to an earlier time, use 'helium branch restore'.");
}

Status rename_named_branch(const ProjectClient& project, const json& branch, const BranchArguments& arguments) {
  return patch_branch(project, branch, "name", arguments.new_name,
                      fmt::format("is the new name of '{}'", field_text(branch, "name")));
}

Status make_default_branch(const ProjectClient& project, const json& branch, const BranchArguments&) {
  HELIUM_ASSIGN(const json response, project.api.change("POST", project.path_of(branch) + "/set_as_default"));
  return print_branch_change(response, "is now the default branch");
}

template <bool kIsProtected>
Status set_branch_protection(const ProjectClient& project, const json& branch, const BranchArguments&) {
  return patch_branch(project, branch, "protected", kIsProtected, kIsProtected ? "is protected" : "is not protected");
}

Status set_branch_expiry(const ProjectClient& project, const json& branch, const BranchArguments& arguments) {
  if (arguments.expiry == "never") return patch_branch(project, branch, "expires_at", nullptr, "does not expire");
  HELIUM_ASSIGN(const json time, api_time(arguments.expiry));
  return patch_branch(project, branch, "expires_at", time, "expires at " + field_time({{"time", time}}, "time"));
}

Status add_branch_endpoint(const ProjectClient& project, const json& branch, const BranchArguments& arguments) {
  const json endpoint{{"branch_id", branch.at("id")}, {"type", arguments.is_read_only ? "read_only" : "read_write"}};
  HELIUM_ASSIGN(const json response, project.api.change("POST", project.path + "/endpoints", {{"endpoint", endpoint}}));
  return print_result(response.at("endpoint"),
                      fmt::format("Created endpoint {} on branch '{}'.", field_text(response.at("endpoint"), "id"),
                                  field_text(branch, "name")));
}

}  // namespace

Status add_moment(json& request, const std::string& prefix, const clients::PointInTime& moment) {
  if (!moment.lsn.empty()) request[prefix + "_lsn"] = moment.lsn;
  if (moment.time.empty()) return {};
  HELIUM_ASSIGN(request[prefix + "_timestamp"], api_time(moment.time));
  return {};
}

void add_branch_commands(CommandLine& line) {
  static BranchArguments arguments;
  const Command group = line.group("branch", "Manage the branches of a project.");
  const auto add_named = [&](const char* name, const char* description, const auto& action) {
    return add_command(group, name, description, action)
        .nonempty("branch", arguments.name, "Name or ID of the branch.", kRequired);
  };
  const auto add = [&](const char* name, const char* description, BranchAction action) {
    return add_named(name, description, [action](const ProjectClient& project) -> Status {
      HELIUM_ASSIGN(const json branch, project.find_branch(arguments.name));
      return action(project, branch, arguments);
    });
  };
  const char* const backup_help =
      "Keep the current state as a branch of this name. It is required if the branch has children and gets "
      "the data of another branch.";

  add_command(group, "list", "List the branches of a project.", [](const ProjectClient& project) {
    return list_branches(project, arguments.is_deleted);
  }).flag("--deleted", arguments.is_deleted, "List the deleted branches that you can still recover.");
  const Command create =
      add_command(group, "create", "Create a branch with an endpoint, and print its connection string.",
                  [](const ProjectClient& project) {
                    if (arguments.replaces) return create_or_replace_branch(project, arguments);
                    return arguments.may_exist ? create_branch_if_missing(project, arguments)
                                               : create_new_branch(project, arguments);
                  });
  create.nonempty("name", arguments.name, "Name of the new branch.", kRequired)
      .nonempty("--from", arguments.source, "Name or ID of the parent branch. Default: the default branch.")
      .point_in_time(arguments.moment)
      .nonempty("--expires", arguments.expiry, "Time at which the branch is deleted, for example 'in 2 days'.")
      .flag("--protected", arguments.is_protected, "Protect the branch from being deleted, reset or restored.")
      .flag("--no-endpoint", arguments.has_no_endpoint, "Do not create an endpoint.")
      .option("--reserve-ids", arguments.reserved_ids,
              "Give the branch this many values of each sequence, which the parent skips. Serial keys then do not "
              "collide in a merge.")
      .check(CLI::PositiveNumber)
      .excludes("--no-endpoint")
      .flag("--schema-only", arguments.copy.is_schema_only, "Copy only the schema, into a branch without a parent.")
      .flag("--anonymized", arguments.copy.is_anonymized,
            "Copy the data with its masking rules, into a branch without a parent.")
      .excludes("--schema-only")
      .nonempty("--rules", arguments.copy.rules_file,
                "File with the masking rules. Default: the rules of the source branch.")
      .needs("--anonymized")
      .nonempty("--to-project", arguments.copy.to_project,
                "Create the schema-only or anonymized branch in this project.");
  arguments.copy.refresh.add_to(create, "--refresh");
  create.get()->get_option("--refresh")->needs("--anonymized");
  create.flag("--writable", arguments.copy.is_writable, "Allow writes, although each refresh discards them.")
      .needs("--refresh")
      .flag("--stable-pseudonyms", arguments.copy.has_stable_pseudonyms,
            "Store the hash key, so that a value gets the same pseudonym in each refresh.")
      .needs("--refresh")
      .flag("--if-not-exists", arguments.may_exist,
            "If the branch exists, leave it unchanged and print its connection string.")
      .excludes("--to-project")
      .excludes("--schema-only")
      .excludes("--anonymized")
      .flag("--replace", arguments.replaces, "If the branch exists, delete it once the new one has been created.")
      .excludes("--if-not-exists")
      .excludes("--reserve-ids")
      .excludes("--to-project");
  add_branch_run_command(group);
  add("get", "Show a branch with its size and endpoints.", show_branch);
  add_branch_connect_commands(group);
  add("rename", "Rename a branch.", rename_named_branch)
      .nonempty("new_name", arguments.new_name, "New name of the branch.", kRequired);
  add("restore",
      "Return a branch to an earlier time, or give it the data of another branch. Its connection strings "
      "stay valid, and its sessions end.",
      restore_named_branch)
      .nonempty("--from", arguments.source, "Branch to take the data from. Default: the branch itself.")
      .point_in_time(arguments.moment)
      .nonempty("--preserve-under-name", arguments.backup_name, backup_help);
  add("reset", "Give a branch the current data of its parent.", reset_to_parent)
      .nonempty("--preserve-under-name", arguments.backup_name, backup_help);
  add_named("delete", "Delete a branch. By default, you can recover it for 7 days.",
            [](const ProjectClient& project) { return delete_branch(project, arguments); })
      .flag("--permanent", arguments.is_permanent, "Delete the data now, so that it cannot be recovered.")
      .deletion_flag();
  add_named("recover", "Recover a deleted branch.",
            [](const ProjectClient& project) { return recover_branch(project, arguments.name); });
  add("set-default", "Make a branch the project's default branch.", make_default_branch);
  add("protect", "Protect a branch from being deleted, reset or restored.", set_branch_protection<true>);
  add("unprotect", "Remove the protection of a branch.", set_branch_protection<false>);
  add("expire", "Set the time at which a branch is deleted.", set_branch_expiry)
      .option("time", arguments.expiry, "A time such as 'in 2 days', or 'never'.", kRequired);
  add("add-endpoint", "Add an endpoint to a branch.", add_branch_endpoint)
      .flag("--read-only", arguments.is_read_only, "Add a read replica instead of a read-write endpoint.");
}

}  // namespace helium::cli
