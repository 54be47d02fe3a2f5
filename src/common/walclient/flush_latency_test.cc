#include "common/walclient/flush_latency.h"

#include <gtest/gtest.h>

namespace helium::walclient {
namespace {

using namespace std::chrono_literals;

TEST(FlushLatency, AnUnacknowledgedSendRaisesTheLatencyWhichThenDecays) {
  FlushLatency pace;
  FlushLatency::Clock::time_point now;
  pace.on_sent(Lsn(100), now);
  pace.on_sent(Lsn(200), now + 30ms);
  pace.on_flushed(Lsn(50), now + 35ms);
  EXPECT_EQ(pace.latency(now + 40ms), 40ms);
  pace.on_flushed(Lsn(200), now + 40ms);
  EXPECT_EQ(pace.latency(now + 1h), 10ms);
  for (uint64_t lsn = 300; lsn < 320; ++lsn) {
    pace.on_sent(Lsn(lsn), now += 1s);
    pace.on_flushed(Lsn(lsn), now + 1ms);
  }
  EXPECT_LT(pace.latency(now), 1100us);
}

}  // namespace
}  // namespace helium::walclient
