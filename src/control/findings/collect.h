// Collects the findings of a cluster. The functions run on a control node, block for some seconds if a daemon hangs,
// and never fail: what does not respond is a finding.

#pragma once

#include "control/findings/finding.h"
#include "control/clients/recovery_point.h"
#include "control/controller/node_overview.h"
#include "control/findings/inspections.h"

namespace helium::findings {

struct Observations {
  clients::StorageHealth storage;
  clients::RecoveryPoint recovery_point;
  controller::NodeOverview nodes{};
};
Observations observe(const state::Cluster& cluster);

// Returns all findings, the most urgent first.
Findings collect(const state::Cluster& cluster, const Observations& observed, Scope scope);
// The same without inspect_projects(), which the leader repeats less often.
Findings judge(const state::Cluster& cluster, const Observations& observed, Scope scope);

}  // namespace helium::findings
