#include "safekeeper/timeline/peer_follower.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/backoff.h"

namespace helium::safekeeper {
namespace {

constexpr Backoff kFollowBackoff{Age(1000), Age(60'000)};

}  // namespace

bool PeerFollower::round(Timeline& timeline) {
  if (timeline.stopping() || !timeline.recovered() || !timeline.donor()) {
    states_.erase(timeline.id());
    return false;
  }
  const TimePoint now = time_.now();
  const RetentionInputs known = timeline.retention();
  State& state = states_.try_emplace(timeline.id(), State{.flush_lsn = known.flush_lsn, .since = now, .failures = {}}).first->second;
  if (state.flush_lsn != known.flush_lsn || known.has_writers) {
    state.flush_lsn = known.flush_lsn;
    state.since = now;
  }
  if (now - state.since < kPatience) return false;
  std::set<uint64_t> failing;
  for (const auto& [id, failure] : state.failures) {
    if (now < failure.retry_at) failing.insert(id);
  }
  const std::optional<MemberProgress> donor = timeline.donor(failing);
  const std::optional<HostPort> peer = donor ? address_of_(donor->safekeeper_id) : std::nullopt;
  if (!peer) return false;
  log::info("fetching missed WAL from a peer", {{"timeline", to_string(timeline.id())},
                                                                 {"flush_lsn", known.flush_lsn},
                                                                 {"peer", donor->safekeeper_id},
                                                                 {"peer_flush_lsn", donor->flush_lsn}});
  const Status done = timeline.acceptor().follow(*donor, *peer);
  if (done) {
    state.failures.erase(donor->safekeeper_id);
    return true;
  }
  if (done.error().code == ErrorCode::kCanceled) return false;
  Failure& failure = state.failures[donor->safekeeper_id];
  failure.pause = kFollowBackoff.next(failure.pause);
  failure.retry_at = time_.now() + failure.pause;
  if (failure.error != done.error().message) {
    failure.error = done.error().message;
    log::info("could not catch up from a peer, will retry", {{"timeline", to_string(timeline.id())},
                                                  {"peer", donor->safekeeper_id},
                                                  {"error", done.error()},
                                                  {"retry_in_ms", failure.pause.count()}});
  }
  return false;
}

}  // namespace helium::safekeeper
