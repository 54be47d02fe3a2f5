// Goal: every page is checked, and exactly those that cannot be reconstructed or are invalid are reported.
// Method: handmade full-page images, both valid ones and one with each kind of defect.

#include "pageserver/read/page_check.h"

#include "pageserver/testing/test_timeline.h"
#include "common/pg/page/page.h"

namespace helium::pageserver {
namespace {

const pg::RelTag kMap{kRel.spcnode, kRel.dbnode, kRel.relnode, pg::Fork::kVm};

class PageChecks : public TestTimeline {
 protected:
  static Bytes empty_page(uint16_t flags = 0) {
    Bytes page(pg::kBlockSize);
    pg::page_init(page, 0);
    pg::set_page_flags(page, flags);
    return page;
  }
  void put(const pg::RelTag& rel, uint32_t blkno, ByteView page) {
    ingest(RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, rel, blkno, page));
  }
  PageFindings run_check() {
    PageFindings findings;
    PageCheck check(timeline_->reader(), timeline_->last_record_lsn(), [](uint64_t, uint64_t) { return true; });
    const Status done = check.run(findings);
    EXPECT_TRUE(done) << done.error().message;
    return findings;
  }
};

TEST_F(PageChecks, GoodPagesAreCountedByFork) {
  put(kRel, 0, empty_page(pg::kPdAllVisible));
  put(kRel, 2, empty_page());  // The skipped block is all zeros.
  Bytes map = empty_page();
  map[pg::kPageHeaderSize] = std::byte{0x01};  // Block 0 is all-visible.
  put(kMap, 0, map);
  const PageFindings found = run_check();
  EXPECT_EQ(found.differences, 0u) << found.first_differences[0].location << ": " << found.first_differences[0].detail;
  EXPECT_EQ(found.forks, 2u);
  EXPECT_EQ(found.pages[0], 3u);
  EXPECT_EQ(found.pages[static_cast<size_t>(pg::Fork::kVm)], 1u);
  EXPECT_EQ(found.zero_pages, 1u);
  EXPECT_EQ(found.map_bits, 1u);
}

TEST_F(PageChecks, TheCheckBypassesTheVersionCache) {
  put(kRel, 0, empty_page(0x4000));  // PostgreSQL has no such flag.
  const layer::BlockQuery block{layer::Key::rel_block(kRel, 0), Lsn()};
  const Lsn end = timeline_->last_record_lsn();
  timeline_->store()->reader().cache_page(timeline_->store()->reader().get_blocks({&block, 1}, end)->front(),
                                          layer::SharedBytes::copy_of(empty_page()));
  ASSERT_EQ(timeline_->reader().get_rel_page(kRel, 0, end)->to_bytes(), empty_page());
  EXPECT_EQ(run_check().differences, 1u);
}

TEST_F(PageChecks, AnAllVisibleBitWithoutThePageFlagIsADifference) {
  for (uint32_t blkno = 0; blkno < 6; ++blkno) put(kRel, blkno, empty_page(blkno == 5 ? 0 : pg::kPdAllVisible));
  Bytes map = empty_page();
  map[pg::kPageHeaderSize + 1] = std::byte{0x05};  // Blocks 4 and 5 are all-visible.
  put(kMap, 0, map);
  const PageFindings found = run_check();
  ASSERT_EQ(found.differences, 1u);
  EXPECT_EQ(found.first_differences[0].location, "1663/5/16384 blk 5");
  EXPECT_EQ(found.first_differences[0].detail,
            "the page is marked all-visible in the visibility map but lacks PD_ALL_VISIBLE");
}

TEST_F(PageChecks, AnImpossibleHeaderAndAPageThatRedoRefusesAreDifferences) {
  put(kRel, 0, empty_page());
  put(kRel, 1, Bytes(pg::kBlockSize, std::byte{7}));
  const Bytes insert = words({0x00010001});  // A heap insert at offset 1, without a tuple.
  ingest(RecordBuilder(pg::Rmgr::kHeap, 0x00, 700).block(0, kRel, 2, false).main(ByteView(insert).first(3)));
  const PageFindings found = run_check();
  ASSERT_EQ(found.differences, 2u);
  EXPECT_EQ(found.first_differences[0].location, "1663/5/16384 blk 1");
  EXPECT_EQ(found.first_differences[0].detail, "the page header is invalid");
  EXPECT_EQ(found.first_differences[1].location, "1663/5/16384 blk 2");
  EXPECT_NE(found.first_differences[1].detail.find("HEAP/INSERT"), std::string::npos)
      << found.first_differences[1].detail;
}

TEST_F(PageChecks, CanBeCanceled) {
  put(kRel, 0, empty_page());
  PageFindings findings;
  PageCheck check(timeline_->reader(), timeline_->last_record_lsn(), [](uint64_t, uint64_t) { return false; });
  const Status stopped = check.run(findings);
  ASSERT_FALSE(stopped);
  EXPECT_EQ(stopped.error().code, ErrorCode::kCanceled);
}

}  // namespace
}  // namespace helium::pageserver
