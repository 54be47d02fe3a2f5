// Handlers for masking rules, and for schema-only and anonymized branches. control/features/copies has the steps.
#include "control/api/call.h"

#include <set>

#include "control/api/access/authorize.h"
#include "control/api/views.h"
#include "control/core/branch_rules.h"
#include "control/core/endpoints/wake.h"
#include "control/features/copies/copy.h"
#include "control/features/copies/copy_records.h"
#include "control/features/copies/copy_rules.h"
#include "control/store/endpoint_records.h"
#include "control/core/endpoints/points_in_time.h"
#include "control/api/handlers/copy_runs.h"
#include "control/api/handlers/refreshes.h"

namespace helium::api {
namespace {

constexpr size_t kMaskingRulesMax = 50'000;
// Neon's clients do not poll the operation, so their routes wait as long as a small copy takes.
constexpr Timeout kNeonCopyTimeout = std::chrono::seconds(20);

using MaskingRules = std::vector<control::MaskingRule>;

MaskingRules read_masking_rules(const Input& list) {
  MaskingRules rules;
  std::set<std::vector<std::string>> columns;
  for (const Input& item : list.items(kMaskingRulesMax)) {
    item.check_known_fields({"database_name", "schema_name", "table_name", "column_name", "kind", "masking_value",
                             "masking_function", "join_group"});
    control::MaskingRule rule{item["database_name"].text(), item["schema_name"].text(), item["table_name"].text(),
                              item["column_name"].text(), item["kind"].text()};
    if (item["masking_value"]) rule.masking_value = item["masking_value"].text();
    rule.masking_function = item["masking_function"].text();
    rule.join_group = item["join_group"].text();
    rules.push_back(or_throw(control::complete_masking_rule(rule)));
    if (!columns.insert({rule.database_name, rule.schema_name, rule.table_name, rule.column_name}).second)
      item.reject(fmt::format("is a second rule for {}.{}", rule.table_name, rule.column_name));
  }
  return rules;
}

// An anonymized branch that awaited its rows has them once another run than its creation has finished.
bool still_awaits_rows(const control::CopyRecord& record) {
  return record.awaits_rows && (record.started_at == record.created_at || record.outcome != "finished");
}

bool is_refreshing(Call& call) {
  return or_throw(control::load_refresh(call.cluster, call.branch().branch.id)).has_value();
}

// The rules of a branch that refreshes or awaits its rows decide which of the source's values it gets. So reading and
// changing them needs the right to copy the source.
void check_may_use_rules(Call& call) {
  const control::CopyRecord record =
      or_throw(control::load_copy(call.cluster, call.project().id, call.branch().branch.id));
  if (is_refreshing(call)) call_on_origin(call, record);
  if (!still_awaits_rows(record)) return;
  if (const state::TimelineConfig* source = control::find_branch_by_id(call.project(), record.source_branch_id))
    authorize(call, Permission::kCopyBranch, {.timeline = source});
}

MaskingRules stored_masking_rules(Call& call) {
  check_may_use_rules(call);
  return or_throw(control::load_masking_rules(call.cluster, call.branch().branch.id));
}

json get_masking_rules(Call& call) { return {{"masking_rules", stored_masking_rules(call)}}; }

void replace_masking_rules(Call& call) {
  const MaskingRules rules = read_masking_rules(call.body["masking_rules"].required());
  call.submit([&](control::Operation& operation, state::Instant) {
    check_may_use_rules(call);
    operation.shares = {operation.branch_id = call.branch().branch.id};
    or_throw(control::check_space_for_masking_rules(call.cluster, call.project(), operation.branch_id, rules));
    or_throw(control::stage_copy_cleanup(call.cluster, call.project()));
    control::stage_masking_rules(call.cluster, operation.tenant, operation.branch_id, rules);
  });
}

json get_masking_columns(Call& request) {
  const MaskingRules rules = stored_masking_rules(request);
  // The rules of a branch that refreshes apply to the columns of its origin.
  Call call =
      is_refreshing(request)
          ? call_on_origin(request,
                           or_throw(control::load_copy(request.cluster, request.project().id, request.path["branch"])))
          : request;
  const state::Branch branch = call.branch().branch;
  const std::string name = branch.has_source ? or_throw(control::wake_point_in_time(call.cluster, branch.id, {}))
                                             : call.primary_of(call.branch()).name;
  or_throw(control::wake_endpoint(call.cluster, name));
  return or_throw(
      control::list_masking_columns(call.cluster, or_throw(control::find_endpoint(call.cluster, name)), rules));
}

// Returns the rules that a copy stores after it has its rows. An expression can contain a secret, such as a salt, with
// which the users of the copy could guess the values of a protected source.
MaskingRules rules_of_filled_copy(MaskingRules rules, const state::TimelineConfig& source) {
  if (source.branch.is_protected)
    std::erase_if(rules, [](const control::MaskingRule& rule) { return rule.kind == "expression"; });
  return rules;
}

// What the routes that create a copy have in common.
struct CopyRequest {
  Input options;  // Has the fields name, replaces, protected and expires_at.
  Input source_project, source_branch, lsn, time, endpoints, annotation;
  Input rules{};  // If absent, the source's stored rules apply.
  bool is_anonymized = false, awaits_rows = false, keeps_unlisted = false;
  Input refresh{};
};

// An expression can reveal any value of the source, through the success or failure of the copy.
Permission permission_to_copy(const MaskingRules& rules) {
  const auto is_expression = [](const control::MaskingRule& rule) { return rule.kind == "expression"; };
  return std::ranges::any_of(rules, is_expression) ? Permission::kReadRows : Permission::kCopyBranch;
}

void submit_copy(Call& call, const CopyRequest& request) {
  json annotation = read_annotation(request.annotation);
  if (request.is_anonymized) annotation["anonymized"] = "true";  // Neon's clients look for this.
  Call source_call = call;  // The caller needs the same rights in the source's project.
  source_call.path = {{"project", request.source_project.text(call.path["project"])}};
  authorize(source_call, Permission::kChange);
  const bool is_same_project = source_call.project().id == call.project().id;
  const std::string source_id = request.source_branch.text().empty()
                                    ? control::default_branch(source_call.project()).branch.id
                                    : request.source_branch.text();
  source_call.path["branch"] = source_id;
  const MaskingRules rules = !request.is_anonymized ? MaskingRules()
                             : request.rules        ? read_masking_rules(request.rules)
                                                    : stored_masking_rules(source_call);
  const BranchSource source = choose_source(source_call, source_call.branch(source_id), request.lsn, request.time);

  call.submit([&](control::Operation& operation, state::Instant now) {
    const state::TimelineConfig from = source_call.branch(source_id);
    if (const state::TimelineConfig* ancestor = source_call.project().find_timeline(source.spec.ancestor))
      // Another project may allow other addresses.
      authorize(source_call, is_same_project && !request.refresh ? permission_to_copy(rules) : Permission::kReadRows,
                {.timeline = ancestor, .lsn = source.spec.creation.ancestor_lsn});
    const control::CopyStep step{.source_project_id = to_string(source_call.project().id),
                                 .source_branch_id = source_id,
                                 .source_lsn = request.lsn.text(),
                                 .source_time = request.time.text(),
                                 .has_rows = request.is_anonymized && !request.awaits_rows,
                                 .keeps_unlisted = request.keeps_unlisted};
    state::TenantConfig& tenant = call.project();
    or_throw(control::plan_copy(tenant, operation, from.pg_version, step));
    state::TimelineConfig& timeline = tenant.timelines.back();
    read_branch_options(tenant, timeline, request.options, now);
    if (!annotation.empty()) timeline.branch.annotation = json_text(annotation);
    stage_catalog_of_copy(call, source.catalog);
    // An expression can contain a secret, such as a salt, so the rules do not go to another project. Those of a
    // refreshing branch do, because only those who may read its origin can see them.
    if (is_same_project || request.refresh) {
      or_throw(control::check_space_for_masking_rules(call.cluster, tenant, timeline.branch.id, rules));
      control::stage_masking_rules(call.cluster, tenant.id, timeline.branch.id,
                                   request.awaits_rows || request.refresh ? rules : rules_of_filled_copy(rules, from));
    }
    const Input replaced = request.options["replaces"];
    stage_run(call, operation,
              {.branch_id = timeline.branch.id,
               .branch_name = replaced ? call.branch(replaced.text()).branch_name : timeline.branch_name,
               .is_anonymized = request.is_anonymized,
               .awaits_rows = request.awaits_rows,
               .source_project_id = step.source_project_id,
               .source_branch_id = source_id,
               .source_branch_name = from.branch_name,
               .source_lsn = step.source_lsn,
               .source_time = step.source_time,
               .created_at = now.at},
              step.has_rows ? rules : MaskingRules());
    call.audit_details = {{"source_project", step.source_project_id},
                          {"source_branch", source_id},
                          {"kind", request.is_anonymized ? "anonymized" : "schema_only"}};
    for (const Input& endpoint : request.endpoints.items(10)) plan_endpoint(call, operation, timeline, endpoint);
    if (request.refresh) plan_refreshing_copy(call, operation, request.refresh);
    read_replaced_branch(call, operation, request.options, source_id, now);
  });
}

// Reads Neon's request to create a branch.
CopyRequest read_neon_request(Call& call, const Input& creation) {
  const Input branch = creation["branch"];
  branch["archived"].reject_if_set();
  branch["reserve_ids"].reject_if_set();
  call.timeout = kNeonCopyTimeout;
  return {branch,
          Input(),
          branch["parent_id"],
          branch["parent_lsn"],
          branch["parent_timestamp"],
          creation["endpoints"],
          call.body["annotation_value"]};
}

void create_neon_anonymized_branch(Call& call) {
  call.body["branch_create"]["branch"]["init_source"].one_of({"parent-data"});
  CopyRequest request = read_neon_request(call, call.body["branch_create"]);
  request.rules = call.body["masking_rules"];
  request.is_anonymized = request.keeps_unlisted = true;
  request.awaits_rows = !call.body["start_anonymization"].flag();
  submit_copy(call, request);
}

void create_copy(Call& call) {
  const Input& body = call.body;
  body.check_known_fields({"kind", "name", "source_project_id", "source_branch_id", "source_lsn", "source_timestamp",
                           "masking_rules", "expires_at", "protected", "endpoints", "refresh", "replaces"});
  const bool is_anonymized = body["kind"].required().one_of({"anonymized", "schema_only"}) == "anonymized";
  for (const char* field : {"masking_rules", "refresh"}) {
    if (!is_anonymized && body[field]) body[field].reject("needs the kind anonymized");
  }
  if (body["refresh"] && (body["source_lsn"] || body["source_timestamp"] || body["protected"].flag()))
    body["refresh"].reject("cannot be combined with a point in time or with protection");
  call.timeout = Timeout(0);
  CopyRequest request{body,
                      body["source_project_id"],
                      body["source_branch_id"],
                      body["source_lsn"],
                      body["source_timestamp"],
                      body["endpoints"],
                      Input(),
                      body["masking_rules"],
                      is_anonymized};
  request.refresh = body["refresh"];
  submit_copy(call, request);
}

control::CopyRecord find_copy(Call& call, const std::string& branch_id) {
  control::CopyRecord record = or_throw(control::load_copy(call.cluster, call.project().id, branch_id));
  if (record.branch_id.empty()) reject_request(kObjectNotFound, "this branch is not a schema-only or anonymized copy");
  return record;
}

// A run counts as running until its operation has ended, because the branch cannot be used before.
std::string copy_status(Call& call, const control::CopyRecord& record) {
  const Result<control::Operation> operation = control::load_operation(call.cluster, record.operation_id);
  if (operation && operation->is_open()) return "running";
  // The record may have been read before the operation ended.
  const control::CopyRecord current = record.outcome.empty() ? find_copy(call, record.branch_id) : record;
  if (current.operation_id != record.operation_id || current.outcome != record.outcome) return "running";
  if (record.outcome == "finished" && still_awaits_rows(record)) return "initialized";
  return record.outcome.empty() ? "failed" : record.outcome;
}

// The progress, the error and the report name tables and columns, which a viewer must not see. The source is named only
// to a caller who can see its project.
control::CopyRecord visible_part(const Call& call, control::CopyRecord record) {
  Call origin = call;
  origin.path = {{"project", record.source_project_id}};
  if (!is_authorized(origin, Permission::kRead))
    record.source_project_id = record.source_branch_id = record.source_branch_name = "";
  if (is_authorized(call, Permission::kAnyWriter)) return record;
  record.progress = record.report = nullptr;
  if (!record.error.empty()) record.error = kHiddenError;
  return record;
}

json copy_view(Call& call, const control::CopyRecord& stored, bool with_report = true) {
  const control::CopyRecord record = visible_part(call, stored);
  const state::TimelineConfig* timeline = control::find_branch_by_id(call.project(), record.branch_id);
  const std::string status = copy_status(call, record);
  // A copy that replaces a branch is named after its id until it is complete. The record has the name that it will get.
  const bool has_name =
      timeline && timeline->branch.is_listed() && (status != "running" || timeline->branch_name != record.branch_id);
  json view{{"branch_id", record.branch_id},
            {"branch_name", has_name ? timeline->branch_name : record.branch_name},
            {"project_id", to_string(call.project().id)},
            {"kind", record.is_anonymized ? "anonymized" : "schema_only"},
            {"source_project_id", record.source_project_id},
            {"source_branch_id", record.source_branch_id},
            {"source_branch_name", record.source_branch_name},
            {"operation_id", record.operation_id},
            {"status", status},
            {"created_at", rfc3339(record.created_at)},
            {"updated_at", rfc3339(record.updated_at)}};
  if (status == "running" && !record.progress.is_null()) view["progress"] = record.progress;
  if (status != "running" && !record.error.empty()) view["error"] = {{"message", record.error}};
  if (status != "running" && with_report && !record.report.is_null()) view["report"] = record.report;
  if (const auto refresh = or_throw(control::load_refresh(call.cluster, record.branch_id)))
    view["refresh"] = refresh_view(call, *refresh);
  return view;
}

json new_copy_response(Call& call) {
  const state::TimelineConfig* timeline = control::find_branch_by_id(call.project(), call.operation.branch_id);
  json response =
      timeline != nullptr && timeline->branch.is_listed() ? new_branch_response(call) : operations_response(call);
  response["copy"] = copy_view(call, find_copy(call, call.operation.branch_id));
  return response;
}

json list_branch_copies(Call& call) {
  json views = json::array();
  for (const control::CopyRecord& record : or_throw(control::list_copies(call.cluster, call.project().id)))
    views.push_back(copy_view(call, record, /*with_report=*/false));
  return {{"copies", views}};
}

json get_copy(Call& call) { return {{"copy", copy_view(call, find_copy(call, call.path["copy"]))}}; }

json refreshed_copy_response(Call& call) {
  return with_operation(call, "copy", copy_view(call, find_copy(call, call.path["branch"])));
}

void cancel_copy(Call& call, control::Operation& operation, state::Instant) {
  control::CopyRecord record = find_copy(call, call.path["copy"]);
  operation.branch_id = record.branch_id;
  record.is_cancel_requested = true;
  if (record.outcome.empty()) control::stage_copy(call.cluster, operation.tenant, record);
}

control::CopyRecord find_anonymized_branch(Call& call) {
  control::CopyRecord record = find_copy(call, call.path["branch"]);
  if (!record.is_anonymized) reject_request(kObjectNotFound, "this branch is not an anonymized branch");
  return record;
}

json anonymized_status(Call& call) {
  const control::CopyRecord record = visible_part(call, find_anonymized_branch(call));
  const std::string status = copy_status(call, record);
  const bool is_initializing = record.awaits_rows && record.started_at == record.created_at;
  const bool has_failed = status == "failed" || status == "canceled";
  json view{{"project_id", to_string(call.project().id)},
            {"branch_id", record.branch_id},
            {"state", status == "running"    ? (is_initializing ? "created" : "anonymizing")
                      : has_failed           ? (is_initializing ? "initialization_error" : "error")
                      : status == "finished" ? "anonymized"
                                             : "initialized"},
            {"created_at", rfc3339(record.created_at)},
            {"updated_at", rfc3339(record.updated_at)}};
  if (has_failed) view.update({{"status_message", record.error}, {"failed_at", rfc3339(record.updated_at)}});
  if (status == "running" && record.progress.is_object()) view["status_message"] = record.progress.value("message", "");
  if (is_initializing) return view;
  view["last_run"] = {{"started_at", rfc3339(record.started_at)}, {"triggered_by_username", record.started_by}};
  if (status != "running") view["last_run"]["completed_at"] = rfc3339(record.updated_at);
  if (status != "finished" || record.report.is_null()) return view;
  view["last_run"]["masked_columns"] = record.report.at("masked_columns").size();
  view["status_message"] =
      fmt::format("{}", fmt::join(record.report.at("warnings").get<std::vector<std::string>>(), " "));
  return view;
}

// The first run reads the source. A later one reads the branch itself, as Neon's does. So whoever may change a copy's
// rules cannot get at the source's values with them.
void start_anonymization(Call& call) {
  if (is_refreshing(call))
    reject_request(kNotAllowed, "this branch refreshes from its origin",
                   "Run 'helium masking refresh' to apply its rules.");
  or_throw(control::store_current_catalog(call.cluster, {call.project().id, call.branch().id}));
  call.timeout = Timeout(0);
  call.submit([&](control::Operation& operation, state::Instant now) {
    control::CopyRecord record = find_anonymized_branch(call);
    record.awaits_rows = still_awaits_rows(record);
    const TimelineId target = call.branch().id;
    const state::TimelineConfig source = record.awaits_rows ? call.branch(record.source_branch_id) : call.branch();
    authorize(call, permission_to_copy(stored_masking_rules(call)),
              {.timeline = &source,
               .lsn = record.awaits_rows && !record.source_lsn.empty() ? parse_lsn(record.source_lsn).value_or(Lsn())
                                                                       : source.start_lsn});
    or_throw(control::plan_replacing_copy(call.project(), operation, target, source.pg_version,
                                          {.source_project_id = to_string(operation.tenant),
                                           .source_branch_id = source.branch.id,
                                           .source_lsn = record.awaits_rows ? record.source_lsn : "",
                                           .source_time = record.awaits_rows ? record.source_time : "",
                                           .has_rows = true,
                                           .keeps_unlisted = true},
                                          now));
    const control::Catalog catalog = or_throw(control::last_known_catalog(call.cluster, {operation.tenant, target}));
    stage_catalog_of_copy(call, catalog, catalog);
    stage_run(call, operation, record, stored_masking_rules(call));
  });
}

}  // namespace

void submit_schema_only_branch(Call& call) { submit_copy(call, read_neon_request(call, call.body)); }

Routes copy_routes() {
  using enum Permission;
  return {
      {"GET", "B/masking_rules", kPasswords, get_masking_rules},
      {"PATCH", "B/masking_rules", kChange, get_masking_rules, replace_masking_rules},
      {"GET", "B/masking_columns", kPasswords, get_masking_columns},
      {"GET", "P/branch_copies", kRead, list_branch_copies},
      {"POST", "P/branch_copies", kChange, new_copy_response, create_copy, 201},
      {"GET", "P/branch_copies/:copy", kRead, get_copy},
      {"POST", "P/branch_copies/:copy/cancel", kChange, get_copy, submit_plan<cancel_copy>},
      {"POST", "B/refresh", kChange, refreshed_copy_response, submit_refresh},
      {"PATCH", "B/refresh", kChange, refreshed_copy_response, submit_plan<update_refresh>},
      {"POST", "P/branch_anonymized", kChange, new_branch_response, create_neon_anonymized_branch, 201},
      {"POST", "B/anonymize", kChange, anonymized_status, start_anonymization},
      {"GET", "B/anonymized_status", kRead, anonymized_status},
  };
}

}  // namespace helium::api
