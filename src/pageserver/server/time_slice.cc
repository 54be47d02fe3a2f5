#include "pageserver/server/time_slice.h"

#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <utility>

namespace helium::pageserver {

void set_time_slice(TimeSlice slice) {
  // The first version of struct sched_attr, which glibc declares only from 2.41 on.
  struct {
    uint32_t size, policy;
    uint64_t flags;
    int32_t nice;
    uint32_t priority;
    uint64_t runtime_ns, deadline_ns, period_ns;
  } attributes{};
  if (syscall(SYS_sched_getattr, 0, &attributes, sizeof(attributes), 0) != 0 || attributes.policy != SCHED_OTHER)
    return;
  attributes.flags = /*SCHED_FLAG_RESET_ON_FORK*/ 1;
  attributes.runtime_ns = slice == TimeSlice::kShort ? /*the kernel's minimum*/ 100'000 : 0;
  syscall(SYS_sched_setattr, 0, &attributes, 0);
}

std::optional<TimeSlice> TimeSliceChoice::update(uint64_t pages_served, TimePoint now) {
  constexpr uint64_t kPagesPerPeriodMax = kPagesPerSecondMax * kPeriod.count() / 1000;
  if (slice_ && now - period_start_ < kPeriod && pages_served - pages_at_period_start_ <= kPagesPerPeriodMax)
    return std::nullopt;
  const std::chrono::duration<double> elapsed = now - std::exchange(period_start_, now);
  const auto pages = static_cast<double>(pages_served - std::exchange(pages_at_period_start_, pages_served));
  const TimeSlice slice =
      slice_ && pages > kPagesPerSecondMax * elapsed.count() ? TimeSlice::kDefault : TimeSlice::kShort;
  return std::exchange(slice_, slice) == slice ? std::nullopt : slice_;
}

}  // namespace helium::pageserver
