#include "safekeeper/wal/offloader.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "common/pg/constants.h"

namespace helium::safekeeper {
namespace {

constexpr Backoff kOffloadBackoff{Age(1000), Age(60'000)};
// An unused SegmentCheck is freed after this time, since it may buffer part of a long record.
constexpr Age kCheckKept{60'000};
constexpr int kSegmentsPerRound = 8;  // Limits one timeline's uploads so that others are not starved.

}  // namespace

bool Offloader::round(Timeline& timeline, const Silence& silence) {
  if (timeline.stopping() || !timeline.recovered()) return false;
  RetentionInputs known = timeline.retention();
  State& state = states_[timeline.id()];
  if (state.retry_at > time_.now()) return false;
  bool more = false;
  if (timeline.archive() != nullptr) {
    more = offload(timeline, known, silence, state);
    known = timeline.retention();
    trim(timeline, known, state);
  }
  if (!more) sleep_if_idle(timeline, timeline.retention(), state);
  return more;
}

bool Offloader::offload(Timeline& timeline, const RetentionInputs& known, const Silence& silence, State& state) {
  const TimePoint now = time_.now();
  if (now - state.checked_at > kCheckKept) state.check.reset();
  if (!segment_to_offload(known.start_lsn, known.backup_lsn, known.commit_lsn)) {
    state.waiting_since = {};
    return false;
  }
  if (state.waiting_since == TimePoint() || known.backup_lsn != state.backup_lsn) state.waiting_since = now;
  state.backup_lsn = known.backup_lsn;
  std::vector<UploaderCandidate> members{{.safekeeper_id = options_.safekeeper_id, .commit_lsn = known.commit_lsn}};
  for (UploaderCandidate peer : known.peers) {
    const auto heard = silence.find(peer.safekeeper_id);
    peer.silent_for = heard == silence.end() ? Age::max() : heard->second;
    members.push_back(peer);
  }
  const Age stuck_for = std::chrono::duration_cast<Age>(now - state.waiting_since);
  if (!should_offload(options_.safekeeper_id, members, timeline.id().timeline, stuck_for)) return false;
  bool more = false;
  if (!state.check) state.check.emplace(known.start_lsn);
  state.checked_at = now;
  if (const Status done = offload_segments(timeline, known, *state.check, more); !done) {
    if (done.error().code != ErrorCode::kCanceled) {
      metrics_.count_offload_error();
      failed(timeline, "could not offload WAL", done.error(), state);
    }
    return false;
  }
  succeeded(state);
  return more;
}

Status Offloader::offload_segments(Timeline& timeline, const RetentionInputs& known, SegmentCheck& check, bool& more) {
  WalArchive& archive = *timeline.archive();
  WalReader local(timeline.environment().disk, timeline.folder());
  segment_.resize(pg::kWalSegmentSize);
  const MutableByteView segment = segment_;
  // A member that was offline must not upload expired WAL again.
  HELIUM_ASSIGN(const WalHorizon horizon, archive.horizon());
  timeline.note_backup(horizon.kept_from_lsn());
  Lsn backup = std::max(known.backup_lsn, horizon.kept_from_lsn());
  if (backup > std::max(backup_start(known.start_lsn), horizon.kept_from_lsn()) && !check.stands_before(pg::wal_segment_number(backup))) {
    // Feed the previous segment first, so that a record that spans the boundary is checked as a whole.
    const uint64_t before = pg::wal_segment_number(backup) - 1;
    Status got = local.read(pg::wal_segment_start(before), segment);
    if (!got && got.error().code == ErrorCode::kLsnTooOld) got = archive.read(pg::wal_segment_start(before), segment);
    if (got) HELIUM_TRY(check.check(before, segment));
  }
  for (int i = 0; i < kSegmentsPerRound; ++i) {
    const auto segno = segment_to_offload(known.start_lsn, backup, known.commit_lsn);
    if (!segno) return {};
    if (timeline.stopping()) return fail(ErrorCode::kCanceled, "the timeline is stopping");
    const Lsn start = pg::wal_segment_start(*segno);
    if (start < pg::wal_segment_start(pg::wal_segment_number(known.local_start_lsn))) {
      // The segment was already removed locally, so it was uploaded. Recover backup_lsn from the object store.
      HELIUM_ASSIGN(backup, archive.end_of_segments(start));
      if (backup == start) {
        return fail(ErrorCode::kCorrupt, fmt::format("WAL segment {} is neither on the local disk nor in the object store ({})",
                                                     pg::wal_segment_name(1, *segno), archive.describe()));
      }
      timeline.note_backup(backup);
      continue;
    }
    const TimePoint begin = time_.now();
    HELIUM_TRY(local.read(start, segment));
    HELIUM_TRY(check.check(*segno, segment));
    // Do not hard-link a filling member's file. After a crash that member may have to truncate committed WAL, which
    // would also change the object.
    HELIUM_TRY(archive.put_segment(*segno, segment, known.is_filling ? "" : segment_path(timeline.folder(), *segno).string()));
    metrics_.observe_offload(time_.now() - begin, segment.size());
    backup = pg::wal_segment_start(*segno + 1);
    timeline.note_backup(backup);
    log::info("WAL segment offloaded", {{"timeline", to_string(timeline.id())},
                                        {"segment", pg::wal_segment_name(1, *segno)},
                                        {"backup_lsn", backup}});
  }
  more = segment_to_offload(known.start_lsn, backup, known.commit_lsn).has_value();
  return {};
}

void Offloader::trim(Timeline& timeline, const RetentionInputs& known, State& state) {
  if (known.residency == Residency::kEvicted) return;
  const Lsn to = trim_to({.local_start_lsn = known.local_start_lsn,
                          .backup_lsn = known.backup_lsn,
                          .commit_lsn = known.commit_lsn,
                          .verify_lsn = known.verify_lsn,
                          .wanted_from = known.wanted_from,
                          .keep_bytes = options_.keep_bytes});
  if (to <= known.local_start_lsn) return;
  const Status done = timeline.evictor().trim(to);
  if (!done && done.error().code != ErrorCode::kCanceled) failed(timeline, "could not trim WAL", done.error(), state);
}

void Offloader::sleep_if_idle(Timeline& timeline, const RetentionInputs& known, State& state) {
  const IdleAction action = idle_action({.has_store = timeline.archive() != nullptr,
                                         .is_open = known.residency == Residency::kOpen,
                                         .is_evicted = known.residency == Residency::kEvicted,
                                         .has_writers = known.has_writers,
                                         .idle_for = known.idle_for,
                                         .idle_after = options_.idle_after,
                                         .start_lsn = known.start_lsn,
                                         .backup_lsn = known.backup_lsn,
                                         .flush_lsn = known.flush_lsn});
  if (action == IdleAction::kNone) return;
  const Status done = action == IdleAction::kEvict ? timeline.evictor().evict() : timeline.wal().unload();
  if (!done && done.error().code != ErrorCode::kCanceled) failed(timeline, "could not unload or evict an idle timeline", done.error(), state);
}

void Offloader::failed(const Timeline& timeline, const char* what, const Error& error, State& state) {
  const bool is_for_good = error.code == ErrorCode::kCorrupt || error.code == ErrorCode::kInvalid;
  state.pause = is_for_good ? kOffloadBackoff.max : kOffloadBackoff.next(state.pause);
  state.retry_at = time_.now() + state.pause;
  if (state.last_error == error.message) return;
  state.last_error = error.message;
  log::write(is_for_good ? log::Level::kError : log::Level::kWarn, what,
             {{"timeline", to_string(timeline.id())}, {"error", error}, {"retry_in_ms", state.pause.count()}});
}

void Offloader::succeeded(State& state) {
  state.waiting_since = {};
  state.pause = Age(0);
  state.last_error.clear();
}

}  // namespace helium::safekeeper
