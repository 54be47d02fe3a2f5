#include "pageserver/tenant/history_clock.h"

#include <algorithm>
#include <charconv>

#include "common/base/log.h"

namespace helium::pageserver {

layer::UnixSeconds HistoryClock::read(layer::UnixSeconds system_time, TimeSource::TimePoint now) {
  constexpr layer::UnixSeconds kMaxJumpSeconds = 86'400, kSaveIntervalSeconds = 3600;
  if (last_ == 0) {
    const Bytes text = disk_.read_all(file_).value_or(Bytes());
    std::from_chars(as_text(text).begin(), as_text(text).end(), saved_);
    saved_ = std::clamp<layer::UnixSeconds>(saved_, 0, INT64_MAX / 2);
    last_ = saved_ > 0 ? std::clamp(system_time, saved_, saved_ + kMaxJumpSeconds) : system_time;
    last_at_ = now;
    if (last_ < system_time) {
      log::info("the system clock jumped forward since the last run, history will expire gradually",
                {{"seconds", system_time - last_}});
      // Treat the advanced time as already saved, which postpones the next write of the file. Otherwise each of several
      // quick restarts would advance the clock by another day.
      saved_ = last_;
    }
  }
  const auto elapsed = std::chrono::floor<std::chrono::seconds>(now - last_at_);
  last_at_ += elapsed;
  last_ = std::clamp(system_time, last_, last_ + 2 * elapsed.count());
  if (last_ - saved_ >= kSaveIntervalSeconds && disk_.replace_file(file_, as_bytes(std::to_string(last_) + "\n")))
    saved_ = last_;
  return std::min(last_, system_time);
}

}  // namespace helium::pageserver
