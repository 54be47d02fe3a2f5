#include "control/findings/collect.h"

#include <fmt/format.h>
#include <future>
#include "control/clients/health_check.h"
#include "control/findings/key_findings.h"
#include "control/findings/node_findings.h"
#include "control/findings/storage_findings.h"
#include "control/findings/zone_loss.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/disk_check.h"
#include "node/daemons/front.h"
#include "control/core/endpoints/wake_failures.h"
#include "control/core/computes/node_calls.h"
#include "node/daemons/certificates.h"
#include "control/features/sources/records.h"
#include "control/findings/refresh_findings.h"

namespace helium::findings {

namespace {

void add_source_findings(const state::Cluster& cluster, Findings& findings) {
  for (const sources::Source& source : sources::list_sources(cluster).value_or(std::vector<sources::Source>())) {
    for (const sources::SourceAlert& alert :
         sources::load_alerts(cluster, source.tenant).value_or(std::vector<sources::SourceAlert>())) {
      for (const KindId id : std::initializer_list<KindId>{"source_stopped", "source_slot_left", "source_after_cutover",
                                                           "source_lags", "source_notice"}) {
        if (id.kind.id != alert.kind) continue;
        Finding& added = findings.add(id, alert.message);
        added.project_id = to_string(source.tenant);
        added.branch_id = source.branch_id;
      }
    }
  }
}

}  // namespace

Observations observe(const state::Cluster& cluster) {
  auto storage = std::async(clients::check_storage_health, cluster.config);
  auto nodes = std::async(controller::fetch_node_overview, cluster.config);
  clients::RecoveryPoint point = clients::fetch_recovery_point(cluster);
  return {storage.get(), std::move(point), nodes.get()};
}

Findings judge(const state::Cluster& cluster, const Observations& observed, Scope scope) {
  const state::ClusterConfig& config = cluster.config;
  const std::string own = name_of_node(config, config.own_node);
  Findings findings;
  if (!observed.nodes.has_response)
    findings
        .add(
            "control_plane_down",
            "the health of the nodes is unknown, and the other information may be out of date, because this node's control plane does not respond. Run 'helium start', or use another control node.")
        .node = own;
  add_disk_findings(own, node::measure_disk(cluster), findings);
  if (scope == Scope::kEverything) inspect_own_daemons(cluster, findings);
  add_node_findings(config, observed.nodes, scope == Scope::kEverything, findings);
  for (const auto& [id, report] : observed.nodes.reports) {
    for (const auto& [name, health] : report.endpoints) {
      const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, name);
      if (endpoint && state::node_of(config, *endpoint) == id)
        add_progress_findings(config, *endpoint, health, findings);
    }
  }
  for (const std::string& name : control::find_failing_wakes(cluster)) {
    const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, name);
    if (!endpoint || control::compute_state(cluster, *endpoint) == state::ComputeState::kRunning) continue;
    Finding& added =
        findings.add("endpoint_failed",
                     fmt::format("the wakes of endpoint {0} keep failing. Check 'helium logs control {0}'.", name));
    added.node = name_of_node(config, state::node_of(config, *endpoint));
    added.project_id = to_string(endpoint->tenant);
  }
  add_branch_findings(cluster, observed.storage, findings);
  add_source_findings(cluster, findings);
  add_refresh_findings(cluster, findings);
  add_key_findings(cluster, findings);
  add_backup_findings(cluster, observed.recovery_point, findings);
  add_certificate_findings(own, node::find_expiring_certificates(cluster), findings);
  if (observed.nodes.has_leader && config.nodes.size() > 1)
    add_zone_loss_findings(config, observed.nodes, read_zone_loss_input(cluster), findings);
  return findings;
}

Findings collect(const state::Cluster& cluster, const Observations& observed, Scope scope) {
  Findings findings = judge(cluster, observed, scope);
  inspect_projects(cluster, observed.storage, scope, findings);
  findings.sort();
  return findings;
}

}  // namespace helium::findings
