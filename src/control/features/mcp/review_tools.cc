// The tools for diffs and merge requests. No tool approves or merges a request, because that is a person's decision.
#include <algorithm>

#include "control/features/mcp/lookup.h"

namespace helium::mcp {
namespace {

constexpr int kDiffRowsDefault = 20, kDiffRowsMax = 200, kConflictsShown = 20;

const Parameter kMergeRequestParameter{"merge_request_id", Parameter::Type::kText, "The id of the merge request.",
                                       true};
const Parameter kMigrationParameter{
    "migration", Parameter::Type::kText,
    "SQL that turns the schema of the merge base into that of the branch. It runs on the target, so it also fills and "
    "converts the target's own rows. No other rows are merged. Default: Helium merges the schema and the rows. An empty "
    "string removes the migration."};
const Parameter kWithRowsParameter{"with_rows", Parameter::Type::kFlag,
                                   "Whether to also merge the rows that the migration did not write. Default: false."};
const Parameter kSchemaOnlyParameter{"schema_only", Parameter::Type::kFlag,
                                     "Whether to merge only the schema, without a migration. Default: false."};
const Parameter kAcceptParameter{
    "accept", Parameter::Type::kTexts,
    "The risks to accept, which the reviewer sees: missed_rows, changed_key, unmerged_changes or unclear_base. Use it "
    "only for a problem that a rehearsal has reported, and prefer a migration for missed_rows."};

// Returns the fields of a request that the arguments "database", "role" and "tables" stand for.
json common_review_fields(const json& arguments) {
  json fields = pick(arguments, {"tables"});
  if (arguments.contains("database")) fields["database_name"] = arguments["database"];
  if (arguments.contains("role")) fields["role_name"] = arguments["role"];
  return fields;
}

// Returns the fields that a new request and an update share. Choosing one kind of merge turns the others off.
json merge_request_fields(const json& arguments) {
  json fields = json::object();
  const bool has_migration = !arguments.value("migration", "").empty();
  if (has_migration || arguments.value("schema_only", false))
    fields = {{"migration", nullptr}, {"schema_only", false}, {"no_scripts", false}};
  fields.update(pick(arguments, {"title", "description", "migration", "with_rows", "schema_only", "accept"}));
  if (fields.contains("migration") && !has_migration)
    fields.update({{"migration", nullptr}, {"with_rows", arguments.value("with_rows", false)}});
  return fields;
}

// Adds the SQL that run_sql has committed on a branch since its last merge. SQL can show more than the rows do, so only
// a caller who may write to the branch gets it.
void add_statements(Backend& backend, const Path& project, const std::string& branch_id, const std::string& target_id,
                    const std::string& database, json& output) {
  StatementLog::Listing listing;
  try {
    if (backend.get(project / "branches" / branch_id / "sql_access").at("access") != "read_write") return;
    listing = backend.statement_log().list(backend.find_timeline(branch_id), database,
                                           backend.find_unmerged(branch_id, target_id, database));
  } catch (const ToolError&) {
    return;  // A merge request can outlive its branch, or the caller's right to use that.
  }
  if (listing.statements.empty() && !listing.is_incomplete) return;
  std::string note =
      "run_sql has committed these statements since the branch was created or last merged. To run them on the target, pass them as the "
      "argument migration of open_merge_request or update_merge_request. Leave out those that only made test data, and "
      "add any SQL that you ran in another way.";
  if (listing.is_incomplete) {
    output["statements_incomplete"] = true;
    note +=
        " THE LIST MAY BE INCOMPLETE. It lacks SQL from before a restart, a restore or a merge into another branch, SQL with a password, calls that were partly rolled back, and the oldest calls of a long list.";
  }
  output.update({{"statements", listing.statements}, {"statements_note", note}});
}

// Waits for a diff, and returns it with the first changed rows of each table.
json diff_output(Backend& backend, const Path& project, json diff, const json& arguments) {
  const Path path = project / "diffs" / diff.value("id", "");
  diff = wait_while(backend, diff, "running", path, "diff");
  if (diff.at("status") == "running") diff["note"] = "Call get_diff with this id to wait for the result.";
  if (diff.at("status") != "finished") return diff;
  size_t rows = 0, bytes = 0;
  for (json& table : diff.at("tables")) {
    const size_t limit = std::min<size_t>(arguments.value("rows_per_table", kDiffRowsDefault), kRowsMax - rows);
    table["rows_truncated"] = true;
    if (limit == 0 || bytes > kResultBytesMax / 2) continue;
    const json page = backend.get(
        path / "rows", {{"table", to_text(table.at("id"))}, {"limit", std::to_string(limit)}, {"value_bytes", "1000"}});
    table["rows"] = page.at("rows");
    if (!page.at("pagination").contains("next")) table.erase("rows_truncated");
    rows += page.at("rows").size();
    bytes += to_text(page).size();
  }
  return diff;
}

json diff_branch(Backend& backend, const json& arguments) {
  const Path project = find_project(backend, arguments);
  json request = common_review_fields(arguments);
  request.update(pick(arguments, {"schema_only"}));
  request["to"]["branch_id"] = find_branch(backend, project, arguments.value("branch", ""));
  if (arguments.contains("from_branch"))
    request["from"]["branch_id"] = find_branch(backend, project, arguments.value("from_branch", ""));
  json diff = diff_output(backend, project, backend.post(project / "diffs", request).at("diff"), arguments);
  if (diff.at("status") == "finished" && !request.contains("from"))
    add_statements(backend, project, request["to"].value("branch_id", ""), "", diff.value("database_name", ""), diff);
  return diff;
}

json get_diff(Backend& backend, const json& arguments) {
  const Path project = find_project(backend, arguments);
  return diff_output(backend, project, backend.get(project / "diffs" / arguments.value("diff_id", "")).at("diff"),
                     arguments);
}

// Waits for the rehearsal, and returns the request with its first conflicts.
json merge_request_output(Backend& backend, const Path& project, const json& response) {
  const Path path = project / "merge_requests" / response.at("merge_request").value("id", "");
  json output{{"merge_request", wait_while(backend, response.at("merge_request"), "preparing", path, "merge_request")}};
  const json request = output["merge_request"], status = request.at("status");
  if (status == "conflicts")
    output["conflicts"] = backend.get(path / "conflicts", {{"limit", std::to_string(kConflictsShown)}}).at("conflicts");
  if (status == "preparing") output["note"] = "Call get_merge_request to wait for the rehearsal.";
  if (status == "ready") output["note"] = "Ask a person to review and merge the request. Keep the branch until then.";
  if ((status == "ready" || status == "conflicts") && request.at("kind") == "merge" && !request.contains("migration")) {
    add_statements(backend, project, request.value("source_branch_id", ""), request.value("target_branch_id", ""),
                   request.value("database_name", ""), output);
  }
  return output;
}

json open_merge_request(Backend& backend, const json& arguments) {
  const Path project = find_project(backend, arguments);
  json request = common_review_fields(arguments);
  request.update(merge_request_fields(arguments));
  request["source_branch_id"] = find_branch(backend, project, arguments.value("branch", ""));
  if (arguments.contains("into"))
    request["target_branch_id"] = find_branch(backend, project, arguments.value("into", ""));
  return merge_request_output(backend, project, backend.post(project / "merge_requests", request));
}

json get_merge_request(Backend& backend, const json& arguments) {
  const Path project = find_project(backend, arguments);
  return merge_request_output(backend, project,
                              backend.get(project / "merge_requests" / arguments.value("merge_request_id", "")));
}

json update_merge_request(Backend& backend, const json& arguments) {
  const Path project = find_project(backend, arguments);
  const Path path = project / "merge_requests" / arguments.value("merge_request_id", "");
  const json changes = merge_request_fields(arguments);
  if (!changes.empty()) backend.request("PATCH", path, {}, changes);
  return merge_request_output(backend, project, backend.post(path / "update", json::object()));
}

}  // namespace

std::vector<Tool> review_tools() {
  using enum Parameter::Type;
  using enum Tool::Effect;
  const Parameter tables{"tables", kTexts, "Only these tables. Default: all."};
  const Parameter rows{"rows_per_table", kInteger, "The number of changed rows to show for each table. Default: 20.",
                       false, kDiffRowsMax};
  const Parameter description{"description", kText, "What the change does and why, for the reviewer."};
  return {
      {"diff_branch",
       "Shows the changes of schema and rows that a branch has made since it was created or last merged, and the "
       "statements that run_sql has committed since then.",
       kReads,
       with_login({{"from_branch", kText, "Compares with the current state of this branch instead."},
                   tables,
                   {"schema_only", kFlag, "Whether to leave out the rows. Default: false."},
                   rows}),
       diff_branch},
      {"get_diff",
       "Returns a diff that was still running, or the diff of a merge request.",
       kReads,
       {kProjectParameter, {"diff_id", kText, "The id of the diff.", true}, rows},
       get_diff},
      {"open_merge_request",
       "Proposes to merge a branch's changes into its parent, and rehearses the merge on a temporary copy. The parent "
       "changes only when a person merges the request.",
       kAdds,
       with_login({{"title", kText, "A one-line summary.", true},
                   description,
                   {"into", kText, "The target's name or id. Default: the branch's parent."},
                   tables,
                   kMigrationParameter,
                   kWithRowsParameter,
                   kSchemaOnlyParameter,
                   kAcceptParameter}),
       open_merge_request},
      {"get_merge_request",
       "Returns the status of a merge request, with its conflicts and its approval.",
       kReads,
       {kProjectParameter, kMergeRequestParameter},
       get_merge_request},
      {"update_merge_request",
       "Updates a merge request to the newest state of its branch, and rehearses it again. A changed request needs a "
       "new approval.",
       kAdds,
       {kProjectParameter,
        kMergeRequestParameter,
        {"title", kText, "A new one-line summary."},
        description,
        kMigrationParameter,
        kWithRowsParameter,
        kSchemaOnlyParameter,
        kAcceptParameter},
       update_merge_request},
  };
}

}  // namespace helium::mcp
