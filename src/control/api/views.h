// Converts Helium's objects into the API's JSON. Counters that the API requires but Helium does not track are 0.
#pragma once

#include "control/core/usage.h"
#include "control/api/call.h"

namespace helium::control_api {

inline constexpr const char* kRegion = "local";
inline constexpr const char* kOrganization = "org-helium-local-00000000";

inline std::string account_id(const Call& call) { return uuid_of(call.cluster.config.cluster_id); }
// Returns Project::settings as parsed JSON.
json stored_settings(const Project& project);

json project_view(const Call& call, const TenantConfig& tenant);
json branch_views(Call& call, const std::vector<const TimelineConfig*>& timelines);
inline json branch_view(Call& call, const TimelineConfig& timeline) { return branch_views(call, {&timeline})[0]; }
json annotation_view(const Branch& branch);
json endpoint_views(Call& call, const std::vector<Endpoint>& endpoints);
json operation_view(const Operation& operation);
json role_view(const TimelineConfig& timeline, const std::string& name, const Role& role);
json database_view(const TimelineConfig& timeline, const std::string& name, const Database& database);
// Returns {"roles": […], "databases": […]}.
json catalog_view(const TimelineConfig& timeline, const Catalog& catalog);

// Returns {field: view, "operations": [the call's operation]}.
json with_operation(const Call& call, const char* field, json view);
// Returns the endpoints that the call's operation creates or changes, even if it has not reached those steps yet.
std::vector<Endpoint> ordered_endpoints(const Call& call);

// Returns the role's password and logs that it was revealed. Returns kNotKept if it is not stored.
Result<std::string> password_of(Call& call, const std::string& name, const Role& role);
// Returns the connection string for the proxy, and its parts. An empty password is omitted from the string.
json connection_view(const Call& call, const Endpoint& endpoint, const std::string& role, const std::string& password,
                     const std::string& database, bool pooled = false);

}  // namespace helium::control_api
