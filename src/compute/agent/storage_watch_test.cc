#include "compute/agent/storage_watch.h"

#include <gtest/gtest.h>

namespace helium::agent {
namespace {

using std::chrono::milliseconds;

const StorageWatch::Clock::time_point kBegin{};

TEST(StorageWatch, ALongWaitIsReportedOnceAtItsStartAndOnceAtItsEnd) {
  StorageWatch watch;
  const StorageWait commit{"a commit", "safekeeper 1 at h:1: refused", 7};
  EXPECT_TRUE(watch.observe(kBegin, {commit}).empty());
  EXPECT_TRUE(watch.observe(kBegin + milliseconds(1000), {commit}).empty());
  StorageWait later = commit;
  later.details = "safekeeper 1 at h:1: timed out";
  EXPECT_EQ(watch.observe(kBegin + milliseconds(2000), {later}),
            (std::vector<StorageWatch::Event>{{false, later, milliseconds(2000)}}));
  EXPECT_TRUE(watch.observe(kBegin + milliseconds(60'000), {later}).empty());
  EXPECT_EQ(watch.observe(kBegin + milliseconds(61'000), {}),
            (std::vector<StorageWatch::Event>{{true, later, milliseconds(61'000)}}));
  EXPECT_TRUE(watch.observe(kBegin + milliseconds(62'000), {}).empty());
}

TEST(StorageWatch, AWaitThatMakesProgressIsNotReported) {
  StorageWatch watch;
  for (int second = 0; second < 100; ++second) {
    EXPECT_TRUE(
        watch.observe(kBegin + milliseconds(1000 * second), {{"a page", "p", static_cast<uint64_t>(second)}}).empty());
  }
  const auto at = [](int second) { return kBegin + milliseconds(1000 * second); };
  EXPECT_EQ(watch.observe(at(102), {{"a page", "p", 99}}).size(), 1u);
  const auto over = watch.observe(at(103), {{"a page", "p", 100}, {"a commit", "s", 1}});
  ASSERT_EQ(over.size(), 1u);
  EXPECT_TRUE(over[0].has_ended);
  EXPECT_EQ(watch.observe(at(106), {{"a page", "p", 100}, {"a commit", "s", 1}}).size(), 2u)
      << "both waits must be reported, because neither has made progress";
  EXPECT_EQ(describe({{"a page", "p", 1}, {"a commit", "s", 1}}), "a page (p); a commit (s)");
  EXPECT_EQ(describe({}), "");
}

}  // namespace
}  // namespace helium::agent
