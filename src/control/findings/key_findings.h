// Warns before the API keys of an organization stop working because their creator does not sign in.

#pragma once

#include "control/findings/finding.h"
#include "control/store/cluster.h"

namespace helium::findings {

// A finding lasts until the creator signs in or the key is revoked.
void add_key_findings(const state::Cluster& cluster, Findings& findings);

}  // namespace helium::findings
