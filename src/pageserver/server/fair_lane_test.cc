#include "pageserver/server/fair_lane.h"

#include <gtest/gtest.h>

#include "common/base/threads/mutex.h"
#include "pageserver/testing/feeding_safekeeper.h"

namespace helium::pageserver {
namespace {

TEST(FairLane, TenantsTakeTurnsHoweverLongTheirQueues) {
  std::string order;
  std::atomic<int> done{0};
  Mutex gate;  // Serializes the tasks after the test, which holds it while it submits them.
  FairLane lane(1, 1);
  {
    const MutexLock closed(gate);
    for (const uint8_t tenant : std::string("aaaaabbc")) {
      lane.submit(TenantId{{tenant}}, [&, tenant] {
        const MutexLock passed(gate);
        order += static_cast<char>(tenant);
        ++done;
      });
    }
  }
  ASSERT_TRUE(comes_true([&] { return done == 8; }));
  EXPECT_EQ(order, "abcabaaa");
}

TEST(FairLane, ATenantWhoseWorkHangsLeavesThreadsToOthers) {
  std::atomic<int> hanging{0}, others{0};
  Mutex gate;  // Serializes the tasks after the test, which holds it while it submits them.
  FairLane lane(4, 3);
  MutexLock closed(gate);
  for (int i = 0; i < 20; ++i) {
    lane.submit(TenantId{{1}}, [&] {
      ++hanging;
      const MutexLock passed(gate);
    });
  }
  ASSERT_TRUE(comes_true([&] { return hanging >= 3; }));
  for (int i = 0; i < 20; ++i) lane.submit(TenantId{{2}}, [&] { ++others; });
  EXPECT_TRUE(comes_true([&] { return others == 20; }));
  EXPECT_EQ(hanging, 3);
  closed.unlock();
  EXPECT_TRUE(comes_true([&] { return hanging == 20; }));
}

}  // namespace
}  // namespace helium::pageserver
