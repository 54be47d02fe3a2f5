// Goal: check the effects of records beyond their referenced blocks: sizes, gaps, truncation, drops, databases and
// counters. Data from an earlier incarnation of a block must never become visible again (rule 17 in
// docs/internals/invariants.md).
// Method: ingest handmade records and read the results at each LSN.

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <atomic>

#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/layer/files/version_cache.h"
#include "pageserver/read/bootstrap.h"
#include "pageserver/testing/test_timeline.h"
#include "common/redo/index/brin_page.h"
#include "common/redo/redo.h"
#include "common/redo/side_effects.h"

namespace helium::pageserver {
namespace {

class IngestRecords : public TestTimeline {};

TEST_F(IngestRecords, EachVersionOfAPageStaysReadable) {
  const Lsn first = ingest(full_page(kRel, 0, 1));
  const Lsn second = ingest(full_page(kRel, 0, 2));
  EXPECT_EQ(fill_of(kRel, 0, first), 1);
  EXPECT_EQ(fill_of(kRel, 0, second), 2);
  EXPECT_EQ(nblocks(kRel, kStart), std::nullopt);
  EXPECT_EQ(nblocks(kRel, first), 1u);
}

TEST_F(IngestRecords, AGapReadsAsZerosAndABlockPastTheEndIsNotFound) {
  const Lsn lsn = ingest(full_page(kRel, 10, 1));
  EXPECT_EQ(nblocks(kRel, lsn), 11u);
  for (uint32_t blkno = 0; blkno < 10; ++blkno) EXPECT_EQ(fill_of(kRel, blkno, lsn), 0);
  EXPECT_EQ(fill_of(kRel, 10, lsn), 1);
  EXPECT_EQ(timeline_->reader().get_rel_page(kRel, 11, lsn).error().code, ErrorCode::kNotFound);
}

TEST_F(IngestRecords, ALargeGapIsOneMarkerWhateverTheBlockNumber) {
  const Lsn lsn = ingest(full_page(kRel, 4'000'000'000u, 1));
  EXPECT_LT(timeline_->store()->writer().open_bytes(), 1u << 20);
  EXPECT_EQ(nblocks(kRel, lsn), 4'000'000'001u);
  EXPECT_EQ(fill_of(kRel, 0, lsn), 0);
  EXPECT_EQ(fill_of(kRel, 3'999'999'999u, lsn), 0);
  EXPECT_EQ(fill_of(kRel, 4'000'000'000u, lsn), 1);
  EXPECT_FALSE(try_ingest(full_page(kRel, UINT32_MAX, 1)).has_value());
}

TEST_F(IngestRecords, ARefusedPageWithManyRecordsIsReadByItself) {
  Lsn lsn;
  for (const uint32_t blkno : {0u, 1u, 2u}) ingest(full_page(kRel, blkno, 9));
  for (size_t i = 0; i < layer::kBatchedVersionsMax; ++i)
    lsn = ingest(
        RecordBuilder(pg::Rmgr::kHeap, 0x00, 1001).block(0, kRel, 1, false, Bytes(16)).main(Bytes(3, std::byte{1})));
  const layer::BlockQuery blocks[] = {{layer::Key::rel_block(kRel, 1), Lsn()}, {layer::Key::rel_block(kRel, 2), Lsn()}};
  const PageReader& reader = timeline_->reader();
  for (const char* where : {"in memory", "in a file"}) {
    const auto histories = timeline_->store()->reader().get_blocks(blocks, lsn).value();
    EXPECT_TRUE(histories[0].is_deferred && !histories[1].is_deferred) << where;
    std::vector<Result<layer::SharedBytes>> pages;
    const auto keep = [&](uint32_t, Result<layer::SharedBytes> page) { pages.push_back(std::move(page)); };
    ASSERT_TRUE(reader.get_rel_pages(kRel, **reader.rel_size(kRel, lsn), std::array{0u, 1u, 2u}, lsn, keep));
    ASSERT_TRUE(pages.size() == 3 && pages[0] && !pages[1] && pages[2]) << where;
    EXPECT_EQ(pages[1].error().code, ErrorCode::kRedo) << pages[1].error().message;
    ASSERT_TRUE(timeline_->checkpoint());
  }
}

TEST_F(IngestRecords, ARejectedRecordHasNoEffect) {
  const Lsn before = timeline_->last_record_lsn();
  EXPECT_FALSE(try_ingest(full_page(kRel, UINT32_MAX, 1)).has_value());
  EXPECT_EQ(timeline_->last_record_lsn(), before);
  const Lsn lsn = ingest(full_page(kRel, 0, 1));
  EXPECT_EQ(nblocks(kRel, lsn), 1u);
}

TEST_F(IngestRecords, ARecordThatDoesNotFollowTheLastOneIsRefused) {
  ingest(full_page(kRel, 0, 1));
  last_start_ = kStart + 8;
  const auto refused = try_ingest(full_page(kRel, 0, 2));
  ASSERT_FALSE(refused.has_value());
  EXPECT_EQ(refused.error().code, ErrorCode::kCorrupt);
}

TEST_F(IngestRecords, OldPagesDoNotReappearAfterTruncation) {
  for (uint32_t blkno = 0; blkno < 8; ++blkno) ingest(full_page(kRel, blkno, 9));
  const Lsn cut = ingest(smgr_truncate(kRel, 2));
  EXPECT_EQ(nblocks(kRel, cut), 2u);
  const Lsn grown = ingest(full_page(kRel, 6, 1));
  EXPECT_EQ(fill_of(kRel, 1, grown), 9);
  for (uint32_t blkno = 2; blkno < 6; ++blkno) EXPECT_EQ(fill_of(kRel, blkno, grown), 0) << blkno;
  EXPECT_EQ(fill_of(kRel, 6, grown), 1);
  EXPECT_EQ(timeline_->reader().get_rel_page(kRel, 7, grown).error().code, ErrorCode::kNotFound);
}

TEST_F(IngestRecords, OldPagesDoNotReappearInALargeGap) {
  for (const uint32_t blkno : {0u, 1u, 2u, 1500u}) ingest(full_page(kRel, blkno, 9));
  const Lsn before = timeline_->last_record_lsn();
  ingest(smgr_truncate(kRel, 1));
  const Lsn grown = ingest(full_page(kRel, 3000, 1));
  EXPECT_EQ(fill_of(kRel, 0, grown), 9);
  EXPECT_EQ(fill_of(kRel, 1, grown), 0);
  EXPECT_EQ(fill_of(kRel, 1500, grown), 0);
  const Lsn written = ingest(full_page(kRel, 1500, 3));
  EXPECT_EQ(fill_of(kRel, 1500, written), 3);
  EXPECT_EQ(fill_of(kRel, 1500, before), 9);
}

TEST_F(IngestRecords, ADroppedRelationIsGoneAndItsNumberCanBeReused) {
  ingest(smgr_create(kRel));
  ingest(full_page(kRel, 0, 9));
  const Lsn dropped = ingest(commit_that_drops(1001, kRel));
  EXPECT_EQ(nblocks(kRel, dropped), std::nullopt);
  const Lsn created = ingest(smgr_create(kRel));
  EXPECT_EQ(nblocks(kRel, created), 0u);
  const Lsn grown = ingest(full_page(kRel, 1, 1));
  EXPECT_EQ(fill_of(kRel, 0, grown), 0);
}

TEST_F(IngestRecords, ImagesAreStoredForInitForksButNotForFreeSpaceMaps) {
  pg::RelTag fsm = kRel, init = kRel;
  fsm.forknum = pg::Fork::kFsm;
  init.forknum = pg::Fork::kInit;
  ingest(full_page(fsm, 0, 1));
  const Lsn lsn = ingest(full_page(init, 0, 1));
  EXPECT_EQ(nblocks(fsm, lsn), std::nullopt);
  EXPECT_EQ(nblocks(init, lsn), 1u);
}

TEST_F(IngestRecords, AFileCopiedDatabaseReadsItsSourceAsOfThatMoment) {
  ingest(full_page(kRel, 0, 1));
  ingest(full_page(kRel, 1, 2));
  // Copy database 5 to 77. The words are the fields of xl_dbase_create_file_copy_rec: db_id, tablespace_id, src_db_id,
  // src_tablespace_id.
  const Lsn copied = ingest(RecordBuilder(pg::Rmgr::kDbase, 0x00).main(words({77, 1663, 5, 1663})));
  const pg::RelTag copy{1663, 77, 16384, pg::Fork::kMain};
  ingest(full_page(kRel, 0, 8));  // The source changes after the copy.
  const Lsn later = ingest(smgr_truncate(kRel, 1));
  EXPECT_EQ(nblocks(copy, copied), 2u);
  EXPECT_EQ(fill_of(copy, 0, later), 1);
  EXPECT_EQ(fill_of(copy, 1, later), 2);
  // The copy changes independently.
  const Lsn changed = ingest(full_page(copy, 1, 3));
  EXPECT_EQ(fill_of(copy, 1, changed), 3);
  EXPECT_EQ(fill_of(copy, 1, later), 2);
  const Lsn cut = ingest(smgr_truncate(copy, 0));
  EXPECT_EQ(nblocks(copy, cut), 0u);
  const Lsn grown = ingest(full_page(copy, 1, 4));
  EXPECT_EQ(fill_of(copy, 0, grown), 0)
      << "after truncation and extension, the copy must read zeros and not the source's block";
  // A copy of the copy.
  const Lsn again = ingest(RecordBuilder(pg::Rmgr::kDbase, 0x00).main(words({78, 1663, 77, 1663})));
  const pg::RelTag second{1663, 78, 16384, pg::Fork::kMain};
  EXPECT_EQ(fill_of(second, 1, again), 4);
  // Drop database 77. The words are the fields of xl_dbase_drop_rec: db_id, ntablespaces, tablespace_ids.
  const Lsn dropped = ingest(RecordBuilder(pg::Rmgr::kDbase, 0x20).main(words({77, 1, 1663})));
  EXPECT_EQ(nblocks(copy, dropped), std::nullopt);
  EXPECT_EQ(fill_of(second, 1, dropped), 4) << "a copy must stay readable after its source database is dropped";
  EXPECT_TRUE(timeline_->reader().list_rels(1663, 77, dropped)->empty());
}

// Returns a BRIN revmap page with the given page LSN, whose first entry points to item 1 of block `block`.
Bytes revmap_page(uint16_t block, Lsn lsn) {
  Bytes page(pg::kBlockSize);
  redo::init_brin_page(page, redo::kBrinRevmapPage);
  store(page.data() + pg::kPageHeaderSize + 2, block);
  store<uint16_t>(page.data() + pg::kPageHeaderSize + 4, 1);
  pg::set_page_lsn(page, lsn);
  return page;
}
uint16_t revmap_entry(const Timeline& timeline, const pg::RelTag& rel, Lsn at) {
  const auto page = timeline.reader().get_rel_page(rel, 1, at);
  EXPECT_TRUE(page.has_value());
  return page ? load<uint16_t>(page->view().data() + pg::kPageHeaderSize + 2) : UINT16_MAX;
}

// CREATE DATABASE … STRATEGY wal_log omits the entries of revmap pages from its full-page images.
TEST_F(IngestRecords, ACopiedRevmapHasTheEntriesOfThePageThatWasCopied) {
  const auto logged = [&](const pg::RelTag& rel, const Bytes& page) {
    return ingest(RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, rel, 1, page));
  };
  const auto copied = [&](const pg::RelTag& rel, const Bytes& page) {
    return ingest(RecordBuilder(pg::Rmgr::kXlog, 0xB0).standard_image(0, rel, 1, page));
  };
  const pg::RelTag copy{1663, 77, 16384, pg::Fork::kMain}, unrelated{1663, 78, 16384, pg::Fork::kMain};
  // Create two databases. The words are the fields of xl_dbase_create_wal_log_rec: db_id, tablespace_id.
  for (const uint32_t database : {77u, 78u})
    ingest(RecordBuilder(pg::Rmgr::kDbase, 0x10).main(words({database, 1663})));
  logged(unrelated, revmap_page(9, Lsn()));
  const Lsn first = logged(kRel, revmap_page(5, Lsn()));  // The page gets this record's LSN.
  const Lsn made = copied(copy, revmap_page(5, first));
  EXPECT_EQ(revmap_entry(*timeline_, copy, made), 5);
  EXPECT_EQ(pg::page_lsn(timeline_->reader().get_rel_page(copy, 1, made)->view()), made);

  // A later change of the source does not affect the copy.
  const Lsn second = logged(kRel, revmap_page(6, Lsn()));
  EXPECT_EQ(revmap_entry(*timeline_, copy, second), 5);
  // If no revmap page in another database has the same page LSN, the source is unknown and the copy gets no entries.
  EXPECT_EQ(revmap_entry(*timeline_, copy, copied(copy, revmap_page(5, first + 8))), 0);
  EXPECT_EQ(revmap_entry(*timeline_, copy, copied(copy, revmap_page(5, Lsn()))), 0);
  // If the source page has changed since, the entries are taken from an unchanged copy of it, here in database 79.
  const Lsn file_copied = ingest(RecordBuilder(pg::Rmgr::kDbase, 0x00).main(words({79, 1663, 5, 1663})));
  EXPECT_EQ(revmap_entry(*timeline_, {1663, 79, 16384, pg::Fork::kMain}, file_copied), 6);
  logged(kRel, revmap_page(7, Lsn()));
  EXPECT_EQ(revmap_entry(*timeline_, copy, copied(copy, revmap_page(6, second))), 6);
}

// Returns the bootstrap's tablespace directories and files, each as "path" or "path -> location".
std::vector<std::string> tablespace_part(const Timeline& timeline, Lsn lsn) {
  std::vector<std::string> all;
  const auto reply = build_bootstrap(timeline, lsn);
  if (!reply) return {reply.error().message};
  for (const std::string& dir : reply->dirs)
    if (dir.starts_with("pg_tblspc")) all.push_back(dir);
  for (const wire::BootstrapFile& file : reply->files) {
    if (!file.path.starts_with("pg_tblspc")) continue;
    std::string text = file.path;
    if (S_ISLNK(file.mode))
      text += " -> " + std::string(reinterpret_cast<const char*>(file.content.data()), file.content.size());
    all.push_back(text);
  }
  std::sort(all.begin(), all.end());
  return all;
}

TEST_F(IngestRecords, TablespacesAndTheirDirectoriesAreCreatedAndDropped) {
  const auto create = [&](uint32_t oid, std::string_view path) {
    ByteWriter writer;
    writer.u32(oid);
    writer.raw(as_bytes(path));
    writer.u8(0);
    return ingest(RecordBuilder(pg::Rmgr::kTblspc, 0x00).main(writer.view()));
  };
  using Lines = std::vector<std::string>;
  const std::string version = fmt::format("PG_15_{}", test_control_file().catalog_version());
  const std::string far = "pg_tblspc/16400/" + version, near = "pg_tblspc/16401/" + version;
  const Lsn created = create(16400, "/mnt/fast");
  create(16401, "");
  // A database's first relation in a tablespace creates its directory there, without PG_VERSION. A second relation
  // changes nothing.
  const pg::RelTag far_rel{16400, 5, 700, pg::Fork::kMain};
  ingest(smgr_create(far_rel));
  ingest(smgr_create({16400, 5, 701, pg::Fork::kInit}));
  ingest(full_page(far_rel, 0, 4));
  const Lsn used = timeline_->last_record_lsn();
  EXPECT_EQ(tablespace_part(*timeline_, created), (Lines{"pg_tblspc/16400 -> /mnt/fast", far}));
  EXPECT_EQ(tablespace_part(*timeline_, used), (Lines{"pg_tblspc/16400 -> /mnt/fast", far, far + "/5", near}));
  // A database with files in two tablespaces is copied one directory at a time. Only the directory in its default
  // tablespace has PG_VERSION.
  ingest(RecordBuilder(pg::Rmgr::kDbase, 0x00).main(words({6, 16401, 5, 1663})));
  const Lsn copied = ingest(RecordBuilder(pg::Rmgr::kDbase, 0x00).main(words({6, 16400, 5, 16400})));
  EXPECT_EQ(tablespace_part(*timeline_, copied),
            (Lines{"pg_tblspc/16400 -> /mnt/fast", far, far + "/5", far + "/6", near, near + "/6",
                   near + "/6/PG_VERSION", near + "/6/pg_filenode.map"}));
  EXPECT_EQ(fill_of({16400, 6, 700, pg::Fork::kMain}, 0, copied), 4);
  // ALTER DATABASE SET TABLESPACE logs a copy with the same database OID, and then a drop of the old directory.
  ingest(RecordBuilder(pg::Rmgr::kDbase, 0x00).main(words({6, 1663, 6, 16401})));
  const Lsn moved = ingest(RecordBuilder(pg::Rmgr::kDbase, 0x20).main(words({6, 1, 16401})));
  EXPECT_EQ(tablespace_part(*timeline_, moved),
            (Lines{"pg_tblspc/16400 -> /mnt/fast", far, far + "/5", far + "/6", near}));
  // Drop the database in both tablespaces, then drop the tablespaces.
  const Lsn dropped = ingest(RecordBuilder(pg::Rmgr::kDbase, 0x20).main(words({6, 2, 1663, 16400})));
  EXPECT_EQ(tablespace_part(*timeline_, dropped), (Lines{"pg_tblspc/16400 -> /mnt/fast", far, far + "/5", near}));
  EXPECT_EQ(nblocks({16400, 6, 700, pg::Fork::kMain}, dropped), std::nullopt);
  ingest(RecordBuilder(pg::Rmgr::kTblspc, 0x10).main(words({16401})));
  const Lsn gone = ingest(RecordBuilder(pg::Rmgr::kTblspc, 0x10).main(words({16400})));
  EXPECT_EQ(tablespace_part(*timeline_, gone), Lines{});
  EXPECT_EQ(nblocks(far_rel, gone), std::nullopt);
  EXPECT_EQ(fill_of(far_rel, 0, dropped), 4)
      << "the block must still be readable at an LSN before the tablespace was dropped";
}

TEST_F(IngestRecords, NextXidAdvancesPastTheXidOfEveryRecord) {
  // A record of any resource manager advances nextXid (rule 12 in docs/internals/invariants.md). The record here is a
  // logical message of a transaction that never commits or aborts.
  ByteWriter message;
  message.u32(5);
  message.u32(0);
  message.u64(1);
  message.u64(1);
  message.u16(0x4100);
  const Lsn lsn = ingest(RecordBuilder(pg::Rmgr::kLogicalMsg, 0x00, 1234).main(message.view()));
  EXPECT_EQ(timeline_->start_point(lsn)->checkpoint.next_full_xid, 1235u);
}

TEST_F(IngestRecords, AnOnlineCheckpointRaisesCountersAndAShutdownCheckpointSetsThem) {
  ingest(commit(2000));
  pg::Checkpoint checkpoint = test_control_file().checkpoint();
  checkpoint.next_full_xid = 1500;
  checkpoint.next_oid = 99999;
  const Lsn online = ingest(RecordBuilder(pg::Rmgr::kXlog, 0x10).main(pg::encode_checkpoint(checkpoint, 15)));
  EXPECT_EQ(timeline_->start_point(online)->checkpoint.next_full_xid, 2001u);
  EXPECT_NE(timeline_->start_point(online)->checkpoint.next_oid, 99999u)
      << "an online checkpoint must not set nextOid, which comes from XLOG_NEXTOID records";
  const Lsn next_oid = ingest(RecordBuilder(pg::Rmgr::kXlog, 0x30).main(words({24576})));
  EXPECT_EQ(timeline_->start_point(next_oid)->checkpoint.next_oid, 24576u);
  checkpoint.next_full_xid = 3000;
  const Lsn shutdown = ingest(RecordBuilder(pg::Rmgr::kXlog, 0x00).main(pg::encode_checkpoint(checkpoint, 15)));
  EXPECT_EQ(timeline_->start_point(shutdown)->checkpoint, checkpoint);
}

TEST_F(IngestRecords, ARelationMapIsReplaced) {
  ByteWriter update;
  update.u32(5);
  update.u32(1663);
  update.u32(512);
  update.raw(Bytes(512, std::byte{9}));
  const Lsn lsn = ingest(RecordBuilder(pg::Rmgr::kRelmap, 0x00).main(update.view()));
  const auto map = timeline_->store()->reader().get_latest(layer::Key::relmap(1663, 5), lsn);
  EXPECT_EQ((*map)->bytes.to_bytes(), Bytes(512, std::byte{9}));
}

TEST_F(IngestRecords, ForgedPathsAndMapsCannotInflateABootstrap) {
  const auto with_payload = [](pg::Rmgr rmgr, Bytes data, size_t size) {
    data.resize(data.size() + size, std::byte{'x'});
    return RecordBuilder(rmgr, 0x00).main(data);
  };
  EXPECT_FALSE(try_ingest(with_payload(pg::Rmgr::kRelmap, words({5, 1663, 1025}), 1025)));
  EXPECT_FALSE(try_ingest(with_payload(pg::Rmgr::kTblspc, words({20000}), 1025)));
  Lsn lsn;
  for (uint32_t oid = 20'000; oid < 85'000; ++oid) lsn = ingest(with_payload(pg::Rmgr::kTblspc, words({oid}), 1024));
  const auto reply = build_bootstrap(*timeline_, lsn);
  EXPECT_TRUE(!reply && reply.error().message.contains("too many databases"));
}

TEST_F(IngestRecords, ARepeatedTablespaceIsDroppedOnce) {
  ingest(RecordBuilder(pg::Rmgr::kDbase, 0x10).main(words({70000, 1663})));
  ByteWriter drop;
  drop.raw(words({70000, 100'000}));
  for (int i = 0; i < 100'000; ++i) drop.u32(1663);
  ingest(RecordBuilder(pg::Rmgr::kDbase, 0x20).main(drop.view()));
  EXPECT_LT(timeline_->store()->writer().open_bytes(), 1u << 20);
}

TEST_F(IngestRecords, EachPageStoresOnlyItsPartOfALargeCommit) {
  ingest(commit(1000));
  ByteWriter data;
  data.raw(words({0, 0, 2, 100}));  // The time, xinfo, and the number of subtransactions.
  for (uint32_t page = 0; page < 100; ++page) data.u32(page * 32768 + 1002);
  const Lsn lsn = ingest(RecordBuilder(pg::Rmgr::kXact, 0x80, 1001).main(data.view()));
  restart();
  for (uint32_t page = 0; page < 100; ++page) {
    const pg::SlruSegment segment{pg::SlruKind::kClog, page / 32};
    EXPECT_EQ(static_cast<int>(timeline_->reader().get_slru_page(segment, page % 32, lsn)->view()[250]),
              page == 0 ? 0b010101 : 0b010000);
    EXPECT_LT((*timeline_->store()->reader().get_latest(layer::Key::slru_block(segment, page % 32), lsn))->bytes.size(),
              64u);
  }
}

TEST_F(IngestRecords, ClogPagesComeWithTheirFirstRecordAndSegmentsGoWithTruncation) {
  ByteWriter zero_page;
  zero_page.u32(0);  // The number of the clog page to zero.
  ingest(RecordBuilder(pg::Rmgr::kClog, 0x00).main(zero_page.view()));
  const Lsn committed = ingest(commit(1001));
  const pg::SlruSegment segment{pg::SlruKind::kClog, 0};
  auto page = timeline_->reader().get_slru_page(segment, 0, committed);
  ASSERT_TRUE(page.has_value()) << page.error().message;
  EXPECT_EQ(static_cast<int>(page->view()[1001 / 4]) >> (1001 % 4 * 2) & 3, 1)
      << "pg_xact must show transaction 1001 as committed";
  EXPECT_EQ(timeline_->reader().get_slru_page(segment, 1, committed).error().code, ErrorCode::kNotFound);
  // Zero clog page 40, and then truncate the clog before it. The words of the second record are the fields of
  // xl_clog_truncate: pageno, oldestXact, oldestXactDb.
  ingest(RecordBuilder(pg::Rmgr::kClog, 0x00).main(words({40})));
  const Lsn cut = ingest(RecordBuilder(pg::Rmgr::kClog, 0x10).main(words({40, 40 * 32768, 5})));
  EXPECT_EQ(*timeline_->reader().slru_size(segment, cut), std::nullopt);
  EXPECT_EQ(*timeline_->reader().slru_size({pg::SlruKind::kClog, 1}, cut), 9u);
  EXPECT_EQ(timeline_->start_point(cut)->checkpoint.oldest_xid, 40u * 32768);
}

TEST_F(IngestRecords, ACopyOfARevmapThatNobodyCanReadIsRefusedAsWell) {
  const pg::RelTag copy{1663, 77, 16384, pg::Fork::kMain};
  ingest(RecordBuilder(pg::Rmgr::kDbase, 0x10).main(words({77, 1663})));
  ingest(RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, kRel, 1, revmap_page(5, Lsn())));
  const Lsn refused = ingest(RecordBuilder(pg::Rmgr::kHeap, 0x00, 1001)
                                 .block(0, kRel, 1, false, Bytes(16, std::byte{1}))
                                 .main(Bytes(3, std::byte{1})));
  ASSERT_EQ(timeline_->reader().get_rel_page(kRel, 1, refused).error().code, ErrorCode::kRedo);
  const Lsn copied = ingest(RecordBuilder(pg::Rmgr::kXlog, 0xB0).standard_image(0, copy, 1, revmap_page(5, refused)));
  const auto page = timeline_->reader().get_rel_page(copy, 1, copied);
  ASSERT_FALSE(page.has_value()) << "the read must fail, because an empty BRIN revmap would make queries miss rows";
  EXPECT_EQ(page.error().code, ErrorCode::kRedo) << page.error().message;
  EXPECT_NE(page.error().message.find("copied"), std::string::npos) << page.error().message;
  const Lsn cured = ingest(RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, copy, 1, revmap_page(6, Lsn())));
  EXPECT_EQ(revmap_entry(*timeline_, copy, cured), 6);
}

// Builds an xl_parameter_change record. The fixture's control file starts with commit timestamps on.
RecordBuilder parameters(uint8_t track) {
  ByteWriter writer;
  for (const uint32_t value : {100u, 8u, 10u, 5u, 64u, 1u}) writer.u32(value);
  writer.u8(0);
  writer.u8(track);
  writer.u16(0);
  return RecordBuilder(pg::Rmgr::kXlog, 0x60).main(writer.view());
}

// A fixture in which disk reads fail temporarily and the failed record is retried.
class FailingReads : public TestTimeline {
 protected:
  void SetUp() override {
    store_options_.disk = disk_;
    store_options_.block_cache = std::make_shared<layer::BlockCache>(0);
    store_options_.version_cache = std::make_shared<layer::VersionCache>(0);
    TestTimeline::SetUp();
  }
  // Ingests the record while `count` disk reads, starting with number `first`, fail. Retries the record if that made it
  // fail. Returns false if the record needed too few reads to hit a failure.
  bool ingest_with_failing_reads(const RecordBuilder& record, uint64_t first, uint64_t count) {
    const auto reads = std::make_shared<std::atomic<uint64_t>>(0);
    disk_->before_read([=]() -> Status {
      const uint64_t read = reads->fetch_add(1);
      if (read >= first && read - first < count) return fail(ErrorCode::kIo, "too many open files");
      return {};
    });
    const auto refused = try_ingest(record);
    disk_->before_read(nullptr);
    const bool failed = *reads > first;
    if (!refused) ingest(record);
    return failed;
  }
  const std::shared_ptr<layer::FaultDisk> disk_ = std::make_shared<layer::FaultDisk>(0);
};

TEST_F(FailingReads, AFailedReadNeverLeavesACopiedRevmapEmpty) {
  const pg::RelTag copy{1663, 77, 16384, pg::Fork::kMain};
  ingest(RecordBuilder(pg::Rmgr::kDbase, 0x10).main(words({77, 1663})));
  const Lsn source = ingest(RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, kRel, 1, revmap_page(5, Lsn())));
  restart();
  const RecordBuilder copied = RecordBuilder(pg::Rmgr::kXlog, 0xB0).standard_image(0, copy, 1, revmap_page(5, source));
  uint64_t reads = 0;
  while (ingest_with_failing_reads(copied, reads, 1)) {
    ASSERT_EQ(revmap_entry(*timeline_, copy, timeline_->last_record_lsn()), 5) << "after read " << reads;
    ++reads;
  }
  EXPECT_GT(reads, 0u);
}

TEST_F(FailingReads, AFailedParameterChangeIsRolledBack) {
  ingest(commit(1001));
  restart();
  const auto segments = [&] {
    return timeline_->reader().list_slru(pg::SlruKind::kCommitTs, timeline_->last_record_lsn())->size();
  };
  ASSERT_EQ(segments(), 1u);
  uint64_t reads = 0;
  for (bool more = true; more; ++reads) {
    more = ingest_with_failing_reads(parameters(0), reads, UINT64_MAX);
    ASSERT_EQ(segments(), 0u) << "after read " << reads;
    more |= ingest_with_failing_reads(parameters(1), reads, UINT64_MAX);
    ASSERT_EQ(segments(), 1u) << "after read " << reads;
  }
  EXPECT_GT(reads, 1u);
}

TEST_F(IngestRecords, ABusyPagesHistoryStaysShort) {
  ingest(RecordBuilder(pg::Rmgr::kClog, 0x00).main(words({0})));
  Lsn lsn;
  for (uint32_t xid = 1000; xid < 3000; ++xid) lsn = ingest(commit(xid));
  const pg::SlruSegment segment{pg::SlruKind::kClog, 0};
  const auto versions = timeline_->store()->reader().get_versions(layer::Key::slru_block(segment, 0), lsn);
  EXPECT_LE(versions->size(), HotPages::kMaxChainLength);
  const auto page = timeline_->reader().get_slru_page(segment, 0, lsn);
  for (uint32_t xid = 1000; xid < 3000; ++xid)
    ASSERT_EQ(static_cast<int>(page->view()[xid / 4]) >> (xid % 4 * 2) & 3, 1) << xid;
}

TEST_F(IngestRecords, CommitTimestampsComeAndGoWithTheirSetting) {
  const Lsn committed = ingest(commit(1001));
  const auto segments = [&](Lsn at) { return timeline_->reader().list_slru(pg::SlruKind::kCommitTs, at)->size(); };
  EXPECT_EQ(segments(committed), 1u);
  const Lsn off = ingest(parameters(0));
  EXPECT_EQ(segments(off), 0u);
  EXPECT_EQ(segments(ingest(commit(1002))), 0u);
  const Lsn on = ingest(parameters(1));
  EXPECT_EQ(segments(on), 1u);
  EXPECT_EQ(timeline_->start_point(on)->checkpoint.oldest_commit_ts_xid, 1003u);
}

TEST_F(IngestRecords, ARecordWithoutABaseIsAnErrorForItsPageAlone) {
  // A heap insert into an uninitialized page makes reads of that page fail. The error names the record and the LSN.
  const Lsn other = ingest(full_page(kRel, 0, 5));
  (void)other;
  const Lsn lsn = ingest(RecordBuilder(pg::Rmgr::kHeap, 0x00, 1001)
                             .block(0, kRel, 1, false, Bytes(16, std::byte{1}))
                             .main(Bytes(3, std::byte{1})));
  const auto page = timeline_->reader().get_rel_page(kRel, 1, lsn);
  ASSERT_FALSE(page.has_value());
  EXPECT_EQ(page.error().code, ErrorCode::kRedo) << page.error().message;
  EXPECT_NE(page.error().message.find("1663/5/16384"), std::string::npos);
  EXPECT_NE(page.error().message.find(to_string(lsn)), std::string::npos);
  EXPECT_EQ(fill_of(kRel, 0, lsn), 5);
  // Reads keep failing until a record replaces the whole page.
  const Lsn rebuilt = ingest(full_page(kRel, 1, 6));
  EXPECT_EQ(fill_of(kRel, 1, rebuilt), 6);
}

TEST_F(IngestRecords, CountersSurviveFreezeAndReopening) {
  ASSERT_TRUE(timeline_->announce_history({{1, kStart}, {3, kStart}}).has_value());
  ingest(full_page(kRel, 0, 1));
  const Lsn lsn = ingest(commit(4321));
  restart();
  EXPECT_EQ(timeline_->last_record_lsn(), lsn);
  EXPECT_EQ(timeline_->fence().latest_term(), 3u);
  EXPECT_EQ(timeline_->start_point(lsn)->checkpoint.next_full_xid, 4322u);
  EXPECT_EQ(*timeline_->start_ingest(), lsn);
  ingest(full_page(kRel, 0, 2));
}

TEST_F(IngestRecords, AStreamThatDisagreesWithWhatWeHaveIsRefused) {
  ASSERT_TRUE(timeline_->announce_history({{1, kStart}}).has_value());
  const Lsn first = ingest(commit(1001));
  ingest(commit(1002));
  EXPECT_FALSE(timeline_->announce_history({{1, kStart}, {2, first}}).has_value());
  EXPECT_TRUE(timeline_->announce_history({{1, kStart}, {2, timeline_->last_record_lsn()}}).has_value());
  EXPECT_EQ(timeline_->fence().latest_term(), 2u);
}

// A safekeeper's commit_lsn is behind the WAL that the pageserver has ingested, and a new term began in between, which
// the safekeeper does not know yet. The pageserver must wait for it instead of reporting a conflict.
TEST_F(IngestRecords, ASafekeeperThatLagsIsWaitedFor) {
  ASSERT_TRUE(timeline_->announce_history({{1, kStart}}).has_value());
  const Lsn first = ingest(commit(1001));
  const TermHistory ours{{1, kStart}, {3, first}};
  ASSERT_TRUE(timeline_->announce_history(ours).has_value());
  ingest(commit(1002));

  const auto lagging = timeline_->announce_history({{1, kStart}}, first);
  ASSERT_TRUE(lagging.has_value()) << lagging.error().message;
  EXPECT_FALSE(*lagging) << "the WAL of a safekeeper in an older term must not be ingested";
  const auto adopted = timeline_->announce_history({{1, kStart}, {2, first}}, first);
  ASSERT_TRUE(adopted.has_value()) << "a history that ends in a superseded term must not be an error: "
                                   << adopted.error().message;
  EXPECT_FALSE(*adopted);
  EXPECT_FALSE(timeline_->announce_history({{1, kStart}, {4, first}}).has_value())
      << "a history in which a newer term overwrites ingested WAL must be an error";
  const auto longer = timeline_->announce_history(ours);
  ASSERT_TRUE(longer.has_value());
  EXPECT_TRUE(*longer);
}

// The primary of term 3 was elected without the WAL record that term 1 wrote, and committed nothing. Term 4 then
// committed that record. A safekeeper that is still in term 3 merely lags, so it must not be reported as a conflict.
TEST_F(IngestRecords, ASafekeeperWhoseLastTermDiedBeforeOlderWalWasCommittedIsWaitedFor) {
  ASSERT_TRUE(timeline_->announce_history({{1, kStart}}).has_value());
  const Lsn first = ingest(commit(1001));
  EXPECT_EQ(timeline_->announce_history({{1, kStart}, {4, first}}), true);
  EXPECT_EQ(timeline_->announce_history({{1, kStart}, {3, kStart}}, kStart), false);
  EXPECT_FALSE(timeline_->announce_history({{1, kStart}, {3, kStart}}, first).has_value())
      << "the history must be an error, because term 3 committed WAL that conflicts with ingested WAL";
  // A safekeeper that does not know term 4 replaces the stored term history with a shorter one. Even after that, a
  // safekeeper in term 3 must count as lagging, not as conflicting.
  EXPECT_EQ(timeline_->announce_history({{1, kStart}}, first), true);
  EXPECT_EQ(timeline_->announce_history({{1, kStart}, {3, kStart}}, kStart), false);
  EXPECT_FALSE(timeline_->announce_history({{1, kStart}, {2, kStart}, {3, first}}).has_value())
      << "the history must be an error, because term 2 committed WAL that conflicts with ingested WAL";
}

// Safekeepers drop the oldest entries of a term history once the pageserver has WAL of the first remaining term. The
// pageserver must accept such a shortened history if it is consistent with the ingested WAL.
TEST_F(IngestRecords, AHistoryThatBeginsLaterAgreesWhereItIsProven) {
  ASSERT_TRUE(timeline_->announce_history({{1, kStart}}).has_value());
  const Lsn first = ingest(commit(1001));
  ASSERT_TRUE(timeline_->announce_history({{1, kStart}, {3, first}}).has_value());
  const Lsn second = ingest(commit(1002));
  EXPECT_TRUE(*timeline_->announce_history({{3, first}, {4, second}}));
  EXPECT_TRUE(*timeline_->announce_history({{1, kStart}, {3, first}, {4, second}}))
      << "a history that still includes term 1 must be accepted too";
  EXPECT_TRUE(timeline_->check_history({{3, first}}, second).has_value());
  EXPECT_FALSE(timeline_->announce_history({{5, first}}).has_value())
      << "the history must be an error, because it omits the term of WAL that is already ingested";
  EXPECT_TRUE(*timeline_->announce_history({{5, Lsn(second.bytes() + 8)}}))
      << "a history that begins after the ingested WAL must be accepted, because all earlier WAL is committed";
}

// When the pageserver rebuilds a timeline, it ingests WAL from the timeline's start, but the safekeeper's term history
// may begin at a later LSN. Ingest must be able to resume after a restart even before it has reached that LSN.
TEST_F(IngestRecords, WhatIsIngestedBeforeAHistoryBeginsIsShared) {
  const Lsn ahead(kStart.bytes() + 100'000);
  ASSERT_TRUE(*timeline_->announce_history({{3, ahead}}));
  const Lsn lsn = ingest(commit(1001));
  restart();
  ASSERT_EQ(*timeline_->start_ingest(), lsn);
  const auto shorter = timeline_->announce_history({{4, Lsn(ahead.bytes() + 8)}});
  ASSERT_TRUE(shorter.has_value()) << shorter.error().message;
  EXPECT_TRUE(*shorter);
  const auto lagging = timeline_->announce_history({{1, kStart}, {2, lsn}}, lsn);
  ASSERT_TRUE(lagging.has_value()) << lagging.error().message;
  EXPECT_FALSE(*lagging) << "a safekeeper whose last term precedes the first known term must count as lagging";
}

}  // namespace
}  // namespace helium::pageserver
