// Lets a member that lacks expired WAL continue at the horizon, a record end in the first unexpired segment. One
// durable step turns it into a timeline that was evicted at that position, and it is then restored like any evicted
// timeline. docs/internals/wal-expiry.md explains why this is safe.

#include <fmt/format.h>

#include "common/base/crc32c.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/pg/constants.h"
#include "safekeeper/timeline/timeline.h"

namespace helium::safekeeper {

Result<bool> Timeline::skip_expired() {
  if (!archive_) return false;
  // write_mutex_ is not held here, so that a vote need not wait for the store.
  HELIUM_ASSIGN(const WalHorizon horizon, archive_->horizon());
  if (view().flush_lsn >= horizon.kept_from_lsn()) return false;
  Bytes head(pg::wal_segment_offset(horizon.lsn));
  HELIUM_TRY(archive_->read(horizon.kept_from_lsn(), head));
  {
    const MutexLock write_lock(write_mutex_);
    HELIUM_TRY(check_running());
    HELIUM_TRY(open_locked());
    flush_locked();
    {
      const MutexLock lock(state_mutex_);
      if (acceptor_.flush_lsn() >= horizon.kept_from_lsn() || !acceptor_.may_skip_to(horizon.lsn, horizon.term)) return false;
    }
    // This also cancels the preparation of the next segment, which could overwrite the horizon's segment.
    HELIUM_TRY(storage_->truncate(storage_->record_end()));
    HELIUM_TRY(close_locked());
    HELIUM_TRY(fall_asleep_at(horizon, head));
    HELIUM_TRY(open_locked());
  }
  notify();
  return true;
}

Status Timeline::fall_asleep_at(const WalHorizon& horizon, ByteView head) {
  const MutexLock control_lock(control_mutex_);
  AcceptorState state = state_now();
  state.commit_lsn = horizon.lsn;
  const Acceptor skipped(control_.safekeeper_id, state, horizon.lsn, environment_.term_step);
  // Step 1: write the partial segment to the timeline's directory.
  const std::string partial = to_string(PartialName{.segno = pg::wal_segment_number(horizon.lsn), .log_term = skipped.log_term(),
                                                    .flush_lsn = horizon.lsn, .commit_lsn = horizon.lsn, .crc = crc32c(head),
                                                    .safekeeper_id = control_.safekeeper_id});
  HELIUM_TRY(environment_.disk->replace_file(folder_ / partial, head));
  // Step 2: record its name in the control file.
  HELIUM_TRY(write_control(state, horizon.lsn, horizon.lsn, [&](ControlFile& next) {
    next.evicted = true;
    next.partial_object = partial;
    next.local_start_lsn = next.backup_lsn = horizon.kept_from_lsn();
  }));
  ++files_epoch_;
  log::info("WAL that this member lacks has expired: it goes on behind it",
            {{"timeline", to_string(id())}, {"flush_lsn", acceptor_.flush_lsn()}, {"horizon_lsn", horizon.lsn}});
  const MutexLock lock(state_mutex_);
  keeping_.residency = Residency::kEvicted;
  keeping_.backup_lsn = horizon.kept_from_lsn();
  acceptor_ = skipped;
  return {};
}

Status Timeline::append(const wire::Append& append) {
  Status written = write(append);
  // A proposer sends an append with a gap to signal that it cannot find the missing WAL anywhere.
  if (written || written.error().code != ErrorCode::kInvalid || append.start_lsn <= view().flush_lsn) return written;
  const bool is_small = pg::wal_segment_number(append.start_lsn) == pg::wal_segment_number(view().flush_lsn);
  const Result<bool> skipped = skip_expired();
  if (is_small && skipped == false) return written;
  return fail(ErrorCode::kUnavailable,
              !skipped   ? "cannot skip expired WAL: " + skipped.error().message
              : *skipped ? fmt::format("expired WAL was skipped: go on at {}", to_string(view().flush_lsn))
                         : written.error().message + ", and no object store of this safekeeper says that it may be skipped");
}

}  // namespace helium::safekeeper
