// SpinPolicy decides whether a process that waits for a commit spins before it sleeps. It does no I/O, and the caller
// supplies the counters.
//
// An idle core wakes up slowly and with cold caches, especially in a virtual machine. Spinning avoids that, but takes
// CPU time from other processes. So spinning is enabled only while commits are frequent, most of them finish within the
// spin, and cores are idle. The policy affects only latency. Measurements are in
// docs/decisions/0016-prompt-majority.md.

#pragma once

#include <algorithm>
#include <chrono>
#include <functional>
#include <utility>

#include "compute/agent/pages/core_times.h"
#include "compute/vfs/cache/wal_channel.h"

namespace helium::agent {

class SpinPolicy {
 public:
  static constexpr std::chrono::microseconds kSpin{500};
  static constexpr std::chrono::milliseconds kPeriod{200};

  // Returns how long a process that waits for a commit should spin during the next kPeriod. Call it once per kPeriod
  // with the cumulative counters. `read` returns the CPU times of the cores, and is not called while the compute is
  // idle.
  std::chrono::microseconds decide(const vfs::WalChannel::Counts& counts,
                                   const std::function<std::optional<CoreTimes>()>& read) {
    const vfs::WalChannel::Counts last = std::exchange(counts_, counts);
    const bool mostly_timed_out = 2 * (counts.spin_timeouts - last.spin_timeouts) > counts.spins - last.spins;
    backoff_periods_ = mostly_timed_out ? kBackoffPeriods : std::max(backoff_periods_ - 1, 0);
    const bool is_worthwhile = counts.syncs - last.syncs >= kSyncsMin && backoff_periods_ == 0;
    const std::optional<CoreTimes> before = std::exchange(times_, is_worthwhile ? read() : std::nullopt);
    if (!before || !times_)
      spin_periods_ = 0;
    else
      spin_periods_ = were_idle(*before, *times_) ? kSpinPeriods : std::max(spin_periods_ - 1, 0);
    return spin_periods_ > 0 ? kSpin : std::chrono::microseconds(0);
  }

 private:
  static constexpr uint64_t kSyncsMin = 20;   // Spinning needs at least this many WAL syncs per period.
  static constexpr int kBackoffPeriods = 25;  // Periods without spinning after most spins timed out.
  // Spinning continues for this many periods after the cores were last seen idle. A spinning process makes its core
  // look busy, so the real idle time can be measured only in a period without spinning.
  static constexpr int kSpinPeriods = 5;

  // Returns true if the cores were idle for a quarter of their total time, or for the time of one whole core.
  static bool were_idle(const CoreTimes& before, const CoreTimes& now) {
    if (now.cores != before.cores || now.idle <= before.idle || now.total <= before.total) return false;
    return (now.idle - before.idle) * std::max<uint64_t>(4, now.cores) >= now.total - before.total;
  }

  vfs::WalChannel::Counts counts_;
  std::optional<CoreTimes> times_;
  int backoff_periods_ = 0, spin_periods_ = 0;
};

}  // namespace helium::agent
