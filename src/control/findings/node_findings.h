// The findings that follow from the reports of the nodes and from the placement. The functions are pure.

#pragma once

#include "control/findings/finding.h"
#include "control/controller/node_overview.h"
#include "common/state/endpoint.h"

namespace helium::findings {

// It leaves out the disk space of the own node. With `skips_own_daemons`, the caller checks whether those run.
void add_node_findings(const state::ClusterConfig& config, const controller::NodeOverview& overview,
                       bool skips_own_daemons, Findings& findings);
void add_disk_findings(const std::string& node, const node::DiskReport& disk, Findings& findings);
void add_progress_findings(const state::ClusterConfig& config, const state::Endpoint& endpoint,
                           const wire::EndpointHealth& health, Findings& findings);

// Returns an empty string for a node that has been removed.
std::string name_of_node(const state::ClusterConfig& config, state::NodeId id);

// `expiring` is a result of node::find_expiring_certificates().
void add_certificate_findings(const std::string& node, const std::map<std::string, int>& expiring, Findings& findings);

}  // namespace helium::findings
