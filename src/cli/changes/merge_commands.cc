#include "cli/changes/merge_commands.h"

#include "cli/changes/diff_text.h"
#include "cli/changes/merge_client.h"
#include "cli/changes/merge_text.h"
#include "cli/changes/state_argument.h"
#include "cli/prompt.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "cli/changes/diff_command.h"

namespace helium::cli {
namespace {

// A process runs only one command, so all commands of this file share these arguments.
struct MergeArguments {
  std::string source, target, request_id, moment, database, role, title;
  std::string migration_file, on_conflict;
  std::vector<std::string> tables, resolutions, accepted;
  uint64_t xid = 0;
  int64_t revision = 0;
  bool has_rows_after_migration = false, is_schema_only = false, has_no_scripts = false;
  bool is_dry_run = false, leaves_request = false, is_confirmed = false, lists_all = false, as_sql = false;
} merge_arguments;

// Adds the kind of merge, the accepted risks and the default choice to the body of a request.
Status add_merge_choices(json& body) {
  const MergeArguments& arguments = merge_arguments;
  if (!arguments.on_conflict.empty()) body["resolve_all"] = arguments.on_conflict;
  for (std::string risk : arguments.accepted) {
    std::ranges::replace(risk, '-', '_');
    body["accept"].push_back(risk);
  }
  if (arguments.migration_file.empty() && !arguments.is_schema_only && !arguments.has_no_scripts) return {};
  body.update({{"migration", nullptr},
               {"with_rows", arguments.has_rows_after_migration},
               {"schema_only", arguments.is_schema_only},
               {"no_scripts", arguments.has_no_scripts}});
  if (!arguments.migration_file.empty()) {
    HELIUM_ASSIGN(body["migration"], read_text_file(arguments.migration_file));
  }
  return {};
}

Status print_merge_outcome(const MergeClient& client, const std::string& text) {
  print_line("{}", api_options().as_json ? terminal_json(client.request(), 2) : text);
  return {};
}

// Takes a request that is ready or merged.
bool is_undo_without_effect(const json& request) {
  if (request.at("kind") == "merge") return false;
  const json &result = request.at("result"), &totals = result.at("totals"), &scripts = request.at("scripts");
  if (field_text(result, "outcome") == "already_merged") return false;  // Such a result has no counts.
  return totals.at("inserted") == 0 && totals.at("updated") == 0 && totals.at("deleted") == 0 &&
         !request.contains("migration") && field_text(scripts, "before").empty() &&
         field_text(scripts, "after").empty() && result.value("enum_values", json()).empty() &&
         result.value("sequences", json()).empty();
}

Status report_nothing_to_undo(const MergeClient& client) {
  return print_merge_outcome(client, "There is nothing to undo, so nothing was changed.");
}

Status report_merge(const MergeClient& client) {
  const json& request = client.request();
  if (client.status() != "merged") return fail(client.explain_status());
  if (is_undo_without_effect(request)) return report_nothing_to_undo(client);
  const std::string target = safe_field(request, "target_branch_name");
  const std::string what = request.at("kind") == "merge"
                               ? fmt::format("Merged '{}' into '{}'", safe_field(request, "source_branch_name"), target)
                               : fmt::format("Undid the changes in '{}'", target);
  return print_merge_outcome(client, fmt::format("{}: {}.\n'helium undo merge {}' reverts that.", what,
                                                 format_written_rows(request.at("result").at("totals")), client.id()));
}

Status report_open_request(const MergeClient& client) {
  if (client.status() == "failed") return fail(client.explain_status());
  const std::string id = client.id();
  const std::string next = client.status() == "conflicts"
                               ? "is blocked. 'helium merge-request resolve " + id + "' changes it"
                           : client.status() != "ready" ? "is " + client.status()
                           : client.needs_approval() ? "needs an admin to run 'helium merge-request approve " + id + "'"
                                                     : "is ready. 'helium merge-request apply " + id + "' merges it";
  return print_merge_outcome(client, fmt::format("\nMerge request {} {}.", id, next));
}

// Takes a prepared request to the status ready, as far as the options and the user's answers allow.
Status resolve_and_review(MergeClient& client) {
  const MergeArguments& arguments = merge_arguments;
  const bool may_prompt = !arguments.is_confirmed && !arguments.is_dry_run && !arguments.leaves_request;
  while (may_prompt && client.status() == "conflicts" && client.request().at("conflict_count") != 0)
    HELIUM_TRY(client.resolve_interactively());
  HELIUM_TRY(client.print_review(client.status() == "conflicts" && !arguments.leaves_request));
  if (client.status() == "ready" || (arguments.leaves_request && client.status() == "conflicts")) return {};
  Error error = client.explain_status();
  if (client.request().at("conflict_count") != 0 && !client.has_serial_key_conflict())
    error.hint = "Choose with --resolve ID=source|target or --on-conflict source|target, or run the command on a "
                 "terminal without --yes.";
  return fail(std::move(error));
}

// Sets `stays_open` if the request waits for somebody else.
Status follow_new_request(MergeClient& client, bool& stays_open) {
  const MergeArguments& arguments = merge_arguments;
  HELIUM_TRY(client.wait());
  if (client.status() == "failed") return fail(client.explain_status());
  HELIUM_TRY(client.print_changes());
  if (!arguments.resolutions.empty()) HELIUM_TRY(client.resolve(arguments.resolutions));
  do {  // The real merge can find conflicts that are newer than the rehearsal.
    HELIUM_TRY(resolve_and_review(client));
    // The approval and the merge name this revision, so a later edit makes them fail.
    if (client.was_edited_by_others()) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("somebody else has edited merge request {}, so it was closed and nothing was changed",
                              client.id()),
                  "The audit log says who. Run the command again.");
    }
    if (!arguments.leaves_request && is_undo_without_effect(client.request())) {
      HELIUM_TRY(client.send("close"));
      return report_nothing_to_undo(client);
    }
    if (arguments.is_dry_run) return print_merge_outcome(client, "\nThe rehearsal passed. Nothing was changed.");
    if ((stays_open = arguments.leaves_request)) return report_open_request(client);
    if (!arguments.is_confirmed &&
        !confirm(fmt::format("\nDo you want to {}?", describe_merge_request(client.request()))))
      return fail(merge_canceled());
    if (Status approved = client.needs_approval() ? client.send("approve") : Status(); !approved) {
      stays_open = true;
      approved.error().message = fmt::format("the target is protected, and merge request {} could not be approved: {}",
                                             client.id(), approved.error().message);
      approved.error().hint = fmt::format("It stays open. After an admin has run 'helium merge-request approve {0}', "
                                          "run 'helium merge-request apply {0}'.",
                                          client.id());
      return approved;
    }
    HELIUM_TRY(client.send("merge"));
  } while (client.status() == "conflicts");
  return report_merge(client);
}

// Opens a merge request, and closes it again unless it is merged or is meant to stay open.
Status run_merge_request(const ProjectClient& project, json body) {
  const MergeArguments& arguments = merge_arguments;
  if (!arguments.is_confirmed && !arguments.is_dry_run && !arguments.leaves_request && !is_interactive()) {
    return fail(ErrorCode::kInvalid, "this command asks for a confirmation, but it is not running on a terminal",
                "Pass --yes, --dry-run or --request.");
  }
  body.update({{"tables", arguments.tables}, {"title", arguments.title}});
  if (!arguments.database.empty()) body["database_name"] = arguments.database;
  if (!arguments.role.empty()) body["role_name"] = arguments.role;
  HELIUM_TRY(add_merge_choices(body));
  HELIUM_ASSIGN(MergeClient client, MergeClient::create(project, body));
  bool stays_open = false;
  const Status done = follow_new_request(client, stays_open);
  if (!done && api_options().as_json) (void)print_merge_outcome(client, "");
  // A merge whose outcome this command could not learn is left alone.
  if (!stays_open && client.status() != "merged" && client.status() != "merging") (void)client.send("close");
  return done;
}

Status merge_branch(const ProjectClient& project) {
  HELIUM_ASSIGN(const json source, project.find_branch(merge_arguments.source));
  json body{{"kind", "merge"}, {"source_branch_id", source.at("id")}};
  if (!merge_arguments.target.empty()) {
    HELIUM_ASSIGN(const json target, project.find_branch(merge_arguments.target));
    body["target_branch_id"] = target.at("id");
  } else if (!source.contains("parent_id")) {
    return fail(ErrorCode::kInvalid, fmt::format("branch '{}' has no parent", merge_arguments.source),
                "Name the target with --into.");
  }
  return run_merge_request(project, std::move(body));
}

Status undo_in_branch(const ProjectClient& project, json body) {
  HELIUM_ASSIGN(const json branch, project.find_branch(merge_arguments.target));
  if (merge_arguments.as_sql) {
    body.erase("kind");
    body["branch_id"] = branch.at("id");
    return print_repair_script(project, {{"undo", body},
                                         {"tables", merge_arguments.tables},
                                         {"database_name", merge_arguments.database},
                                         {"role_name", merge_arguments.role}});
  }
  body["target_branch_id"] = branch.at("id");
  return run_merge_request(project, std::move(body));
}

Status undo_tables(const ProjectClient& project) {
  HELIUM_ASSIGN(json body, parse_moment(merge_arguments.moment));
  if (body.empty())
    return fail(ErrorCode::kInvalid, "--to needs a time in the past, such as '10 minutes ago', or an LSN");
  body["kind"] = "restore_table";
  return undo_in_branch(project, std::move(body));
}

Status list_merge_requests(const ProjectClient& project) {
  json requests = json::array();
  std::vector<std::vector<std::string>> rows;
  std::string cursor;
  do {
    HELIUM_ASSIGN(const json page,
                  project.api.get(fmt::format("{}/merge_requests?state={}&limit=100&cursor={}", project.path,
                                              merge_arguments.lists_all ? "all" : "open", cursor)));
    for (const json& each : page.at("merge_requests")) {
      const bool is_approved = each.at("status") == "ready" && each.at("approval").at("approved") == true;
      rows.push_back({field_text(each, "id"), field_text(each, "status") + (is_approved ? ", approved" : ""),
                      describe_merge_request(each), safe_field(each, "created_by"), field_time(each, "created_at"),
                      safe_field(each, "title")});
      requests.push_back(each);
    }
    cursor = field_text(page.at("pagination"), "next");
  } while (!cursor.empty());
  return print_rows(requests, {"ID", "STATUS", "REQUEST", "BY", "CREATED", "TITLE"}, rows);
}

Status show_merge_request(MergeClient& client) {
  const json& request = client.request();
  if (api_options().as_json) return print_merge_outcome(client, "");
  const json none = json::object();
  HELIUM_TRY(print_fields(request,
                          {{"ID", client.id()},
                           {"Request", describe_merge_request(request)},
                           {"Title", safe_field(request, "title")},
                           {"Description", safe_field(request, "description")},
                           {"Database", safe_field(request, "database_name")},
                           {"Role", safe_field(request, "role_name")},
                           {"Status", client.status()},
                           {"Progress", safe_field(request.value("progress", none), "message")},
                           {"Error", safe_field(request.value("error", none), "message")},
                           {"Revision", safe_field(request, "revision")},
                           {"Created by", safe_field(request, "created_by")},
                           {"Approved by", client.needs_approval() ? "nobody yet, but the target is protected"
                                                                   : safe_field(request.at("approval"), "approved_by")},
                           {"Merged by", safe_field(request, "merged_by")},
                           {"Merged", field_time(request, "merged_at")}}));
  print_line("");
  HELIUM_TRY(client.print_changes());
  return client.print_review();
}

// Makes sure that the user acts on the revision that they have reviewed, or has chosen not to review.
Status check_reviewed(MergeClient& client, const std::string& verb) {
  const MergeArguments& arguments = merge_arguments;
  if (arguments.revision != 0 && client.request().at("revision") != arguments.revision) {
    return fail(ErrorCode::kInvalid,
                fmt::format("the merge request is at revision {}, not {}", field_text(client.request(), "revision"),
                            arguments.revision),
                "Its source, SQL, rules or choices have changed. Review it again.");
  }
  if (arguments.revision != 0 || arguments.is_confirmed) return {};
  if (client.status() != "ready") return fail(client.explain_status());
  if (!is_interactive() || api_options().as_json) {
    return fail(ErrorCode::kInvalid, "this command asks for a confirmation, but it is not running on a terminal",
                "Pass the revision that you have reviewed with --revision, or pass --yes.");
  }
  HELIUM_TRY(show_merge_request(client));
  if (confirm(fmt::format("\nDo you want to {} this merge request?", verb))) return {};
  return fail(merge_canceled());
}

Status approve_request(MergeClient& client) {
  HELIUM_TRY(check_reviewed(client, "approve"));
  HELIUM_TRY(client.send("approve"));
  return print_merge_outcome(client, fmt::format("Approved revision {} of merge request {}.",
                                                 field_text(client.request(), "revision"), client.id()));
}

Status apply_request(MergeClient& client) {
  HELIUM_TRY(check_reviewed(client, "apply"));
  HELIUM_TRY(client.send("merge"));
  if (client.status() == "conflicts") HELIUM_TRY(client.print_review(true));
  return report_merge(client);
}

Status resolve_request(MergeClient& client) {
  json body = json::object();
  if (!merge_arguments.accepted.empty()) body["accept"] = client.request().at("accept");
  HELIUM_TRY(add_merge_choices(body));
  HELIUM_TRY(body.empty() ? client.wait() : client.patch(body));
  if (!merge_arguments.resolutions.empty()) {
    HELIUM_TRY(client.resolve(merge_arguments.resolutions));
  } else if (body.empty()) {
    if (!is_interactive())
      return fail(ErrorCode::kInvalid, "no resolution was given",
                  "Pass --resolve, --on-conflict, --accept or --migration.");
    HELIUM_TRY(client.resolve_interactively());
  }
  HELIUM_TRY(client.print_review());
  return report_open_request(client);
}

Status update_request(MergeClient& client) {
  HELIUM_TRY(client.send("update"));
  if (client.status() != "failed") HELIUM_TRY(client.print_review());
  return report_open_request(client);
}

Status close_request(MergeClient& client) {
  HELIUM_TRY(client.send("close"));
  if (client.status() == "merged") return fail(ErrorCode::kInvalid, "the merge committed before it could be canceled");
  return print_merge_outcome(client, fmt::format("Closed merge request {}.", client.id()));
}

void add_choice_options(CLI::App* command, bool is_undo) {
  MergeArguments& arguments = merge_arguments;
  command
      ->add_option("--resolve", arguments.resolutions,
                   "Resolve one conflict: ID=source, ID=target, or ID=JSON with new values. Can be repeated.")
      ->allow_extra_args(false);
  command->add_option("--on-conflict", arguments.on_conflict, "The side that wins every other conflict.")
      ->check(CLI::IsMember({"source", "target"}));
  command
      ->add_option("--accept", arguments.accepted,
                   "Go on despite this risk, which has stopped the merge. Can be repeated.")
      ->check(CLI::IsMember({"missed-rows", "changed-key", "unmerged-changes", "unclear-base"}))
      ->allow_extra_args(false);
  CLI::Option* migration = not_empty(command->add_option(
      "--migration", arguments.migration_file,
      is_undo ? "File with SQL that reverts the schema changes. Default: generated."
              : "File with the SQL that changed the source. It runs on the target, instead of copying its results."));
  if (is_undo) return;
  command
      ->add_flag("--with-rows", arguments.has_rows_after_migration,
                 "Also merge the rows that the migration did not write.")
      ->needs(migration);
  CLI::Option* schema_only =
      command->add_flag("--schema-only", arguments.is_schema_only, "Merge the schema changes, and no rows.")
          ->excludes(migration);
  command
      ->add_flag("--no-scripts", arguments.has_no_scripts,
                 "Merge only rows, and stop unless the target is already migrated.")
      ->excludes(migration, schema_only);
}

void add_new_request_options(CLI::App* command, bool is_undo) {
  MergeArguments& arguments = merge_arguments;
  CLI::Option* yes =
      command->add_flag("-y,--yes", arguments.is_confirmed, "Do not ask. A conflict then stops the command.");
  CLI::Option* dry_run =
      command->add_flag("--dry-run", arguments.is_dry_run, "Only rehearse on a temporary branch, and show the outcome.")
          ->excludes(yes);
  command->add_flag("--request", arguments.leaves_request, "Rehearse, and leave a merge request open for review.")
      ->excludes(yes, dry_run);
  command->add_option("--title", arguments.title, "Title of the merge request.");
  add_choice_options(command, is_undo);
  not_empty(command->add_option("--database", arguments.database, "Database to change. Default: the oldest one."));
  not_empty(command->add_option("--role", arguments.role,
                                "Role to work as, whose password must be stored. Default: the database's owner."));
}

void add_table_option(CLI::App* command) {
  command->add_option("--table", merge_arguments.tables, "Change only this table. Can be repeated.")
      ->allow_extra_args(false);
}

void add_undo_commands(CommandLine& line) {
  MergeArguments& arguments = merge_arguments;
  CLI::App& group = *add_group(line.app, "undo", "Undo changes of a branch while the rest of its database goes on.");
  const auto add_sql_option = [&](CLI::App* command) {
    CLI::Option* sql = command->add_flag(
        "--sql", arguments.as_sql,
        "Change nothing, and print a psql script that makes the undo, for example on the server that the branch follows.");
    for (const char* other : {"--yes", "--dry-run", "--request", "--title", "--resolve", "--on-conflict", "--accept",
                              "--migration", "--json"})
      sql->excludes(other);
  };
  const auto add_branch_option = [&](CLI::App* command) {
    not_empty(command->add_option("--branch", arguments.target, "Branch to change. Default: the default branch."));
  };
  CLI::App* command = add_project_command(line, group, "table", "Return tables to an earlier time.", undo_tables);
  command->add_option("table", arguments.tables, "Name of a table, as in SQL.")->required();
  not_empty(command->add_option("--to", arguments.moment, "A time such as '10 minutes ago', or an LSN."))->required();
  add_branch_option(command);
  add_new_request_options(command, /*is_undo=*/true);
  add_sql_option(command);
  command->remove_option(command->get_option("--migration"));  // A migration cannot be limited to some tables.

  command =
      add_project_command(line, group, "transaction", "Revert one transaction.", [](const ProjectClient& project) {
        return undo_in_branch(project, {{"kind", "revert_transaction"}, {"xid", merge_arguments.xid}});
      });
  command->add_option("xid", arguments.xid, "ID of the transaction, from 'helium row-history' or the column xmin.")
      ->required();
  add_branch_option(command);
  add_table_option(command);
  add_new_request_options(command, /*is_undo=*/true);
  add_sql_option(command);

  command = add_project_command(line, group, "merge", "Revert a merge or an undo.", [](const ProjectClient& project) {
    return run_merge_request(project, {{"kind", "revert_merge"}, {"merge_request_id", merge_arguments.request_id}});
  });
  not_empty(command->add_option("id", arguments.request_id, "ID of its merge request."))->required();
  add_table_option(command);
  add_new_request_options(command, /*is_undo=*/true);
}

void add_request_commands(CommandLine& line) {
  MergeArguments& arguments = merge_arguments;
  CLI::App& group = *add_group(line.app, "merge-request", "Review, approve and apply merge requests.");
  const auto add = [&](const char* name, const char* description, Status (*action)(MergeClient&)) {
    CLI::App* command =
        add_project_command(line, group, name, description, [action](const ProjectClient& project) -> Status {
          HELIUM_ASSIGN(MergeClient client, MergeClient::open(project, merge_arguments.request_id));
          return action(client);
        });
    not_empty(command->add_option("id", arguments.request_id, "ID of the merge request."))->required();
    return command;
  };
  const auto add_review_options = [&](CLI::App* command) {
    command
        ->add_option("--revision", arguments.revision, "The revision that you have reviewed. Another one is refused.")
        ->check(CLI::PositiveNumber);
    command->add_flag("-y,--yes", arguments.is_confirmed, "Do not ask, and accept the current revision.");
  };
  add_project_command(line, group, "list", "List the open merge requests of a project.", list_merge_requests)
      ->add_flag("--all", arguments.lists_all, "Also list those that are merged or closed.");
  add("show", "Show a merge request with its changes, scripts and conflicts.", show_merge_request);
  add_choice_options(add("resolve", "Resolve conflicts, accept risks or change the kind of merge, and rehearse again.",
                         resolve_request),
                     /*is_undo=*/false);
  add("update", "Take the source's newest state, and rehearse again.", update_request);
  add_review_options(add("approve", "Approve a merge into a protected branch. Only an admin can.", approve_request));
  add_review_options(add("apply", "Apply a merge request to its target.", apply_request));
  add("close", "Close a merge request without merging it.", close_request);
}

}  // namespace

void add_merge_commands(CommandLine& line) {
  CLI::App* command = add_project_command(
      line, line.app, "merge", "Merge the schema changes and rows of one branch into another.", merge_branch);
  not_empty(command->add_option("branch", merge_arguments.source, "Name or ID of the source branch."))->required();
  not_empty(command->add_option("--into", merge_arguments.target, "The target branch. Default: the source's parent."));
  add_table_option(command);
  add_new_request_options(command, /*is_undo=*/false);
  add_request_commands(line);
  add_merge_rule_commands(line);
  add_undo_commands(line);
}

}  // namespace helium::cli
