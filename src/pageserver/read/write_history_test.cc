// Goal: the buckets add up to the WAL of the commits in them, and quiet periods cost few searches.
// Method: a timeline that is retained from 1,000 ms, with commits at 1,500 and 7,200 ms.
#include "pageserver/read/write_history.h"

#include <gtest/gtest.h>

namespace helium::pageserver {
namespace {

TEST(WriteHistory, CountsEachCommitInItsBucket) {
  int searches = 0;
  const LsnAtMillis lsn_at = [&](int64_t time) -> Result<Lsn> {
    ++searches;
    if (time < 1000) return fail(ErrorCode::kLsnTooOld, "too old");
    return Lsn(time < 1500 ? 100 : time < 7200 ? 130 : 200);
  };
  ASSERT_EQ(first_retained_millis(lsn_at, 10'000).value(), 1000);
  searches = 0;
  const std::vector<WriteBucket> buckets = write_history(lsn_at, {0, 10'000, 1000, 100}).value();
  EXPECT_LT(searches, 20);
  ASSERT_EQ(buckets.size(), 100u);
  for (size_t i = 0; i < buckets.size(); ++i) {
    EXPECT_EQ(buckets[i].wal_bytes, i == 14 ? 30u : i == 71 ? 70u : 0u) << i;
    EXPECT_EQ(buckets[i].end_lsn.has_value(), i >= 9) << i;
  }
}

}  // namespace
}  // namespace helium::pageserver
