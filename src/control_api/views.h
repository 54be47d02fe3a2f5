// Our objects as the API's. A counter that the API demands and we do not keep is 0.
#pragma once

#include "control/usage.h"
#include "control_api/call.h"

namespace helium::control_api {

inline constexpr const char* kRegion = "local";
inline constexpr const char* kOrganization = "org-helium-local-00000000";

inline std::string account_id(const Call& call) { return uuid_of(call.cluster.config.cluster_id); }
// Project::settings.
json stored_settings(const Project& project);

json project_view(const Call& call, const TenantConfig& tenant);
json branch_views(Call& call, const std::vector<const TimelineConfig*>& timelines);
inline json branch_view(Call& call, const TimelineConfig& timeline) { return branch_views(call, {&timeline})[0]; }
json annotation_view(const Branch& branch);
json endpoint_views(Call& call, const std::vector<Endpoint>& endpoints);
json operation_view(const Operation& operation);
json role_view(const TimelineConfig& timeline, const std::string& name, const Role& role);
json database_view(const TimelineConfig& timeline, const std::string& name, const Database& database);
// {"roles": […], "databases": […]}
json catalog_view(const TimelineConfig& timeline, const Catalog& catalog);

// {field: view, "operations": [the call's]}
json with_operation(const Call& call, const char* field, json view);
// Those that the call's operation makes or changes, also if it is not so far yet.
std::vector<Endpoint> ordered_endpoints(const Call& call);

// kNotKept.
Result<std::string> password_of(Call& call, const std::string& name, const Role& role);
json connection_view(const Call& call, const Endpoint& endpoint, const std::string& role, const std::string& password,
                     const std::string& database, bool pooled = false);

}  // namespace helium::control_api
