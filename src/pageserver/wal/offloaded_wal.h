// Finds out how much committed WAL the safekeepers have uploaded to the object store.
//
// The object store may be the only evidence of that WAL after the safekeepers and the pageserver were all restored to
// an earlier state (docs/concepts/restored-state.md). docs/formats/object_store.md describes the object names.

#pragma once

#include <map>

#include "common/object_store/wal_dir.h"

namespace helium::pageserver {

// Returns, for each timeline of the tenant that has WAL objects, an LSN up to which its WAL was committed. That is the
// end of its last object, unless it lies before the timeline's LSN in `ingested`. Most earlier segments are not listed,
// so the cost does not grow with the retained WAL. It returns the store's errors, blocks and is thread safe.
Result<std::map<TimelineId, Lsn>> list_offloaded_wal_ends(ObjectStore& store, const TenantId& tenant,
                                                          const std::map<TimelineId, Lsn>& ingested);

}  // namespace helium::pageserver
