// The steps of `helium admin fsck` and `helium stop` that concern the object store as a whole.

#pragma once

#include <string>

#include "common/base/result.h"
#include "control/store/cluster.h"

namespace helium::cli {

// Prints a warning for each safekeeper that stopped before the object store had all of its committed WAL.
void warn_of_incomplete_uploads(const state::Cluster& cluster);

}  // namespace helium::cli
