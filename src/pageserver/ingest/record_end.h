// Checks with the safekeepers that a WAL record ends exactly at an LSN that ingest has not reached. That is the case if
// their committed WAL ends there, or if a record with a valid CRC begins there.
//
// The check is needed for a branch point ahead of the pageserver's WAL, because a branch that begins inside a record
// could never start. It blocks for at most kRecordEndTimeout. Errors:
// - kInvalid: no record ends at the LSN.
// - kLsnInFuture: the LSN is beyond all committed WAL.
// - kUnavailable: no safekeeper gave a usable response.

#pragma once

#include <chrono>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/io/net.h"

namespace helium::pageserver {

inline constexpr std::chrono::seconds kRecordEndTimeout{5};

Status check_record_end(const std::vector<HostPort>& safekeepers, const TenantTimelineId& timeline, int pg_version,
                        Lsn lsn);

}  // namespace helium::pageserver
