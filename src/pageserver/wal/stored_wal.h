// Checks that a safekeeper still has all WAL from which a timeline's pages were built. A rebuild calls this before it
// drops the pages. They may be the last copy of data that the safekeepers lost, and a safekeeper that lost its WAL
// responds like one that simply has no new WAL.
//
// The check reads one safekeeper's committed WAL record by record, from the timeline's start to its last_record_lsn,
// and blocks until it is done. The term history must agree with the timeline's (rule 6 in
// docs/internals/invariants.md). Errors:
// - kLsnTooOld: no safekeeper has all of the WAL. The message lists what each one lacks.
// - kUnavailable: no safekeeper responded.
// - kCanceled: `canceled` became true, or the timeline was closed.

#pragma once

#include <atomic>
#include <vector>

#include "common/base/result.h"
#include "common/io/net.h"
#include "pageserver/tenant/timeline.h"

namespace helium::pageserver {

Status check_stored_wal(const std::vector<HostPort>& safekeepers, const Timeline& timeline,
                        const std::atomic<bool>& canceled);

}  // namespace helium::pageserver
