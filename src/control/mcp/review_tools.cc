// The tools for diffs and merge requests. No tool approves or merges a request, because that is a person's decision.
#include <algorithm>

#include "control/mcp/lookup.h"

namespace helium::mcp {
namespace {

constexpr int kDiffRowsDefault = 20, kDiffRowsMax = 200, kConflictsShown = 20;

const Parameter kMergeRequestParameter{"merge_request_id", Parameter::Type::kText, "The id of the merge request.",
                                       true};
const Parameter kScriptBeforeParameter{
    "script_before", Parameter::Type::kText,
    "SQL that changes the target's schema before the rows are merged. Default: generated from the diff."};
const Parameter kScriptAfterParameter{"script_after", Parameter::Type::kText,
                                      "SQL that changes the target's schema after the rows are merged."};

// Returns the fields of a request that the arguments "database", "role" and "tables" stand for.
json common_review_fields(const json& arguments) {
  json fields = pick(arguments, {"tables"});
  if (arguments.contains("database")) fields["database_name"] = arguments["database"];
  if (arguments.contains("role")) fields["role_name"] = arguments["role"];
  return fields;
}

// Either script replaces both generated ones.
void add_scripts(const json& arguments, json& request) {
  if (arguments.contains("script_before") || arguments.contains("script_after"))
    request["scripts"] = {{"before", arguments.value("script_before", "")},
                          {"after", arguments.value("script_after", "")}};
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
  return diff_output(backend, project, backend.post(project / "diffs", request).at("diff"), arguments);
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
  const json status = output["merge_request"].at("status");
  if (status == "conflicts")
    output["conflicts"] = backend.get(path / "conflicts", {{"limit", std::to_string(kConflictsShown)}}).at("conflicts");
  if (status == "preparing") output["note"] = "Call get_merge_request to wait for the rehearsal.";
  if (status == "ready") output["note"] = "Ask a person to review and merge the request. Keep the branch until then.";
  return output;
}

json open_merge_request(Backend& backend, const json& arguments) {
  const Path project = find_project(backend, arguments);
  json request = common_review_fields(arguments);
  request.update(pick(arguments, {"title", "description"}));
  add_scripts(arguments, request);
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
  json changes = pick(arguments, {"title", "description"});
  add_scripts(arguments, changes);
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
       "Shows the changes of schema and rows that a branch has made since it was created or last merged.",
       kReads,
       {kProjectParameter,
        kBranchParameter,
        kDatabaseParameter,
        kRoleParameter,
        {"from_branch", kText, "Compares with the current state of this branch instead."},
        tables,
        {"schema_only", kFlag, "Whether to leave out the rows. Default: false."},
        rows},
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
       {kProjectParameter,
        kBranchParameter,
        kDatabaseParameter,
        kRoleParameter,
        {"title", kText, "A one-line summary.", true},
        description,
        {"into", kText, "The target's name or id. Default: the branch's parent."},
        tables,
        kScriptBeforeParameter,
        kScriptAfterParameter},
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
        kScriptBeforeParameter,
        kScriptAfterParameter},
       update_merge_request},
  };
}

}  // namespace helium::mcp
