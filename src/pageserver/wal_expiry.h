// WalExpiry: a tenant's finished WAL segments leave the object store when nobody can need them any more.
//
// In this order: the index with the cutoff counts in the store; the horizon is put; the claim is confirmed; segments go.
// Nothing is written down: what a crash leaves is found by the next life's list. Who needs what: docs/wal_expiry.md.
// A timeline whose cutoff lies in its first segment costs a comparison; one that stands still, one look in each life.
// Errors: the store's; kFenced; kCorrupt and kTooNew of a slot's file, which then keeps all WAL. Blocking; safe from any thread.

#pragma once

#include <map>
#include <mutex>

#include "layer/remote_tenant.h"
#include "pageserver/timeline.h"

namespace helium::pageserver {

struct WalNeed {
  Lsn from_lsn;
  std::string by;  // "window", "upload", "archive", or "slot NAME"
};
// Who needs the oldest WAL.
Result<WalNeed> oldest_wal_need(const Timeline& timeline);

// kLsnTooOld if any of its WAL has expired, or is about to.
Status check_nothing_expired(ObjectStore& store, const Timeline& timeline);

class WalExpiry {
 public:
  // The caller keeps the timeline from being rebuilt or deleted meanwhile.
  Status expire(const Timeline& timeline, layer::RemoteTenant& remote);
  // The next expire() looks into the store whatever has changed.
  void forget(const TimelineId& id);

 private:
  // When nothing was left to do.
  struct Settled {
    Lsn cutoff_lsn, last_record_lsn;
    uint64_t first_kept_segno = 0;
  };
  std::mutex mutex_;  // held over a whole expire()
  std::map<TimelineId, Settled> settled_;
};

}  // namespace helium::pageserver
