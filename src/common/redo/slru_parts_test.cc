// Goal: each page is the same after redo of its part as after redo of the whole record, and the parts are small.
// Method: seeded random records, many of which cross the wraparound of xids or offsets.

#include "common/redo/slru_parts.h"

#include <random>

#include "common/redo/testing/test_records.h"
#include "common/redo/xact_record.h"

namespace helium::redo {
namespace {

void expect_equivalent_parts(const pg::DecodedRecord& whole, int pg_version) {
  const SlruParts parts = SlruParts::of(whole, pg_version).value();
  RedoContext context;
  context.pg_version = pg_version;
  size_t pages = 0, stored_bytes = 0;
  ASSERT_TRUE(for_each_slru_effect(whole, pg_version, [&](const SlruEffect& page) {
    const std::optional<Bytes> part = parts.part_for(page);
    ASSERT_EQ(part.has_value(), page.segment.kind != pg::SlruKind::kMultixactOffsets);
    if (!part) return;
    Bytes expected(pg::kBlockSize, std::byte{0xFF}), actual = expected;
    ASSERT_TRUE(redo_slru_page(whole, page.segment, page.page_in_segment, context, expected));
    ASSERT_TRUE(redo_slru_page(pg::decode_record(*part, pg_version).value(), page.segment, page.page_in_segment,
                               context, actual));
    EXPECT_TRUE(actual == expected) << to_string(page.segment) << " page " << page.page_in_segment;
    ++pages;
    stored_bytes += part->size();
  }));
  EXPECT_GT(pages, 0u);
  EXPECT_LE(stored_bytes, 2 * whole.main_data.size() + 64 * pages);
}

TEST(SlruParts, CommitsAndAbortsGiveTheSamePages) {
  for (uint32_t seed = 0; seed < 64; ++seed) {
    SCOPED_TRACE(seed);
    std::mt19937 random(seed);
    const bool is_prepared = seed & 1, has_origin = seed & 2, is_commit = seed & 4;
    const uint32_t xid = seed & 8 ? UINT32_MAX - 500 : random(), count = random() % 2000;
    ByteWriter data;
    data.u64(random());
    data.u32(2 | (is_prepared ? 16 : 0) | (has_origin ? 32 : 0));  // xinfo
    data.u32(count);
    for (uint32_t i = 0; i < count; ++i) data.u32(xid + random() % (seed & 16 ? 1000 : 70'000));
    if (is_prepared) data.u32(xid);
    data.u64(random());  // The origin's LSN and time, or padding.
    data.u64(random());
    const uint8_t operation =
        is_prepared ? (is_commit ? kXactCommitPrepared : kXactAbortPrepared) : (is_commit ? kXactCommit : kXactAbort);
    testing::TestRecord whole(pg::Rmgr::kXact, operation | 0x80, data.take(), is_prepared ? 0 : xid);
    whole.record.origin_id = has_origin ? 300 : 0;
    expect_equivalent_parts(whole.record, 14 + seed % 6);
  }
}

TEST(SlruParts, MultixactsGiveTheSamePages) {
  for (uint32_t seed = 0; seed < 64; ++seed) {
    SCOPED_TRACE(seed);
    std::mt19937 random(seed);
    const bool has_wide_offsets = seed & 1;
    const uint32_t count = 1 + random() % 6000;
    ByteWriter data;
    data.u32(random());
    if (has_wide_offsets) data.u32(0);
    data.u32(seed & 2 ? UINT32_MAX - random() % count : random());
    if (has_wide_offsets) data.u32(seed % 3);
    data.u32(count);
    for (uint32_t i = 0; i < 2 * count; ++i) data.u32(random());
    expect_equivalent_parts(testing::TestRecord(pg::Rmgr::kMultixact, kMultixactCreateId, data.take()).record,
                            has_wide_offsets ? 19 : 15);
  }
}

}  // namespace
}  // namespace helium::redo
