#include "pageserver/tenant/timeline.h"

#include <algorithm>
#include <thread>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/format/timeline_index.h"
#include "pageserver/format.h"
#include "pageserver/metrics.h"
#include "common/pg/wal/wal_position.h"
#include "common/wire/primary_history.h"
#include "pageserver/ingest/ingest_turns.h"

namespace helium::pageserver {

using layer::Key;
using layer::Version;

namespace {
constexpr std::chrono::milliseconds kFlushPollInterval{10};  // The polling interval while the disk is too slow or full.
constexpr size_t kBatchRecords = 64, kBatchBytes = 256 << 10, kBatchVersions = 4096;
constexpr layer::UnixSeconds kStandbyLeaseSaveInterval = 60;
}  // namespace

Result<std::shared_ptr<Timeline>> Timeline::attach(TenantTimelineId id, std::shared_ptr<layer::TimelineStore> store,
                                                   std::shared_ptr<Timeline> ancestor, TimelineOptions options) {
  HELIUM_ASSIGN(TimelineMetadata metadata, decode_timeline_metadata(store->metadata()));
  std::shared_ptr<Timeline> timeline(
      new Timeline(id, std::move(store), std::move(ancestor), std::move(metadata), std::move(options)));
  // close() and the destructor stop the store before the interpreter is destroyed.
  timeline->store_->set_interpreter(&timeline->interpreter_);
  // Make the ancestor store a WalPosition at the branch point, even if the branch already has an ingest state. A
  // rebuild may drop that state, and a lagging ancestor passes the branch point only once.
  if (timeline->ancestor_) timeline->ancestor_->request_position(timeline->store_->ancestor_lsn());
  if (timeline->ancestor_) timeline->ancestor_->note_committed(timeline->store_->ancestor_lsn());
  return timeline;
}

Timeline::Timeline(TenantTimelineId id, std::shared_ptr<layer::TimelineStore> store, std::shared_ptr<Timeline> ancestor,
                   TimelineMetadata metadata, TimelineOptions options)
    : id_(id),
      metadata_(std::move(metadata)),
      options_(std::move(options)),
      store_(std::move(store)),
      ancestor_(std::move(ancestor)),
      reader_(store_, metadata_.pg_version, options_.metrics, options_.limits),
      waiters_(metadata_.state ? metadata_.state->last_record_lsn : store_->start_lsn()),
      oracle_(options_.metrics),
      last_record_lsn_((metadata_.state ? metadata_.state->last_record_lsn : store_->start_lsn()).bytes()) {
  standby_leases_ = store_->index()->standby_leases;
  if (!metadata_.state) return;
  last_start_point_ =
      StartPoint{metadata_.state->last_record_lsn, metadata_.state->last_record_start, metadata_.state->checkpoint};
  history_ = metadata_.state->history;
  if (!history_.empty()) fence_.observe_history_term(history_.back().term);
}

Timeline::~Timeline() { close(); }

void Timeline::cancel_waiters() {
  closing_ = true;
  waiters_.close();
}

void Timeline::close() {
  cancel_waiters();
  store_->stop();
}

bool Timeline::is_archived() const { return store_->index()->archived_lsn == last_record_lsn(); }

// --- Reading ---

Result<bool> Timeline::data_checksums() const {
  int known = data_checksums_.load(std::memory_order_relaxed);
  if (known < 0) {
    // Read the root timeline's control file. Whether data checksums are enabled never changes, and a read on a branch
    // would search the files of all ancestors.
    const Timeline* root = this;
    while (root->ancestor_) root = root->ancestor_.get();
    HELIUM_ASSIGN(const pg::ControlFile control, root->reader_.control_file(root->start_lsn()));
    known = control.data_checksums();
    data_checksums_.store(known, std::memory_order_relaxed);
  }
  return known == 1;
}

// Each timeline must query its ancestor only once. Otherwise a line of N nested branches that all lag would take 2^N
// calls.
Lsn Timeline::readable_lsn() const {
  if (ancestor_ && !has_inherited_data_.load(std::memory_order_acquire)) {
    if (const Lsn ancestor_readable_lsn = ancestor_->readable_lsn(); ancestor_readable_lsn < ancestor_lsn())
      return ancestor_readable_lsn;
    has_inherited_data_.store(true, std::memory_order_release);
  }
  return last_record_lsn();
}

bool Timeline::has_inherited_data() const {
  if (!ancestor_ || has_inherited_data_.load(std::memory_order_acquire)) return true;
  if (ancestor_->readable_lsn() < ancestor_lsn()) return false;
  has_inherited_data_.store(true, std::memory_order_release);
  return true;
}

void Timeline::add_waiter(Lsn lsn, Clock::time_point deadline, LsnWaiters::Callback callback) {
  if (lsn <= last_record_lsn()) return waiters_.add(lsn, deadline, std::move(callback));
  const auto self = shared_from_this();  // The callback may release the caller's reference.
  waiters_.add(lsn, deadline, std::move(callback));
  request_maintenance();
}

void Timeline::when_readable(Lsn lsn, Clock::time_point deadline, LsnWaiters::Callback callback) {
  lsn = normalized(lsn);
  if (has_inherited_data()) {
    add_waiter(lsn, deadline, std::move(callback));
    return;
  }
  ancestor_->when_readable(std::min(lsn, ancestor_lsn()), deadline,
                           [self = shared_from_this(), lsn, deadline, callback = std::move(callback)](Status status) {
                             if (!status)
                               callback(std::move(status));
                             else
                               self->add_waiter(lsn, deadline, callback);
                           });
}

Error Timeline::ancestor_lag_error() const {
  const std::string error = ancestor_->ingest_error();
  return {ErrorCode::kUnavailable,
          fmt::format("timeline {} waits for its ancestor {} to ingest WAL up to the branch point {}; the ancestor "
                      "is at {}{}",
                      id_.timeline, ancestor_->id().timeline, ancestor_lsn(), ancestor_->readable_lsn(),
                      error.empty() ? "" : " (" + error + ")")};
}

// --- WAL positions ---

Result<pg::Checkpoint> Timeline::checkpoint_at(Lsn lsn, const WalPosition& position) const {
  HELIUM_ASSIGN(const auto stored, store_->reader().get_latest(Key::checkpoint(), lsn));
  if (!stored) return fail(ErrorCode::kCorrupt, "the timeline has no checkpoint at " + to_string(lsn));
  HELIUM_ASSIGN(pg::Checkpoint checkpoint, pg::decode_checkpoint(stored->bytes, metadata_.pg_version));
  checkpoint.next_full_xid = position.next_full_xid;
  checkpoint.next_multi = position.next_multi;
  checkpoint.next_multi_offset = position.next_multi_offset;
  return checkpoint;
}

// If a record ends at a WAL page boundary, PostgreSQL may report the LSN before or after the next page's header. This
// converts both to the end of the record.
Lsn Timeline::normalized(Lsn lsn) const {
  const Lsn floor = lsn < start_lsn() ? store_->first_lsn() : start_lsn();
  return lsn <= floor ? lsn : std::max(pg::as_record_end(lsn), floor);
}

Result<Timeline::StartPoint> Timeline::start_point(Lsn lsn) const {
  lsn = normalized(lsn);
  std::optional<WalPosition> position;
  {
    MutexLock lock(progress_mutex_);
    if (last_start_point_ && last_start_point_->lsn == lsn) return *last_start_point_;
    position = recent_.find(lsn);
  }
  if (!position) {
    HELIUM_ASSIGN(const auto stored, store_->reader().get_latest(Key::wal_position(), lsn));
    if (!stored || stored->lsn != lsn)
      return fail(ErrorCode::kInvalid, fmt::format("no WAL position is stored at exactly {} on timeline {}: either "
                                                   "no record ends there, or the position was not requested before "
                                                   "ingest passed it",
                                                   lsn, id_.timeline));
    HELIUM_ASSIGN(position, decode_wal_position(stored->bytes));
  }
  HELIUM_ASSIGN(const pg::Checkpoint checkpoint, checkpoint_at(lsn, *position));
  return StartPoint{lsn, position->record_start, checkpoint};
}

Result<bool> Timeline::is_last_inherited_commit(Lsn lsn) const {
  if (!ancestor_ || lsn >= start_lsn()) return false;
  if (!has_inherited_data()) return fail(ancestor_lag_error());
  HELIUM_ASSIGN(const auto stored, store_->reader().get_latest(Key::wal_position(), start_lsn()));
  HELIUM_ASSIGN(const WalPosition position, stored ? decode_wal_position(stored->bytes) : WalPosition());
  return lsn.is_valid() && position.commit_lsn == lsn;
}

Result<Timeline::BranchPoint> Timeline::branch_point(Lsn lsn, Rounding rounding) {
  lsn = normalized(lsn);
  HELIUM_ASSIGN(const bool is_inherited, is_last_inherited_commit(lsn));
  if (lsn < store_->first_lsn() && !is_inherited)
    return fail(ErrorCode::kLsnTooOld,
                fmt::format("LSN {} is before the start of timeline {} at {}", lsn, id_.timeline, store_->first_lsn()),
                ancestor_ ? "Branch from its ancestor instead." : "");
  if (!has_inherited_data()) {
    {
      MutexLock lock(progress_mutex_);
      if (rounding == Rounding::kExact && last_start_point_ && last_start_point_->lsn == lsn)
        return BranchPoint{lsn, last_start_point_};
    }
    // An ancestor still lags, and finding the StartPoint of an ingested LSN other than the last one needs its data.
    // Requesting a WalPosition at that LSN would not help, because ingest has already passed it.
    if (rounding == Rounding::kDown || (lsn > start_lsn() && lsn <= last_record_lsn()))
      return fail(ancestor_lag_error());
  }
  if (lsn > readable_lsn()) {
    if (rounding == Rounding::kDown)
      return fail(ErrorCode::kLsnInFuture, fmt::format("LSN {} is beyond the end of timeline {}, which ends at {}", lsn,
                                                       id_.timeline, readable_lsn()));
    // Make the request before checking readable_lsn() again. In the opposite order, ingest could pass `lsn` between the
    // check and the request, and store no WalPosition there.
    request_position(lsn);
    if (lsn > readable_lsn()) return BranchPoint{lsn, std::nullopt};
  }
  Result<StartPoint> exact_start = start_point(lsn);
  if (exact_start) return BranchPoint{lsn, std::move(*exact_start)};
  if (exact_start.error().code != ErrorCode::kInvalid) return fail(std::move(exact_start).error());
  HELIUM_ASSIGN(const auto stored, store_->reader().get_latest(Key::wal_position(), lsn));
  if (!stored)
    return fail(ErrorCode::kLsnTooOld,
                fmt::format("timeline {} has no stored WAL position at or before {}", id_.timeline, lsn));
  HELIUM_ASSIGN(StartPoint start, start_point(stored->lsn));
  return BranchPoint{start.lsn, start};
}

void Timeline::request_position(Lsn lsn) {
  if (ancestor_ && lsn <= ancestor_lsn()) return ancestor_->request_position(lsn);
  const MutexLock lock(ingest_mutex_);  // Wait for the current batch, which has already read requested_positions_.
  const MutexLock progress_lock(progress_mutex_);
  if (lsn > last_record_lsn()) requested_positions_.insert(lsn);
}

void Timeline::cancel_position_request(Lsn lsn) {
  if (ancestor_ && lsn <= ancestor_lsn()) return ancestor_->cancel_position_request(lsn);
  MutexLock lock(progress_mutex_);
  if (const auto found = requested_positions_.find(lsn); found != requested_positions_.end())
    requested_positions_.erase(found);
}

Status Timeline::advance_gc_cutoff(Lsn cutoff_lsn, layer::UnixSeconds now) {
  MutexLock lock(gc_mutex_);
  if (history_pins_.use_count() > 1)
    return fail(ErrorCode::kUnavailable,
                fmt::format("cannot advance the GC cutoff of timeline {} while it is being "
                            "verified or rebuilt",
                            id_.timeline),
                "Try again later.");
  if (std::erase_if(standby_leases_, [&](const auto& each) { return each.second.time < now; }) > 0)
    HELIUM_TRY(store_->update_index([&](layer::TimelineIndex& index)
                                        REQUIRES(gc_mutex_) { index.standby_leases = standby_leases_; }));
  for (const auto& [name, lease] : standby_leases_) cutoff_lsn = std::min(cutoff_lsn, lease.lsn);
  return store_->history().advance_gc_cutoff(cutoff_lsn, now);
}

Result<bool> Timeline::lease_to_standby(const std::string& name, layer::LsnAndTime lease) {
  // Wait at most 50 ms for gc_mutex_. Garbage collection may hold it while it waits for a step of a compaction job, and
  // lease requests that waited that long would occupy all API threads.
  MutexLock lock(gc_mutex_, std::defer_lock);
  for (int waited_ms = 0; !lock.try_lock(); ++waited_ms) {
    if (waited_ms == 50)
      return fail(ErrorCode::kUnavailable, "the timeline's GC cutoff is being advanced", "Try again.");
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  if (lease.lsn < store_->gc_cutoff_lsn())
    return fail(ErrorCode::kLsnTooOld, fmt::format("LSN {} is older than the retained history of timeline {}, which "
                                                   "begins at {}",
                                                   lease.lsn, id_.timeline, store_->gc_cutoff_lsn()));
  constexpr size_t kStandbysMax = 1000, kNameMax = 100;
  if (name.size() > kNameMax || (standby_leases_.size() >= kStandbysMax && !standby_leases_.contains(name)))
    return fail(ErrorCode::kInvalid,
                fmt::format("too many standbys or name too long: a timeline allows {} standbys, with names of up to "
                            "{} bytes",
                            kStandbysMax, kNameMax));
  standby_leases_[name] = lease;

  const auto index = store_->index();
  const auto saved = index->standby_leases.find(name);
  const bool is_unprotected = saved == index->standby_leases.end() || lease.lsn < saved->second.lsn;
  if (!is_unprotected && std::abs(lease.time - saved->second.time) < kStandbyLeaseSaveInterval) return false;
  const Status status = store_->update_index([&](layer::TimelineIndex& next)
                                                 REQUIRES(gc_mutex_) { next.standby_leases = standby_leases_; });
  // Most errors are ignored: on a full disk the lease still holds in memory, and the next renewal saves it. But if this
  // Timeline is closed, the client must retry, so that the lease reaches the Timeline that replaces it.
  if (!status && status.error().code == ErrorCode::kCanceled)
    return fail(ErrorCode::kUnavailable, "the timeline is being closed", "Try again.");
  return status && is_unprotected;
}

std::optional<std::string> Timeline::standby_at_cutoff() const {
  MutexLock lock(gc_mutex_);
  for (const auto& [name, lease] : standby_leases_)
    if (lease.lsn <= store_->gc_cutoff_lsn()) return name;
  return std::nullopt;
}

std::shared_ptr<void> Timeline::pin_history() {
  MutexLock lock(gc_mutex_);
  return history_pins_;
}

// --- WAL ingest ---

Result<Lsn> Timeline::start_ingest() {
  MutexLock lock(ingest_mutex_);
  if (ingest_) return ingest_->state().last_record_lsn;
  // Wait even if the branch has an ingest state. Ingest reads the ancestor's sizes, and stale sizes would cause
  // permanent damage (rule 22 in docs/internals/invariants.md).
  if (!has_inherited_data()) return fail(ancestor_lag_error());
  IngestState state;
  if (metadata_.state) {
    state = *metadata_.state;
  } else {
    const auto start = start_point(start_lsn());
    if (start) {
      state = IngestState{start->record_start, start->lsn, start->checkpoint, {}};
      MutexLock progress_lock(progress_mutex_);
      last_start_point_ = *start;
    } else if (start.error().code == ErrorCode::kInvalid) {
      // The branch was created at an LSN at which the ancestor stored no WalPosition, and was rebuilt since. Start with
      // the counters of the last earlier WalPosition. The branch's first WAL record then provides the exact state.
      HELIUM_ASSIGN(const auto stored, store_->reader().get_latest(Key::wal_position(), start_lsn()));
      if (!stored) return fail(Error(start.error()));
      HELIUM_ASSIGN(const WalPosition before, decode_wal_position(stored->bytes));
      HELIUM_ASSIGN(const pg::Checkpoint checkpoint, checkpoint_at(start_lsn(), before));
      state = IngestState{Lsn(), start_lsn(), checkpoint, {}};
    } else {
      return fail(Error(start.error()));
    }
  }
  HELIUM_ASSIGN(ingest_, Ingest::start(store_, reader_, std::move(state), options_.clock));
  last_freeze_ = Clock::now();  // The time for which the timeline was idle does not count as the open layer's age.
  request_maintenance();
  return ingest_->state().last_record_lsn;
}

Status Timeline::ingest(const pg::WalRecordView& record) {
  std::optional pending = record;
  HELIUM_TRY(ingest_batch([&] { return std::exchange(pending, std::nullopt); }));
  return {};
}

Status Timeline::ingest_all(pg::WalStreamDecoder& decoder, std::shared_ptr<void>* long_turn,
                            Clock::time_point deadline) {
  const std::function<bool()> is_canceled = [&] { return closing_ || Clock::now() > deadline; };
  // A record that lists files ends the batch, so that it waits for its turn without ingest_mutex_.
  std::optional<pg::WalRecordView> listing;
  const auto next = [&] {
    auto record = decoder.next();
    if (record && *record && Ingest::lists_files((*record)->bytes)) listing.swap(*record);
    return record;
  };
  const Lsn before = decoder.record_end_lsn();
  const auto has_turn = [&] { return long_turn != nullptr && *long_turn; };
  for (bool more = true; more;) {
    if (!has_turn()) HELIUM_TRY(wait_until_may_ingest(store_->account(), options_.limits, is_canceled));
    HELIUM_ASSIGN(more, ingest_batch(next, decoder.unread_bytes()));
    if (listing) {
      HELIUM_ASSIGN(const auto turn,
                    wait_for_turn(LargeRecord::kListsFiles, store_->account(), options_.limits, is_canceled));
      HELIUM_TRY(ingest(*std::exchange(listing, std::nullopt)));
      more = true;
    }
    if (has_turn() && decoder.record_end_lsn() != before) long_turn->reset();
    if (!has_turn()) HELIUM_TRY(freeze_if_due(Clock::now()));
  }
  if (decoder.long_record_length() <= options_.limits.record_bytes()) return {};
  return exceeds_memory_budget(
      fmt::format("the WAL record after {} has {} bytes", decoder.record_end_lsn(), decoder.long_record_length()),
      StepLimits::budget_for_record(decoder.long_record_length()));
}

Result<bool> Timeline::ingest_batch(const NextRecord& next, ByteView upcoming_wal) {
  MutexLock lock(ingest_mutex_);
  if (!ingest_) return fail(ErrorCode::kInternal, "ingest was not started");
  MutexLock progress_lock(progress_mutex_);
  const Lsn first_requested_lsn = requested_positions_.empty() ? Lsn::max() : *requested_positions_.begin();
  progress_lock.unlock();
  std::vector<std::pair<Lsn, WalPosition>> ingested;
  ingested.reserve(kBatchRecords);
  ingest_->prefetch(upcoming_wal, ingest_->state().last_record_lsn, kBatchRecords);
  std::array<Metrics::RecordType, kBatchRecords> types;
  uint64_t bytes = 0, versions = 0;
  const auto ingest_records = [&]() REQUIRES(ingest_mutex_) -> Result<bool> {
    while (ingested.size() < kBatchRecords && bytes < kBatchBytes && versions < kBatchVersions) {
      HELIUM_ASSIGN(const auto record, next());
      if (!record) return false;
      HELIUM_TRY(ingest_locked(*record, first_requested_lsn));
      // Read xl_info and xl_rmid, at offset 16 of the record header. They exist, because the record was decoded.
      types[ingested.size()] = load<Metrics::RecordType>(&record->bytes[16]);
      ingested.emplace_back(record->end_lsn, ingest_->position());
      bytes += record->end_lsn - record->start_lsn;
      versions += ingest_->last_version_count();
    }
    return true;
  };
  Result<bool> more = ingest_records();
  if (ingested.empty()) return more;
  if (options_.metrics) options_.metrics->count_records(std::span(types).first(ingested.size()), bytes);
  charge_ingest(store_->account(), bytes, versions);
  publish_locked(ingested);
  return more;
}

void Timeline::publish_locked(std::span<const std::pair<Lsn, WalPosition>> records) {
  const IngestState& state = ingest_->state();
  {
    MutexLock progress_lock(progress_mutex_);
    requested_positions_.erase(requested_positions_.begin(), requested_positions_.upper_bound(state.last_record_lsn));
    last_start_point_ = StartPoint{state.last_record_lsn, state.last_record_start, state.checkpoint};
    for (const auto& [end_lsn, position] : records) recent_.add(end_lsn, position);
    last_record_lsn_.store(state.last_record_lsn.bytes(), std::memory_order_release);
  }
  waiters_.advance(state.last_record_lsn);
}

Status Timeline::ingest_locked(const pg::WalRecordView& record, Lsn first_requested_lsn) {
  bool is_requested = false;
  if (record.end_lsn >= first_requested_lsn) {
    MutexLock progress_lock(progress_mutex_);
    is_requested = requested_positions_.contains(record.end_lsn);
  }
  HELIUM_TRY(ingest_->ingest(record, is_requested));
  const std::optional<pg::AuxiliaryDecodeStatus> rejected = ingest_->take_rejected_message();
  if (rejected && options_.metrics) options_.metrics->count_rejected_message(pg::to_string(*rejected));
  if (options_.check_redo)
    if (const auto decoded = pg::decode_record(record.bytes, metadata_.pg_version))
      oracle_.check(reader_, *decoded, record.end_lsn);
  return {};
}

Result<bool> Timeline::announce_history(const TermHistory& history, Lsn commit_lsn) {
  MutexLock lock(ingest_mutex_);
  if (!is_valid_history(history)) return fail(ErrorCode::kCorrupt, "malformed term history " + to_string(history));
  const Lsn ingested_lsn = last_record_lsn();
  const TermHistory& ingested = history_during_ingest();
  const HistoryMatch fit = compare_histories(ingested, ingested_lsn, history, commit_lsn);
  if (fit == HistoryMatch::kLags) return false;
  if (fit == HistoryMatch::kPruned)
    return fail(ErrorCode::kCorrupt, fmt::format("the safekeeper's term history {} has no term in common with the "
                                                 "pageserver's history {}, whose WAL is ingested up to {}",
                                                 to_string(history), to_string(ingested), ingested_lsn));
  if (fit == HistoryMatch::kDisagrees)
    return fail(ErrorCode::kCorrupt, fmt::format("the safekeeper's term history {} disagrees with the pageserver's "
                                                 "history {} before {}",
                                                 to_string(history), to_string(ingested), ingested_lsn));
  MutexLock progress_lock(progress_mutex_);
  history_ = history;
  if (!history_.empty()) fence_.observe_history_term(history_.back().term);
  return true;
}

TermHistory Timeline::term_history() const {
  MutexLock lock(progress_mutex_);
  return history_;
}

Status Timeline::check_history(const TermHistory& history, Lsn upto) const {
  MutexLock lock(ingest_mutex_);
  const TermHistory& ingested = history_during_ingest();
  if (is_valid_history(history) && histories_agree(ingested, history, upto)) return {};
  return fail(ErrorCode::kCorrupt, fmt::format("the safekeeper's term history {} disagrees with the pageserver's "
                                               "history {} before {}",
                                               to_string(history), to_string(ingested), upto));
}

void Timeline::note_committed(Lsn lsn) {
  MutexLock lock(progress_mutex_);
  noted_commit_lsn_ = std::max(noted_commit_lsn_, lsn);
}

Lsn Timeline::known_commit_lsn() const {
  MutexLock lock(progress_mutex_);
  return std::max(noted_commit_lsn_, last_record_lsn());
}

Error Timeline::history_conflict_error(const std::string& conflict) const {
  return {.code = ErrorCode::kExists,
          .message = fmt::format("the safekeepers of timeline {} were put back to an earlier state: {}", id_.timeline,
                                 conflict),
          .hint = fmt::format("Restore their newest directories, or stop the branch's endpoints and continue from the "
                              "pageserver's data with 'helium timeline restore BRANCH --lsn {}'. 'helium doctor' shows "
                              "what that would lose.",
                              last_record_lsn())};
}

Status Timeline::check_primary_start(Lsn start_lsn) const {
  const Lsn committed = known_commit_lsn();
  if (committed <= start_lsn) return {};
  return fail(history_conflict_error(
      fmt::format("their WAL ends at {}, but WAL up to {} was committed", start_lsn, committed)));
}

Result<bool> Timeline::check_primary_history(const TermHistory& elected) const {
  MutexLock lock(progress_mutex_);
  const wire::PrimaryHistoryMatch fit = wire::compare_primary_history(history_, last_record_lsn(), elected);
  if (fit != wire::PrimaryHistoryMatch::kConflicts) return fit == wire::PrimaryHistoryMatch::kSame;
  return fail(history_conflict_error(
      fmt::format("their term {} starts at {}, but the pageserver has WAL of another history up to {}",
                  elected.back().term, elected.back().lsn, last_record_lsn())));
}

void Timeline::set_ingest_error(std::string reason) {
  MutexLock lock(progress_mutex_);
  ingest_error_ = std::move(reason);
}

std::string Timeline::ingest_error() const {
  if (!has_inherited_data()) return ancestor_lag_error().message;
  MutexLock lock(progress_mutex_);
  return ingest_error_;
}

// --- Flushing ---

Status Timeline::freeze_locked() {
  if (!ingest_ || !ingest_->state().last_record_start.is_valid()) return {};  // No record has been ingested yet.
  HELIUM_TRY(ingest_->store_position());
  IngestState state = ingest_->state();
  state.history = history_during_ingest();
  TimelineMetadata metadata = metadata_;
  metadata.state = std::move(state);
  const Lsn upto = metadata.state->last_record_lsn;
  last_freeze_ = Clock::now();
  HELIUM_TRY(store_->writer().freeze(upto, encode(metadata)));
  frozen_lsn_ = upto;
  return {};
}

uint64_t Timeline::unfrozen_wal_bytes() const { return last_record_lsn() - frozen_lsn_; }

bool Timeline::freeze_is_due_locked(Clock::time_point now) {
  const uint64_t open = std::max(store_->writer().open_bytes(), unfrozen_wal_bytes());
  const bool flush_pending = is_flush_pending();
  if (open == 0) last_freeze_ = now;
  return open > 0 && (open >= options_.checkpoint_distance_bytes || store_->writer().should_freeze() || flush_pending ||
                      now - last_freeze_ >= options_.checkpoint_timeout);
}

Status Timeline::freeze_if_due(Clock::time_point now) {
  while (true) {
    {
      MutexLock lock(ingest_mutex_);
      const bool is_due = freeze_is_due_locked(now), must_wait = is_due && store_->writer().freeze_would_wait();
      if (is_due && !must_wait) HELIUM_TRY(freeze_locked());
      if (!must_wait && !is_flush_pending()) return {};
    }
    if (closing_) return fail(ErrorCode::kCanceled, "the timeline is being closed");
    std::this_thread::sleep_for(kFlushPollInterval);
  }
}

bool Timeline::is_flush_pending() {
  if (flush_requested_ && store_->writer().memory_bytes() == 0 && unfrozen_wal_bytes() == 0) flush_requested_ = false;
  return flush_requested_;
}

void Timeline::release_ingest_state() {
  MutexLock lock(ingest_mutex_);
  if (!ingest_ || store_->writer().freeze_would_wait() || !freeze_locked()) return;
  metadata_.state = ingest_->state();
  ingest_.reset();
  MutexLock progress_lock(progress_mutex_);
  recent_ = {};
}

Status Timeline::checkpoint() {
  while (true) {
    {
      MutexLock lock(ingest_mutex_);
      if (!store_->writer().freeze_would_wait()) {
        HELIUM_TRY(freeze_locked());
        break;
      }
    }
    HELIUM_TRY(
        store_->writer().flush_and_wait());  // Flush instead of polling, so that a full disk is reported as an error.
  }
  return store_->writer().flush_and_wait();
}

void Timeline::request_maintenance() const {
  if (options_.maintenance_set) options_.maintenance_set->add({shard_id(), id_.timeline});
}

bool Timeline::needs_maintenance() const {
  if (max_awaited_lsn().is_valid() || flush_requested_) return true;
  MutexLock lock(ingest_mutex_, std::try_to_lock);
  return !lock.owns_lock() || ingest_ || store_->writer().memory_bytes() > 0;
}

void Timeline::run_maintenance(Clock::time_point now) {
  waiters_.expire(now, ingest_error());
  // Freeze the open layer if that is due. Skip this while ingest holds the lock, because ingest then freezes it.
  MutexLock lock(ingest_mutex_, std::try_to_lock);
  if (lock.owns_lock() && freeze_is_due_locked(now) && !store_->writer().freeze_would_wait()) {
    if (auto frozen = freeze_locked(); !frozen && frozen.error().code != ErrorCode::kCanceled)
      log::warn("could not freeze the open layer", {{"timeline", to_string(id_)}, {"error", frozen.error()}});
  }
}

}  // namespace helium::pageserver
