// Goal: the cost per fork of ingest's size cache does not grow with the number of forks, and recently used entries
// stay.
// Method: nothing is written to the store, so an evicted fork appears not to exist.

#include "pageserver/ingest/rel_sizes.h"

#include "common/base/testing/sanitized.h"
#include "pageserver/testing/test_timeline.h"

namespace helium::pageserver {
namespace {

using ForkSizes = TestTimeline;

TEST_F(ForkSizes, OneRecordMayChangeVeryManyAndOnlyTheOldestAreForgotten) {
  constexpr uint32_t kForks = kSanitized ? RelSizes::kMaxEntries + 10 : 300'000;
  const auto rel = [](uint32_t number) { return pg::RelTag{1663, 5, 20'000 + number, pg::Fork::kMain}; };
  RelSizes sizes(timeline_->reader());
  sizes.start_record(kStart);
  for (uint32_t number = 0; number < kForks; ++number) sizes.set(rel(number), {.nblocks = 1});
  RecordWriter writer;
  sizes.flush(writer);
  EXPECT_EQ(writer.puts().size(), kForks);
  ASSERT_TRUE(*sizes.get(rel(0)));
  sizes.start_record(kStart);
  EXPECT_TRUE(*sizes.get(rel(0))) << "the most recently used size must still be available";
  EXPECT_TRUE(*sizes.get(rel(kForks - RelSizes::kMaxEntries + 1)));
  EXPECT_FALSE(*sizes.get(rel(1)));
}

}  // namespace
}  // namespace helium::pageserver
