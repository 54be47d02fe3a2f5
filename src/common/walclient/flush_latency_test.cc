#include "common/walclient/flush_latency.h"

#include <gtest/gtest.h>

namespace helium::walclient {
namespace {

using namespace std::chrono_literals;

TEST(FlushLatency, AnUnacknowledgedSendRaisesTheLatencyWhichThenDecays) {
  FlushLatency tracker;
  FlushLatency::Clock::time_point now;
  tracker.on_sent(Lsn(100), now);
  tracker.on_sent(Lsn(200), now + 30ms);
  tracker.on_flushed(Lsn(50), now + 35ms);
  EXPECT_EQ(tracker.latency(now + 40ms), 40ms);
  tracker.on_flushed(Lsn(200), now + 40ms);
  EXPECT_EQ(tracker.latency(now + 1h), 10ms);
  for (uint64_t lsn = 300; lsn < 320; ++lsn) {
    tracker.on_sent(Lsn(lsn), now += 1s);
    tracker.on_flushed(Lsn(lsn), now + 1ms);
  }
  EXPECT_LT(tracker.latency(now), 1100us);
}

}  // namespace
}  // namespace helium::walclient
