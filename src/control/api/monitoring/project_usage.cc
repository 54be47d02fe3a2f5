// The handler that lists what each project of an organization uses. It wakes no endpoint, and loads no project at a
// pageserver.
#include <algorithm>
#include <cmath>
#include "common/object_store/open_store.h"
#include "control/api/access/authorize.h"
#include "control/api/call.h"
#include "control/api/monitoring/sampler.h"
#include "control/core/usage.h"

namespace helium::api {
namespace {

struct ProjectUsage {
  const state::TenantConfig* tenant;
  control::Usage month;
  ProjectLoad load;
};

Result<uint64_t> measure_stored_bytes(ObjectStore& store, const TenantId& tenant) {
  uint64_t bytes = 0;
  // The id of each shard begins with that of its tenant.
  for (const char* prefix : {"tenants", "wal"}) {
    HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store.list(fmt::format("{}/{}", prefix, to_string(tenant))));
    for (const ObjectInfo& object : objects) bytes += object.size;
  }
  return bytes;
}

// Returns the projects of the request's organization that the caller can see, in the requested order.
std::vector<ProjectUsage> sorted_project_usage(Call& call) {
  const std::string order =
      call.query["sort_by"] ? call.query["sort_by"].one_of({"compute", "cpu", "memory"}) : "compute";
  std::map<TenantId, ProjectLoad> loads = current_project_loads();
  std::vector<ProjectUsage> projects;
  for (const state::TenantConfig& tenant : std::as_const(call.cluster.config.tenants)) {
    if (people::organization_of(tenant.project) != call.path["organization"] || !role_in_project(call, tenant))
      continue;
    const control::UsageByBranch month =
        or_throw(control::load_usage(call.cluster, tenant.id, control::Period::kMonth, state::unix_millis()));
    projects.push_back({&tenant, control::total_usage(month), loads[tenant.id]});
  }
  std::ranges::sort(projects, std::greater(), [&](const ProjectUsage& each) {
    return std::pair(order == "cpu"      ? each.load.cpu_cores
                     : order == "memory" ? each.load.memory_bytes
                                         : each.month.compute_seconds,
                     each.tenant->id);
  });
  return projects;
}

json list_project_usage(Call& call) {
  const size_t first = call.query["cursor"].integer(0, INT32_MAX, 0),
               end = first + call.query["limit"].integer(1, 100, 20);
  const std::vector<ProjectUsage> projects = sorted_project_usage(call);
  const std::optional<StoreLocation> location = call.cluster.object_store();
  std::shared_ptr<ObjectStore> store = location ? open_store(*location).value_or(nullptr) : nullptr;
  json response{{"projects", json::array()}, {"pagination", json::object()}};
  for (size_t i = first; i < std::min(end, projects.size()); ++i) {
    const auto& [tenant, month, load] = projects[i];
    json& view = response["projects"].emplace_back(
        json{{"project_id", to_string(tenant->id)},
             {"name", tenant->project.name.empty() ? to_string(tenant->id) : tenant->project.name},
             {"is_deleted", static_cast<bool>(tenant->project.deleted)},
             {"active_seconds", std::llround(month.active_seconds)},
             {"compute_unit_seconds", std::llround(month.compute_seconds)},
             {"cpu_cores", load.cpu_cores},
             {"memory_bytes", load.memory_bytes},
             {"stored_bytes", nullptr}});
    if (!store) continue;
    if (const Result<uint64_t> bytes = measure_stored_bytes(*store, tenant->id))
      view["stored_bytes"] = *bytes;
    else
      store = nullptr;  // Do not wait for it again for each project.
  }
  if (end < projects.size()) response["pagination"]["cursor"] = std::to_string(end);
  return response;
}

}  // namespace

Routes usage_routes() {
  using enum Permission;
  return {
      {"GET", "organizations/:organization/usage", kRead, list_project_usage},
  };
}

}  // namespace helium::api
