#include "pageserver/layer/files/layer_map.h"

#include <gtest/gtest.h>

#include "pageserver/layer/testing/test_support.h"

namespace helium::layer {
namespace {

// Goal: a read gets exactly the entries at or below its LSN, down to the first image, also after splits.
// Method: the results for random stacks are compared with a linear search.
TEST(LayerMap, MatchesALinearSearch) {
  std::mt19937_64 random(1);
  const auto block = [](uint64_t number) { return Key::rel_block(test_rel(1), static_cast<uint32_t>(number)); };
  for (const uint64_t count : {0, 1, 2, 17, 100}) {
    Layout layout;
    std::vector<LayerRange> ranges;
    for (uint64_t lsn = 10; lsn <= 10 * count; lsn += 10) {
      const uint64_t from = random() % 100;
      ranges.push_back(
          {LayerKind::kDelta, {block(from), block(from + 1 + random() % 50)}, LsnRange(Lsn(lsn - 9), Lsn(lsn + 1))});
      if (random() % 4 == 0)
        ranges.push_back({LayerKind::kImage, layout.partitions.back().keys, LsnRange(Lsn(lsn), Lsn(lsn + 1))});
    }
    for (size_t i = ranges.size(); i-- > 0;) layout.insert({ranges[i], LayerDesc{ranges[i], 1, i + 1}, 100});
    for (int i = 0; i < 10; ++i)
      layout.split(block(random() % 150), [](const LayoutEntry&, const Key&) { return 0.5; });
    ASSERT_TRUE(is_ok(layout.check(Lsn(10 * count))));
    for (int i = 0; i < 300; ++i) {
      const Key key = block(random() % 150);
      const Lsn at(random() % (10 * count + 10));
      std::vector<uint64_t> expected, found;
      for (size_t n = 0; n < ranges.size() && ranges[n].lsns.start() <= at; ++n) {
        if (ranges[n].is_image()) expected.clear();
        if (ranges[n].keys.contains(key)) expected.push_back(n + 1);
      }
      for (const LayoutEntry& entry : entries_for(layout.partitions[layout.partition_of(key)].stack, at)) {
        if (entry.covers.keys.contains(key)) found.push_back(entry.layer->id);
      }
      ASSERT_TRUE(found == expected) << count << " deltas, search " << i;
    }
  }
}

TEST(LayerName, NamesKeyRangeAndLsnRange) {
  const KeyRange keys{Key::checkpoint(), Key::rel_block(test_rel(1), 2)};
  EXPECT_EQ(layer_name(LayerRange{LayerKind::kDelta, keys, LsnRange(Lsn(0x10), Lsn(0x20))}),
            "030000000000000000000000000000000000-30"
            "0000067f"
            "00000005"
            "00000001"
            "00"
            "00000002"
            "__0000000000000010-0000000000000020");
  EXPECT_EQ(layer_name(LayerRange{LayerKind::kImage, keys, LsnRange(Lsn(0x10), Lsn(0x11))}).substr(73),
            "__0000000000000010");
}

TEST(SharedVector, BehavesLikeAMapAndReportsExactlyItsChanges) {
  using Item = std::pair<uint64_t, int>;
  std::mt19937_64 random(1);
  SharedVector<Item> vector;
  std::map<uint64_t, int> expected;
  for (int round = 0; round < 120; ++round) {
    const SharedVector<Item> before = vector;
    const std::map<uint64_t, int> expected_before = expected;
    for (uint64_t key = random() % 1000, end = key + random() % 300; key < end; key += 1 + round % 3) {
      const size_t i = vector.partition_point([&](const Item& item) { return item.first < key; });
      if (round % 4 == 3) {
        if (expected.erase(key)) vector.erase(i);
      } else if (expected.insert_or_assign(key, round).second) {
        vector.insert(i, {key, round});
      } else {
        vector.edit(i).second = round;
      }
    }
    std::map<uint64_t, int> replayed;
    for (size_t i = 0; i < before.size(); ++i) replayed.insert(before[i]);
    ASSERT_TRUE(replayed == expected_before);
    vector.for_each_change(
        before, [](const Item& item) { return item.first; },
        [&](const Item* x, const Item* y) {
          EXPECT_TRUE(y ? y->second == round : !expected.contains(x->first));
          if (x) replayed.erase(x->first);
          if (y) replayed.insert(*y);
        });
    ASSERT_TRUE(replayed == expected);
  }
}

TEST(Layout, CheckingTheChangesFindsGapsAndOverlaps) {
  Layout valid;
  for (uint32_t block = 10; block < 40; block += 10) valid.split(Key::rel_block(test_rel(1), block), nullptr);
  for (size_t i = 0; i < valid.partitions.size(); ++i) {
    Layout missing = valid, twice = valid, shorter = valid;
    missing.partitions.erase(i);
    twice.partitions.insert(i, valid.partitions[i]);
    shorter.partitions.edit(i).keys.start = valid.partitions[i].keys.start.next();
    for (const Layout& layout : {missing, twice, shorter}) {
      EXPECT_FALSE(layout.check(Lsn(8))) << i;
      EXPECT_FALSE(layout.check_changes(Lsn(8), valid, Lsn(8))) << i;
    }
  }
}

}  // namespace
}  // namespace helium::layer
