// Goal: IndexOrder predicts scans in both directions, and survives any page. test_cold_reads.py uses real indexes.

#include "compute/vfs/shared/index_order.h"
#include <gtest/gtest.h>
#include <array>
#include <random>
#include <set>

namespace helium::vfs {
namespace {

using LeafWords = std::array<uint16_t, 4096>;

uint32_t heap_block_of(uint32_t item) { return item * 7919 % 100'003; }

IndexOrder order_of(const LeafWords& page) {
  IndexOrder order;
  order.load(reinterpret_cast<const std::byte*>(page.data()));
  return order;
}

LeafWords leaf_of_300_items() {
  LeafWords page{};
  page[6] = 24 + 4 * 300;
  for (uint32_t item = 0, at = 1000; item < 300; ++item, at += 8) {
    page[12 + 2 * item] = static_cast<uint16_t>(2 * at | 0x8000);
    page[at] = static_cast<uint16_t>(heap_block_of(item) >> 16);
    page[at + 1] = static_cast<uint16_t>(heap_block_of(item));
  }
  return page;
}

TEST(IndexOrder, AScanMissesTwiceAndGetsEachBlockOnce) {
  for (const bool is_backward : {false, true}) {
    IndexOrder order = order_of(leaf_of_300_items());
    std::set<uint32_t> predicted;
    for (uint32_t step = 0; step < 300; ++step) {
      const uint32_t blkno = heap_block_of(is_backward ? 299 - step : step);
      ASSERT_EQ(predicted.contains(blkno), step >= 2) << step;
      for (const uint32_t next : order.on_fetch(blkno)) ASSERT_TRUE(predicted.insert(next).second);
      ASSERT_LE(predicted.size(), step + IndexOrder::kWindowMax);
    }
  }
}

TEST(IndexOrder, DistantLookupsPredictNothing) {
  IndexOrder order = order_of(leaf_of_300_items());
  for (const uint32_t item : {5, 100, 1000, 200, 200, 6}) EXPECT_TRUE(order.on_fetch(heap_block_of(item)).empty());
}

TEST(IndexOrder, DamagedPagesGiveBoundedPredictions) {
  std::mt19937 random;
  for (int round = 0; round < 200; ++round) {
    LeafWords page = leaf_of_300_items();
    for (int i = 0; i < 20 * round; ++i) page[random() % page.size()] = static_cast<uint16_t>(random());
    IndexOrder order = order_of(page);
    for (uint32_t item = 0; item < 300; item += 5)
      ASSERT_LE(std::ssize(order.on_fetch(heap_block_of(item + random() % 9))), IndexOrder::kWindowMax);
  }
}

}  // namespace
}  // namespace helium::vfs
