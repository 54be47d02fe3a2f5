// Handlers for merge requests.
#include "control/api/merges/merge_requests.h"

#include "common/base/failpoint.h"
#include "control/api/access/authorize.h"
#include "control/api/access/restricted_keys.h"
#include "control/api/call.h"
#include "control/api/handlers/job_requests.h"
#include "control/api/merges/merge_views.h"
#include "control/core/branch_rules.h"
#include "control/features/jobs/diffs.h"
#include "control/features/jobs/program.h"
#include "control/features/merges/merge_program.h"
#include "control/features/merges/merge_runner.h"
#include "control/features/merges/merge_store.h"
#include "diff/merge_report/merge_report.h"

namespace helium::api {
namespace {

using merges::MergeRequest;
using merges::RequestKind;

constexpr int64_t kExactIntegerMax = int64_t{1} << 53;
constexpr size_t kMergeTablesMax = 1000, kResolutionsPerCallMax = 10'000, kMergeRulesMax = 500;

std::string caller_label(const Call& call) { return call.caller.user ? call.caller.user->label() : call.key.name; }

std::string bounded_text(const Input& input, size_t bytes_max, const std::string& default_value = "") {
  std::string text = input.text(default_value);
  if (text.size() > bytes_max) input.reject(fmt::format("must not be longer than {} bytes", bytes_max));
  return text;
}

// A merge request shows the data of both branches, and its rehearsal is a copy of the target.
void check_may_read_branches(Call& call, const MergeRequest& request) {
  if (!is_authorized(call, Permission::kSeeResult, {.creator_key_id = request.creator_key_id}))
    reject_request(kObjectNotFound, "merge request not found");
  for (const std::string& id : {request.source_branch_id, request.target_branch_id}) {
    if (const state::TimelineConfig* branch = control::find_branch_by_id(call.project(), id))
      authorize(call, Permission::kReadRows, {.timeline = branch});
  }
  // After earlier merges, the base can be a state of a third branch that is not their fork.
  if (request.plan) authorize_state(call, Permission::kCopyBranch, request.plan->base);
}

MergeRequest readable_request(Call& call, const std::string& id) {
  MergeRequest request = or_throw(merges::load_request(call.cluster, call.project().id, id));
  check_may_read_branches(call, request);
  return request;
}

bool may_copy_protected_branches(Call& call) {
  return std::ranges::all_of(call.project().timelines, [&](const state::TimelineConfig& each) {
    return !each.branch.is_protected || is_authorized(call, Permission::kCopyBranch, {.timeline = &each});
  });
}

// Applies `change` to the request of the path under the cluster lock, and starts the job that the request then needs.
json change_merge_request(Call& call, const std::function<Status(MergeRequest&)>& change) {
  const MergeRequest changed = or_throw(
      merges::change_request(call.cluster, call.project().id, call.path["merge_request"], [&](MergeRequest& request) {
        check_may_read_branches(call, request);
        authorize(call, Permission::kUseBranch, {.branch_id = request.source_branch_id});
        if (has_lost_approval(call, request)) request.approved_revision = 0;
        return change(request);
      }));
  merges::advance_request(call.engine, changed.tenant, changed.id);
  call.audit_details = {{"branch", changed.target_branch_id}, {"revision", std::to_string(changed.revision)}};
  return merge_request_response(call, changed);
}

void read_descriptions(const Input& body, MergeRequest& request) {
  request.title = bounded_text(body["title"], 256, request.title);
  request.description = bounded_text(body["description"], 16'384, request.description);
}

// Reads the fields that the body has, except for the resolutions.
void read_choices(const Input& body, merges::Choices& choices) {
  if (const Input migration = body["migration"]; migration || migration.is_null()) {
    choices.migration = migration.text();
    if (migration && choices.migration.find_first_not_of(" \t\r\n") == std::string::npos)
      migration.reject("must not be empty");
    if (choices.migration.contains('\0')) migration.reject("must not contain a zero byte");
    choices.has_rows_after_migration &= bool(migration);
  }
  choices.has_rows_after_migration = body["with_rows"].flag(choices.has_rows_after_migration);
  choices.is_schema_only = body["schema_only"].flag(choices.is_schema_only);
  choices.has_no_scripts = body["no_scripts"].flag(choices.has_no_scripts);
  if (body["accept"]) choices.accepted.clear();
  for (const Input& risk : body["accept"].items(10))
    choices.accepted.insert(
        risk.required().one_of({"missed_rows", "changed_key", "unmerged_changes", merges::kUnclearBase}));
  if (const Input choice = body["resolve_all"]; choice || choice.is_null())
    choices.default_choice = choice ? choice.one_of({"source", "target"}) : "";
}

void read_merge_branches(Call& call, MergeRequest& request) {
  const state::TimelineConfig& source = call.branch(call.body["source_branch_id"].required().text());
  const state::TimelineConfig* parent = control::parent_of(call.project(), source);
  if (!call.body["target_branch_id"] && parent == nullptr)
    call.body["target_branch_id"].reject(fmt::format("is required, because '{}' has no parent", source.branch_name));
  const state::TimelineConfig& target =
      branch_or_key_parent(call, call.body["target_branch_id"].text(parent != nullptr ? parent->branch.id : ""));
  if (source.id == target.id)
    reject_request(kInvalidRequest, "the source and the target of a merge must be different branches");
  const auto end_of = [&](const state::TimelineConfig& branch) {
    return jobs::State{request.tenant, branch.id, Lsn::max()};
  };
  const std::optional<jobs::State> fork = jobs::find_fork(call.project(), end_of(source), end_of(target));
  if (!fork) {
    reject_request(kNotAllowed,
                   fmt::format("branches '{}' and '{}' have no common history", source.branch_name, target.branch_name),
                   "A schema-only, anonymized, upgraded or promoted branch cannot be merged with its origin.");
  }
  authorize_state(call, Permission::kCopyBranch, *fork);
  // Conflicts show the base's values, and the fork may be a state of a third branch.
  request.source_branch_id = source.branch.id;
  request.target_branch_id = target.branch.id;
}

void read_table_restore(const Input& body, MergeRequest& request) {
  if (request.tables.empty()) body["tables"].reject("must name at least one table");
  request.timestamp = body["timestamp"].text();
  request.lsn = body["lsn"].text();
  if (request.timestamp.empty() == request.lsn.empty()) body["timestamp"].reject("or lsn is required, but not both");
  if (!request.lsn.empty() && !parse_lsn(request.lsn)) body["lsn"].reject("must be an LSN such as 0/16F9A00");
  if (body["timestamp"].time() > state::unix_millis()) body["timestamp"].reject("is in the future");
}

void read_reverted_merge(Call& call, MergeRequest& request, jobs::Login& login) {
  const MergeRequest reverted = readable_request(call, call.body["merge_request_id"].required().text());
  if (reverted.status != merges::RequestStatus::kMerged)
    reject_request(kObjectConflict, fmt::format("merge request {} was not merged", reverted.id));
  if (!login.database.empty() && login.database != reverted.database)
    call.body["database_name"].reject("must be the database of the merge request");
  login = {reverted.database, login.role.empty() ? reverted.role : login.role};
  request.reverted_request_id = reverted.id;
  request.target_branch_id = call.branch(reverted.target_branch_id).branch.id;
}

void read_undo(Call& call, MergeRequest& request, jobs::Login& login) {
  authorize(call, Permission::kUndo);
  if (request.kind == RequestKind::kRevertMerge)
    read_reverted_merge(call, request, login);
  else
    request.target_branch_id = call.branch(call.body["target_branch_id"].required().text()).branch.id;
  request.source_branch_id = request.target_branch_id;
  if (request.kind == RequestKind::kRestoreTable) read_table_restore(call.body, request);
  if (request.kind == RequestKind::kRevertTransaction)
    request.xid = static_cast<uint64_t>(call.body["xid"].required().integer(3, kExactIntegerMax, 0));
}

// Rejects the fields that belong to other kinds, because ignoring one would merge something else than was meant.
RequestKind read_request_kind(const Input& body) {
  const std::string name = body["kind"].one_of({"merge", "restore_table", "revert_transaction", "revert_merge"});
  body.check_known_fields({"kind", "source_branch_id", "target_branch_id", "tables", "timestamp", "lsn", "xid",
                           "merge_request_id", "database_name", "role_name", "title", "description", "migration",
                           "with_rows", "schema_only", "no_scripts", "accept", "resolve_all"});
  for (const auto& [field, kind] : {std::pair("source_branch_id", "merge"),
                                    {"timestamp", "restore_table"},
                                    {"lsn", "restore_table"},
                                    {"xid", "revert_transaction"},
                                    {"merge_request_id", "revert_merge"}}) {
    if (body[field] && name != kind) body[field].reject(fmt::format("is only for the kind {}", kind));
  }
  return name == "merge"                ? RequestKind::kMerge
         : name == "restore_table"      ? RequestKind::kRestoreTable
         : name == "revert_transaction" ? RequestKind::kRevertTransaction
                                        : RequestKind::kRevertMerge;
}

void choose_merge_login(Call& call, MergeRequest& request, const jobs::Login& requested) {
  const state::TimelineConfig& target = branch_or_key_parent(call, request.target_branch_id);
  if (target.branch.has_source)
    reject_request(kNotAllowed, fmt::format("branch '{}' follows a source, so it is read-only", target.branch_name),
                   "Print the changes with --sql in 'helium diff' or 'helium undo', and run them on the source.");
  call.primary_of(target);
  const control::Catalog catalog = or_throw(control::observe_catalog(call.cluster, {request.tenant, target.id}));
  const jobs::Login login = or_throw(jobs::choose_login_with_password(catalog, requested));
  request.database = login.database;
  request.role = login.role;
}

json create_merge_request(Call& call) {
  MergeRequest request{.tenant = call.project().id,
                       .kind = read_request_kind(call.body),
                       .created = {caller_label(call), state::unix_millis()},
                       .creator_key_id = call.key.id};
  for (const Input& table : call.body["tables"].items(kMergeTablesMax)) {
    request.tables.push_back(bounded_text(table.required(), 300));
    if (request.tables.back().empty()) table.reject("must not be empty");
  }
  read_descriptions(call.body, request);
  read_choices(call.body, request.choices);
  or_throw(merges::check_choices(request, request.choices));
  request.may_copy_protected = may_copy_protected_branches(call);
  if (failpoint_is_set(Failpoint::kPlantedBugs)) request.choices.planted_bug = call.query["planted_bug"].text();
  jobs::Login login = read_login(call);
  if (request.kind == RequestKind::kMerge)
    read_merge_branches(call, request);
  else
    read_undo(call, request, login);
  check_may_read_branches(call, request);
  choose_merge_login(call, request, login);

  request = or_throw(merges::create_request(call.cluster, std::move(request), call.key.is_restricted()));
  merges::advance_request(call.engine, request.tenant, request.id);
  call.audit_details = {{"merge_request", request.id},
                        {"kind", std::string(enum_name(request.kind))},
                        {"source_branch", request.source_branch_id},
                        {"branch", request.target_branch_id}};
  return merge_request_response(call, request);
}

int64_t read_number_cursor(Call& call, int64_t default_value) {
  return call.query["cursor"].text().empty() ? default_value : call.query["cursor"].integer(0, kExactIntegerMax, 0);
}

json list_merge_requests(Call& call) {
  const bool only_open = call.query["state"].one_of({"all", "open"}) == "open";
  const std::string branch_id = call.query["branch_id"].text();
  const int64_t limit = call.query["limit"].integer(1, 100, 50);
  json response{{"merge_requests", json::array()}, {"pagination", json::object()}};
  for (int64_t below = read_number_cursor(call, INT64_MAX);;) {
    const std::vector<merges::ListedRequest> page =
        or_throw(merges::list_requests(call.cluster, call.project().id, only_open, limit + 1, below));
    if (page.empty()) return response;
    for (const auto& [number, request] : page) {
      const bool matches =
          is_authorized(call, Permission::kSeeResult, {.creator_key_id = request.creator_key_id}) &&
          (branch_id.empty() || branch_id == request.source_branch_id || branch_id == request.target_branch_id);
      if (matches && std::ssize(response["merge_requests"]) == limit) {
        response["pagination"]["next"] = std::to_string(below);
        return response;
      }
      if (matches) response["merge_requests"].push_back(merge_request_summary(call, request));
      below = number;
    }
  }
}

json get_merge_request(Call& call) {
  const MergeRequest request = readable_request(call, call.path["merge_request"]);
  const Timeout wait = read_wait(call);
  const MergeRequest later = or_throw(merges::await_request(call.cluster, request.tenant, request.id, wait));
  check_may_read_branches(call, later);  // It may have another base now.
  return merge_request_response(call, later);
}

diff::MergeReport open_merge_report(const MergeRequest& request) {
  const Result<std::filesystem::path> file =
      jobs::output_file(request.tenant, request.report_job_id, merges::kReportFileName);
  if (file) return or_throw(diff::MergeReport::open(*file));
  reject_request(kObjectNotFound, "the conflicts of this merge request are not stored",
                 request.is_open() ? "Update the merge request to rehearse it again." : "");
}

template <bool kIsConflicts>
json list_report_entries(Call& call) {
  const MergeRequest request = readable_request(call, call.path["merge_request"]);
  const diff::ReportQuery query{.after = read_number_cursor(call, 0),
                                .limit = static_cast<size_t>(call.query["limit"].integer(1, 1000, 100)),
                                .table = call.query["table"].text(),
                                .only_unresolved = kIsConflicts && call.query["unresolved"].flag()};
  const json totals = request.result.contains("totals") ? request.result["totals"] : json::object();
  const int64_t total = totals.value(!kIsConflicts           ? "equal"
                                     : query.only_unresolved ? "unresolved"
                                                             : "conflicts",
                                     int64_t{0});
  diff::ReportPage page;
  if (total > 0) {
    const diff::MergeReport report = open_merge_report(request);
    page = or_throw(kIsConflicts ? report.conflicts(query) : report.equal_changes(query));
  }
  for (json& entry : page.items) {  // A reviewer must see the values that an edit writes.
    const auto found = request.choices.resolutions.find(entry.value("id", ""));
    if (found != request.choices.resolutions.end() && entry["resolution"] == "edit")
      entry["resolved_values"] = found->second.values;
  }
  json response{
      {kIsConflicts ? "conflicts" : "equal_changes", page.items}, {"total", total}, {"pagination", json::object()}};
  if (page.next) response["pagination"]["next"] = std::to_string(*page.next);
  return response;
}

json read_edited_values(const Input& values, const json& conflict) {
  json edited = json::object();
  const json& columns = conflict.at("columns");
  for (const auto& [name, text] : values.required().string_map()) {
    if (std::find(columns.begin(), columns.end(), json(name)) == columns.end())
      values[name].reject("is not a column of the conflict's table");
    edited[name] = values[name] ? json(text) : json();
  }
  return edited;
}

// Returns the new resolutions by the id of their conflict. One without a choice removes the stored one.
std::map<std::string, merges::Resolution> read_resolutions(const Input& input, const MergeRequest& request) {
  std::map<std::string, merges::Resolution> resolutions;
  std::optional<diff::MergeReport> report;
  for (const Input& item : input.items(kResolutionsPerCallMax)) {
    item.check_known_fields({"conflict_id", "version", "choice", "values"});
    const std::string id = item["conflict_id"].required().text();
    merges::Resolution& resolution = resolutions[id] = {};
    if (item["choice"].is_null()) continue;
    resolution.choice = item["choice"].required().one_of({"source", "target", "edit"});
    if (!report) report = open_merge_report(request);
    const std::optional<json> conflict = or_throw(report->find_conflict(id));
    if (!conflict) item["conflict_id"].reject("is not a conflict of this merge request");
    if (const json choices = conflict->value("choices", json::array({resolution.choice}));
        std::find(choices.begin(), choices.end(), json(resolution.choice)) == choices.end())
      item["choice"].reject(fmt::format("must be one of {} for this conflict", choices.dump()));
    conflict->at("version").get_to(resolution.version);
    if (item["version"].text(resolution.version) != resolution.version)
      reject_request(kObjectConflict, fmt::format("the rows of conflict {} have changed", id),
                     "Review the conflict again.");
    if (resolution.choice == "edit")
      resolution.values = read_edited_values(item["values"], *conflict);
    else if (item["values"])
      item["values"].reject("is only for the choice edit");
  }
  return resolutions;
}

void note_edit(Call& call, MergeRequest& request) {
  ++request.edit_count;
  request.may_copy_protected = may_copy_protected_branches(call);
}

json update_merge_request(Call& call) {
  return change_merge_request(call, [&](MergeRequest& request) {
    note_edit(call, request);
    return merges::request_update(request);
  });
}

json patch_merge_request(Call& call) {
  call.body.check_known_fields({"title", "description", "migration", "with_rows", "schema_only", "no_scripts", "accept",
                                "resolutions", "resolve_all"});
  const auto resolutions =
      read_resolutions(call.body["resolutions"], readable_request(call, call.path["merge_request"]));
  return change_merge_request(call, [&](MergeRequest& request) -> Status {
    merges::Choices choices = request.choices;
    read_choices(call.body, choices);
    for (const auto& [id, resolution] : resolutions) {
      if (resolution.choice.empty())
        choices.resolutions.erase(id);
      else
        choices.resolutions[id] = resolution;
    }
    read_descriptions(call.body, request);
    note_edit(call, request);
    return merges::change_choices(request, std::move(choices));
  });
}

int64_t read_revision(Call& call) { return call.body["revision"].required().integer(1, kExactIntegerMax, 0); }

json approve_merge_request(Call& call) {
  return change_merge_request(call, [&](MergeRequest& request) {
    if (call.body["digest"].text(request.digest()) != request.digest())
      reject_request(kObjectConflict, "the merge request has another digest now", "Review it again.");
    // A diff that the reviewer has made instead may differ, because the source's server can lie.
    if (request.status == merges::RequestStatus::kReady && !jobs::diff_file(request.tenant, request.plan->diff_id)) {
      reject_request(kObjectConflict, "the diff of the merge request is no longer stored",
                     "Update the merge request, and review its diff.");
    }
    return merges::approve(request, read_revision(call),
                           {caller_label(call), state::unix_millis(), call.key.user, call.key.id});
  });
}

json apply_merge_request(Call& call) {
  return change_merge_request(call, [&](MergeRequest& request) -> Status {
    HELIUM_ASSIGN(const state::TimelineConfig* target,
                  merges::find_listed_branch(call.cluster, request.tenant, request.target_branch_id));
    return merges::request_merge(request, read_revision(call), target->branch.is_protected, caller_label(call));
  });
}

json get_merge_rules(Call& call) {
  return {{"merge_rules", or_throw(merges::load_merge_rules(call.cluster, call.project().id))}};
}

json replace_merge_rules(Call& call) {
  json rules = json::array();
  std::set<std::pair<std::string, std::string>> columns;
  for (const Input& item : call.body["merge_rules"].required().items(kMergeRulesMax)) {
    item.check_known_fields({"table", "column", "rule"});
    const std::string table = bounded_text(item["table"].required(), 300),
                      column = bounded_text(item["column"].required(), 63);
    if (table.empty() || column.empty()) item.reject("needs a table, or * for all tables, and a column");
    if (!columns.insert({table, column}).second) item.reject(fmt::format("is a second rule for {}.{}", table, column));
    rules.push_back({{"table", table},
                     {"column", column},
                     {"rule", item["rule"].required().one_of({"once", "sum", "greatest", "source", "target"})}});
  }
  or_throw(merges::store_merge_rules(call.cluster, call.project().id, rules));
  return {{"merge_rules", rules}};
}

template <Status (*kChange)(MergeRequest&)>
json change_without_body(Call& call) {
  return change_merge_request(call, kChange);
}

}  // namespace

Routes merge_request_routes() {
  using enum Permission;
  return {
      {"GET", "P/merge_rules", kPasswords, get_merge_rules},
      {"PUT", "P/merge_rules", kAllProjects, replace_merge_rules},
      {"GET", "P/merge_requests", kRead, list_merge_requests},
      {"POST", "P/merge_requests", kAnyWriter, create_merge_request, nullptr, 201},
      {"GET", "P/merge_requests/:merge_request", kPasswords, get_merge_request},
      {"PATCH", "P/merge_requests/:merge_request", kAnyWriter, patch_merge_request},
      {"GET", "P/merge_requests/:merge_request/conflicts", kPasswords, list_report_entries<true>},
      {"GET", "P/merge_requests/:merge_request/equal_changes", kPasswords, list_report_entries<false>},
      {"POST", "P/merge_requests/:merge_request/update", kAnyWriter, update_merge_request},
      {"POST", "P/merge_requests/:merge_request/approve", kAllProjects, approve_merge_request},
      {"POST", "P/merge_requests/:merge_request/merge", kAnyWriter, apply_merge_request},
      {"POST", "P/merge_requests/:merge_request/cancel", kAnyWriter, change_without_body<merges::request_cancel>},
      {"POST", "P/merge_requests/:merge_request/close", kAnyWriter, change_without_body<merges::request_close>},
  };
}

}  // namespace helium::api
