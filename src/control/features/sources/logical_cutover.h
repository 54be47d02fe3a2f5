// The cutover of a source in the logical mode. The functions may block and reload the cluster.

#pragma once

#include "control/features/sources/records.h"

namespace helium::sources {

// Prepares a cutover. Unless `is_forced`, the follower first applies the last changes, and the call fails
// with kNotAllowed if the source can still change or the branch lacks some of its data. The caller holds the source's
// lock, and stores `source`.
Status finish_logical_source(state::Cluster& cluster, Source& source, TimelineId timeline, bool is_forced);

// Returns kNotAllowed if a cutover would lose contents, unless the user has accepted that.
Status check_is_complete(const Source& source, const wire::SourceReport& report);

}  // namespace helium::sources
