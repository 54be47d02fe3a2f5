// Opens, closes, evicts, restores and trims a timeline's WAL. The order of the steps makes each transition crash safe.
// The steps are listed in docs/internals/offload.md, "Steps".

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_segment.h"
#include "common/pg/wal/wal_stream.h"
#include "safekeeper/timeline/timeline.h"

namespace helium::safekeeper {
namespace {

Lsn segment_begin(Lsn lsn) { return pg::wal_segment_start(pg::wal_segment_number(lsn)); }

// Checks that `content`, the beginning of a segment, holds valid records that end exactly at `end`. Returns kCorrupt
// otherwise.
Status check_partial_segment(ByteView content, Lsn timeline_start, Lsn end) {
  const Lsn start = segment_begin(end);
  Lsn first = timeline_start;
  if (timeline_start < start) {
    const auto found = pg::find_first_record(content, start);
    // It holds only the end of an earlier record.
    if (!found && found.error().code == ErrorCode::kTruncated) return {};
    HELIUM_ASSIGN(first, found);
  }
  if (first >= end) return {};
  pg::WalStreamDecoder decoder(first);
  decoder.feed(content.subspan(first - start));
  while (true) {
    HELIUM_ASSIGN(const auto record, decoder.next());
    if (!record) break;
  }
  if (decoder.record_end_lsn() == end) return {};
  return fail(ErrorCode::kCorrupt, fmt::format("damaged WAL: no valid record at {}, though it was synced up to {}",
                                               to_string(decoder.record_end_lsn()), to_string(end)));
}

// Returns the local_start_lsn of a timeline that has only its last segment on disk.
Lsn local_start_of(Lsn flush_lsn, Lsn start_lsn) { return std::max(start_lsn, segment_begin(flush_lsn)); }

// Removes the segment files for which `gone` returns true, and returns their number.
Result<size_t> remove_segments(Disk& disk, const std::filesystem::path& folder,
                               const std::function<bool(uint64_t segno)>& gone) {
  HELIUM_ASSIGN(const auto files, disk.list_folder(folder));
  size_t removed = 0;
  for (const Disk::Entry& file : files) {
    const auto segno = parse_segment_name(file.name);
    if (!segno || !gone(*segno)) continue;
    HELIUM_TRY(disk.remove_file(folder / file.name));
    ++removed;
  }
  if (removed > 0) HELIUM_TRY(disk.sync_folder(folder));
  return removed;
}

// Removes the partial segment files left by skips (timeline_skip.cc). Call it once the control file names none. A file
// that cannot be removed is retried on the next call.
void remove_local_partials(Disk& disk, const std::filesystem::path& folder) {
  for (const Disk::Entry& file : disk.list_folder(folder).value_or(std::vector<Disk::Entry>())) {
    if (file.name.contains(".partial")) (void)disk.remove_file(folder / file.name);
  }
}

}  // namespace

std::string_view Timeline::name_of(Residency residency) {
  switch (residency) {
    case Residency::kRecovering: return "recovering";
    case Residency::kOpen: return "open";
    case Residency::kClosed: return "closed";
    case Residency::kEvicted: return "evicted";
  }
  return "";
}

Timeline::Retention Timeline::retention() const {
  Retention now_known;
  {
    const MutexLock lock(state_mutex_);
    now_known = {.residency = keeping_.residency,
                 .start_lsn = acceptor_.state().start_lsn,
                 .local_start_lsn = keeping_.local_start_lsn,
                 .backup_lsn = keeping_.backup_lsn,
                 .remote_consistent_lsn = keeping_.remote_consistent_lsn,
                 .verify_lsn = keeping_.verify_lsn,
                 .flush_lsn = acceptor_.flush_lsn(),
                 .commit_lsn = acceptor_.commit_lsn(),
                 .is_filling = acceptor_.state().filling};
    for (const auto& [id, heard] : peers_) {
      const MemberProgress& peer = heard.progress;
      const Lsn presumed = presumed_commit_lsn(peer.commit_lsn, age_of(heard.at), heard.own_commit_lsn, now_known.commit_lsn);
      now_known.peers.push_back({.safekeeper_id = id, .commit_lsn = presumed});
      now_known.wanted_from.push_back(peer.flush_lsn);
    }
  }
  if (now_known.remote_consistent_lsn.is_valid()) now_known.wanted_from.push_back(now_known.remote_consistent_lsn);
  for (const Reader& reader : readers()) now_known.wanted_from.push_back(reader.received);
  now_known.has_writers = writers_ > 0;
  now_known.idle_for = age_of(last_used_.load());
  return now_known;
}

bool Timeline::is_local(Lsn lsn) const {
  if (planted(Bug::kServesSkippedFiles)) return true;
  const MutexLock lock(state_mutex_);
  return keeping_.residency != Residency::kEvicted && lsn >= segment_begin(keeping_.local_start_lsn);
}

bool Timeline::note_backup(Lsn backup_lsn) {
  {
    const MutexLock lock(state_mutex_);
    // Cap the value at our commit_lsn. A peer that reports more is ahead of us, or wrong.
    backup_lsn = std::min(backup_lsn, segment_begin(acceptor_.commit_lsn()));
    if (backup_lsn <= keeping_.backup_lsn) return false;
    keeping_.backup_lsn = backup_lsn;
  }
  if (hooks_.progressed) hooks_.progressed();
  return true;
}

void Timeline::note_remote_consistent(Lsn lsn) {
  {
    const MutexLock lock(state_mutex_);
    lsn = std::min(lsn, acceptor_.commit_lsn());
    if (lsn <= keeping_.remote_consistent_lsn) return;
    keeping_.remote_consistent_lsn = lsn;
  }
  if (hooks_.progressed) hooks_.progressed();
}

// -- opening ----------------------------------------------------------------------------------------------------------

Status Timeline::wake() {
  const MutexLock write_lock(write_mutex_);
  HELIUM_TRY(check_running());
  touch();
  return open_locked();
}

Status Timeline::ensure_recovered() {
  if (recovered()) return {};
  return wake();
}

Status Timeline::open_locked() {
  if (storage_) return {};
  ControlFile control;
  {
    const MutexLock control_lock(control_mutex_);
    control = control_;
  }
  // Step 1: put the last segment on the disk, durably.
  if (control.evicted) HELIUM_TRY(restore(control));
  // WAL from the store was already verified. WAL that stayed on the disk is read again, even if a clean close recorded
  // its end.
  auto opened = WalStorage::open(environment_.disk, folder_, {.verify_lsn = control.verify_lsn,
                                                              .flushed_lsn = control.flushed_lsn,
                                                              .is_exact = control.evicted,
                                                              .pg_version = static_cast<int>(control.pg_version)});
  if (!control.evicted) metrics_.count_recovery();
  if (!opened) {
    if (opened.error().code == ErrorCode::kCorrupt) {  // Stop reporting that this member has the WAL.
      recovered_ = false;
      set_residency(Residency::kRecovering);
    }
    return fail(std::move(opened).error());
  }
  std::unique_ptr<WalStorage> storage = std::move(*opened);
  if (storage->record_end() < control.acceptor.commit_lsn) {
    return fail(ErrorCode::kCorrupt, fmt::format("damaged WAL in '{}': it ends at {}, though {} is committed",
                                                 folder_.string(), to_string(storage->record_end()),
                                                 to_string(control.acceptor.commit_lsn)));
  }
  // Step 2: mark the timeline as open in the control file. Writing WAL before that would invalidate the recorded exact
  // end.
  const MutexLock control_lock(control_mutex_);
  AcceptorState state;
  {
    const MutexLock lock(state_mutex_);
    if (!recovered_) acceptor_ = Acceptor(control_.safekeeper_id, control_.acceptor, storage->record_end(), environment_.term_step);
    state = acceptor_.state();
  }
  // A failed write may have left a complete record after the recorded end. It belongs to this log, but may be reported
  // only once the control file no longer records an exact end. Otherwise the next start would lose it again.
  const Lsn flush_lsn = std::max(storage->record_end(), acceptor_.flush_lsn());
  if (control.evicted || control.clean_close) {
    HELIUM_TRY(write_control(state, flush_lsn, storage->verify_lsn(), [&](ControlFile& next) {
      if (control.evicted) next.local_start_lsn = local_start_of(control.flushed_lsn, control.acceptor.start_lsn);
      next.evicted = false;
      next.partial_object.clear();
      next.clean_close = false;
    }));
  }
  if (const MutexLock lock(state_mutex_); flush_lsn > acceptor_.flush_lsn())
    acceptor_ = Acceptor(control_.safekeeper_id, acceptor_.state(), flush_lsn, environment_.term_step);
  storage_ = std::move(storage);
  ++openings_;
  recovered_ = true;
  set_residency(Residency::kOpen);
  if (control.evicted) {
    remove_local_partials(*environment_.disk, folder_);
    metrics_.count_restore();
    log::info("timeline woke up", {{"timeline", to_string(id())}, {"flush_lsn", acceptor_.flush_lsn()}});
  }
  return {};
}

// Reads the partial segment from the object store or, after a skip, from the timeline's directory.
Result<Bytes> Timeline::read_partial(const ControlFile& control) const {
  HELIUM_ASSIGN(const PartialName name, parse_partial_name(control.partial_object));
  if (name.flush_lsn != control.flushed_lsn || name.safekeeper_id != control.safekeeper_id) {
    return fail(ErrorCode::kCorrupt, fmt::format("partial object '{}' does not fit flush_lsn {}", control.partial_object,
                                                 to_string(control.flushed_lsn)));
  }
  if (const std::filesystem::path file = folder_ / control.partial_object; environment_.disk->exists(file)) {
    HELIUM_ASSIGN(Bytes content, environment_.disk->read_all(file));
    if (!fits(name, content)) return fail(ErrorCode::kCorrupt, fmt::format("'{}' is not what was written there", file.string()));
    return content;
  }
  if (!archive_) {
    return fail(ErrorCode::kUnavailable,
                fmt::format("the WAL of timeline {} is in an object store: start the safekeeper with the --object-store "
                            "that it had",
                            to_string(id())));
  }
  Result<Bytes> got = archive_->get_partial(control.partial_object);
  if (got) return got;
  Error error = std::move(got).error();
  // The timeline exists, only its WAL is missing.
  if (error.code == ErrorCode::kNotFound) error.code = ErrorCode::kUnavailable;
  return fail(std::move(error).context(fmt::format("wake timeline {} up", to_string(id()))));
}

Status Timeline::restore(const ControlFile& control) {
  const Lsn flush = control.flushed_lsn;
  const uint64_t segno = pg::wal_segment_number(flush);
  Bytes content;
  if (!control.partial_object.empty()) {
    HELIUM_ASSIGN(content, read_partial(control));
  } else if (flush == control.acceptor.start_lsn) {
    // No WAL was ever written, so create the first segment from the timeline's parameters.
    HELIUM_TRY(WalStorage::create(*environment_.disk, folder_, flush, control.system_id, static_cast<int>(control.pg_version)));
  } else if (pg::wal_segment_offset(flush) != 0) {
    return fail(ErrorCode::kCorrupt, fmt::format("timeline {} sleeps at {}, but no partial object holds its last segment",
                                                 to_string(id()), to_string(flush)));
  }
  if (!content.empty()) {
    // The range between the first page and the timeline's start holds no WAL, so it can be a hole.
    const ByteView first = ByteView(content).first(std::min<size_t>(content.size(), pg::kWalPageSize));
    const auto wal = std::find_if(content.begin() + static_cast<ptrdiff_t>(first.size()), content.end(),
                                  [](std::byte byte) { return byte != std::byte{}; });
    const Disk::Piece pieces[] = {{0, first}, {static_cast<uint64_t>(wal - content.begin()), {wal, content.end()}}};
    HELIUM_TRY(WalStorage::create_segment(*environment_.disk, folder_, segno, pieces));
  }
  // Remove segments left by an interrupted eviction or an earlier run.
  HELIUM_ASSIGN([[maybe_unused]] const size_t removed,
                remove_segments(*environment_.disk, folder_, [&](uint64_t other) { return other != segno; }));
  return {};
}

// -- closing ----------------------------------------------------------------------------------------------------------

Status Timeline::close_locked() {
  if (!storage_) return {};
  flush_locked();
  storage_->drop_tail();
  {
    const MutexLock control_lock(control_mutex_);
    HELIUM_TRY(write_control(state_now(), acceptor_.flush_lsn(), storage_->verify_lsn(),
                             [](ControlFile& next) { next.clean_close = true; }));
  }
  storage_.reset();
  ++closings_;
  {
    const MutexLock lock(state_mutex_);
    waiting_for_commit_.clear();
    waiting_for_commit_.shrink_to_fit();
  }
  set_residency(Residency::kClosed);
  return {};
}

Status Timeline::unload() {
  const MutexLock write_lock(write_mutex_);
  HELIUM_TRY(check_running());
  if (writers_ > 0) return {};
  return close_locked();
}

Status Timeline::evict() {
  CHECK(archive_);
  Lsn flush, start, local_start;
  PartialName name;
  {
    const MutexLock write_lock(write_mutex_);
    HELIUM_TRY(check_running());
    if (writers_ > 0 || !recovered_) return {};
    HELIUM_TRY(close_locked());
    const MutexLock lock(state_mutex_);
    if (keeping_.residency != Residency::kClosed) return {};  // Already evicted.
    flush = acceptor_.flush_lsn();
    start = acceptor_.state().start_lsn;
    local_start = keeping_.local_start_lsn;
    name = {.segno = pg::wal_segment_number(flush), .log_term = acceptor_.log_term(), .flush_lsn = flush,
            .commit_lsn = acceptor_.commit_lsn(), .safekeeper_id = control_.safekeeper_id};
  }
  // Step 1: make sure that all WAL is in the store. write_mutex_ is not held, so a new writer need not wait for the
  // store.
  HELIUM_TRY(check_in_store(segment_begin(local_start), segment_begin(flush)));
  std::string object;
  if (flush != start && pg::wal_segment_offset(flush) != 0) {
    Bytes content(pg::wal_segment_offset(flush));
    HELIUM_TRY(WalReader(environment_.disk, folder_).read(segment_begin(flush), content));
    HELIUM_TRY(check_partial_segment(content, start, flush));
    HELIUM_ASSIGN(object, archive_->put_partial(name, content));
  }
  {
    const MutexLock write_lock(write_mutex_);
    HELIUM_TRY(check_running());
    // A closed timeline does not change. If its position is the same, the uploaded object matches its WAL.
    if (!storage_ && acceptor_.flush_lsn() == flush && acceptor_.log_term() == name.log_term) {
      HELIUM_TRY(leave_disk(object));
    }
  }
  // If the timeline was used meanwhile, the new object is useless, but it is kept. The next eviction may upload the
  // same name, and a delete request delayed in the network would remove that object.
  return archive_->remove_partials(control_.safekeeper_id, object);
}

Status Timeline::leave_disk(const std::string& partial_object) {
  const Lsn flush = acceptor_.flush_lsn();
  // Step 2: record in the control file where the WAL is. Any later recovery starts in the last segment.
  {
    const MutexLock control_lock(control_mutex_);
    const Lsn verify = control_.verify_lsn < segment_begin(flush) ? flush : std::min(control_.verify_lsn, flush);
    HELIUM_TRY(write_control(state_now(), flush, verify, [&](ControlFile& next) {
      next.evicted = true;
      next.partial_object = partial_object;
      next.clean_close = true;
      next.local_start_lsn = local_start_of(flush, next.acceptor.start_lsn);
    }));
  }
  set_residency(Residency::kEvicted);
  ++files_epoch_;
  metrics_.count_eviction();
  log::info("timeline fell asleep", {{"timeline", to_string(id())}, {"flush_lsn", flush}, {"object", partial_object}});
  // Step 3: remove the files.
  HELIUM_ASSIGN([[maybe_unused]] const size_t removed,
                remove_segments(*environment_.disk, folder_, [](uint64_t) { return true; }));
  return {};
}

// -- trimming ---------------------------------------------------------------------------------------------------------

Status Timeline::check_in_store(Lsn from, Lsn to) const {
  for (uint64_t segno = pg::wal_segment_number(from); segno < pg::wal_segment_number(to); ++segno) {
    HELIUM_ASSIGN(const bool there, archive_->has_segment(segno));
    if (there) continue;
    HELIUM_ASSIGN(const WalHorizon horizon, archive_->horizon());
    if (segno >= pg::wal_segment_number(horizon.lsn)) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("WAL segment {} is not in the object store ({}), though it is said to be: it stays here",
                              pg::wal_segment_name(1, segno), archive_->describe()));
    }
  }
  return {};
}

Status Timeline::trim(Lsn to) {
  CHECK(archive_);
  Lsn from;
  {
    const MutexLock lock(state_mutex_);
    from = keeping_.local_start_lsn;
  }
  if (segment_begin(to) <= segment_begin(from)) return {};
  // Step 1: check the store itself instead of trusting the reported backup_lsn.
  HELIUM_TRY(check_in_store(from, to));
  {
    // Step 2: record in the control file that WAL before `to` is no longer local.
    const MutexLock control_lock(control_mutex_);
    Lsn flushed;
    AcceptorState state;
    {
      const MutexLock lock(state_mutex_);
      if (keeping_.residency == Residency::kEvicted || keeping_.residency == Residency::kRecovering) return {};
      state = acceptor_.state();
      flushed = acceptor_.flush_lsn();
    }
    CHECK(to <= state.commit_lsn);
    if (control_.verify_lsn < to) return {};  // WAL was truncated meanwhile. The next round decides again.
    if (control_.local_start_lsn >= to) return {};  // The timeline skipped ahead meanwhile.
    HELIUM_TRY(write_control(state, flushed, control_.verify_lsn,
                             [&](ControlFile& next) { next.local_start_lsn = to; }));
  }
  // Step 3: remove the files. If a crash leaves some, the next trim removes them.
  HELIUM_ASSIGN(const size_t removed, remove_segments(*environment_.disk, folder_, [&](uint64_t segno) {
                  return segno < pg::wal_segment_number(to);
                }));
  metrics_.count_trimmed(removed);
  log::info("WAL trimmed", {{"timeline", to_string(id())}, {"local_start_lsn", to}, {"segments", removed}});
  return {};
}

void Timeline::set_residency(Residency residency) {
  const MutexLock lock(state_mutex_);
  keeping_.residency = residency;
}

}  // namespace helium::safekeeper
