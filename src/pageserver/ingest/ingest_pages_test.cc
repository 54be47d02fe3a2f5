// Goal: a page message applies only to the relation that it was copied from, and never overrides PostgreSQL's own WAL.
// A stored free space map refers to no block that storage lacks.
// Method: interleave handmade messages with the records that they race with.

#include <algorithm>

#include "pageserver/testing/test_timeline.h"
#include "common/pg/page/free_space_map.h"
#include "common/pg/page/page_message.h"

namespace helium::pageserver {
namespace {

class IngestPages : public TestTimeline {
 protected:
  RecordBuilder carried(const pg::RelTag& rel, uint32_t blkno, uint8_t fill, const TimelineId* signer = nullptr) const {
    pg::PageMessage message{rel, blkno, next_start_};
    message.page.fill(std::byte{fill});
    pg::set_page_lsn(message.page, Lsn(1));
    const TimelineId& id = signer != nullptr ? *signer : root_id_.timeline;
    const auto key =
        pg::auxiliary_key(test_control_file().mock_authentication_nonce(), std::as_bytes(std::span(id.bytes)));
    return RecordBuilder(pg::Rmgr::kLogicalMsg, 0).main(pg::encode_page_message(message, key).view());
  }
  int64_t blocks_with_free_space(uint32_t blkno, Lsn at) const {
    const auto page = timeline_->reader().get_rel_page(map_, blkno, at);
    return page ? std::ranges::count(page->view().subspan(pg::kFsmSlotsAt), std::byte{9}) : -1;
  }
  const pg::RelTag map_ = with_fork(kRel, pg::Fork::kFsm);
};

TEST_F(IngestPages, AnIndexBuildPageIsAcceptedUntilItsBlockIsLogged) {
  ingest(smgr_create(kRel));
  EXPECT_EQ(fill_of(kRel, 3, ingest(carried(kRel, 3, 1))), 1);
  EXPECT_EQ(fill_of(kRel, 1, ingest(carried(kRel, 1, 2))), 2);
  EXPECT_EQ(fill_of(kRel, 3, ingest(carried(kRel, 3, 3))), 3);
  ingest(full_page(kRel, 3, 4));
  EXPECT_EQ(fill_of(kRel, 3, ingest(carried(kRel, 3, 3))), 4);
}

TEST_F(IngestPages, ATruncationVoidsEarlierCopiesEvenIfStorageHadNothingToCut) {
  ingest(smgr_create(kRel));
  const RecordBuilder late = carried(kRel, 3, 1);
  ingest(smgr_truncate(kRel, 0));
  ingest(full_page(kRel, 0, 2));
  restart();
  EXPECT_EQ(nblocks(kRel, ingest(late)), 1u);
  EXPECT_EQ(nblocks(kRel, ingest(carried(kRel, 3, 1))), 4u);
}

TEST_F(IngestPages, NeitherADroppedRelationNorItsSuccessorGetsThem) {
  ingest(full_page(kRel, 0, 1));
  const RecordBuilder late = carried(map_, 0, 9);
  EXPECT_EQ(nblocks(map_, ingest(late)), 1u);
  ingest(commit_that_drops(1001, kRel));
  EXPECT_EQ(nblocks(map_, ingest(carried(map_, 0, 9))), std::nullopt);
  ingest(smgr_create(kRel));
  EXPECT_EQ(nblocks(map_, ingest(late)), std::nullopt);
}

TEST_F(IngestPages, OtherTimelinesMissingForksAndUnloggedRelationsAreLeftOut) {
  const pg::RelTag init = with_fork(kRel, pg::Fork::kInit);
  const TimelineId other = random_id<TimelineId>();
  ingest(smgr_create(kRel));
  EXPECT_EQ(nblocks(kRel, ingest(carried(kRel, 0, 1, &other))), 0u);
  EXPECT_EQ(nblocks(init, ingest(carried(init, 0, 1))), std::nullopt);
  ingest(smgr_create(init));
  EXPECT_EQ(nblocks(kRel, ingest(carried(kRel, 0, 1))), 0u);
}

TEST_F(IngestPages, AMapEndsWhereItsRelationEnds) {
  ingest(full_page(kRel, pg::kFsmSlots + 9, 1));
  for (const uint32_t blkno : {2, 3, 4}) ingest(carried(map_, blkno, 9));
  const Lsn whole = next_start_, cut = ingest(smgr_truncate(kRel, 7));
  EXPECT_EQ(nblocks(map_, whole), 4u);
  EXPECT_EQ(blocks_with_free_space(2, whole), 4069);
  EXPECT_EQ(blocks_with_free_space(3, whole), 10);
  EXPECT_EQ(nblocks(map_, cut), 3u);
  EXPECT_EQ(blocks_with_free_space(2, cut), 7);
}

}  // namespace
}  // namespace helium::pageserver
