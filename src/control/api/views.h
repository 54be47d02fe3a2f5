// Converts Helium's objects into the API's JSON. Counters that the API requires but Helium does not track are 0.
#pragma once

#include "common/state/config.h"
#include "common/state/endpoint.h"
#include "control/api/call.h"
#include "control/core/operations/operation.h"

namespace helium::api {

inline constexpr const char* kRegion = "local";

inline std::string account_id(const Call& call) { return control::uuid_from_seed(call.cluster.config.cluster_id); }
json project_view(const Call& call, const state::TenantConfig& tenant);
json branch_views(Call& call, const std::vector<const state::TimelineConfig*>& timelines);
inline json branch_view(Call& call, const state::TimelineConfig& timeline) {
  return branch_views(call, {&timeline})[0];
}
// Lists the user's role in each of `organizations` in which the user has one.
json user_view(const people::User& user, const std::vector<people::Organization>& organizations);
json annotation_view(const state::Branch& branch);
json endpoint_views(Call& call, const std::vector<state::Endpoint>& endpoints);
json operation_view(const control::Operation& operation);
// Replaces an error that can name tables or columns, for a caller who may not see schemas.
inline constexpr const char* kHiddenError = "the reason is hidden from viewers and read-only keys";
json role_view(const state::TimelineConfig& timeline, const std::string& name, const control::Role& role);
json database_view(const state::TimelineConfig& timeline, const std::string& name, const control::Database& database);
// Returns {"roles": […], "databases": […]}.
json catalog_view(const state::TimelineConfig& timeline, const control::Catalog& catalog);

// Returns an array with `view(element)` for each element.
json views_of(const auto& elements, const auto& view) {
  json views = json::array();
  for (const auto& each : elements) views.push_back(view(each));
  return views;
}

inline json operations_response(Call& call) { return {{"operations", json::array({operation_view(call.operation)})}}; }
// Returns {field: view, "operations": [the call's operation]}.
json with_operation(const Call& call, const char* field, json view);
// Returns the endpoints that the call's operation creates or changes, even if it has not reached those steps yet.
std::vector<state::Endpoint> planned_endpoints(const Call& call);

// Returns the role's password and logs that it was revealed. Returns kPasswordNotStored if it is not stored.
Result<std::string> reveal_stored_password(Call& call, const std::string& name, const control::Role& role);
// Returns the connection string for the proxy, and its parts. An empty password is omitted from the string.
json connection_view(const Call& call, const state::Endpoint& endpoint, const std::string& role,
                     const std::string& password, const std::string& database, bool pooled = false);

}  // namespace helium::api
