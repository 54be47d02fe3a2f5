#include "control/features/merges/merge_store.h"

#include <ranges>

#include "control/core/branch_rules.h"
#include "control/core/events/events.h"
#include "control/store/documents.h"

namespace helium::merges {
namespace {

constexpr const char* kRequestKind = "merge_request";
constexpr const char* kRecordKind = "merge_record";
constexpr const char* kRemovedRecordKind = "removed_merge_record";
constexpr const char* kRulesKind = "merge_rules";
constexpr size_t kClosedRequestBytesMax = 64 << 10;

std::string project_label(const TenantId& tenant, bool is_open) {
  return fmt::format("{}/{}", is_open ? "open" : "ended", to_string(tenant));
}

void stage_request_event(state::Cluster& cluster, const MergeRequest& request, std::string_view what) {
  const json fields{{"id", request.id},
                    {"kind", enum_name(request.kind)},
                    {"title", request.title},
                    {"status", enum_name(request.status)},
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
    plan->in_source = plan->in_base = plan->lost_in_source = {};
    plan->partial_effects = plan->copy.partial_effects = json::array();
    plan->to_source = plan->to_target = plan->copy.to_source = plan->copy.to_base = {};
  }
  // A client could otherwise fill the state by opening and closing large requests. Nothing of a closed one has run.
  if (request.status == RequestStatus::kClosed && encode_request(request).size() > kClosedRequestBytesMax)
    std::tie(request.choices, request.scripts) = std::pair(Choices(), Scripts());
  std::string body = encode_request(request);
  // A job must always be able to store its outcome, so only a request that is about to be prepared is refused.
  if (body.size() > kRequestBytesMax && request.status == RequestStatus::kPreparing) {
    return fail(
        kNotAllowed,
        fmt::format("the migration and resolutions of a merge request may have at most {} MB", kRequestBytesMax >> 20),
        "Use resolve_all, or merge fewer tables at a time.");
  }
  std::vector<std::string> labels{project_label(request.tenant, request.is_open())};
  if (request.is_open()) labels.emplace_back(kOpenLabel);
  if (request.needs_job()) labels.emplace_back(kNeedsJobLabel);
  cluster.stage({kRequestKind, request.id, to_string(request.tenant), std::move(body), 0, std::move(labels)});
  return {};
}

}  // namespace

std::string encode_request(const MergeRequest& request) { return json_text(request); }

Result<MergeRequest> decode_request(std::string_view text) { return decode_document<MergeRequest>(kRequestKind, text); }

Result<MergeRequest> create_request(state::Cluster& cluster, MergeRequest request, bool has_restricted_key) {
  request.id = state::readable_id("mr", hex(random_id_bytes()));
  HELIUM_TRY(cluster.update(request.tenant, [&](state::ClusterConfig& config) -> Status {
    if (config.find_tenant(request.tenant) == nullptr) return fail(kObjectNotFound, "project not found");
    const auto select_after = [&](bool is_open, int64_t skip) {
      return cluster.state().records().select(
          {.kind = kRequestKind, .label = project_label(request.tenant, is_open), .skip = skip, .limit = 10});
    };
    HELIUM_ASSIGN(const std::vector<state::Document> at_limit, select_after(true, kOpenRequestsPerProject - 1));
    if (!at_limit.empty()) {
      return fail(kNotAllowed,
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
            kNotAllowed,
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
  if (!document || document->owner != to_string(tenant)) return fail(kObjectNotFound, "merge request not found");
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
    const bool has_merged = request.status == RequestStatus::kMerged && old_status != request.status;
    const bool needs_record = request.kind == RequestKind::kMerge && (has_merged || request.has_unknown_outcome);
    const MergeRecord record = needs_record ? record_of(request) : MergeRecord();
    HELIUM_TRY(stage_request(cluster, request));
    if (needs_record) cluster.stage({kRecordKind, id, to_string(tenant), json_text(record)});
    if (request.is_approved() && !was_approved) stage_request_event(cluster, request, "approved");
    if (request.status == old_status || request.needs_job()) return {};
    stage_request_event(cluster, request, enum_name(request.status));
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

std::vector<std::pair<TenantId, std::string>> requests_with_label(const state::Cluster& cluster, const char* label) {
  const auto documents = cluster.state().records().select({.kind = kRequestKind, .label = label});
  if (!documents) return {};
  std::vector<std::pair<TenantId, std::string>> keys;
  for (auto each = documents->rbegin(); each != documents->rend(); ++each)
    keys.emplace_back(parse_tenant_id(each->owner).value_or(TenantId()), each->id);
  return keys;
}

Result<std::vector<MergeRecord>> load_merge_records(const state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list(kRecordKind, to_string(tenant)));
  std::vector<MergeRecord> records;
  for (const state::Document& document : documents) {
    HELIUM_ASSIGN(records.emplace_back(), decode_document<MergeRecord>(kRecordKind, document.body));
  }
  return records;
}

Status complete_merge_record(state::Cluster& cluster, TenantId tenant, const std::string& request_id,
                             const MergedIdentities& identities) {
  return cluster.update(tenant, [&](state::ClusterConfig&) -> Status {
    HELIUM_ASSIGN(std::vector<MergeRecord> records, load_merge_records(cluster, tenant));
    const auto record = std::ranges::find(records, request_id, &MergeRecord::request_id);
    if (record == records.end() || record->outcome != MergeOutcome::kUnknown) return {};
    record->set_committed(identities);
    cluster.stage({kRecordKind, request_id, to_string(tenant), json_text(*record)});
    return {};
  });
}

Status remove_merge_records(state::Cluster& cluster, TenantId tenant, const std::vector<std::string>& request_ids) {
  if (request_ids.empty()) return {};
  return cluster.update(tenant, [&](state::ClusterConfig& config) -> Status {
    if (config.find_tenant(tenant) == nullptr) return fail(kObjectNotFound, "project not found");
    for (const std::string& id : request_ids) {
      cluster.stage({kRecordKind, id});
      cluster.stage({kRemovedRecordKind, id, to_string(tenant), "{}"});
    }
    return {};
  });
}

Result<std::set<std::string>> load_removed_record_ids(const state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents,
                cluster.state().list(kRemovedRecordKind, to_string(tenant)));
  return documents | std::views::transform(&state::Document::id) | std::ranges::to<std::set>();
}

Result<json> load_merge_rules(const state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(json rules, control::load_document<json>(cluster, kRulesKind, to_string(tenant)));
  return rules.is_null() ? json::array() : std::move(rules);
}

Status store_merge_rules(state::Cluster& cluster, TenantId tenant, const json& rules) {
  return cluster.update(tenant, [&](state::ClusterConfig& config) -> Status {
    if (config.find_tenant(tenant) == nullptr) return fail(kObjectNotFound, "project not found");
    cluster.stage({kRulesKind, to_string(tenant), to_string(tenant), json_text(rules)});
    return {};
  });
}

}  // namespace helium::merges
