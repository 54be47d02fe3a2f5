// Fetches a range of committed WAL from safekeepers, as a standby does (START_REPLICATION PHYSICAL). Safekeepers
// download WAL that they have offloaded.
//
// The bytes are returned as they are in segment files.
// Errors: kLsnTooOld if the WAL has expired or precedes the timeline. kUnavailable, with a safekeeper's reason, if the
// range could not be fetched completely. kCanceled.
// Threads: any.

#pragma once

#include <chrono>
#include <functional>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/io/net.h"

namespace helium::agent {

struct WalFetch {
  TenantTimelineId timeline;
  Lsn from;
  Lsn upto;
  std::chrono::seconds timeout;    // A safekeeper that sends no WAL for this long is abandoned.
  std::function<bool()> canceled;  // Polled several times a second, and between connection attempts.
};

// Tries the safekeepers in order. After a failure, the next one continues from the position reached.
Result<Bytes> fetch_wal(const std::vector<HostPort>& safekeepers, const WalFetch& fetch);

}  // namespace helium::agent
