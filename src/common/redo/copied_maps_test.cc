// Goal: a bit or entry of a map is unknown exactly if CREATE DATABASE copied it without logging it and no record has
// changed it since.
// Method: each test logs a map page as an image, with or without its content, and then applies records one by one.

#include "common/redo/copied_maps.h"

#include <algorithm>

#include "common/redo/index/brin_page.h"
#include "common/redo/side_effects.h"
#include "common/redo/testing/test_records.h"

namespace helium::redo {
namespace {

using testing::empty_page;
using testing::pack;
using testing::TestRecord;

constexpr uint32_t kDatabase = 16400;  // a user-created database
constexpr MapPage page_of(uint32_t dbnode, uint32_t blkno = 0) { return {{1663, dbnode, 1259, pg::Fork::kVm}, blkno}; }
const MapPage kPage = page_of(kDatabase);

bool never(const MapPage&) { return false; }
bool always(const MapPage&) { return true; }

class CopiedMapsTest : public ::testing::Test {
 protected:
  // Passes the record to CopiedMaps and also replays it on the test's own map page.
  void note(TestRecord& test, const CopiedMaps::PredatesWal& predates_wal = never, uint32_t dbnode = kDatabase,
            int pg_version = 15) {
    const Lsn end(lsn_ += 8);
    for (pg::BlockRef& ref : test.record.blocks) {
      ref.rel.dbnode = dbnode;
      ref.rel.relnode = kPage.rel.relnode;
    }
    maps_.track_record(test.record, pg_version, end, predates_wal);
    for (const pg::BlockRef& ref : test.record.blocks) {
      PageBytes* page = redo_page(ref.rel, ref.blkno);
      if (page != nullptr) {
        EXPECT_TRUE(redo_block(test.record, ref, {end, pg_version, false, ref.blkno, ref.rel}, *page));
      }
    }
    for_each_vm_effect(test.record, pg_version, [&](const VmPage& vm) {
      PageBytes* page = redo_page(vm.rel, vm.blkno);
      if (page != nullptr) {
        EXPECT_TRUE(redo_vm_side_effect(test.record, {end, pg_version, false, vm.blkno, vm.rel}, *page));
      }
    });
  }
  PageBytes* redo_page(const pg::RelTag& rel, uint32_t blkno) {
    const auto found = ours_.find({rel, blkno});
    return found == ours_.end() ? nullptr : &found->second;
  }
  // Logs a page as CREATE DATABASE does, with everything except the header in the hole.
  void copy(uint32_t dbnode = kDatabase, uint32_t blkno = 0,
            uint16_t hole_length = pg::kBlockSize - pg::kPageHeaderSize) {
    TestRecord fpi(pg::Rmgr::kXlog, kXlogFpi, {});
    fpi.block(0, blkno, {}, false, pg::Fork::kVm);
    ours_[page_of(dbnode, blkno)] = {};
    const Bytes bytes(empty_.begin(), empty_.end() - hole_length);
    fpi.record.blocks[0].image =
        pg::BlockImage{true, pg::ImageCompression::kNone, pg::kPageHeaderSize, hole_length, bytes};
    note(fpi, never, dbnode);
  }
  void set_visible(uint32_t heap_blkno, uint8_t flags, const CopiedMaps::PredatesWal& predates_wal = never,
                   uint32_t dbnode = kDatabase) {
    TestRecord visible(pg::Rmgr::kHeap2, 0x40, pack<uint32_t, uint8_t>(700, flags));
    visible.block(0, vm_blkno_of(heap_blkno), {}, false, pg::Fork::kVm).block(1, heap_blkno);
    note(visible, predates_wal, dbnode);
  }
  void lock(uint32_t heap_blkno, const CopiedMaps::PredatesWal& predates_wal = never, uint32_t dbnode = kDatabase) {
    TestRecord lock(pg::Rmgr::kHeap, 0x60, pack<uint32_t, uint16_t, uint8_t, uint8_t>(700, 1, 0, 0x01));
    lock.block(0, heap_blkno);
    note(lock, predates_wal, dbnode);
  }
  // Returns a mask of the unknown bits. It passes the inverse of our page as PostgreSQL's page and checks which bits
  // copy_unknown_bits() overwrites.
  PageBytes unknown_of(const MapPage& page) const {
    const auto found = ours_.find(page);
    const PageBytes redo_page = found == ours_.end() ? PageBytes{} : found->second;
    PageBytes postgres_page = redo_page;
    for (std::byte& byte : postgres_page) byte = ~byte;
    maps_.copy_unknown_bits(page, redo_page, postgres_page);
    for (size_t at = 0; at < postgres_page.size(); ++at) postgres_page[at] = ~(postgres_page[at] ^ redo_page[at]);
    return postgres_page;
  }
  uint8_t unknown(uint32_t heap_blkno, uint32_t dbnode = kDatabase) const {
    return get_vm_bits(unknown_of(page_of(dbnode, vm_blkno_of(heap_blkno))), heap_blkno);
  }

  CopiedMaps maps_;
  std::map<MapPage, PageBytes> ours_;
  uint64_t lsn_ = 0x1000;
  const PageBytes empty_ = empty_page();
};

TEST_F(CopiedMapsTest, AMapThatWasNotCopiedIsFullyKnown) {
  set_visible(3, kVmAllVisible);
  lock(4);
  EXPECT_EQ(unknown_of(kPage), PageBytes{});
}

TEST_F(CopiedMapsTest, ACopiedPageIsUnknownAndOtherPagesAreUnaffected) {
  copy();
  for (const uint32_t blkno : {0u, 3u, kHeapBlocksPerVmPage - 1}) EXPECT_EQ(unknown(blkno), kVmAllBits);
  EXPECT_EQ(unknown(kHeapBlocksPerVmPage), 0);
  EXPECT_EQ(unknown(3, kDatabase + 1), 0);
}

TEST_F(CopiedMapsTest, AnImageWithContentMakesThePageKnown) {
  copy();
  TestRecord fpi(pg::Rmgr::kXlog, kXlogFpi, {});
  const PageBytes whole = empty_page();
  fpi.block(0, 0, {}, false, pg::Fork::kVm).image(0, whole, true);
  note(fpi);
  EXPECT_EQ(unknown_of(kPage), PageBytes{});
  // The hole of this image covers only a part of the page's content, so no bit becomes unknown.
  copy(kDatabase, 0, 100);
  EXPECT_EQ(unknown_of(kPage), PageBytes{});
}

TEST_F(CopiedMapsTest, ACheckImageLeavesThePageUnknown) {
  copy();
  TestRecord visible(pg::Rmgr::kHeap2, 0x40, pack<uint32_t, uint8_t>(700, kVmAllVisible));
  const PageBytes whole = empty_page();
  visible.block(0, 0, {}, false, pg::Fork::kVm).block(1, 3).image(0, whole, false);
  note(visible);
  EXPECT_EQ(unknown(4), kVmAllBits);
}

TEST_F(CopiedMapsTest, BitsThatARecordSetsOrClearsBecomeKnown) {
  copy();
  set_visible(3, kVmAllVisible);
  EXPECT_EQ(unknown(3), kVmAllFrozen)
      << "the all-frozen bit must stay unknown, because it may come from the source of the copy";
  lock(3);
  EXPECT_EQ(unknown(3), 0);
  lock(5);
  EXPECT_EQ(unknown(5), kVmAllVisible);
  TestRecord remove(pg::Rmgr::kHeap, 0x10, pack<uint32_t, uint16_t, uint8_t, uint8_t>(700, 1, 0, 0x01));
  remove.block(0, 6);
  note(remove);
  EXPECT_EQ(unknown(6), 0);
  for (const uint32_t blkno : {2, 4, 7}) EXPECT_EQ(unknown(blkno), kVmAllBits) << blkno;
}

TEST_F(CopiedMapsTest, ARecordThatReferencesTheMapPageIsTrackedToo) {
  copy();
  TestRecord insert(pg::Rmgr::kHeap, 0x00, pack<uint16_t, uint8_t>(1, 0x01));
  insert.block(0, 8).block(1, 0, {}, false, pg::Fork::kVm);
  note(insert, never, kDatabase, 18);
  EXPECT_EQ(unknown(8), 0);
  EXPECT_EQ(unknown(7), kVmAllBits);
}

TEST_F(CopiedMapsTest, TruncatedBitsBecomeKnown) {
  copy();
  copy(kDatabase, 1);
  TestRecord truncate(pg::Rmgr::kSmgr, 0x20,
                      pack<uint32_t, uint32_t, uint32_t, uint32_t, uint32_t>(5, 1663, kDatabase, 1259, 7));
  note(truncate);
  EXPECT_EQ(unknown(4), kVmAllBits);
  EXPECT_EQ(unknown(5), 0);
  EXPECT_EQ(unknown(kHeapBlocksPerVmPage), 0) << "a truncated map page must have no unknown bits";
}

TEST_F(CopiedMapsTest, AFileCopyInheritsUnknownBitsAndADropRemovesThem) {
  copy();
  set_visible(3, kVmAllBits);
  TestRecord files(pg::Rmgr::kDbase, 0x00,
                   pack<uint32_t, uint32_t, uint32_t, uint32_t>(kDatabase + 1, 1663, kDatabase, 1663));
  note(files);
  ours_[page_of(kDatabase + 1)] = ours_[kPage];
  EXPECT_EQ(unknown(3, kDatabase + 1), 0);
  EXPECT_EQ(unknown(4, kDatabase + 1), kVmAllBits);
  TestRecord drop(pg::Rmgr::kDbase, 0x20, pack<uint32_t, uint32_t, uint32_t>(kDatabase, 1, 1663));
  note(drop);
  EXPECT_EQ(unknown_of(kPage), PageBytes{});
  EXPECT_EQ(unknown(4, kDatabase + 1), kVmAllBits);
}

TEST_F(CopiedMapsTest, APageThatPredatesTheWalIsUnknownOnlyInAUserDatabase) {
  ours_[kPage] = empty_page();
  set_visible(3, kVmAllBits, always);
  EXPECT_EQ(unknown(3), 0);
  EXPECT_EQ(unknown(4), kVmAllBits);
  set_visible(3, kVmAllBits, always, 5);
  lock(4, always, 5);
  EXPECT_EQ(unknown_of(page_of(5)), PageBytes{});
}

// The 6-byte entries of a revmap page become unknown and known in the same way as visibility map bits.
class CopiedRevmaps : public CopiedMapsTest {
 protected:
  static MapPage revmap() {
    MapPage page = kPage;
    page.rel.forknum = pg::Fork::kMain;
    page.blkno = 1;
    return page;
  }
  void copy_revmap() {
    PageBytes page;
    init_brin_page(page, kBrinRevmapPage);
    Bytes bytes(page.begin(), page.begin() + pg::kPageHeaderSize);
    bytes.insert(bytes.end(), page.end() - kBrinSpecialSize, page.end());
    ours_[revmap()] = {};
    TestRecord fpi(pg::Rmgr::kXlog, kXlogFpi, {});
    fpi.block(0, 1);
    constexpr uint16_t kHole = pg::kBlockSize - pg::kPageHeaderSize - kBrinSpecialSize;
    fpi.record.blocks[0].image = pg::BlockImage{true, pg::ImageCompression::kNone, pg::kPageHeaderSize, kHole, bytes};
    note(fpi);
  }
  // Applies a DESUMMARIZE record, which overwrites the revmap entry of `range`.
  void desummarize(uint32_t range, const CopiedMaps::PredatesWal& predates_wal = never) {
    TestRecord record(pg::Rmgr::kBrin, kBrinDesummarize, pack<uint32_t, uint32_t, uint16_t>(4, range * 4, 1));
    record.block(0, 1);
    note(record, predates_wal);
  }
  // Returns how many bytes of the BRIN revmap entry for `range` cannot be derived from WAL.
  size_t unknown_bytes(uint32_t range) const {
    const PageBytes unknown = unknown_of(revmap());
    const auto entry = std::span(unknown).subspan(pg::kPageHeaderSize + 6 * range, 6);
    return static_cast<size_t>(std::ranges::count(entry, std::byte{0xFF}));
  }
};

TEST_F(CopiedRevmaps, EntriesAreUnknownUntilARecordWritesThem) {
  copy_revmap();
  EXPECT_EQ(unknown_bytes(0), 6u);
  EXPECT_EQ(unknown_bytes(1359), 6u);
  desummarize(7);
  EXPECT_EQ(unknown_bytes(7), 0u);
  EXPECT_EQ(unknown_bytes(6), 6u);
  EXPECT_EQ(unknown_bytes(8), 6u);
  const std::byte last = unknown_of(revmap())[pg::kBlockSize - 1];
  EXPECT_EQ(last, std::byte{0}) << "the page type must be known, because the page image contains it";
}

TEST_F(CopiedRevmaps, AnotherPageTypeWithTheSameHoleIsFullyKnown) {
  PageBytes page;
  init_brin_page(page, kBrinRegularPage);
  Bytes bytes(page.begin(), page.begin() + pg::kPageHeaderSize);
  bytes.insert(bytes.end(), page.end() - kBrinSpecialSize, page.end());
  TestRecord fpi(pg::Rmgr::kXlog, kXlogFpi, {});
  fpi.block(0, 1);
  constexpr uint16_t kHole = pg::kBlockSize - pg::kPageHeaderSize - kBrinSpecialSize;
  fpi.record.blocks[0].image = pg::BlockImage{true, pg::ImageCompression::kNone, pg::kPageHeaderSize, kHole, bytes};
  note(fpi);
  EXPECT_EQ(unknown_of(revmap()), PageBytes{});
}

TEST_F(CopiedRevmaps, AnOlderPageMayBeACopy) {
  ours_[revmap()] = {};
  init_brin_page(ours_[revmap()], kBrinRevmapPage);
  desummarize(7, always);
  EXPECT_EQ(unknown_bytes(7), 0u);
  EXPECT_EQ(unknown_bytes(8), 6u);
}

}  // namespace
}  // namespace helium::redo
