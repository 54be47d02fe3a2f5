#include "control/merges/merge_store.h"

#include "control/core/branch_rules.h"
#include "control/core/documents.h"
#include "control/core/webhooks/events.h"
#include "common/base/text/json.h"

namespace helium::merges {
namespace {

constexpr const char* kRequestKind = "merge_request";
constexpr const char* kRecordKind = "merge_record";
constexpr const char* kRulesKind = "merge_rules";
constexpr const char* kNeedsJobLabel = "needs_job";
constexpr const char* kOpenLabel = "open";
constexpr size_t kClosedRequestBytesMax = 64 << 10;

// The functions visit_fields() list the stored fields once, for both a FieldWriter and a FieldReader.
void visit_fields(jobs::State& state, auto& field) {
  field("tenant_id", state.tenant);
  field("timeline_id", state.timeline);
  field("lsn", state.lsn);
}

void visit_fields(Signature& signature, auto& field) {
  field("by", signature.by);
  field("at", signature.at);
  field("user_id", signature.user_id);
  field("key_id", signature.key_id);
}

void visit_fields(Resolution& resolution, auto& field) {
  field("version", resolution.version);
  field("choice", resolution.choice);
  field("values", resolution.values);
}

void visit_fields(BaseCopy& copy, auto& field) {
  field("state", copy.state);
  field("lineage", copy.lineage);
  field("to_source", copy.to_source);
  field("partial_effects", copy.partial_effects);
  field("has_other_schema", copy.has_other_schema);
}

void visit_fields(Plan& plan, auto& field) {
  field("source", plan.source);
  field("base", plan.base);
  field("target_timeline_id", plan.target_timeline);
  field("snapshot_timeline_id", plan.snapshot);
  field("target_lsn", plan.target_lsn);
  field("source_lineage", plan.source_lineage);
  field("in_source", plan.in_source);
  field("in_base", plan.in_base);
  field("base_branch_id", plan.base_branch_id);
  field("base_request_id", plan.base_request_id);
  field("reverted_xid", plan.reverted_xid);
  field("is_base_in_target", plan.is_base_in_target);
  field("fork", plan.fork);
  field("to_source", plan.to_source);
  field("to_target", plan.to_target);
  field("partial_effects", plan.partial_effects);
  field("rules", plan.rules);
  field("copy", plan.copy);
  field("diff_id", plan.diff_id);
  field("has_schema_changes", plan.has_schema_changes);
}

void visit_fields(MergeRecord& record, auto& field) {
  field("request_id", record.request_id);
  field("source_branch_id", record.source_branch_id);
  field("target_branch_id", record.target_branch_id);
  field("database", record.database);
  field("target_timeline_id", record.target_timeline);
  field("merged_at", record.merged_at);
  field("target_lsn", record.target_lsn);
  field("merged", record.merged);
  field("snapshot_timeline_id", record.snapshot);
  field("contained", record.contained);
  field("to_target", record.to_target);
  field("origin", record.origin);
  field("in_origin", record.in_origin);
  field("partial_effects", record.partial_effects);
  field("to_origin", record.to_origin);
}

void visit_fields(MergeRequest& request, auto& field) {
  field("tenant_id", request.tenant);
  field("id", request.id);
  field("kind", request.kind);
  field("title", request.title);
  field("description", request.description);
  field("source_branch_id", request.source_branch_id);
  field("target_branch_id", request.target_branch_id);
  field("source_name", request.source_name);
  field("target_name", request.target_name);
  field("database", request.database);
  field("role", request.role);
  field("tables", request.tables);
  field("timestamp", request.timestamp);
  field("lsn", request.lsn);
  field("xid", request.xid);
  field("reverted_request_id", request.reverted_request_id);
  field("created", request.created);
  field("creator_key_id", request.creator_key_id);
  field("status", request.status);
  field("revision", request.revision);
  field("run", request.run);
  field("edit_count", request.edit_count);
  field("may_copy_protected", request.may_copy_protected);
  field("rehearsed_revision", request.rehearsed_revision);
  field("updated_at", request.updated_at);
  field("plan", request.plan);
  field("needs_new_plan", request.needs_new_plan);
  field("before_script", request.scripts.before);
  field("after_script", request.scripts.after);
  field("migration", request.choices.migration);
  field("schema_only", request.choices.is_schema_only);
  field("no_scripts", request.choices.has_no_scripts);
  field("planted_bug", request.choices.planted_bug);
  field("with_rows", request.choices.has_rows_after_migration);
  field("accept", request.choices.accepted);
  field("resolutions", request.choices.resolutions);
  field("default_choice", request.choices.default_choice);
  field("result", request.result);
  field("report_job_id", request.report_job_id);
  field("diff_digest", request.diff_digest);
  field("effects_digest", request.effects_digest);
  field("error", request.error);
  field("approved_revision", request.approved_revision);
  field("approved_digest", request.approved_digest);
  field("approved", request.approved);
  field("merged", request.merged);
  field("may_have_committed", request.may_have_committed);
  field("wants_cancel", request.wants_cancel);
  field("wants_close", request.wants_close);
}

struct FieldWriter {
  json out = json::object();
  void operator()(const std::string& name, auto& value) { out[name] = encode(value); }

  template <typename T>
  static json encode(T& value) {
    FieldWriter nested;
    if constexpr (std::is_same_v<T, RequestKind>) {
      return kind_name(value);
    } else if constexpr (std::is_same_v<T, RequestStatus>) {
      return status_name(value);
    } else if constexpr (std::is_same_v<T, TenantId> || std::is_same_v<T, TimelineId> || std::is_same_v<T, Lsn>) {
      return to_string(value);
    } else if constexpr (std::is_same_v<T, std::optional<Plan>>) {
      return value ? encode(*value) : json();
    } else if constexpr (std::is_same_v<T, std::map<std::string, Resolution>>) {
      for (auto& [name, each] : value) nested(name, each);
      return std::move(nested.out);
    } else if constexpr (std::is_same_v<T, Lineage>) {
      json list = json::array();
      for (jobs::State& each : value) list.push_back(encode(each));
      return list;
    } else if constexpr (std::is_aggregate_v<T>) {
      visit_fields(value, nested);
      return std::move(nested.out);
    } else {
      return value;
    }
  }
};

// Throws if a field is missing or malformed.
struct FieldReader {
  const json& in;
  void operator()(const std::string& name, auto& value) { decode(in.at(name), value); }

  template <typename Enum>
  static Enum find_value(const json& name, Enum last, std::string_view (*name_of)(Enum)) {
    for (int number = 0; number <= static_cast<int>(last); ++number) {
      if (name_of(Enum(number)) == name.get<std::string>()) return Enum(number);
    }
    throw std::runtime_error("unknown kind or status, probably written by a newer release of Helium");
  }

  template <typename T>
  static void decode(const json& from, T& value) {
    FieldReader nested{from};
    if constexpr (std::is_same_v<T, RequestKind>) {
      value = find_value(from, RequestKind::kRevertMerge, kind_name);
    } else if constexpr (std::is_same_v<T, RequestStatus>) {
      value = find_value(from, RequestStatus::kClosed, status_name);
    } else if constexpr (std::is_same_v<T, TenantId> || std::is_same_v<T, TimelineId>) {
      value = T{parse_id_bytes("id", from.get<std::string>()).value()};
    } else if constexpr (std::is_same_v<T, Lsn>) {
      value = parse_lsn(from.get<std::string>()).value();
    } else if constexpr (std::is_same_v<T, std::optional<Plan>>) {
      if (!from.is_null()) decode(from, value.emplace());
    } else if constexpr (std::is_same_v<T, std::map<std::string, Resolution>>) {
      for (const auto& item : from.items()) nested(item.key(), value[item.key()]);
    } else if constexpr (std::is_same_v<T, Lineage>) {
      for (const json& each : from) decode(each, value.emplace_back());
    } else if constexpr (std::is_aggregate_v<T>) {
      visit_fields(value, nested);
    } else {
      value = from.get<T>();
    }
  }
};

template <typename T>
Result<T> decode_fields(std::string_view kind, std::string_view text) {
  try {
    T value{};
    FieldReader::decode(parse_json(text), value);
    return value;
  } catch (const std::exception&) {  // The exception's text is dropped, because it may quote the tenant's data.
    return fail(ErrorCode::kCorrupt, fmt::format("could not decode a stored {}", kind));
  }
}

std::string project_label(const TenantId& tenant, bool is_open) {
  return fmt::format("{}/{}", is_open ? "open" : "ended", to_string(tenant));
}

void stage_request_event(state::Cluster& cluster, const MergeRequest& request, std::string_view what) {
  const json fields{{"id", request.id},
                    {"kind", kind_name(request.kind)},
                    {"title", request.title},
                    {"status", status_name(request.status)},
                    {"revision", request.revision},
                    {"source_branch_id", request.source_branch_id},
                    {"source_branch_name", request.source_name},
                    {"target_branch_id", request.target_branch_id},
                    {"target_branch_name", request.target_name},
                    {"database_name", request.database},
                    {"conflict_count", request.conflict_count()},
                    {"created_by", request.created.by}};
  control::stage_event(cluster, request.tenant, fmt::format("merge_request.{}", what), {{"merge_request", fields}});
}

void update_branch_names(state::Cluster& cluster, MergeRequest& request) {
  state::TenantConfig* tenant = cluster.config.find_tenant(request.tenant);
  for (const auto& [id, name] : {std::pair(&request.source_branch_id, &request.source_name),
                                 std::pair(&request.target_branch_id, &request.target_name)}) {
    const state::TimelineConfig* branch = tenant != nullptr ? control::find_branch_by_id(*tenant, *id) : nullptr;
    if (branch != nullptr && branch->branch.is_listed()) *name = branch->branch_name;
  }
}

Status stage_request(state::Cluster& cluster, MergeRequest& request) {
  request.updated_at = state::unix_millis();
  // Only the record of a merge needs these lists, which can be long.
  if (Plan* plan = request.plan && !request.is_open() ? &*request.plan : nullptr) {
    plan->in_source = plan->in_base = {};
    plan->partial_effects = plan->copy.partial_effects = json::array();
    plan->to_source = plan->to_target = plan->copy.to_source = {};
  }
  // A client could otherwise fill the state by opening and closing large requests. Nothing of a closed one has run.
  if (request.status == RequestStatus::kClosed && encode_request(request).size() > kClosedRequestBytesMax)
    std::tie(request.choices, request.scripts) = std::pair(Choices(), Scripts());
  std::string body = encode_request(request);
  // A job must always be able to store its outcome, so only a request that is about to be prepared is refused.
  if (body.size() > kRequestBytesMax && request.status == RequestStatus::kPreparing) {
    return fail(
        control::kNotAllowed,
        fmt::format("the migration and resolutions of a merge request may have at most {} MB", kRequestBytesMax >> 20),
        "Use resolve_all, or merge fewer tables at a time.");
  }
  std::vector<std::string> labels{project_label(request.tenant, request.is_open())};
  if (request.is_open()) labels.emplace_back(kOpenLabel);
  if (request.needs_job()) labels.emplace_back(kNeedsJobLabel);
  cluster.stage({kRequestKind, request.id, to_string(request.tenant), std::move(body), 0, std::move(labels)});
  return {};
}

void stage_merge_record(state::Cluster& cluster, MergeRecord record, const TenantId& tenant) {
  cluster.stage({kRecordKind, record.request_id, to_string(tenant), control::json_text(FieldWriter::encode(record))});
}

Result<std::vector<RequestKey>> requests_with_label(const state::Cluster& cluster, const char* label) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents,
                cluster.state().records().select({.kind = kRequestKind, .label = label}));
  std::vector<RequestKey> keys;
  for (auto each = documents.rbegin(); each != documents.rend(); ++each)
    keys.emplace_back(parse_tenant_id(each->owner).value_or(TenantId()), each->id);
  return keys;
}

}  // namespace

std::string encode_request(const MergeRequest& request) {
  MergeRequest copy = request;
  return control::json_text(FieldWriter::encode(copy));
}

Result<MergeRequest> decode_request(std::string_view text) { return decode_fields<MergeRequest>(kRequestKind, text); }

Result<MergeRequest> create_request(state::Cluster& cluster, MergeRequest request, bool has_restricted_key) {
  request.id = state::readable_id("mr", hex(random_id_bytes()));
  HELIUM_TRY(cluster.update(request.tenant, [&](state::ClusterConfig& config) -> Status {
    if (config.find_tenant(request.tenant) == nullptr) return fail(control::kObjectNotFound, "project not found");
    const auto select_after = [&](bool is_open, int64_t skip) {
      return cluster.state().records().select(
          {.kind = kRequestKind, .label = project_label(request.tenant, is_open), .skip = skip, .limit = 10});
    };
    HELIUM_ASSIGN(const std::vector<state::Document> at_limit, select_after(true, kOpenRequestsPerProject - 1));
    if (!at_limit.empty()) {
      return fail(control::kNotAllowed,
                  fmt::format("the project has reached its limit of {} open merge requests", kOpenRequestsPerProject),
                  "Close one first.");
    }
    if (has_restricted_key) {
      HELIUM_ASSIGN(const std::vector<ListedRequest> open, list_requests(cluster, request.tenant, /*only_open=*/true));
      const auto is_own = [&](const ListedRequest& each) {
        return each.request.creator_key_id == request.creator_key_id;
      };
      if (std::ranges::count_if(open, is_own) >= kOpenRequestsPerRestrictedKey)
        return fail(
            control::kNotAllowed,
            fmt::format("this API key has reached its limit of {} open merge requests", kOpenRequestsPerRestrictedKey),
            "Update an existing one, or ask a person to merge or close one.");
    }
    HELIUM_ASSIGN(const std::vector<state::Document> oldest, select_after(false, kEndedRequestsPerProject));
    update_branch_names(cluster, request);
    HELIUM_TRY(stage_request(cluster, request));
    for (const state::Document& each : oldest) cluster.stage({kRequestKind, each.id});
    stage_request_event(cluster, request, "opened");
    return {};
  }));
  return request;
}

Result<MergeRequest> load_request(const state::Cluster& cluster, const TenantId& tenant, const std::string& id) {
  const Result<state::Document> document = cluster.state().find(kRequestKind, id);
  if (!document && document.error().code != ErrorCode::kNotFound) return fail(document.error());
  if (!document || document->owner != to_string(tenant))
    return fail(control::kObjectNotFound, "merge request not found");
  return decode_request(document->body);
}

Result<MergeRequest> change_request(state::Cluster& cluster, TenantId tenant, const std::string& id,
                                    const std::function<Status(MergeRequest&)>& change) {
  MergeRequest request;
  HELIUM_TRY(cluster.update(tenant, [&](state::ClusterConfig&) -> Status {
    HELIUM_ASSIGN(request, load_request(cluster, tenant, id));
    const RequestStatus old_status = request.status;
    const bool was_approved = request.is_approved();
    update_branch_names(cluster, request);
    HELIUM_TRY(change(request));
    const bool is_new_merge =
        request.status == RequestStatus::kMerged && old_status != request.status && request.kind == RequestKind::kMerge;
    const MergeRecord record = is_new_merge ? record_of(request) : MergeRecord();
    HELIUM_TRY(stage_request(cluster, request));
    if (is_new_merge) stage_merge_record(cluster, record, tenant);
    if (request.is_approved() && !was_approved) stage_request_event(cluster, request, "approved");
    if (request.status == old_status || request.needs_job()) return {};
    stage_request_event(cluster, request, status_name(request.status));
    return {};
  }));
  return request;
}

Result<std::vector<ListedRequest>> list_requests(const state::Cluster& cluster, const TenantId& tenant, bool only_open,
                                                 int64_t limit, int64_t below) {
  state::DocumentQuery query{.kind = kRequestKind, .below = below, .limit = limit};
  if (only_open)
    query.label = project_label(tenant, true);
  else
    query.owner = to_string(tenant);
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().records().select(query));
  std::vector<ListedRequest> requests;
  for (const state::Document& document : documents) {
    HELIUM_ASSIGN(MergeRequest request, decode_request(document.body));
    requests.push_back({document.number, std::move(request)});
  }
  return requests;
}

Result<std::vector<RequestKey>> requests_needing_jobs(const state::Cluster& cluster) {
  return requests_with_label(cluster, kNeedsJobLabel);
}

Result<std::vector<RequestKey>> open_requests(const state::Cluster& cluster) {
  return requests_with_label(cluster, kOpenLabel);
}

Result<std::vector<MergeRecord>> load_merge_records(const state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list(kRecordKind, to_string(tenant)));
  std::vector<MergeRecord> records;
  for (const state::Document& document : documents) {
    HELIUM_ASSIGN(records.emplace_back(), decode_fields<MergeRecord>(kRecordKind, document.body));
  }
  return records;
}

Status remove_merge_records(const state::Cluster& cluster, const std::vector<std::string>& request_ids) {
  std::vector<state::Document> removals;
  for (const std::string& id : request_ids) removals.push_back({kRecordKind, id});
  return removals.empty() ? Status() : cluster.state().put(removals);
}

Result<json> load_merge_rules(const state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(json rules, control::load_document<json>(cluster, kRulesKind, to_string(tenant)));
  return rules.is_null() ? json::array() : std::move(rules);
}

Status store_merge_rules(state::Cluster& cluster, TenantId tenant, const json& rules) {
  return cluster.update(tenant, [&](state::ClusterConfig& config) -> Status {
    if (config.find_tenant(tenant) == nullptr) return fail(control::kObjectNotFound, "project not found");
    cluster.stage({kRulesKind, to_string(tenant), to_string(tenant), control::json_text(rules)});
    return {};
  });
}

}  // namespace helium::merges
