// Finds out how much committed WAL the safekeepers have uploaded to the object store.
//
// The object store may be the only evidence of that WAL after the safekeepers and the pageserver were all restored to
// an earlier state (docs/concepts/restored-state.md). docs/formats/object_store.md describes the object names.

#pragma once

#include <map>

#include "common/object_store/wal_dir.h"

namespace helium::pageserver {

// Returns, for each timeline of the tenant that has WAL objects, an LSN up to which its WAL was committed. It lists
// the store once, reads no object, and returns the store's errors. It blocks and is thread safe.
Result<std::map<TimelineId, Lsn>> list_offloaded_wal_ends(ObjectStore& store, const TenantId& tenant);

}  // namespace helium::pageserver
