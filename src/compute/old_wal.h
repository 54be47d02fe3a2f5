// Old WAL: what lies before a compute's start, fetched for replication slots that still need it.
//
// A compute begins with an empty pg_wal; PostgreSQL reads WAL from a slot's restart_lsn on out of segment files. Safekeepers
// keep the WAL that slots need (what was offloaded they fetch back), so the agent asks one of them, as a standby does
// (START_REPLICATION PHYSICAL). Which slots there are is known at the elected position only, so this comes behind the
// election; it is bounded by the room on the disk, and ends when somebody wants the compute to stop.
// Unit: LSNs, bytes. Owns nothing. Errors: kUnavailable, kLsnTooOld: none of them gave it all, with the last one's reason; kIo;
// kNoSpace: the rest of the room belongs to the compute itself, what was fetched is removed again; kCanceled.
// Threads: one.

#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <vector>

#include "base/ids.h"
#include "base/lsn.h"
#include "base/result.h"
#include "walclient/wal_proposer.h"

namespace helium::compute {

// What stays free on the disk of a compute that fetches old WAL: for its own WAL, its cache and temporary files.
inline constexpr uint64_t kKeptFreeBytes = uint64_t{256} << 20;

struct OldWalOptions {
  std::filesystem::path pg_wal;
  uint64_t keep_free_bytes = kKeptFreeBytes;
  std::function<bool()> canceled;                                // asked several times a second
  std::function<void(uint64_t done, uint64_t all)> on_progress;  // bytes; after each message; quick
};

// Where the WAL before `upto` begins that fits into `available` bytes: the start of the segment of `from`, or of a later one.
// Slots that need what lies before it are refused by PostgreSQL, the others are served. `upto`: nothing fits.
Lsn old_wal_that_fits(Lsn from, Lsn upto, uint64_t available, uint64_t keep_free);

// Writes the bytes of [start of the segment that holds `from`, upto), or as many of the last ones as exist and have room, into
// segment files of `pg_wal`; a file that is there keeps its other bytes. Returns where they begin. `upto` is committed.
// Safekeepers are asked in their order, the next one goes on where one failed.
Result<Lsn> fetch_old_wal(const std::vector<walclient::Safekeeper>& safekeepers, const TenantTimelineId& timeline, Lsn from,
                          Lsn upto, const OldWalOptions& options);

}  // namespace helium::compute
