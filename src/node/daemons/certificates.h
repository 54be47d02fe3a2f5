// Finds the certificates of this node that expire soon. The function reads files, and is thread safe.

#pragma once

#include <map>
#include <string>
#include "common/state/cluster_dir.h"

namespace helium::node {

// Returns the remaining whole days by path, if they are fewer than 14. A damaged or expired certificate has -1.
std::map<std::string, int> find_expiring_certificates(const state::ClusterDir& cluster);

}  // namespace helium::node
