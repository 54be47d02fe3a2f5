#include "compute/agent/wal/wal_throttle.h"

#include <algorithm>

#include "common/base/log.h"

namespace helium::compute {
namespace {

constexpr std::chrono::milliseconds kAskWhileBehind{50};
constexpr std::chrono::seconds kAskWhileIdle{1};
constexpr std::chrono::seconds kIngestStandstill{3};
constexpr std::chrono::seconds kPressureIsOver{5};  // Keeps a lag that hovers around its limit from flooding the log.
constexpr Seconds kShortestPause{0.001}, kLongestPause{0.02};

}  // namespace

Pressure WalThrottle::pressure() const {
  const wire::ProgressReply told = client_.progress();
  return pressure_of(is_lifted_ ? ByLag<LagLimit>() : limits_, proposer_.commit_lsn(),
                     {told.received_lsn, told.flushed_lsn, told.uploaded_lsn});
}

void WalThrottle::pace(uint64_t bytes, walclient::WalProposer::Loop& loop) {
  while (true) {
    look();
    const Clock::time_point now = Clock::now();
    const Seconds left = debt_.pay(now - std::exchange(paid_at_, now), pressure().delay_per_mb);
    if (left < kShortestPause) break;
    loop.turn(std::chrono::round<Timeout>(std::min(left, kLongestPause)));
    waited_seconds_ += Seconds(Clock::now() - now).count();
  }
  debt_.add(bytes);
}

void WalThrottle::look() {
  const Clock::time_point now = Clock::now();
  if (now - looked_at_ < kAskWhileBehind) return;
  looked_at_ = now;
  const Pressure present = pressure();
  if (present.cause || present.lag_bytes[kReceivedLag] > 0 || now - asked_at_ >= kAskWhileIdle) ask(now, present);
  tell_log(now, present);
}

void WalThrottle::ask(Clock::time_point now, const Pressure& present) {
  wire::ProgressRequest request{.max_unflushed_bytes = std::min(limits_[kFlushedLag].soft_bytes, limits_[kUploadedLag].soft_bytes),
                                .commit_lsn = proposer_.commit_lsn()};
  if (present.lag_bytes[kReceivedLag] == 0 || present.positions[kReceivedLag] != received_lsn_) {
    received_lsn_ = present.positions[kReceivedLag];
    received_at_ = now;
  } else if (now - received_at_ >= kIngestStandstill) {
    request.safekeeper = next_wal_source(request.commit_lsn);  // Suggest a WAL source, because the broker may be down.
    received_at_ = now;
  }
  client_.ask_progress(std::move(request));
  asked_at_ = now;
}

// Returns the up-to-date safekeepers in rotation, because the pageserver may not reach every one that this agent
// reaches.
std::string WalThrottle::next_wal_source(Lsn commit_lsn) {
  auto able = proposer_.safekeepers();
  std::erase_if(able, [&](const auto& each) { return !each.connected || each.flush_lsn < commit_lsn; });
  return able.empty() ? "" : to_string(able[sources_named_++ % able.size()].address);
}

void WalThrottle::tell_log(Clock::time_point now, const Pressure& present) {
  if (const std::optional<LagKind> cause = present.cause) {
    if (std::exchange(slowed_at_, now)) return;
    log::info("throttling writes because the pageserver lags",
              {{"lag", kLagNames[*cause]}, {"bytes", present.lag_bytes[*cause]}, {"soft_bytes", limits_[*cause].soft_bytes}});
  } else if (slowed_at_ && now - *slowed_at_ >= kPressureIsOver) {
    slowed_at_.reset();
    log::info("writes are no longer throttled", {{"waited_seconds_total", waited().count()}});
  }
}

}  // namespace helium::compute
