// Where a timeline stood at a time: the last WAL position before the first transaction that ended later, by the computes'
// clocks. So PostgreSQL understands recovery_target_time. A binary search over WAL positions.

#pragma once

#include "base/timestamp.h"
#include "pageserver/timeline.h"

namespace helium::pageserver {

// Among what is readable now. Errors: kLsnTooOld, naming the window; kUnavailable: not inherits_all() yet.
Result<Lsn> lsn_at_time(const Timeline& timeline, Timestamp time);

}  // namespace helium::pageserver
