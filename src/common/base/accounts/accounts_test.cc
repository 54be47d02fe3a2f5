// Goal: no tenant gets more than its share by having more work, by sleeping or by pausing.
// Method: run the queue without threads, and compare the order in which work starts.

#include <gtest/gtest.h>
#include <algorithm>
#include <thread>
#include "common/base/accounts/fair_semaphore.h"
#include "common/base/accounts/tenant_account.h"

namespace helium {
namespace {

// Each letter is a tenant.
struct LetterQueue {
  FairQueue queue{1};
  std::list<uint8_t> items;
  void push(uint8_t tenant, int count) {
    while (count-- > 0) queue.push({{tenant}}, &items.emplace_back(tenant));
  }
  // A step of a capital letter costs 4, and any other 1.
  std::string run(int steps) {
    std::string order;
    while (steps-- > 0) {
      const uint8_t tenant = *static_cast<uint8_t*>(queue.start());
      queue.finish({{tenant}}, std::isupper(tenant) ? 4 : 1);
      order += static_cast<char>(tenant);
    }
    return order;
  }
};

TEST(FairQueue, TenantsGetEqualCostWhateverTheirNumberOfItems) {
  LetterQueue letters;
  letters.push('A', 1000);
  letters.push('b', 8);
  EXPECT_EQ(letters.run(12), "AbbbbAbbbbAA");
}

TEST(FairQueue, ASleepingTenantSavesNoCredit) {
  LetterQueue letters;
  letters.push('a', 1000);
  letters.push('b', 1);
  letters.run(500);
  letters.push('b', 1000);
  EXPECT_EQ(letters.run(6), "bababa");
}

TEST(FairQueue, PausingDoesNotCancelADebt) {
  LetterQueue letters;
  letters.push('a', 1000);
  letters.push('B', 1);
  int turns = 0;
  for (int i = 0; i < 100; ++i) {
    if (letters.run(1) != "B") continue;
    ++turns;
    letters.push('B', 1);
  }
  EXPECT_EQ(turns, 20);
}

TEST(FairSemaphore, OneTenantLeavesASlotAndAWaiterThatGivesUpTakesNone) {
  FairSemaphore slots(3, 2);
  const auto take = [&](uint8_t tenant) { return slots.acquire({{tenant}}, [] { return true; }); };
  FairSemaphore::Slot first = take(1), second = take(1);
  EXPECT_TRUE(first && second && !take(1));
  const FairSemaphore::Slot other = take(2);
  EXPECT_TRUE(other && !take(3));
  std::thread waiter([&] { EXPECT_TRUE(slots.acquire({{3}}, [] { return false; })); });
  first.reset();
  waiter.join();
  EXPECT_TRUE(take(1));
}

TEST(TenantAccount, EachTenantLeavesAQuarterOfTheFreeConnections) {
  std::vector<std::shared_ptr<void>> open;
  for (const uint8_t tenant : {1, 2})
    while (auto one = TenantAccount::of({{tenant}})->reserve_connection(1000 - open.size() - 1)) open.push_back(one);
  const std::vector<ResourceUse> largest = largest_users(1);
  ASSERT_EQ(largest.size(), 1u);
  EXPECT_STREQ(largest[0].resource, "connections");
  EXPECT_EQ(largest[0].amount, 750u);
  EXPECT_EQ(open.size(), 750u + 187);
  open.clear();
  EXPECT_TRUE(largest_users().empty());
}

TEST(TenantAccount, AMeasurementWithoutTheTenantResetsIt) {
  const auto account = TenantAccount::of({{1}});
  MeasuredResource lags(Resource::kLagBytes);
  lags.update({{account->tenant(), 5}});
  EXPECT_EQ(account->used(Resource::kLagBytes), 5u);
  lags.update({});
  EXPECT_EQ(account->used(Resource::kLagBytes), 0u);
}

}  // namespace
}  // namespace helium
