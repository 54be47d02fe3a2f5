#include "safekeeper/timeline/wal_evictor.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/crc32c.h"
#include "common/base/log.h"
#include "common/object_store/wal_chunk.h"
#include "common/pg/constants.h"

namespace helium::safekeeper {

Status WalEvictor::check_in_store(Lsn from, Lsn to) const {
  const WalArchive& archive = *context_.archive;
  for (uint64_t segno = pg::wal_segment_number(from); segno < pg::wal_segment_number(to); ++segno) {
    HELIUM_ASSIGN(const bool is_stored, archive.has_segment(segno));
    if (is_stored) continue;
    HELIUM_ASSIGN(const WalHorizon horizon, archive.horizon());
    if (segno >= pg::wal_segment_number(horizon.lsn)) {
      return fail(
          ErrorCode::kInvalid,
          fmt::format(
              "WAL segment {} was reported as uploaded but is not in the object store ({}), so the local copy is not removed",
              pg::wal_segment_name(1, segno), archive.describe()));
    }
  }
  return {};
}

// -- evicting ---------------------------------------------------------------------------------------------------------

Status WalEvictor::evict() {
  CHECK(context_.archive);
  const uint64_t epoch = wal_.files_epoch();
  TimelineView closed;
  {
    const MutexLock write_lock(wal_.write_mutex);
    HELIUM_TRY(state_.check_running());
    if (wal_.has_writers() || !wal_.recovered()) return {};
    HELIUM_TRY(wal_.close_locked());
    closed = state_.view();
    if (closed.residency != Residency::kClosed) return {};  // Already evicted.
  }
  const Result<std::string> partial_name = prepare_eviction(closed);
  const MutexLock write_lock(wal_.write_mutex);
  HELIUM_TRY(state_.check_running());
  // The timeline may have been written meanwhile. If it is closed and still has the same flush_lsn and log term, the
  // file matches its WAL. Otherwise a later eviction removes the file.
  const TimelineView current = state_.view();
  if (wal_.storage() || current.flush_lsn != closed.flush_lsn || current.log_term != closed.log_term) return {};
  if (wal_.files_epoch() != epoch) return {};  // After another eviction, a reopening may have removed the file.
  HELIUM_TRY(partial_name);  // Only now is it an error, because each of the changes above may have removed files.
  return finish_eviction(*partial_name);
}

Result<std::string> WalEvictor::prepare_eviction(const TimelineView& closed) {
  // Step 1: make sure that the finished segments are in the store, and save the rest in a compressed file.
  const Lsn flush_lsn = closed.flush_lsn;
  HELIUM_TRY(check_in_store(segment_begin(closed.local_start_lsn), segment_begin(flush_lsn)));
  if (flush_lsn == closed.start_lsn || pg::wal_segment_offset(flush_lsn) == 0) return std::string();
  Bytes content(pg::wal_segment_offset(flush_lsn));
  HELIUM_TRY(WalReader(context_.environment.disk, context_.dir).read(segment_begin(flush_lsn), content));
  HELIUM_TRY(check_records(content, segment_begin(flush_lsn), closed.start_lsn));
  const std::string name = to_string(PartialSegmentName{.segno = pg::wal_segment_number(flush_lsn),
                                                        .log_term = closed.log_term,
                                                        .flush_lsn = flush_lsn,
                                                        .commit_lsn = closed.commit_lsn,
                                                        .crc = crc32c(content),
                                                        .safekeeper_id = context_.constants.safekeeper_id});
  HELIUM_TRY(context_.disk().replace_file(wal_.compressed_partial_path(name), compress_wal(content)));
  return name;
}

Status WalEvictor::finish_eviction(const std::string& partial_object) {
  const Lsn flush_lsn = state_.flush_lsn();
  // Step 2: record in the control file where the WAL is. Any later recovery starts in the last segment.
  {
    const MutexLock control_lock(control_file_.mutex);
    const Lsn saved_verify_lsn = control_file_.saved().verify_lsn;
    const Lsn verify_lsn =
        saved_verify_lsn < segment_begin(flush_lsn) ? flush_lsn : std::min(saved_verify_lsn, flush_lsn);
    HELIUM_TRY(control_file_.save(state_.acceptor_state(), flush_lsn, verify_lsn, [&](ControlFile& next) {
      next.evicted = true;
      next.partial_object = partial_object;
      next.clean_close = true;
      next.local_start_lsn = last_segment_start(flush_lsn, next.acceptor.start_lsn);
    }));
  }
  state_.set_residency(Residency::kEvicted);
  wal_.advance_files_epoch();
  context_.metrics.count_eviction();
  log::info("idle timeline fell asleep: its WAL was evicted from the local disk",
            {{"timeline", to_string(context_.id())}, {"flush_lsn", flush_lsn}, {"file", partial_object}});
  // Step 3: remove the files.
  HELIUM_TRY(wal_.remove_segments([](uint64_t) { return true; }));
  wal_.remove_partial_segments(partial_object);
  return {};
}

// -- trimming ---------------------------------------------------------------------------------------------------------

Status WalEvictor::trim(Lsn to) {
  CHECK(context_.archive);
  const Lsn from = state_.wal_location().local_start_lsn;
  if (segment_begin(to) <= segment_begin(from)) return {};
  // Step 1: check the store itself instead of trusting the reported backup_lsn.
  HELIUM_TRY(check_in_store(from, to));
  {
    // Step 2: record in the control file that WAL before `to` is no longer local.
    const MutexLock control_lock(control_file_.mutex);
    const TimelineState::Snapshot current = state_.snapshot();
    const Residency residency = current.location.residency;
    if (residency == Residency::kEvicted || residency == Residency::kRecovering) return {};
    CHECK(to <= current.acceptor.commit_lsn);
    const Lsn verify_lsn = control_file_.saved().verify_lsn;
    if (verify_lsn < to) return {};  // WAL was truncated meanwhile. The next round decides again.
    // There is nothing to do if skip_expired() has meanwhile moved the start of the local WAL to `to` or beyond.
    if (control_file_.saved().local_start_lsn >= to) return {};
    HELIUM_TRY(control_file_.save(current.acceptor, current.flush_lsn, verify_lsn,
                                  [&](ControlFile& next) { next.local_start_lsn = to; }));
  }
  // Step 3: remove the files. If a crash leaves some, the next trim removes them.
  HELIUM_ASSIGN(const size_t removed,
                wal_.remove_segments([&](uint64_t segno) { return segno < pg::wal_segment_number(to); }));
  context_.metrics.count_trimmed(removed);
  log::info("WAL trimmed", {{"timeline", to_string(context_.id())}, {"local_start_lsn", to}, {"segments", removed}});
  return {};
}

// -- skipping expired WAL ---------------------------------------------------------------------------------------------

Result<bool> WalEvictor::skip_expired() {
  if (!context_.archive) return false;
  HELIUM_ASSIGN(const WalHorizon horizon, context_.archive->horizon());
  if (state_.flush_lsn() >= horizon.retained_from_lsn()) return false;
  Bytes partial_segment(pg::wal_segment_offset(horizon.lsn));
  HELIUM_TRY(context_.archive->read(horizon.retained_from_lsn(), partial_segment));

  const MutexLock write_lock(wal_.write_mutex);
  HELIUM_TRY(wal_.begin_write());
  wal_.flush_locked();
  const bool may_skip = state_.with_acceptor([&](const Acceptor& acceptor) {
    return acceptor.flush_lsn() < horizon.retained_from_lsn() && acceptor.may_skip_to(horizon.lsn, horizon.term);
  });
  if (!may_skip) return false;
  // Truncating at the current end of WAL removes no record, but it cancels the background creation of the next segment.
  // That empty file could otherwise overwrite the segment that is restored below, in which the log continues after the
  // skip.
  HELIUM_TRY(wal_.storage()->truncate(wal_.storage()->record_end()));
  HELIUM_TRY(wal_.close_locked());
  HELIUM_TRY(mark_evicted_at(horizon, partial_segment));
  HELIUM_TRY(wal_.open_locked());
  return true;
}

Status WalEvictor::mark_evicted_at(const WalHorizon& horizon, ByteView partial_segment) {
  const uint64_t safekeeper_id = context_.constants.safekeeper_id;
  const MutexLock control_lock(control_file_.mutex);
  AcceptorState state = state_.acceptor_state();
  state.commit_lsn = horizon.lsn;
  const Acceptor skipped(safekeeper_id, state, horizon.lsn, context_.environment.term_step);
  // Step 1: write the partial segment to the timeline's directory.
  const std::string name = to_string(PartialSegmentName{.segno = pg::wal_segment_number(horizon.lsn),
                                                        .log_term = skipped.log_term(),
                                                        .flush_lsn = horizon.lsn,
                                                        .commit_lsn = horizon.lsn,
                                                        .crc = crc32c(partial_segment),
                                                        .safekeeper_id = safekeeper_id});
  HELIUM_TRY(context_.disk().replace_file(context_.dir / name, partial_segment));
  // Step 2: record in the control file that the timeline is evicted, with that partial segment as its last one.
  HELIUM_TRY(control_file_.save(state, horizon.lsn, horizon.lsn, [&](ControlFile& next) {
    next.evicted = true;
    next.partial_object = name;
    next.local_start_lsn = next.backup_lsn = horizon.retained_from_lsn();
  }));
  wal_.advance_files_epoch();
  log::info("skipped missing WAL that has expired",
            {{"timeline", to_string(context_.id())}, {"flush_lsn", state_.flush_lsn()}, {"horizon_lsn", horizon.lsn}});
  state_.on_skipped(skipped, horizon.retained_from_lsn());
  return {};
}

}  // namespace helium::safekeeper
