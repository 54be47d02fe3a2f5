// tests/integration/changes/test_row_identity.py has PostgreSQL's own records and pages.

#include "pageserver/changes/new_tuples.h"

#include <gtest/gtest.h>

#include <random>

namespace helium::pageserver {
namespace {

// A tenant can forge both. The sanitizers would report a read beyond them.
TEST(NewTuples, RandomPagesAndRecordsGiveNoMoreTuplesThanAPageHolds) {
  std::mt19937 random(1);
  const auto random_bytes = [&](size_t size) {
    Bytes bytes(size);
    for (std::byte& each : bytes) each = static_cast<std::byte>(random());
    return bytes;
  };
  for (int round = 0; round < 100; ++round) {
    const Bytes page = random_bytes(pg::kBlockSize), data = random_bytes(round % 16);
    EXPECT_TRUE(find_new_tuples(page, page, 0).empty());
    EXPECT_LE(find_new_tuples(data, page, 0).size(), 291u);
    for (uint16_t offset = 0; offset < 50; ++offset)
      EXPECT_LE(key_of_tuple(page, offset, {{-1, 0, false}, {8, 8, false}, {-1, 4, true}}).value_or(Bytes()).size(),
                page.size());
    for (const pg::Rmgr rmgr : {pg::Rmgr::kHeap, pg::Rmgr::kHeap2}) {
      pg::DecodedRecord record;
      record.rmgr = static_cast<uint8_t>(rmgr);
      record.info = static_cast<uint8_t>(random());
      record.main_data = data;
      record.blocks.resize(1);
      EXPECT_LE(find_new_tuples(record, 0).size(), 291u);
      EXPECT_TRUE(find_new_tuples(record, 1).empty());
    }
  }
}

}  // namespace
}  // namespace helium::pageserver
