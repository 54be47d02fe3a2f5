#include "control/features/verification/scratch_config.h"

namespace helium::verification {

state::ClusterConfig scratch_config(const state::ClusterConfig& original, const TenantId& id,
                                    const ScratchPorts& ports) {
  state::ClusterConfig config;
  config.cluster_id = original.cluster_id;
  config.auth = original.auth;
  config.postgres = original.postgres;
  config.pg_distrib_dir = original.pg_distrib_dir;
  config.compute_limits = original.compute_limits;
  config.isolation = original.isolation;
  config.disk_reserve_bytes = original.disk_reserve_bytes;
  config.storage_broker = {ports[0], ports[1]};
  // The memory budget decides which WAL records a pageserver accepts, so it must be that of a real restore.
  config.pageserver_memory_bytes = original.pageserver_memory_bytes;
  config.pageservers = {{.port = ports[2],
                         .http_port = ports[3],
                         .disk_budget = "1GB",
                         .memory_budget = original.pageserver_of(id).memory_budget}};
  config.safekeepers = state::make_safekeepers(1, ports[4], ports[5]);

  const state::TenantConfig& source = *original.find_tenant(id);
  state::TenantConfig& tenant = config.tenants.emplace_back(
      state::TenantConfig{.id = id, .timelines = source.timelines, .project = source.project});
  tenant.project.settings.quota.reset();
  tenant.project.settings.egress = "none";
  for (state::TimelineConfig& timeline : tenant.timelines.change_all()) {
    timeline.members.clear();
    timeline.confirmed_by.clear();
    timeline.branch.has_source = false;  // A primary may adopt this copy.
    timeline.branch.is_closed = false;   // No operation runs here that would open it again.
  }
  return config;
}

state::Endpoint scratch_endpoint(const TenantId& tenant, const state::TimelineConfig& timeline) {
  state::Endpoint endpoint{.name = "drill-" + to_string(timeline.id).substr(0, 20), .tenant = tenant};
  endpoint.set_branch(timeline);
  endpoint.has_fixed_ports = false;
  endpoint.api_settings.min_units = wire::kUnitsMin;
  endpoint.settings = {{"helium.outgoing_connections", "off"},
                       {"max_logical_replication_workers", "0"},
                       {"max_worker_processes", "0"},
                       {"cron.max_running_jobs", "0"},
                       {"cron.launch_active_jobs", "off"},
                       {"archive_mode", "off"},
                       {"autovacuum", "off"},
                       {"shared_buffers", "32MB"}};
  return endpoint;
}

}  // namespace helium::verification
