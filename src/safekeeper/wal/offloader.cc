#include "safekeeper/wal/offloader.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "common/pg/constants.h"

namespace helium::safekeeper {
namespace {

constexpr Backoff kOffloadBackoff{Age(1000), Age(60'000)};
// An unused SegmentVerifier is freed after this time, since it may buffer part of a long record.
constexpr Age kVerifierIdleTimeout{60'000};
constexpr int kSegmentsPerRound = 8;  // Limits one timeline's uploads so that others are not starved.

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
  bool has_more_work = false;
  if (!state.verifier) state.verifier.emplace(inputs.start_lsn);
  state.verifier_used_at = now;
  if (const Status status = offload_segments(timeline, inputs, *state.verifier, has_more_work); !status) {
    if (status.error().code != ErrorCode::kCanceled) {
      metrics_.count_offload_error();
      on_failure(timeline, "could not offload WAL", status.error(), state);
    }
    return false;
  }
  on_success(state);
  return has_more_work;
}

Status Offloader::offload_segments(Timeline& timeline, const RetentionInputs& inputs, SegmentVerifier& verifier,
                                   bool& has_more_work) {
  WalArchive& archive = *timeline.archive();
  WalReader local_reader(timeline.environment().disk, timeline.dir());
  segment_.resize(pg::kWalSegmentSize);
  const MutableByteView segment = segment_;
  // A member that was offline must not upload expired WAL again.
  HELIUM_ASSIGN(const WalHorizon horizon, archive.horizon());
  timeline.advance_backup_lsn(horizon.retained_from_lsn());
  Lsn backup_lsn = std::max(inputs.backup_lsn, horizon.retained_from_lsn());
  if (backup_lsn > std::max(backup_start(inputs.start_lsn), horizon.retained_from_lsn()) &&
      !verifier.is_positioned_at(pg::wal_segment_number(backup_lsn))) {
    // Pass the previous segment to the verifier first, so that a record that spans both segments is checked as a whole.
    const uint64_t previous_segno = pg::wal_segment_number(backup_lsn) - 1;
    Status status = local_reader.read(pg::wal_segment_start(previous_segno), segment);
    if (!status && status.error().code == ErrorCode::kLsnTooOld)
      status = archive.read(pg::wal_segment_start(previous_segno), segment);
    if (status) HELIUM_TRY(verifier.check(previous_segno, segment));
  }
  for (int i = 0; i < kSegmentsPerRound; ++i) {
    const auto segno = segment_to_offload(inputs.start_lsn, backup_lsn, inputs.commit_lsn);
    if (!segno) return {};
    if (timeline.stopping()) return fail(ErrorCode::kCanceled, "the timeline is stopping");
    const Lsn start = pg::wal_segment_start(*segno);
    if (start < pg::wal_segment_start(pg::wal_segment_number(inputs.local_start_lsn))) {
      // The segment was already removed locally, so it was uploaded. Recover backup_lsn from the object store.
      HELIUM_ASSIGN(backup_lsn, archive.end_of_segments(start));
      if (backup_lsn == start) {
        return fail(ErrorCode::kCorrupt,
                    fmt::format("WAL segment {} is neither on the local disk nor in the object store ({})",
                                pg::wal_segment_name(1, *segno), archive.describe()));
      }
      timeline.advance_backup_lsn(backup_lsn);
      continue;
    }
    HELIUM_TRY(upload_segment(timeline, inputs, *segno, verifier));
    backup_lsn = pg::wal_segment_start(*segno + 1);
    timeline.advance_backup_lsn(backup_lsn);
    log::info("WAL segment offloaded", {{"timeline", to_string(timeline.id())},
                                        {"segment", pg::wal_segment_name(1, *segno)},
                                        {"backup_lsn", backup_lsn}});
  }
  has_more_work = segment_to_offload(inputs.start_lsn, backup_lsn, inputs.commit_lsn).has_value();
  return {};
}

Status Offloader::upload_segment(Timeline& timeline, const RetentionInputs& inputs, uint64_t segno,
                                 SegmentVerifier& verifier) {
  const TimePoint begin = time_.now();
  segment_.resize(pg::kWalSegmentSize);
  HELIUM_TRY(WalReader(timeline.environment().disk, timeline.dir()).read(pg::wal_segment_start(segno), segment_));
  HELIUM_TRY(verifier.check(segno, segment_));
  // The object store may hard-link the local segment file instead of copying it. Do not allow that on a filling
  // member (a new one that is still fetching WAL). After a crash it may have to truncate committed WAL, which would
  // also change the linked object.
  const std::string file = inputs.is_filling ? "" : segment_path(timeline.dir(), segno).string();
  HELIUM_TRY(timeline.archive()->put_segment(segno, segment_, file));
  metrics_.observe_offload(time_.now() - begin, segment_.size());
  return {};
}

Status Offloader::upload_segments_before(Timeline& timeline, Lsn lsn) {
  SegmentVerifier verifier(timeline.constants().start_lsn);
  while (true) {
    const RetentionInputs inputs = timeline.retention_inputs();
    if (!segment_to_offload(inputs.start_lsn, inputs.backup_lsn, lsn)) return {};
    bool has_more_work = false;
    HELIUM_TRY(offload_segments(timeline, inputs, verifier, has_more_work));
  }
}

Status Offloader::upload_lost_segments(Timeline& timeline) {
  const RetentionInputs inputs = timeline.retention_inputs();
  if (inputs.residency == Residency::kEvicted) return {};
  SegmentVerifier verifier(inputs.start_lsn);
  for (uint64_t segno = pg::wal_segment_number(inputs.local_start_lsn);
       segno < pg::wal_segment_number(inputs.backup_lsn); ++segno) {
    HELIUM_ASSIGN(const bool is_stored, timeline.archive()->has_segment(segno));
    if (is_stored) continue;
    HELIUM_ASSIGN(const WalHorizon horizon, timeline.archive()->horizon());
    if (segno < pg::wal_segment_number(horizon.lsn)) continue;
    HELIUM_TRY(upload_segment(timeline, inputs, segno, verifier));
    log::info("uploaded a WAL segment that the object store had lost",
              {{"timeline", to_string(timeline.id())}, {"segment", pg::wal_segment_name(1, segno)}});
  }
  return {};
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
