#include "compute/agent/wal/wal_throttle.h"

#include <algorithm>

#include "common/base/log.h"

namespace helium::agent {
namespace {

constexpr std::chrono::milliseconds kPollWhileLagging{50};
constexpr std::chrono::seconds kPollWhileIdle{1};
constexpr std::chrono::seconds kIngestStallTimeout{3};
// The end of throttling is logged only after this long, so that a lag that stays near its limit does not flood the log.
constexpr std::chrono::seconds kQuietPeriod{5};
constexpr Seconds kShortestPause{0.001}, kLongestPause{0.02};

}  // namespace

Backpressure WalThrottle::pressure() const {
  const wire::ProgressReply progress = client_.progress();
  return compute_backpressure(is_disabled_ ? ByLag<LagLimit>() : limits_, proposer_.commit_lsn(),
                              {progress.received_lsn, progress.flushed_lsn, progress.uploaded_lsn},
                              progress.compaction_debt);
}

void WalThrottle::throttle(uint64_t bytes, walclient::WalProposer::Loop& loop) {
  while (true) {
    poll_pageserver();
    const Clock::time_point now = Clock::now();
    const Seconds remaining =
        pending_delay_.elapse(now - std::exchange(delay_updated_at_, now), pressure().delay_per_mb);
    if (remaining < kShortestPause) break;
    loop.run_once(std::chrono::round<Timeout>(std::min(remaining, kLongestPause)));
    waited_seconds_ += Seconds(Clock::now() - now).count();
  }
  pending_delay_.add(bytes);
}

void WalThrottle::poll_pageserver() {
  const Clock::time_point now = Clock::now();
  if (now - polled_at_ < kPollWhileLagging) return;
  polled_at_ = now;
  const Backpressure current = pressure();
  if (current.slowed_by() || current.lag_bytes[kReceivedLag] > 0 || now - requested_at_ >= kPollWhileIdle)
    send_progress_request(now, current);
  log_transitions(now, current);
}

void WalThrottle::send_progress_request(Clock::time_point now, const Backpressure& current) {
  wire::ProgressRequest request{
      .max_unflushed_bytes = std::min(limits_[kFlushedLag].soft_bytes, limits_[kUploadedLag].soft_bytes),
      .commit_lsn = proposer_.commit_lsn()};
  if (current.lag_bytes[kReceivedLag] == 0 || current.positions[kReceivedLag] != received_lsn_) {
    received_lsn_ = current.positions[kReceivedLag];
    received_at_ = now;
  } else if (now - received_at_ >= kIngestStallTimeout) {
    // The pageserver has stopped receiving WAL. Suggest a safekeeper to stream from, because the broker, through which
    // the pageserver normally finds one, may be down.
    request.safekeeper = next_wal_source(request.commit_lsn);
    received_at_ = now;
  }
  client_.request_progress(request);
  requested_at_ = now;
}

// Returns the up-to-date safekeepers in rotation, because the pageserver may not reach every one that this agent
// reaches.
std::string WalThrottle::next_wal_source(Lsn commit_lsn) {
  auto candidates = proposer_.safekeepers();
  std::erase_if(candidates, [&](const auto& each) { return !each.connected || each.flush_lsn < commit_lsn; });
  return candidates.empty() ? "" : to_string(candidates[sources_suggested_++ % candidates.size()].address);
}

void WalThrottle::log_transitions(Clock::time_point now, const Backpressure& current) {
  if (const std::optional<LagKind> cause = current.cause) {
    if (std::exchange(slowed_at_, now)) return;
    log::info(
        "throttling writes because the pageserver lags",
        {{"lag", kLagNames[*cause]}, {"bytes", current.lag_bytes[*cause]}, {"soft_bytes", limits_[*cause].soft_bytes}});
  } else if (current.slowed_by()) {
    if (!std::exchange(slowed_at_, now)) log::info("throttling writes because the pageserver's compaction lags");
  } else if (slowed_at_ && now - *slowed_at_ >= kQuietPeriod) {
    slowed_at_.reset();
    log::info("writes are no longer throttled", {{"waited_seconds_total", waited().count()}});
  }
}

}  // namespace helium::agent
