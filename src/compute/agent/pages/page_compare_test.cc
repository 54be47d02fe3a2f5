// Goal: hint bits are ignored, but data that must be correct in storage is compared even where PostgreSQL masks it.
// Method: handmade pages, each corrupted in one place.

#include "compute/agent/pages/page_compare.h"

#include <gtest/gtest.h>

#include "common/pg/page/page.h"
#include "common/redo/index/brin_page.h"

namespace helium::agent {
namespace {

const pg::RelTag kMain{1663, 5, 16384, pg::Fork::kMain};
const pg::RelTag kVm{1663, 5, 16384, pg::Fork::kVm};

Bytes page_with(uint32_t special) {
  Bytes page(pg::kBlockSize);
  pg::page_init(page, special);
  pg::set_page_lsn(page, Lsn(800));
  return page;
}

TEST(PageCompare, EqualPagesAreEqualWhateverTheKind) {
  for (const PageKind kind : {PageKind::kHeap, PageKind::kBtree, PageKind::kGist, PageKind::kOther}) {
    const Bytes page = page_with(16);
    EXPECT_FALSE(compare_relation_pages(kMain, 3, kind, page, page));
  }
}

TEST(PageCompare, PruneHintsAreNoDifference) {
  const Bytes local_copy = page_with(0);
  Bytes stored_copy = local_copy;
  pg::set_page_prune_xid(stored_copy, 700);
  EXPECT_FALSE(compare_relation_pages(kMain, 3, PageKind::kHeap, local_copy, stored_copy));
}

TEST(PageCompare, AllVisibleIsADifference) {
  const Bytes local_copy = page_with(0);
  Bytes stored_copy = local_copy;
  pg::set_page_flags(stored_copy, pg::kPdAllVisible);
  const auto difference = compare_relation_pages(kMain, 3, PageKind::kHeap, local_copy, stored_copy);
  ASSERT_TRUE(difference);
  EXPECT_EQ(difference->kind, "all_visible");
}

TEST(PageCompare, GistsHintThatTuplesWereDeletedIsNoDifference) {
  const Bytes local_copy = page_with(16);
  Bytes stored_copy = local_copy;
  stored_copy[pg::kBlockSize - 4] = std::byte{0x04};  // F_TUPLES_DELETED
  EXPECT_FALSE(compare_relation_pages(kMain, 3, PageKind::kGist, local_copy, stored_copy));
  stored_copy[pg::kBlockSize - 4] = std::byte{0x01};  // F_LEAF
  EXPECT_TRUE(compare_relation_pages(kMain, 3, PageKind::kGist, local_copy, stored_copy));
}

TEST(PageCompare, WhenAGinPageWasDeletedIsADifference) {
  const Bytes local_copy = page_with(8);
  Bytes stored_copy = local_copy;
  pg::set_page_prune_xid(stored_copy, 700);
  const auto difference = compare_relation_pages(kMain, 3, PageKind::kGin, local_copy, stored_copy);
  ASSERT_TRUE(difference);
  EXPECT_EQ(difference->kind, "delete_xid");
}

TEST(PageCompare, EveryMapByteCounts) {
  const Bytes local_copy = page_with(0);
  Bytes stored_copy = local_copy;
  stored_copy[4000] = std::byte{1};
  EXPECT_TRUE(compare_relation_pages(kVm, 0, PageKind::kHeap, local_copy, stored_copy));
}

TEST(PageCompare, GistNsnIsADifference) {
  const Bytes local_copy = page_with(16);
  Bytes stored_copy = local_copy;
  stored_copy[pg::kBlockSize - 16] = std::byte{1};
  const auto difference = compare_relation_pages(kMain, 3, PageKind::kGist, local_copy, stored_copy);
  ASSERT_TRUE(difference);
  EXPECT_EQ(difference->kind, "nsn");
}

TEST(PageCompare, AnExtendedPageThatWasNeverLoggedEqualsZeros) {
  const Bytes zeros(pg::kBlockSize);
  Bytes empty(pg::kBlockSize);
  pg::page_init(empty, 0);
  EXPECT_TRUE(is_unlogged_empty_page(zeros));
  EXPECT_TRUE(is_unlogged_empty_page(empty));
  EXPECT_FALSE(is_unlogged_empty_page(page_with(0)));
  EXPECT_FALSE(compare_relation_pages(kMain, 3, PageKind::kHeap, empty, zeros));
  EXPECT_TRUE(compare_relation_pages(kMain, 3, PageKind::kHeap, page_with(0), zeros));
}

// A sequence page with one tuple: 24 bytes of header, then last_value, log_cnt, is_called.
Bytes page_of_a_sequence(uint64_t last_value, uint64_t log_cnt) {
  Bytes page = page_with(8);
  store<uint64_t>(page.data() + pg::kBlockSize - 8, 0x1717);
  constexpr uint16_t kLength = 24 + 17;
  const uint16_t offset = pg::kBlockSize - 8 - 48;
  pg::set_page_lower(page, pg::kPageHeaderSize + pg::kItemIdSize);
  pg::set_page_upper(page, offset);
  pg::set_page_item_id(page, 1, {offset, pg::ItemFlags::kNormal, kLength});
  page[offset + 22] = std::byte{24};
  store(page.data() + offset + 24, last_value);
  store(page.data() + offset + 32, log_cnt);
  return page;
}

TEST(PageCompare, ASequenceLogsAhead) {
  EXPECT_FALSE(
      compare_relation_pages(kMain, 0, PageKind::kSequence, page_of_a_sequence(100, 32), page_of_a_sequence(132, 0)));
  EXPECT_TRUE(
      compare_relation_pages(kMain, 0, PageKind::kSequence, page_of_a_sequence(100, 0), page_of_a_sequence(132, 0)));
}

TEST(PageCompare, ASequenceThatWouldRepeatValuesDiffers) {
  const auto compare = [](const Bytes& local, const Bytes& stored, Direction direction) {
    const auto difference = compare_relation_pages(kMain, 0, PageKind::kSequence, local, stored, direction);
    return difference ? difference->kind : "same";
  };
  for (const Direction direction : {Direction::kUnknown, Direction::kAscending, Direction::kDescending}) {
    EXPECT_EQ(compare(page_of_a_sequence(3, 30), page_of_a_sequence(3, 30), direction), "same");
    EXPECT_EQ(compare(page_of_a_sequence(13, 20), page_of_a_sequence(3, 30), direction), "sequence");
    EXPECT_EQ(compare(page_of_a_sequence(33, 0), page_of_a_sequence(3, 30), direction), "sequence");
    EXPECT_EQ(compare(page_of_a_sequence(3, 30), page_of_a_sequence(3, 0), direction), "sequence");
  }
  EXPECT_EQ(compare(page_of_a_sequence(13, 20), page_of_a_sequence(33, 0), Direction::kAscending), "same");
  EXPECT_EQ(compare(page_of_a_sequence(13, 20), page_of_a_sequence(3, 0), Direction::kAscending), "sequence");
  EXPECT_EQ(compare(page_of_a_sequence(87, 20), page_of_a_sequence(67, 0), Direction::kDescending), "same");
  EXPECT_EQ(compare(page_of_a_sequence(87, 20), page_of_a_sequence(97, 0), Direction::kDescending), "sequence");
}

TEST(PageCompare, MapsOfCopiedTablesMayHaveFewerBitsAtStorageAndNeverMore) {
  const pg::RelTag copied{1663, 20000, 17000, pg::Fork::kVm};
  Bytes local_copy = page_with(0);
  local_copy[100] = std::byte{0xFF};
  const Bytes stored_copy = page_with(0);
  EXPECT_TRUE(is_map_of_copied_table(copied, PageKind::kHeap, local_copy, stored_copy));
  EXPECT_FALSE(is_map_of_copied_table(copied, PageKind::kHeap, stored_copy, local_copy));
  EXPECT_FALSE(is_map_of_copied_table({1663, 5, 1259, pg::Fork::kVm}, PageKind::kHeap, local_copy, stored_copy))
      << "a database that initdb created is not a copy, so its maps must match exactly";
  EXPECT_FALSE(is_map_of_copied_table({1663, 20000, 20001, pg::Fork::kVm}, PageKind::kHeap, local_copy, stored_copy))
      << "a relation created after the database was copied must match exactly";
  EXPECT_FALSE(is_map_of_copied_table({1663, 20000, 17000, pg::Fork::kMain}, PageKind::kHeap, local_copy, stored_copy));
}

TEST(PageCompare, RevmapsOfCopiedIndexesMayLackEntriesAtStorageAndHaveNoOthers) {
  const pg::RelTag copied{1663, 20000, 17000, pg::Fork::kMain};
  Bytes local_copy(pg::kBlockSize);
  redo::init_brin_page(local_copy, redo::kBrinRevmapPage);
  const Bytes empty = local_copy;
  local_copy[24 + 6 * 9] = std::byte{7};
  Bytes other = local_copy;
  other[24 + 6 * 9] = std::byte{8};
  EXPECT_TRUE(compare_relation_pages(copied, 1, PageKind::kBrin, local_copy, empty));
  EXPECT_TRUE(is_map_of_copied_table(copied, PageKind::kBrin, local_copy, empty));
  EXPECT_FALSE(is_map_of_copied_table(copied, PageKind::kBrin, empty, local_copy));
  EXPECT_FALSE(is_map_of_copied_table(copied, PageKind::kBrin, local_copy, other));
  EXPECT_FALSE(is_map_of_copied_table({1663, 20000, 20001, pg::Fork::kMain}, PageKind::kBrin, local_copy, empty))
      << "a relation created after the database was copied must match exactly";
  EXPECT_FALSE(is_map_of_copied_table(copied, PageKind::kOther, local_copy, empty));
  Bytes regular = empty;
  redo::init_brin_page(regular, redo::kBrinRegularPage);
  EXPECT_FALSE(is_map_of_copied_table(copied, PageKind::kBrin, local_copy, regular));
}

TEST(PageCompare, SlruPagesAreComparedAsTheyAre) {
  const Bytes local_copy(pg::kBlockSize);
  Bytes stored_copy = local_copy;
  EXPECT_FALSE(compare_slru_pages(local_copy, stored_copy));
  stored_copy[77] = std::byte{1};
  EXPECT_EQ(compare_slru_pages(local_copy, stored_copy)->offset, 77u);
}

}  // namespace
}  // namespace helium::agent
