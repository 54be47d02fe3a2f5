// SpinPolicy: whether the process that waits for a commit spins before it sleeps. Pure: the caller brings the counts.
//
// A core that has gone to sleep wakes slowly and with cold caches, above all in a virtual machine. Spinning spares it that, and
// costs who else wants the core. So it is done while commits are frequent, mostly end within the spin, and cores are idle.
// Only delays are decided here. Figures: docs/decisions/0016-prompt-majority.md.

#pragma once

#include <algorithm>
#include <chrono>
#include <functional>
#include <utility>

#include "compute/core_times.h"
#include "vfs/wal_words.h"

namespace helium::compute {

class SpinPolicy {
 public:
  static constexpr std::chrono::microseconds kSpin{500};
  static constexpr std::chrono::milliseconds kPeriod{200};

  // Once a period, with the counts of this life so far: how long to spin during the next. An idle compute reads nothing.
  std::chrono::microseconds decide(const vfs::WalWords::Counts& counts, const std::function<std::optional<CoreTimes>()>& read) {
    const vfs::WalWords::Counts last = std::exchange(counts_, counts);
    const bool was_in_vain = 2 * (counts.spins_in_vain - last.spins_in_vain) > counts.spins - last.spins;
    rest_ = was_in_vain ? kRestPeriods : std::max(rest_ - 1, 0);
    const bool may_pay = counts.syncs - last.syncs >= kSyncsMin && rest_ == 0;
    const std::optional<CoreTimes> before = std::exchange(times_, may_pay ? read() : std::nullopt);
    if (!before || !times_) credit_ = 0;
    else credit_ = were_idle(*before, *times_) ? kCreditPeriods : std::max(credit_ - 1, 0);
    return credit_ > 0 ? kSpin : std::chrono::microseconds(0);
  }

 private:
  static constexpr uint64_t kSyncsMin = 20;  // in a period
  static constexpr int kRestPeriods = 25;    // after most spins were in vain
  static constexpr int kCreditPeriods = 5;   // a spin hides the idle time that it uses: a period without shows it again

  // A quarter of their time, or one whole core.
  static bool were_idle(const CoreTimes& before, const CoreTimes& now) {
    if (now.cores != before.cores || now.idle <= before.idle || now.all <= before.all) return false;
    return (now.idle - before.idle) * std::max<uint64_t>(4, now.cores) >= now.all - before.all;
  }

  vfs::WalWords::Counts counts_;
  std::optional<CoreTimes> times_;
  int rest_ = 0, credit_ = 0;
};

}  // namespace helium::compute
