#include "control/core/shares/request_shares.h"

#include <fmt/format.h>

#include "common/state/error_codes.h"

namespace helium::control {

Result<RequestShares::Slot> RequestShares::acquire(const std::string& owner) {
  constexpr size_t kPerOwnerWhenBusy = 2;
  {
    const MutexLock lock(mutex_);
    size_t& count = in_progress_[owner];
    if (count >= (total_ < threads_ / 2 ? per_owner_ : kPerOwnerWhenBusy)) {
      return fail(kTooManyRequests,
                  fmt::format("{} requests of this project or caller are in progress, which is the limit", count),
                  "Try again when some of them have finished.");
    }
    ++count;
    ++total_;
  }
  return Slot(this, [this, owner](void*) { release(owner); });
}

void RequestShares::release(const std::string& owner) {
  const MutexLock lock(mutex_);
  --total_;
  if (--in_progress_[owner] == 0) in_progress_.erase(owner);
}

}  // namespace helium::control
