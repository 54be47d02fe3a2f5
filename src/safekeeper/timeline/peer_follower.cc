#include "safekeeper/timeline/peer_follower.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/backoff.h"

namespace helium::safekeeper {
namespace {

constexpr Backoff kFollowBackoff{Age(1000), Age(60'000)};

}  // namespace

bool PeerFollower::catch_up_if_lagging(Timeline& timeline) {
  if (timeline.stopping() || !timeline.recovered() || !timeline.choose_donor()) {
    states_.erase(timeline.id());
    return false;
  }
  const TimePoint now = time_.now();
  const RetentionInputs inputs = timeline.retention_inputs();
  State& state =
      states_.try_emplace(timeline.id(), State{.flush_lsn = inputs.flush_lsn, .lagging_since = now, .failures = {}})
          .first->second;
  if (state.flush_lsn != inputs.flush_lsn || inputs.has_writers) {
    state.flush_lsn = inputs.flush_lsn;
    state.lagging_since = now;
  }
  if (now - state.lagging_since < kCatchUpDelay) return false;
  std::set<uint64_t> failing;
  for (const auto& [id, failure] : state.failures) {
    if (now < failure.retry_at) failing.insert(id);
  }
  const std::optional<MemberProgress> donor = timeline.choose_donor(failing);
  const std::optional<HostPort> peer = donor ? lookup_address_(donor->safekeeper_id) : std::nullopt;
  if (!peer) return false;
  log::info("fetching missed WAL from a peer", {{"timeline", to_string(timeline.id())},
                                                {"flush_lsn", inputs.flush_lsn},
                                                {"peer", donor->safekeeper_id},
                                                {"peer_flush_lsn", donor->flush_lsn}});
  const Status status = timeline.acceptor().catch_up_with(*donor, *peer);
  if (status) {
    state.failures.erase(donor->safekeeper_id);
    return true;
  }
  if (status.error().code == ErrorCode::kCanceled) return false;
  Failure& failure = state.failures[donor->safekeeper_id];
  failure.backoff = kFollowBackoff.next(failure.backoff);
  failure.retry_at = time_.now() + failure.backoff;
  if (failure.error != status.error().message) {
    failure.error = status.error().message;
    log::info("could not catch up from a peer, will retry", {{"timeline", to_string(timeline.id())},
                                                             {"peer", donor->safekeeper_id},
                                                             {"error", status.error()},
                                                             {"retry_in_ms", failure.backoff.count()}});
  }
  return false;
}

}  // namespace helium::safekeeper
