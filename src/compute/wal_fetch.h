// Fetches committed WAL from safekeepers, as a standby does (START_REPLICATION PHYSICAL). What they have offloaded they fetch back.
//
// Unit: LSNs; bytes as in segment files. Owns nothing. Errors: kLsnTooOld: it has expired, or lies before the timeline;
// kUnavailable: none of them gave it all, with the last one's reason; kCanceled. Threads: any.

#pragma once

#include <chrono>
#include <functional>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/lsn.h"
#include "base/result.h"
#include "io/net.h"

namespace helium::compute {

struct WalFetch {
  TenantTimelineId timeline;
  Lsn from;
  Lsn upto;
  std::chrono::seconds patience;   // a safekeeper that gives no WAL for so long is given up
  std::function<bool()> canceled;  // asked several times a second, and between attempts to connect
};

// They are asked in their order; the next one goes on where one failed.
Result<Bytes> fetch_wal(const std::vector<HostPort>& safekeepers, const WalFetch& fetch);

}  // namespace helium::compute
