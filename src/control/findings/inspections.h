// The checks that send a request or read a file for each daemon, project, endpoint or certificate. They block.

#pragma once

#include "control/findings/finding.h"
#include "control/clients/health.h"
#include "control/store/cluster.h"

namespace helium::findings {

void inspect_own_daemons(const state::Cluster& cluster, Findings& findings);

// The leader and the console leave out the projects that sleep, so that their work does not grow with those.
enum class Scope { kRunningProjects, kEverything };
void inspect_projects(const state::Cluster& cluster, const clients::StorageHealth& storage, Scope scope,
                      Findings& findings);

}  // namespace helium::findings
