// HistoryClock: the time by which history is given up. A wrong clock must not cost the window.
//
// It follows the system's clock, but jumps by a day at most over a start, and never runs more than twice as fast as the
// monotonic clock: after a long pause it catches up, and a clock that is years ahead leaves days to notice it.
// <datadir>/clock has its last reading, in decimal. Not thread safe.

#pragma once

#include "io/disk.h"
#include "io/time_source.h"
#include "layer/retention.h"

namespace helium::pageserver {

class HistoryClock {
 public:
  HistoryClock(Disk& disk, std::filesystem::path file) : disk_(disk), file_(std::move(file)) {}
  layer::UnixSeconds read(layer::UnixSeconds system_time, TimeSource::TimePoint now);

 private:
  Disk& disk_;
  const std::filesystem::path file_;
  layer::UnixSeconds last_ = 0, saved_ = 0;
  TimeSource::TimePoint last_at_;
};

}  // namespace helium::pageserver
