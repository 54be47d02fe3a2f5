#include "safekeeper/timeline/timeline_wal.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/testing/planted_bugs.h"
#include "common/object_store/wal_chunk.h"
#include "common/pg/constants.h"

namespace helium::safekeeper {

Lsn last_segment_start(Lsn flush_lsn, Lsn start_lsn) { return std::max(start_lsn, segment_begin(flush_lsn)); }

TimelineWal::TimelineWal(const TimelineContext& context, TimelineState& state, ControlFileWriter& control_file,
                         const TimelineListeners& listeners)
    : context_(context),
      state_(state),
      control_file_(control_file),
      listeners_(listeners),
      recovered_(state.wal_location().residency != Residency::kRecovering),
      last_used_(context.now()) {}

TimelineWal::~TimelineWal() {
  const MutexLock write_lock(write_mutex);
  if (!storage_ || !context_.disk().exists(context_.dir / kControlFileName)) return;  // Already closed, or deleted.
  if (const Status closed = close_locked(); !closed) {
    log::warn("could not save WAL positions in the control file when closing a timeline", {{"error", closed.error()}});
  }
}

bool TimelineWal::is_local(Lsn lsn) const {
  if (planted(Bug::kServesSkippedFiles)) return true;
  const TimelineState::WalLocation location = state_.wal_location();
  return location.residency != Residency::kEvicted && lsn >= segment_begin(location.local_start_lsn);
}

// -- syncing ----------------------------------------------------------------------------------------------------------

TimelineState::FlushResult TimelineWal::flush() {
  std::shared_ptr<WalStorage> storage;
  WalStorage::PendingSync pending;
  {
    const MutexLock write_lock(write_mutex);
    storage = storage_;
    if (storage) pending = storage->begin_sync();
  }
  // Sync without the lock, so that other threads can keep writing.
  if (storage) run_sync(*storage, pending);
  const MutexLock write_lock(write_mutex);
  std::optional<Lsn> durable;
  // If the files were closed meanwhile, the close has already synced them and recorded the result.
  if (storage && storage == storage_) durable = storage->finish_sync(pending);
  return state_.on_flushed(durable);
}

bool TimelineWal::flush_locked() {
  const WalStorage::PendingSync pending = storage_->begin_sync();
  run_sync(*storage_, pending);
  return state_.on_flushed(storage_->finish_sync(pending)).commit_advanced;
}

void TimelineWal::run_sync(WalStorage& storage, const WalStorage::PendingSync& pending) {
  if (!pending.segment) return;
  const auto start_time = context_.now();
  storage.run_sync(pending);
  context_.metrics.observe_fsync(context_.now() - start_time);
}

bool TimelineWal::run_housekeeping() {
  if (!recovered_) return false;
  std::shared_ptr<WalStorage> storage;
  uint64_t open_count = 0;
  {
    const MutexLock write_lock(write_mutex);
    storage = storage_;
    open_count = open_count_;
  }
  if (storage) {
    if (Status prepared = storage->prepare_next_segment(); !prepared && !state_.stopping()) {
      // A warning is enough. The segment is created when WAL reaches it, and a failure at that point is reported to the
      // proposer.
      log::warn("could not prepare the next WAL segment",
                {{"timeline", to_string(context_.id())}, {"error", prepared.error()}});
    }
  }
  const MutexLock control_lock(control_file_.mutex);
  if (open_count_ != open_count) return false;  // The files were reopened, so `storage` is outdated.
  return !state_.stopping() && control_file_.save_positions_if_due(storage.get());
}

// -- opening ----------------------------------------------------------------------------------------------------------

Status TimelineWal::ensure_open() {
  const MutexLock write_lock(write_mutex);
  HELIUM_TRY(state_.check_running());
  touch();
  return open_locked();
}

Status TimelineWal::begin_write() {
  HELIUM_TRY(state_.check_running());
  return open_locked();
}

Status TimelineWal::open_locked() {
  if (storage_) return {};
  ControlFile control;
  {
    const MutexLock control_lock(control_file_.mutex);
    control = control_file_.saved();
  }
  // Step 1: put the last segment on the disk, durably.
  if (control.evicted) HELIUM_TRY(restore(control));
  // A restored segment was already verified. WAL that stayed on the disk is read again, even if a clean close recorded
  // its end.
  auto opened = WalStorage::open(context_.environment.disk, context_.dir,
                                 {.verify_lsn = control.verify_lsn,
                                  .flushed_lsn = control.flushed_lsn,
                                  .is_exact = control.evicted,
                                  .pg_version = static_cast<int>(control.pg_version)});
  if (!control.evicted) context_.metrics.count_recovery();
  if (!opened) {
    if (opened.error().code == ErrorCode::kCorrupt) {  // Stop reporting that this member has the WAL.
      recovered_ = false;
      state_.set_residency(Residency::kRecovering);
      listeners_.notify_progress();
    }
    return fail(std::move(opened).error());
  }
  std::unique_ptr<WalStorage> storage = std::move(*opened);
  if (storage->record_end() < control.acceptor.commit_lsn) {
    return fail(ErrorCode::kCorrupt,
                fmt::format("damaged WAL in '{}': it ends at {}, but WAL up to {} is committed", context_.dir.string(),
                            to_string(storage->record_end()), to_string(control.acceptor.commit_lsn)));
  }
  // Step 2: mark the timeline as open in the control file. This must precede any WAL write, because the file still
  // states that the WAL ends exactly at flushed_lsn, so a restart would miss later WAL.
  MutexLock control_lock(control_file_.mutex);
  const AcceptorState acceptor =
      recovered_ ? state_.acceptor_state() : state_.on_recovered(control_file_.saved().acceptor, storage->record_end());
  // A failed write may have left a complete record after the end of WAL that the control file records. That record is
  // valid, but it may be reported as flushed only after the control file has stopped claiming an exact end of WAL.
  // Otherwise a restart would trust the control file and lose the record.
  const Lsn flush_lsn = std::max(storage->record_end(), state_.flush_lsn());
  if (control.evicted || control.clean_close) {
    HELIUM_TRY(control_file_.save(acceptor, flush_lsn, storage->verify_lsn(), [&](ControlFile& next) {
      if (control.evicted) next.local_start_lsn = last_segment_start(control.flushed_lsn, control.acceptor.start_lsn);
      next.evicted = false;
      next.partial_object.clear();
      next.clean_close = false;
    }));
  }
  state_.on_opened(flush_lsn);
  storage_ = std::move(storage);
  ++open_count_;
  recovered_ = true;
  state_.set_residency(Residency::kOpen);
  if (control.evicted) {
    remove_partial_segments("");
    context_.metrics.count_restore();
    log::info("evicted timeline restored", {{"timeline", to_string(context_.id())}, {"flush_lsn", flush_lsn}});
  }
  control_lock.unlock();
  if (control.evicted) listeners_.notify_progress();
  return {};
}

// Recreates the last segment of an evicted timeline, and removes all other segments.
Status TimelineWal::restore(const ControlFile& control) {
  const Lsn flush_lsn = control.flushed_lsn;
  const uint64_t segno = pg::wal_segment_number(flush_lsn);
  Bytes content;
  if (!control.partial_object.empty()) {
    HELIUM_ASSIGN(content, read_partial_segment(control));
  } else if (flush_lsn == control.acceptor.start_lsn) {
    // No WAL was ever written, so create the first segment from the timeline's parameters.
    HELIUM_TRY(WalStorage::create(context_.disk(), context_.dir, flush_lsn, control.system_id,
                                  static_cast<int>(control.pg_version)));
  } else if (pg::wal_segment_offset(flush_lsn) != 0) {
    return fail(
        ErrorCode::kCorrupt,
        fmt::format("timeline {} was evicted at {}, but its control file names no object with the last WAL segment",
                    to_string(context_.id()), to_string(flush_lsn)));
  }
  if (!content.empty()) {
    // The range between the first page and the timeline's start holds no WAL, so it can be a hole.
    const ByteView first_page = ByteView(content).first(std::min<size_t>(content.size(), pg::kWalPageSize));
    const auto wal = std::find_if(content.begin() + static_cast<ptrdiff_t>(first_page.size()), content.end(),
                                  [](std::byte byte) { return byte != std::byte{}; });
    const Disk::Piece pieces[] = {{0, first_page},
                                  {static_cast<uint64_t>(wal - content.begin()), {wal, content.end()}}};
    HELIUM_TRY(WalStorage::create_segment(context_.disk(), context_.dir, segno, pieces));
  }
  // Remove segments left by an interrupted eviction or an earlier run.
  HELIUM_TRY(remove_segments([&](uint64_t other) { return other != segno; }));
  return {};
}

Result<Bytes> TimelineWal::read_evicted_segment(Lsn lsn) {
  MutexLock control_lock(control_file_.mutex);
  const ControlFile control = control_file_.saved();
  control_lock.unlock();
  if (control.partial_object.empty() || segment_begin(lsn) != segment_begin(control.flushed_lsn)) return Bytes();
  Result<Bytes> content = read_partial_segment(control);
  // A concurrent restore removes the file.
  return content || state_.wal_location().residency == Residency::kEvicted ? content : Bytes();
}

// Reads the partial segment. An eviction saves it compressed, and WalEvictor::skip_expired() saves it uncompressed.
Result<Bytes> TimelineWal::read_partial_segment(const ControlFile& control) const {
  HELIUM_ASSIGN(const PartialSegmentName name, parse_partial_name(control.partial_object));
  if (name.flush_lsn != control.flushed_lsn || name.safekeeper_id != control.safekeeper_id) {
    return fail(ErrorCode::kCorrupt,
                fmt::format("partial WAL segment '{}' does not match the control file, whose flush_lsn is {}",
                            control.partial_object, to_string(control.flushed_lsn)));
  }
  for (const bool is_compressed : {true, false}) {
    const std::filesystem::path file =
        is_compressed ? compressed_partial_path(control.partial_object) : context_.dir / control.partial_object;
    if (!context_.disk().exists(file)) continue;
    HELIUM_ASSIGN(Bytes content, context_.disk().read_all(file));
    if (is_compressed) content = decompress_wal(content, pg::wal_segment_offset(name.flush_lsn)).value_or(Bytes());
    if (!matches_name(name, content)) {
      return fail(ErrorCode::kCorrupt,
                  fmt::format("partial WAL segment '{}' has a wrong size or checksum", file.string()));
    }
    return content;
  }
  // The code is not kNotFound, because the timeline exists and only its WAL is missing.
  return fail(ErrorCode::kUnavailable,
              fmt::format("could not restore evicted timeline {}: partial WAL segment '{}' is missing",
                          to_string(context_.id()), compressed_partial_path(control.partial_object).string()));
}

void TimelineWal::remove_partial_segments(const std::string& keep) {
  Disk& disk = context_.disk();
  for (const Disk::Entry& file : disk.list_dir(context_.dir).value_or(std::vector<Disk::Entry>())) {
    const bool is_needed = !keep.empty() && file.name.starts_with(keep);
    if (file.name.contains(".partial") && !is_needed) (void)disk.remove_file(context_.dir / file.name);
  }
}

Result<size_t> TimelineWal::remove_segments(const std::function<bool(uint64_t segno)>& should_remove) {
  Disk& disk = context_.disk();
  HELIUM_ASSIGN(const auto files, disk.list_dir(context_.dir));
  size_t removed = 0;
  for (const Disk::Entry& file : files) {
    const auto segno = parse_segment_name(file.name);
    if (!segno || !should_remove(*segno)) continue;
    HELIUM_TRY(disk.remove_file(context_.dir / file.name));
    ++removed;
  }
  if (removed > 0) HELIUM_TRY(disk.sync_dir(context_.dir));
  return removed;
}

// -- closing ----------------------------------------------------------------------------------------------------------

Status TimelineWal::unload() {
  const MutexLock write_lock(write_mutex);
  HELIUM_TRY(state_.check_running());
  if (has_writers()) return {};
  return close_locked();
}

Status TimelineWal::close_locked() {
  if (!storage_) return {};
  flush_locked();
  storage_->drop_tail();
  {
    const MutexLock control_lock(control_file_.mutex);
    HELIUM_TRY(control_file_.save(state_.acceptor_state(), state_.flush_lsn(), storage_->verify_lsn(),
                                  [](ControlFile& next) { next.clean_close = true; }));
  }
  storage_.reset();
  ++close_count_;
  state_.on_closed();
  return {};
}

}  // namespace helium::safekeeper
