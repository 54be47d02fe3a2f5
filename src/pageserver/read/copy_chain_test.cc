// Goal: a database that is copied again and again keeps its pages, and its chain of sources stays short.
// Method: seeded changes, copies, branches and garbage collection, compared with a model of the forks.

#include "pageserver/read/copy_chain.h"

#include <random>

#include "pageserver/layer/format/timeline_index.h"
#include "pageserver/testing/test_timeline.h"

namespace helium::pageserver {
namespace {

class CopyChain : public TestTimeline {
 protected:
  struct Place {
    uint32_t spcnode, dbnode;
  };
  pg::RelTag rel(uint32_t number) const { return {place_.spcnode, place_.dbnode, kRel.relnode + number, kRel.forknum}; }
  // Copies the database and drops the original.
  void move_to(Place to) {
    ingest(RecordBuilder(pg::Rmgr::kDbase, 0x00).main(words({to.dbnode, to.spcnode, place_.dbnode, place_.spcnode})));
    ingest(RecordBuilder(pg::Rmgr::kDbase, 0x20).main(words({place_.dbnode, 1, place_.spcnode})));
    place_ = to;
  }
  size_t chain_length(pg::RelTag fork) const {
    Lsn at = timeline_->last_record_lsn();
    for (size_t length = 0;; ++length) {
      const auto from = timeline_->reader().rel_size(fork, at).value().value().copied_from;
      if (!from) return length;
      fork = {from->spcnode, from->dbnode, fork.relnode, fork.forknum};
      at = from->lsn;
    }
  }
  static void forget_all(Timeline& timeline) {
    ASSERT_TRUE(timeline.checkpoint().has_value());
    ASSERT_TRUE(timeline.advance_gc_cutoff(timeline.last_record_lsn(), 0).has_value());
    for (Result<bool> more = true; *more;)
      ASSERT_TRUE((more = timeline.store()->compactor().run_job({Lsn::max(), Lsn::max()})).has_value());
  }

  Place place_{1663, 5};
};

TEST_F(CopyChain, StaysShortAndRightThroughChangesBranchesAndGarbageCollection) {
  std::mt19937 random(23);
  std::vector<int> model[3];  // The fill byte of each block of each relation.
  for (uint32_t number = 0; number < 3; ++number) {
    for (uint32_t blkno = 0; blkno < 30; ++blkno) ingest(full_page(rel(number), blkno, 1));
    model[number].assign(30, 1);
  }
  for (uint32_t copy = 1; copy <= 300; ++copy) {
    // Move the database among two database OIDs and two tablespaces. Copies thus land on keys that still have the block
    // versions of an earlier copy.
    move_to(random() % 2 ? Place{place_.spcnode ^ 64, place_.dbnode} : Place{place_.spcnode, place_.dbnode ^ 64});
    const uint32_t number = 1 + random() % 2;  // The first relation never changes.
    std::vector<int>& blocks = model[number];
    if (random() % 20 == 0) {
      blocks.resize(blocks.size() - blocks.size() / 4);
      ingest(smgr_truncate(rel(number), static_cast<uint32_t>(blocks.size())));
    } else {
      const auto blkno = static_cast<uint32_t>(random() % (blocks.size() + 3));
      blocks.resize(std::max<size_t>(blocks.size(), blkno + 1), 0);
      blocks[blkno] = 2 + copy % 250;
      ingest(full_page(rel(number), blkno, static_cast<uint8_t>(blocks[blkno])));
    }
    if (copy % 110 == 0) {
      const auto point = timeline_->branch_point(timeline_->last_record_lsn(), Timeline::Rounding::kExact);
      timeline_ = branch(timeline_, *point, "branch" + std::to_string(copy));
      ASSERT_TRUE(timeline_->start_ingest().has_value());
    }
    if (copy % 37 == 0)
      for (Timeline* each = timeline_.get(); each != nullptr; each = each->ancestor().get()) forget_all(*each);
    for (uint32_t each = 0; each < 3 && copy % 5 == 0; ++each) {
      ASSERT_LE(chain_length(rel(each)), kCopiesBetweenShortening) << "copy " << copy;
      for (uint32_t blkno = 0; blkno < model[each].size(); ++blkno)
        ASSERT_EQ(fill_of(rel(each), blkno, timeline_->last_record_lsn()), model[each][blkno])
            << "copy " << copy << ", relation " << each << ", block " << blkno;
    }
  }
  EXPECT_LE(timeline_->store()->index()->retention.points.size(), kCopiesBetweenShortening);
}

TEST_F(CopyChain, RelationsThatAreDroppedEmptiedOrSparseSurviveRestartsAndGarbageCollection) {
  std::mt19937 random(5);
  std::map<uint32_t, int> model[4];  // The fill byte of each nonzero block.
  for (uint32_t copy = 1; copy <= 100; ++copy) {
    for (uint32_t number = 0; number < 4; ++number) {
      std::map<uint32_t, int>& blocks = model[number];
      const auto choice = random() % 40;
      if (choice == 0) {
        ingest(commit_that_drops(1000, rel(number)));
        ingest(smgr_create(rel(number)));
        blocks.clear();
      } else if (choice <= 2) {
        const uint32_t nblocks = choice == 1 ? 0 : 4;
        ingest(smgr_truncate(rel(number), nblocks));
        blocks.erase(blocks.lower_bound(nblocks), blocks.end());
      } else if (choice < 20) {
        const auto blkno = static_cast<uint32_t>(choice == 3 ? 1100 : random() % 12);
        ingest(full_page(rel(number), blkno, static_cast<uint8_t>(copy)));
        blocks[blkno] = static_cast<int>(copy);
      }
    }
    move_to({place_.spcnode ^ 64, place_.dbnode});
    if (copy % 7 == 0) forget_all(*timeline_);
    if (copy % 11 == 0) restart();
    const Lsn end = timeline_->last_record_lsn();
    for (uint32_t number = 0; number < 4; ++number) {
      const std::map<uint32_t, int>& blocks = model[number];
      for (const uint32_t blkno : {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 600, 1100}) {
        if (blocks.lower_bound(blkno) == blocks.end()) break;
        ASSERT_EQ(fill_of(rel(number), blkno, end), blocks.contains(blkno) ? blocks.at(blkno) : 0)
            << "copy " << copy << ", relation " << number << ", block " << blkno;
      }
    }
  }
}

TEST_F(CopyChain, RelationsOfDifferentAgesDoNotRetainTheWholeChain) {
  for (uint32_t copy = 0; copy < 100; ++copy) {
    if (copy < 3) ingest(full_page(rel(copy), 0, static_cast<uint8_t>(copy + 1)));
    move_to({1663, 6 + copy});
  }
  forget_all(*timeline_);
  for (const int number : {0, 1, 2}) EXPECT_EQ(fill_of(rel(number), 0, timeline_->last_record_lsn()), number + 1);
  EXPECT_LE(timeline_->store()->index()->retention.points.size(), kCopiesBetweenShortening + 3);
}

TEST_F(CopyChain, AForkThatGrewTooMuchToBeStoredAgainStaysASource) {
  ingest(full_page(rel(0), 0, 1));
  move_to({1663, 6});
  ingest(full_page(rel(0), 1'000'000, 2));
  for (uint32_t copy = 0; copy < 3 * kCopiesBetweenShortening; ++copy) move_to({1663, 7 + copy});
  EXPECT_LE(chain_length(rel(0)), kCopiesBetweenShortening + 1);
  EXPECT_LT(timeline_->store()->writer().memory_bytes(), 8u << 20);
  for (const auto& [blkno, fill] : {std::pair(0u, 1), {500'000u, 0}, {1'000'000u, 2}})
    EXPECT_EQ(fill_of(rel(0), blkno, timeline_->last_record_lsn()), fill);
}

// A chain stays long if the attempts to shorten it fail.
TEST_F(CopyChain, ADeepChainIsReadAndThenShortened) {
  Lsn source_lsn = ingest(full_page(rel(0), 1, 7));
  for (uint32_t copy = 0; copy < 1000; ++copy) {
    const layer::Put drop{layer::Key::rel_size(rel(0)), layer::ValueKind::kTombstone, true, {}};
    const RelSizeValue::CopiedFrom from{1663, place_.dbnode++, source_lsn, 2, source_lsn, copy + 1};
    const Bytes size = encode(RelSizeValue{2, false, from});
    const layer::Put put{layer::Key::rel_size(rel(0)), layer::ValueKind::kData, true, size};
    ASSERT_TRUE(timeline_->store()->writer().write(source_lsn + 1, std::array{drop, put}).has_value());
    source_lsn = ingest(commit(1001));
  }
  EXPECT_EQ(fill_of(rel(0), 1, source_lsn), 7);
  move_to({1663, 3});
  EXPECT_EQ(chain_length(rel(0)), 1u);
  forget_all(*timeline_);
  EXPECT_EQ(fill_of(rel(0), 1, timeline_->last_record_lsn()), 7);
  EXPECT_EQ(timeline_->store()->index()->retention.points.size(), 1u);
}

}  // namespace
}  // namespace helium::pageserver
