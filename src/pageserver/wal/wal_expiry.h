// WalExpiry removes a tenant's completed WAL segments from the object store once they are no longer needed.
// docs/internals/wal-expiry.md explains what needs WAL.
//
// It first uploads the index with the GC cutoff, then writes the WAL horizon (an object that says where the retained
// WAL begins), then confirms that this pageserver still owns the tenant, and finally removes the segments. It saves no
// state. After a crash, the next run finds the leftovers by listing the store.
//
// A timeline whose cutoff is in its first segment costs only a comparison. An idle timeline is checked once per run of
// the pageserver.
//
// The errors are those of the store, kFenced, and kCorrupt or kUnsupportedVersion for an unreadable slot file, in which
// case all WAL is kept. The functions block and are thread safe.

#pragma once

#include <map>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/remote/remote_tenant.h"
#include "pageserver/tenant/timeline.h"

namespace helium::pageserver {

struct WalRequirement {
  Lsn from_lsn;
  std::string needed_by;  // "window", "upload", "archive", "archiver", "standby NAME" or "slot NAME".
};
// Returns the oldest LSN whose WAL is still needed, and what needs it.
Result<WalRequirement> oldest_required_wal(const Timeline& timeline);

// Returns kLsnTooOld if any of the timeline's WAL has expired or is about to.
Status check_nothing_expired(ObjectStore& store, const Timeline& timeline);

class WalExpiry {
 public:
  // Removes the timeline's expired WAL. The caller must prevent a concurrent rebuild or deletion of the timeline.
  Status expire(const Timeline& timeline, layer::RemoteTenant& remote);
  // Makes the next expire() check the object store even if the timeline has not changed.
  void invalidate(const TimelineId& id);

 private:
  // A timeline's state at the last time that no WAL was left to remove.
  struct CheckedState {
    Lsn cutoff_lsn, last_record_lsn;
    uint64_t first_retained_segno = 0;
  };
  Mutex mutex_;  // Held throughout expire().
  std::map<TimelineId, CheckedState> checked_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
