// Goal: only a logged sequence whose value lags WAL is read, and its log_cnt is reset. Method: pages built by hand.

#include "compute/agent/saved_state/sequences.h"

#include <gtest/gtest.h>

#include "common/pg/page/page.h"

namespace helium::agent {
namespace {

constexpr size_t kSpecialAt = pg::kBlockSize - 8;
constexpr size_t kTupleAt = kSpecialAt - 48;
constexpr size_t kDataAt = 24;  // The offset of the sequence's columns from the start of the tuple (t_hoff).

Bytes sequence_page(int64_t last_value, int64_t log_count) {
  Bytes page(pg::kBlockSize);
  pg::page_init(page, sizeof(uint32_t));
  pg::set_page_lsn(page, Lsn(0x16B5A50));
  store<uint32_t>(page.data() + kSpecialAt, 0x1717);
  store<uint16_t>(page.data() + pg::kPdLowerAt, pg::kPageHeaderSize + pg::kItemIdSize);
  store<uint16_t>(page.data() + pg::kPdUpperAt, kTupleAt);
  store<uint32_t>(page.data() + pg::kPageHeaderSize, kTupleAt | 1u << 15 | uint32_t{kDataAt + 17} << 17);
  store<uint8_t>(page.data() + kTupleAt + 22, kDataAt);
  store<int64_t>(page.data() + kTupleAt + kDataAt, last_value);
  store<int64_t>(page.data() + kTupleAt + kDataAt + 8, log_count);
  store<uint8_t>(page.data() + kTupleAt + kDataAt + 16, 1);
  return page;
}

TEST(Sequences, ASequenceThatLagsItsWalValueIsRead) {
  const auto tuple = lagging_sequence_tuple(sequence_page(7, 26));
  ASSERT_TRUE(tuple);
  ASSERT_EQ(tuple->size(), kDataAt + 17);
  EXPECT_EQ(load<int64_t>(tuple->data() + kDataAt), 7);
  EXPECT_EQ(load<int64_t>(tuple->data() + kDataAt + 8), 0)
      << "log_cnt must be 0, so that the next nextval() writes WAL";
  EXPECT_EQ(load<uint8_t>(tuple->data() + kDataAt + 16), 1);
}

TEST(Sequences, ASequenceAtItsWalValueIsSkipped) { EXPECT_FALSE(lagging_sequence_tuple(sequence_page(7, 0))); }

TEST(Sequences, OtherPagesAreSkipped) {
  EXPECT_FALSE(lagging_sequence_tuple(Bytes(pg::kBlockSize)));
  EXPECT_FALSE(lagging_sequence_tuple(Bytes(10)));
  Bytes page = sequence_page(7, 26);
  pg::set_page_lsn(page, Lsn());
  EXPECT_FALSE(lagging_sequence_tuple(page))
      << "a page without an LSN belongs to an unlogged sequence and must be skipped";
  page = sequence_page(7, 26);
  store<uint32_t>(page.data() + kSpecialAt, 0x1718);
  EXPECT_FALSE(lagging_sequence_tuple(page));
}

// However the item pointer or t_hoff is corrupted, the parser must not read outside the page. The test has no
// assertions, and relies on the sanitizers to detect such a read.
TEST(Sequences, DamagedItemsAreLeftOut) {
  for (uint32_t bit = 0; bit < 32; ++bit) {
    Bytes page = sequence_page(7, 26);
    const uint32_t item = load<uint32_t>(page.data() + pg::kPageHeaderSize) ^ 1u << bit;
    store<uint32_t>(page.data() + pg::kPageHeaderSize, item);
    (void)lagging_sequence_tuple(page);
  }
  for (int hoff = 0; hoff < 256; ++hoff) {
    Bytes page = sequence_page(7, 26);
    store<uint8_t>(page.data() + kTupleAt + 22, static_cast<uint8_t>(hoff));
    if (hoff != static_cast<int>(kDataAt)) (void)lagging_sequence_tuple(page);
  }
}

}  // namespace
}  // namespace helium::agent
