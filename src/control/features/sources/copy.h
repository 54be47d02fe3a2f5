// Creates a root timeline from a base backup or a logical snapshot of a source. The timeline keeps `creation` until it
// is consistent, so nothing can read it or branch from it before. The step goes on after a restart of the control
// plane. After a failure, the timeline is purged.

#pragma once

#include "control/core/operations/operation.h"
#include "control/features/sources/records.h"

namespace helium::sources {

// Appends the timeline to the source's tenant and a kCopySource step to the operation, and stages `source`. The caller
// must hold the cluster lock.
Status plan_source_copy(state::Cluster& cluster, control::Operation& operation, Source& source);

// Performs a kCopySource step, and returns the timeline's start LSN. It blocks, and reloads the cluster.
Result<Lsn> copy_source(state::Cluster& cluster, const control::Operation& operation);

}  // namespace helium::sources
