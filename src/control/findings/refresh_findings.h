// Findings about anonymized branches that refresh. They name no table or column, because viewers can read them.

#pragma once

#include "control/findings/finding.h"
#include "control/store/cluster.h"

namespace helium::findings {

// Reads only the records of the branches that have a finding.
void add_refresh_findings(const state::Cluster& cluster, Findings& findings);

}  // namespace helium::findings
