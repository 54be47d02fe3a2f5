// Keeps the documents of endpoints in control.db and the files in their directories consistent. The lookups that
// endpoints.h declares are implemented next to these functions. The functions block.
#pragma once

#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/result.h"
#include "common/state/config.h"
#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

// One document for each endpoint that has been started. Each launch of the agent writes it again.
inline constexpr const char* kLaunchKind = "launch";
inline constexpr const char* kSystemSettingsKind = "system_settings";
inline constexpr const char* kWakeFailureKind = "wake_failure";

// Returns the point-in-time endpoints of all projects.
// Fails if control.db cannot be read.
Result<std::vector<Endpoint>> point_in_time_endpoints(const state::Cluster& cluster);
// Returns the names of the endpoints that have this TCP port.
// Fails if control.db cannot be read.
Result<std::vector<std::string>> endpoints_with_port(const state::Cluster& cluster, uint16_t port);
// Removes the endpoint and all its other documents from control.db. Remove its directory first, because a directory
// without a document would be imported again.
Status remove_endpoint_record(const state::Cluster& cluster, const std::string& name);

// Returns the writes that record a launch of the endpoint's agent.
std::vector<state::Document> launch_documents(const Endpoint& endpoint, uint64_t start_number);
// Returns the start number of the last recorded launch, or 0.
Result<uint64_t> recorded_start_number(const state::Cluster& cluster, const std::string& name);

inline constexpr size_t kTenantsCheckedAtStartMax = 100;

// Loads an endpoint. The kNotFound error lists the existing endpoints.
Result<Endpoint> load_endpoint(const state::Cluster& cluster, const std::string& name);
// Like load_endpoint(), but the kNotFound error is cheap and does not list the other endpoints.
Result<Endpoint> find_endpoint(const state::Cluster& cluster, const std::string& name);
// Returns all endpoints, sorted by name. Periodic tasks use running_endpoints() instead.
// Fails if control.db cannot be read.
Result<std::vector<Endpoint>> load_endpoints(const state::Cluster& cluster);
// Returns the endpoints of a timeline, or of the whole tenant if `id` has no timeline.
// Fails if control.db cannot be read.
Result<std::vector<Endpoint>> endpoints_on(const state::Cluster& cluster, const TenantTimelineId& id);
// Looks up an endpoint by Endpoint::id(). Errors: kNotFound.
Result<Endpoint> find_endpoint_by_id(const state::Cluster& cluster, const std::string& id);
// Like store_endpoint(), but the next Cluster::store() commits the endpoint together with its other changes.
Status stage_endpoint(state::Cluster& cluster, const Endpoint& endpoint);

inline constexpr const char* kAssignmentKind = "assignment";

// Returns the document that stores the endpoint.
state::Document endpoint_document(const Endpoint& endpoint);

// Points the endpoint at the timeline that its branch has now.
void follow_branch(const state::ClusterConfig& config, Endpoint& endpoint);

// Returns the writes that store the endpoint, or none if it is unchanged.
Result<std::vector<state::Document>> endpoint_writes(const state::Cluster& cluster, const Endpoint& endpoint);

// Returns the size of a job or a temporary endpoint. It may grow as large as any other endpoint of its project.
// Fails if control.db cannot be read.
Result<wire::ComputeUnits> temporary_units(const state::Cluster& cluster, const TenantId& tenant);

}  // namespace helium::control
