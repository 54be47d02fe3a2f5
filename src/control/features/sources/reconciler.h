// Keeps each source in the state that its record asks for. The functions block, and reload the cluster.

#pragma once

#include "control/core/operations/engine.h"
#include "control/core/operations/named_lock.h"
#include "control/features/sources/status.h"
#include <prometheus/registry.h>

namespace helium::sources {

// Whoever starts or removes a follower outside an operation holds this NamedLock.
inline std::string source_lock_name(const TenantId& tenant) { return "the source of " + to_string(tenant); }

// Runs reconcile_source() for each source twice a second, and exports its metrics. `metrics` must outlive the engine.
void add_source_reconciler(control::Engine& engine, prometheus::Registry& metrics);

// Takes one step. A failure becomes the source's error. The caller holds the source's lock.
void reconcile_source(control::Engine& engine, state::Cluster& cluster, const TenantId& tenant);

SourceStatus current_status(const state::Cluster& cluster, const Source& source);

// Stops following for a cutover, and returns the end of the branch's WAL. Unless `is_forced`, it fails with kNotAllowed
// if the source may have commits after that. The caller holds the source's lock until it has stored the cutover.
Result<Lsn> stop_at_shutdown(state::Cluster& cluster, Source& source, bool is_forced);

}  // namespace helium::sources
