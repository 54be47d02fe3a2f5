// HistoryClock provides the time by which old history expires. It keeps a wrong system clock from expiring the whole
// retention period.
//
// It follows the system clock, but advances by at most one day across a restart, and never runs more than twice as fast
// as the monotonic clock. It therefore catches up after a long downtime, and an operator has days to notice a system
// clock that is years ahead.
// The last reading is saved in <datadir>/clock as a decimal number. Not thread safe.

#pragma once

#include "common/io/disk.h"
#include "common/io/time_source.h"
#include "pageserver/layer/compaction/retention.h"

namespace helium::pageserver {

class HistoryClock {
 public:
  HistoryClock(Disk& disk, std::filesystem::path file) : disk_(disk), file_(std::move(file)) {}
  // Returns the time to use for expiry, given the system clock and the monotonic clock.
  layer::UnixSeconds read(layer::UnixSeconds system_time, TimeSource::TimePoint now);

 private:
  Disk& disk_;
  const std::filesystem::path file_;
  layer::UnixSeconds last_ = 0, saved_ = 0;
  TimeSource::TimePoint last_at_;
};

}  // namespace helium::pageserver
