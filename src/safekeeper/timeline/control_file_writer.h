// ControlFileWriter replaces one timeline's control file durably, and remembers what the file contains.
//
// A caller holds `mutex` from the moment it reads the state that it will save until it has installed that state in
// TimelineState. Otherwise an older state could overwrite a newer one. Appends never wait for this mutex.

#pragma once

#include <functional>

#include "common/base/threads/mutex.h"
#include "safekeeper/consensus/control_file.h"
#include "safekeeper/timeline/timeline_state.h"
#include "safekeeper/wal/wal_storage.h"

namespace helium::safekeeper {

class ControlFileWriter {
 public:
  // `saved` is the current content of the file.
  ControlFileWriter(const TimelineContext& context, TimelineState& state, ControlFile saved)
      : context_(context), state_(state), saved_(std::move(saved)), saved_at_(context.now()) {}

  // Serializes writes of the control file. Lock it after TimelineWal::write_mutex, if both are needed.
  Mutex mutex;

  // Returns the content of the file on disk.
  const ControlFile& saved() const REQUIRES(mutex) { return saved_; }

  // Writes the file with the given values and the current backup_lsn and remote_consistent_lsn. `modify` may change
  // the fields that describe where the WAL is stored. Returns disk errors, after which saved() is unchanged.
  Status save(const AcceptorState& acceptor, Lsn flushed_lsn, Lsn verify_lsn,
              const std::function<void(ControlFile& next)>& modify = {}) REQUIRES(mutex);

  // Saves the current WAL positions and trims the term history, if anything changed and the last write is a few seconds
  // old. `storage` is null for a closed timeline. Errors are logged.
  // Returns true if a save was due and there was nothing to save.
  bool save_positions_if_due(const WalStorage* storage) REQUIRES(mutex);

 private:
  const TimelineContext& context_;
  TimelineState& state_;
  ControlFile saved_ GUARDED_BY(mutex);
  TimeSource::TimePoint saved_at_ GUARDED_BY(mutex);
};

}  // namespace helium::safekeeper
