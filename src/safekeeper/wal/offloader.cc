#include "safekeeper/wal/offloader.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "safekeeper/wal/segment_upload.h"

namespace helium::safekeeper {
namespace {

constexpr Backoff kOffloadBackoff{Age(1000), Age(60'000)};
// An unused SegmentVerifier is freed after this time, since it may buffer part of a long record.
constexpr Age kVerifierIdleTimeout{60'000};

}  // namespace

bool Offloader::run_round(Timeline& timeline, const PeerSilence& silence) {
  if (timeline.stopping() || !timeline.recovered()) return false;
  RetentionInputs inputs = timeline.retention_inputs();
  State& state = states_[timeline.id()];
  if (state.retry_at > time_.now()) return false;
  bool has_more_work = false;
  if (timeline.archive() != nullptr) {
    has_more_work = offload(timeline, inputs, silence, state);
    inputs = timeline.retention_inputs();
    trim(timeline, inputs, state);
  }
  if (!has_more_work) unload_if_idle(timeline, timeline.retention_inputs(), state);
  return has_more_work;
}

bool Offloader::offload(Timeline& timeline, const RetentionInputs& inputs, const PeerSilence& silence, State& state) {
  const TimePoint now = time_.now();
  if (now - state.verifier_used_at > kVerifierIdleTimeout) state.verifier.reset();
  if (!segment_to_offload(inputs.start_lsn, inputs.backup_lsn, inputs.commit_lsn)) {
    state.waiting_since = {};
    return false;
  }
  if (state.waiting_since == TimePoint() || inputs.backup_lsn != state.backup_lsn) state.waiting_since = now;
  state.backup_lsn = inputs.backup_lsn;
  std::vector<UploaderCandidate> members{{.safekeeper_id = options_.safekeeper_id, .commit_lsn = inputs.commit_lsn}};
  for (UploaderCandidate peer : inputs.peers) {
    const auto found = silence.find(peer.safekeeper_id);
    peer.silent_for = found == silence.end() ? Age::max() : found->second;
    members.push_back(peer);
  }
  const Age stuck_for = std::chrono::duration_cast<Age>(now - state.waiting_since);
  if (!should_offload(options_.safekeeper_id, members, timeline.id().timeline, stuck_for)) return false;
  const MutexLock lock(timeline.archive()->batch_mutex, std::try_to_lock);
  if (!lock.owns_lock()) return false;  // WalBackup is uploading the segments.
  if (!state.verifier) state.verifier.emplace(inputs.start_lsn);
  state.verifier_used_at = now;
  if (const Status status = upload_segment_batch(timeline, *state.verifier, metrics_); !status) {
    if (status.error().code != ErrorCode::kCanceled) {
      metrics_.count_offload_error();
      on_failure(timeline, "could not offload WAL", status.error(), state);
    }
    return false;
  }
  on_success(state);
  const TimelineView view = timeline.view();
  return segment_to_offload(view.start_lsn, view.backup_lsn, view.commit_lsn).has_value();
}

void Offloader::trim(Timeline& timeline, const RetentionInputs& inputs, State& state) {
  if (inputs.residency == Residency::kEvicted) return;
  const Lsn to = trim_to({.local_start_lsn = inputs.local_start_lsn,
                          .backup_lsn = inputs.backup_lsn,
                          .commit_lsn = inputs.commit_lsn,
                          .verify_lsn = inputs.verify_lsn,
                          .needed_lsns = inputs.needed_lsns,
                          .keep_bytes = options_.keep_bytes});
  if (to <= inputs.local_start_lsn) return;
  const Status status = timeline.evictor().trim(to);
  if (!status && status.error().code != ErrorCode::kCanceled)
    on_failure(timeline, "could not trim WAL", status.error(), state);
}

void Offloader::unload_if_idle(Timeline& timeline, const RetentionInputs& inputs, State& state) {
  const IdleAction action = idle_action({.has_store = timeline.archive() != nullptr,
                                         .is_open = inputs.residency == Residency::kOpen,
                                         .is_evicted = inputs.residency == Residency::kEvicted,
                                         .has_writers = inputs.has_writers,
                                         .idle_for = inputs.idle_for,
                                         .idle_timeout = options_.idle_after,
                                         .start_lsn = inputs.start_lsn,
                                         .backup_lsn = inputs.backup_lsn,
                                         .flush_lsn = inputs.flush_lsn});
  if (action == IdleAction::kNone) return;
  const Status status = action == IdleAction::kEvict ? timeline.evictor().evict() : timeline.wal().unload();
  if (!status && status.error().code != ErrorCode::kCanceled)
    on_failure(timeline, "could not unload or evict an idle timeline", status.error(), state);
}

void Offloader::on_failure(const Timeline& timeline, const char* log_message, const Error& error, State& state) {
  if (timeline.stopping()) return;  // Its deletion may have removed the files.
  const bool is_permanent = error.code == ErrorCode::kCorrupt || error.code == ErrorCode::kInvalid;
  state.backoff = is_permanent ? kOffloadBackoff.max : kOffloadBackoff.next(state.backoff);
  state.retry_at = time_.now() + state.backoff;
  if (state.last_error == error.message) return;
  state.last_error = error.message;
  log::write(is_permanent ? log::Level::kError : log::Level::kWarn, log_message,
             {{"timeline", to_string(timeline.id())}, {"error", error}, {"retry_in_ms", state.backoff.count()}});
}

void Offloader::on_success(State& state) {
  state.waiting_since = {};
  state.backoff = Age(0);
  state.last_error.clear();
}

}  // namespace helium::safekeeper
