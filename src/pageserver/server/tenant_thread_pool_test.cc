#include "pageserver/server/tenant_thread_pool.h"

#include <gtest/gtest.h>

#include "common/base/threads/mutex.h"
#include "pageserver/testing/fake_safekeeper.h"

namespace helium::pageserver {
namespace {

TEST(TenantThreadPool, TenantsAreServedRoundRobinRegardlessOfQueueLength) {
  std::string run_order;
  std::atomic<int> done{0};
  // Each task locks this. The test holds it while submitting, so that no task finishes before all are queued.
  Mutex gate;
  TenantThreadPool pool(1, 1);
  {
    const MutexLock closed(gate);
    for (const uint8_t tenant : std::string("aaaaabbc")) {
      pool.submit(TenantId{{tenant}}, [&, tenant] {
        const MutexLock passed(gate);
        run_order += static_cast<char>(tenant);
        ++done;
      });
    }
  }
  ASSERT_TRUE(eventually([&] { return done == 8; }));
  EXPECT_EQ(run_order, "abcabaaa");
}

TEST(TenantThreadPool, ATenantWhoseWorkHangsLeavesThreadsToOthers) {
  std::atomic<int> hanging{0}, others{0};
  Mutex gate;  // The first tenant's tasks lock this, so they hang for as long as the test holds it.
  TenantThreadPool pool(4, 3);
  MutexLock closed(gate);
  for (int i = 0; i < 20; ++i) {
    pool.submit(TenantId{{1}}, [&] {
      ++hanging;
      const MutexLock passed(gate);
    });
  }
  ASSERT_TRUE(eventually([&] { return hanging >= 3; }));
  for (int i = 0; i < 20; ++i) pool.submit(TenantId{{2}}, [&] { ++others; });
  EXPECT_TRUE(eventually([&] { return others == 20; }));
  EXPECT_EQ(hanging, 3);
  closed.unlock();
  EXPECT_TRUE(eventually([&] { return hanging == 20; }));
}

}  // namespace
}  // namespace helium::pageserver
