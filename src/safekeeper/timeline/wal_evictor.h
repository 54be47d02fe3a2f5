// WalEvictor removes WAL of one timeline from the local disk, when the object store has that WAL or it has expired.
//
// Each operation first makes sure that the remaining WAL can be found, then saves the control file, and only then
// removes files, so a crash at any point loses nothing. The steps are listed in docs/internals/offload.md, "Steps".
// Offloader decides when to evict and trim. No lock is held while the object store is checked or read, so a writer
// does not wait for that. All calls are thread safe and pass on disk and object store errors.

#pragma once

#include <string>

#include "safekeeper/timeline/timeline_wal.h"

namespace helium::safekeeper {

class WalEvictor {
 public:
  WalEvictor(const TimelineContext& context, TimelineState& state, ControlFileWriter& control_file, TimelineWal& wal)
      : context_(context), state_(state), control_file_(control_file), wal_(wal) {}

  // Closes the WAL files, saves the partial last segment in a compressed file, and removes all segment files. Does
  // nothing while the timeline has writers. Returns kInvalid if the object store lacks a finished segment. Requires an
  // object store.
  Status evict();

  // Removes local WAL before `to` (see trim_to() in retention.h). Returns kInvalid if the object store does not have
  // it. Requires an object store.
  Status trim(Lsn to);

  // Lets a lagging member continue although the WAL that it lacks has expired and no longer exists anywhere. The end of
  // its log jumps to the expiry horizon, a record end in the first unexpired segment. One write of the control file
  // marks the timeline as evicted at that LSN, and it is then restored like any evicted timeline.
  // docs/internals/wal-expiry.md explains why this is safe.
  // Returns true if the log skipped to the horizon. The caller must then notify the listeners.
  Result<bool> skip_expired();

 private:
  // Checks that the object store has all whole segments in the range, except expired ones.
  Status check_in_store(Lsn from, Lsn to) const;
  // Returns the name of the file with the partial last segment, which is empty if there is no such segment.
  Result<std::string> prepare_eviction(const TimelineView& closed);
  Status finish_eviction(const std::string& partial_object) REQUIRES(wal_.write_mutex);
  Status mark_evicted_at(const WalHorizon& horizon, ByteView partial_segment) REQUIRES(wal_.write_mutex);

  const TimelineContext& context_;
  TimelineState& state_;
  ControlFileWriter& control_file_;
  TimelineWal& wal_;
};

}  // namespace helium::safekeeper
