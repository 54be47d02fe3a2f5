#include "control/store/endpoint_records.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/state/names.h"
#include "common/state/suggest.h"
#include "control/store/documents.h"
#include "control/store/state_files.h"
#include "control/store/state_store.h"

namespace helium::control {
namespace {

constexpr const char* kPointInTimeLabel = "point_in_time";
// `target` is the id of a branch or a timeline.
std::string target_label(const TenantId& tenant, const std::string& target) {
  return fmt::format("on/{}/{}", to_string(tenant), target);
}

// An endpoint follows its branch when a reset or restore moves it to another timeline. A static endpoint does not,
// because its LSN is meaningful on only one timeline.
bool belongs_to(const Endpoint& endpoint, const state::TimelineConfig& timeline) {
  if (endpoint.mode == EndpointMode::kStatic) return endpoint.timeline == timeline.id;
  return endpoint.branch_id == timeline.branch.id;
}

// Returns the endpoints that match any of the queries, sorted by name. Skips documents that cannot be decoded.
Result<std::vector<Endpoint>> select_endpoints(const state::Cluster& cluster,
                                               std::vector<state::DocumentQuery> queries) {
  std::vector<Endpoint> endpoints;
  for (state::DocumentQuery& query : queries) {
    query.kind = state::kEndpointKind;
    HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().records().select(query));
    for (const state::Document& document : documents) {
      if (Result<Endpoint> endpoint = state::decode_endpoint(document.body))
        follow_branch(cluster.config, endpoints.emplace_back(std::move(*endpoint)));
    }
  }
  std::ranges::sort(endpoints, {}, &Endpoint::name);
  return endpoints;
}

}  // namespace

Result<Endpoint> find_endpoint(const state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(const auto document, unless_missing(cluster.state().find(state::kEndpointKind, name)));
  if (!document) return fail(ErrorCode::kNotFound, "endpoint not found");
  Result<Endpoint> endpoint = state::decode_endpoint(document->body);
  if (!endpoint)
    return fail(std::move(endpoint).error().context(fmt::format("read endpoint '{}' in control.db", name)));
  follow_branch(cluster.config, *endpoint);
  return endpoint;
}

Result<Endpoint> load_endpoint(const state::Cluster& cluster, const std::string& name) {
  HELIUM_TRY(state::check_name("endpoint", name));
  Result<Endpoint> endpoint = find_endpoint(cluster, name);
  if (endpoint || endpoint.error().code != ErrorCode::kNotFound) return endpoint;
  std::vector<std::string> names;
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(state::kEndpointKind));
  for (const state::Document& document : documents) names.push_back(document.id);
  const std::vector<std::string> suggestions = state::similar_words(name, names);
  return fail(ErrorCode::kNotFound,
              fmt::format("endpoint '{}' does not exist (existing endpoints: {})", name, state::join_names(names)),
              suggestions.empty() ? fmt::format("Create it with 'helium endpoint create {}'.", name)
                                  : fmt::format("Did you mean {}?", state::join_alternatives(suggestions)));
}

Result<std::vector<Endpoint>> load_endpoints(const state::Cluster& cluster) {
  return select_endpoints(cluster, {state::DocumentQuery()});
}

Result<std::vector<Endpoint>> endpoints_on(const state::Cluster& cluster, const TenantTimelineId& id) {
  if (!id.timeline.is_valid()) return select_endpoints(cluster, {{.owner = to_string(id.tenant)}});
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline == nullptr) return std::vector<Endpoint>();
  HELIUM_ASSIGN(std::vector<Endpoint> endpoints,
                select_endpoints(cluster, {{.label = target_label(id.tenant, timeline->branch.id)},
                                           {.label = target_label(id.tenant, to_string(id.timeline))}}));
  std::erase_if(endpoints, [&](const Endpoint& each) { return !belongs_to(each, *timeline); });
  return endpoints;
}

Result<Endpoint> find_endpoint_by_id(const state::Cluster& cluster, const std::string& id) {
  HELIUM_ASSIGN(const std::vector<state::Document> found,
                cluster.state().records().select({.kind = state::kEndpointKind, .label = "id/" + id}));
  if (found.empty()) return fail(ErrorCode::kNotFound, "endpoint not found");
  return find_endpoint(cluster, found.back().id);
}

Result<std::vector<Endpoint>> point_in_time_endpoints(const state::Cluster& cluster) {
  return select_endpoints(cluster, {{.label = kPointInTimeLabel}});
}

Result<std::vector<std::string>> endpoints_with_port(const state::Cluster& cluster, uint16_t port) {
  HELIUM_ASSIGN(const auto found, cluster.state().records().select(
                                      {.kind = state::kEndpointKind, .label = fmt::format("port/{}", port)}));
  std::vector<std::string> names;
  for (const state::Document& document : found) names.push_back(document.id);
  return names;
}

Status stage_endpoint(state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_ASSIGN(std::vector<state::Document> writes, endpoint_writes(cluster, endpoint));
  for (state::Document& write : writes) cluster.stage(std::move(write));
  return {};
}

Status remove_endpoint_record(const state::Cluster& cluster, const std::string& name) {
  const std::vector<state::Document> removals{{state::kEndpointKind, name},
                                              {kSystemSettingsKind, name},
                                              {kLaunchKind, name},
                                              {kAssignmentKind, name},
                                              {kWakeFailureKind, name}};
  return cluster.state().put(removals);
}

std::vector<state::Document> launch_documents(const Endpoint& endpoint, uint64_t start_number) {
  return {{kLaunchKind, endpoint.name, to_string(endpoint.tenant), std::to_string(start_number)},
          state::file_document(state::kLastStartFile, fmt::format("{}\n", start_number))};
}

Result<uint64_t> recorded_start_number(const state::Cluster& cluster, const std::string& name) {
  return load_document<uint64_t>(cluster, kLaunchKind, name);
}

state::Document endpoint_document(const Endpoint& endpoint) {
  const nlohmann::json body = stored_fields(endpoint);
  const bool follows_branch = endpoint.mode != EndpointMode::kStatic;
  std::vector<std::string> labels{
      "id/" + endpoint.id(),
      target_label(endpoint.tenant, follows_branch ? endpoint.branch_id : to_string(endpoint.timeline))};
  for (const uint16_t port : {endpoint.pg_port, endpoint.http_port}) {
    if (port != 0) labels.push_back(fmt::format("port/{}", port));
  }
  if (endpoint.is_point_in_time) labels.emplace_back(kPointInTimeLabel);
  return {state::kEndpointKind, endpoint.name, to_string(endpoint.tenant), json_text(body), 0, std::move(labels)};
}

void follow_branch(const state::ClusterConfig& config, Endpoint& endpoint) {
  const state::TenantConfig* tenant = config.find_tenant(endpoint.tenant);
  if (tenant == nullptr) return;
  if (const auto* last = tenant->find_timeline(endpoint.timeline); last != nullptr && belongs_to(endpoint, *last))
    return endpoint.set_branch(*last);
  const auto branch =
      std::ranges::find_if(tenant->timelines, [&](const auto& each) { return belongs_to(endpoint, each); });
  if (branch != tenant->timelines.end()) endpoint.set_branch(*branch);
}

Result<std::vector<state::Document>> endpoint_writes(const state::Cluster& cluster, const Endpoint& endpoint) {
  const state::Document document = endpoint_document(endpoint);
  HELIUM_ASSIGN(const auto old, unless_missing(cluster.state().find(state::kEndpointKind, endpoint.name)));
  if (old && old->body == document.body) return std::vector<state::Document>();
  if (old) return std::vector{document};
  // A new endpoint must not inherit the settings of an earlier one with the same name.
  return std::vector<state::Document>{{kSystemSettingsKind, endpoint.name}, {kLaunchKind, endpoint.name}, document};
}

Result<wire::ComputeUnits> temporary_units(const state::Cluster& cluster, const TenantId& tenant) {
  wire::ComputeUnits units{wire::kUnitsMin, wire::kUnitsMin};
  if (!cluster.config.compute_limits.enabled) return units;
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {tenant, {}}));
  for (const Endpoint& other : endpoints) {
    if (!is_temporary(other)) units.max = std::max(units.max, other.api_settings.max_units);
  }
  return units;
}

}  // namespace helium::control
