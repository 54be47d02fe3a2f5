#include "safekeeper/timeline/timeline_state.h"

#include <algorithm>

#include "safekeeper/wal/wal_storage.h"

namespace helium::safekeeper {
namespace {

constexpr size_t kMaxUncommittedBatches = 1024;

Residency initial_residency(const ControlFile& control) {
  if (control.evicted) return Residency::kEvicted;
  return control.clean_close ? Residency::kClosed : Residency::kRecovering;
}

}  // namespace

std::string_view residency_name(Residency residency) {
  switch (residency) {
    case Residency::kRecovering: return "recovering";
    case Residency::kOpen: return "open";
    case Residency::kClosed: return "closed";
    case Residency::kEvicted: return "evicted";
  }
  return "";
}

TimelineState::TimelineState(const TimelineContext& context, const ControlFile& control)
    : context_(context),
      current_term_(control.acceptor.term),
      current_generation_(control.acceptor.membership.generation),
      // Until recovery finds the true end of WAL, use the highest LSN that the control file proves to be synced.
      acceptor_(make_acceptor(control.acceptor, std::max(control.flushed_lsn, control.acceptor.commit_lsn))),
      location_{.residency = initial_residency(control),
                .local_start_lsn = control.local_start_lsn,
                .verify_lsn = control.verify_lsn,
                .backup_lsn = control.backup_lsn,
                .remote_consistent_lsn = control.remote_consistent_lsn} {}

Acceptor TimelineState::make_acceptor(const AcceptorState& state, Lsn flush_lsn) const {
  return Acceptor(context_.constants.safekeeper_id, state, flush_lsn, context_.environment.term_step);
}

Status TimelineState::check_running() const {
  if (stopping_) return fail(ErrorCode::kCanceled, "the safekeeper is shutting down or the timeline is being deleted");
  return {};
}

// -- reading ----------------------------------------------------------------------------------------------------------

TimelineView TimelineState::view() const {
  const MutexLock lock(mutex_);
  const AcceptorState& state = acceptor_.state();
  return {.membership = state.membership,
          .filling = state.filling,
          .term = state.term,
          .log_term = acceptor_.log_term(),
          .start_lsn = state.start_lsn,
          .flush_lsn = acceptor_.flush_lsn(),
          .commit_lsn = state.commit_lsn,
          .history = state.history,
          .committed_history = acceptor_.committed_history(),
          .residency = location_.residency,
          .local_start_lsn = location_.local_start_lsn,
          .backup_lsn = location_.backup_lsn,
          .remote_consistent_lsn = location_.remote_consistent_lsn};
}

RetentionInputs TimelineState::retention_inputs() const {
  const MutexLock lock(mutex_);
  RetentionInputs inputs{.residency = location_.residency,
                         .start_lsn = acceptor_.state().start_lsn,
                         .local_start_lsn = location_.local_start_lsn,
                         .backup_lsn = location_.backup_lsn,
                         .remote_consistent_lsn = location_.remote_consistent_lsn,
                         .verify_lsn = location_.verify_lsn,
                         .flush_lsn = acceptor_.flush_lsn(),
                         .commit_lsn = acceptor_.commit_lsn(),
                         .is_filling = acceptor_.state().filling};
  for (const auto& [id, report] : peers_) {
    const Lsn estimate = estimate_peer_commit_lsn(report.progress.commit_lsn, age_of(report.received_at),
                                                  report.own_commit_lsn, inputs.commit_lsn);
    inputs.peers.push_back({.safekeeper_id = id, .commit_lsn = estimate});
    inputs.needed_lsns.push_back(report.progress.flush_lsn);
  }
  if (inputs.remote_consistent_lsn.is_valid()) inputs.needed_lsns.push_back(inputs.remote_consistent_lsn);
  return inputs;
}

Lsn TimelineState::flush_lsn() const {
  const MutexLock lock(mutex_);
  return acceptor_.flush_lsn();
}

AcceptorState TimelineState::acceptor_state() const {
  const MutexLock lock(mutex_);
  return acceptor_.state();
}

TimelineState::WalLocation TimelineState::wal_location() const {
  const MutexLock lock(mutex_);
  return location_;
}

TimelineState::Snapshot TimelineState::snapshot() const {
  const MutexLock lock(mutex_);
  return {acceptor_.state(), acceptor_.flush_lsn(), location_};
}

TimelineState::Snapshot TimelineState::snapshot_with_trimmed_history() const {
  const MutexLock lock(mutex_);
  const TermHistory& history = acceptor_.state().history;
  Lsn limit = location_.remote_consistent_lsn;
  if (const size_t spare = context_.environment.spare_history_entries; spare > 0)
    limit = history.size() > spare ? std::min(limit, history[history.size() - spare].lsn) : Lsn();
  return {acceptor_.trim_history(peer_progress(), limit).value_or(acceptor_.state()), acceptor_.flush_lsn(), location_};
}

// -- appending --------------------------------------------------------------------------------------------------------

Result<Acceptor::AppendDecision> TimelineState::on_append(const wire::Append& append, Lsn end_of_bytes) {
  const MutexLock lock(mutex_);
  HELIUM_ASSIGN(const Acceptor::AppendDecision decision, acceptor_.on_append(append, end_of_bytes));
  if (append.term >= proposer_commit_term_) {
    proposer_commit_lsn_ =
        append.term > proposer_commit_term_ ? append.commit_lsn : std::max(proposer_commit_lsn_, append.commit_lsn);
    proposer_commit_term_ = append.term;
  }
  return decision;
}

void TimelineState::on_written(Lsn record_end) {
  const MutexLock lock(mutex_);
  acceptor_.on_written(record_end);
}

TimelineState::FlushResult TimelineState::on_flushed(std::optional<Lsn> record_end) {
  const MutexLock lock(mutex_);
  FlushResult result;
  result.flush_advanced = record_end && *record_end > acceptor_.flush_lsn();
  if (result.flush_advanced) {
    acceptor_.on_flushed(*record_end);
    if (uncommitted_batches_.size() < kMaxUncommittedBatches) {
      uncommitted_batches_.push_back({*record_end, context_.now()});
    }
  }
  result.commit_advanced = apply_proposer_commit_locked();
  result.reply = acceptor_.make_append_reply();
  return result;
}

bool TimelineState::apply_proposer_commit() {
  const MutexLock lock(mutex_);
  return apply_proposer_commit_locked();
}

bool TimelineState::apply_proposer_commit_locked() {
  const bool advanced = acceptor_.on_commit(proposer_commit_term_, proposer_commit_lsn_);
  if (advanced) observe_commit_latency();
  return advanced;
}

void TimelineState::observe_commit_latency() {
  const TimePoint now = context_.now();
  while (!uncommitted_batches_.empty() && uncommitted_batches_.front().end_lsn <= acceptor_.commit_lsn()) {
    context_.metrics.observe_commit(now - uncommitted_batches_.front().synced_at);
    uncommitted_batches_.pop_front();
  }
}

// -- changes that are already durable ---------------------------------------------------------------------------------

void TimelineState::install(AcceptorState persisted) {
  const MutexLock lock(mutex_);
  acceptor_.install(std::move(persisted));
  current_term_ = acceptor_.state().term;
  current_generation_ = acceptor_.state().membership.generation;
}

wire::AppendReply TimelineState::install(AcceptorState persisted, Lsn truncated_to) {
  const MutexLock lock(mutex_);
  acceptor_.install(std::move(persisted), truncated_to);
  current_term_ = acceptor_.state().term;
  std::erase_if(uncommitted_batches_, [&](const SyncedBatch& batch) { return batch.end_lsn > truncated_to; });
  return acceptor_.make_append_reply();
}

void TimelineState::on_control_file_saved(const ControlFile& control) {
  const MutexLock lock(mutex_);
  location_.local_start_lsn = control.local_start_lsn;
  location_.verify_lsn = control.verify_lsn;
}

AcceptorState TimelineState::on_recovered(const AcceptorState& persisted, Lsn flush_lsn) {
  const MutexLock lock(mutex_);
  acceptor_ = make_acceptor(persisted, flush_lsn);
  return acceptor_.state();
}

void TimelineState::on_opened(Lsn flush_lsn) {
  const MutexLock lock(mutex_);
  if (flush_lsn > acceptor_.flush_lsn()) acceptor_ = make_acceptor(acceptor_.state(), flush_lsn);
}

void TimelineState::on_skipped(const Acceptor& acceptor, Lsn backup_lsn) {
  const MutexLock lock(mutex_);
  location_.residency = Residency::kEvicted;
  location_.backup_lsn = backup_lsn;
  acceptor_ = acceptor;
}

// -- residency --------------------------------------------------------------------------------------------------------

void TimelineState::set_residency(Residency residency) {
  const MutexLock lock(mutex_);
  location_.residency = residency;
}

void TimelineState::on_closed() {
  const MutexLock lock(mutex_);
  uncommitted_batches_.clear();
  location_.residency = Residency::kClosed;
}

// -- the progress of others -------------------------------------------------------------------------------------------

bool TimelineState::on_peer_progress(const MemberProgress& progress) {
  const MutexLock lock(mutex_);
  const bool is_member = wire::is_member(acceptor_.state().membership, progress.safekeeper_id);
  if (!is_member || progress.safekeeper_id == context_.constants.safekeeper_id) return false;
  PeerReport& report = peers_[progress.safekeeper_id] = {progress, context_.now(), {}};
  const bool advanced = acceptor_.on_peer_progress(peer_progress());
  report.own_commit_lsn = acceptor_.commit_lsn();
  if (advanced) observe_commit_latency();
  return advanced;
}

std::vector<MemberProgress> TimelineState::peer_progress() const {
  std::vector<MemberProgress> progress;
  for (const auto& [id, report] : peers_) progress.push_back(report.progress);
  return progress;
}

std::vector<PeerStatus> TimelineState::peers() const {
  const MutexLock lock(mutex_);
  std::vector<PeerStatus> statuses;
  for (const auto& [id, report] : peers_) statuses.push_back({report.progress, age_of(report.received_at)});
  return statuses;
}

std::optional<MemberProgress> TimelineState::choose_donor(const std::set<uint64_t>& excluded) const {
  const MutexLock lock(mutex_);
  std::vector<MemberProgress> candidates = peer_progress();
  std::erase_if(candidates, [&](const MemberProgress& peer) { return excluded.contains(peer.safekeeper_id); });
  return acceptor_.choose_donor(candidates);
}

bool TimelineState::advance_backup_lsn(Lsn lsn) {
  const MutexLock lock(mutex_);
  // Cap the value at our commit_lsn. A peer that reports more is ahead of us, or wrong.
  lsn = std::min(lsn, segment_begin(acceptor_.commit_lsn()));
  if (lsn <= location_.backup_lsn) return false;
  location_.backup_lsn = lsn;
  return true;
}

bool TimelineState::advance_remote_consistent_lsn(Lsn lsn) {
  const MutexLock lock(mutex_);
  lsn = std::min(lsn, acceptor_.commit_lsn());
  if (lsn <= location_.remote_consistent_lsn) return false;
  location_.remote_consistent_lsn = lsn;
  return true;
}

}  // namespace helium::safekeeper
