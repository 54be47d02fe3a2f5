// Finds out how much committed WAL the safekeepers have put into the object store.
//
// The object store may be the only witness of that WAL after the safekeepers and the pageserver were put back in time
// together (docs/restored_state.md). Object names: docs/formats/object_store.md.

#pragma once

#include <map>

#include "store/wal_folder.h"

namespace helium::pageserver {

// Returns, for each timeline of the tenant that has WAL objects, a position up to which its WAL was committed. It lists
// the store once and reads no object. Errors: those of the store. Blocking; safe from any thread.
Result<std::map<TimelineId, Lsn>> list_offloaded_wal_ends(ObjectStore& store, const TenantId& tenant);

}  // namespace helium::pageserver
