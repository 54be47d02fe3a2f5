// Goal: the prologue is valid WAL that joins the real WAL at any position, and it names exactly the open transactions.
// Method: build prologues before positions around page and segment boundaries and decode them; scan hand-made records.

#include "compute/agent/standby/replay_prologue.h"

#include <gtest/gtest.h>

#include "common/pg/wal/wal_build.h"
#include "common/pg/wal/wal_position.h"
#include "common/pg/wal/wal_stream.h"
#include "common/redo/xact_record.h"

namespace helium::agent {
namespace {

// A test WAL record whose main data is a list of 32-bit words. It owns the bytes that `decoded` points into.
struct WordRecord {
  WordRecord(pg::Rmgr rmgr, uint8_t info, uint32_t xid, std::initializer_list<uint32_t> words) {
    for (const uint32_t word : words) data.u32(word);
    decoded.rmgr = static_cast<uint8_t>(rmgr);
    decoded.info = info;
    decoded.xid = xid;
    decoded.main_data = data.view();
  }
  ByteWriter data;
  pg::DecodedRecord decoded;
};

TEST(ReplayPrologue, JoinsTheRealWalAtEveryPositionAroundPageAndSegmentBoundaries) {
  OpenTransactions open{.next_xid = 50'000, .subxids = {{100, {}}}, .locks = {{100, 5, 16384}}};
  for (uint32_t subxid = 101; subxid < 20'000; ++subxid) open.subxids[100].push_back(subxid);
  const Bytes first = pg::build_record(static_cast<uint8_t>(pg::Rmgr::kLogicalMsg), 0, 0, Lsn(8), Bytes(100));
  for (const uint64_t boundary : {uint64_t{0x2000000}, uint64_t{0x2006000}}) {
    for (uint64_t at = boundary - 64; at < boundary + 128; at += 8) {
      if (at > boundary && at <= boundary + pg::wal_page_header_size(Lsn(boundary))) continue;
      SCOPED_TRACE(at);
      pg::Checkpoint checkpoint;
      checkpoint.redo = pg::wal_record_start_after(Lsn(at));
      const Result<ReplayPrologue> prologue = build_replay_prologue(open, checkpoint, first, 1, 15);
      ASSERT_TRUE(prologue);
      pg::WalStreamDecoder decoder(prologue->start_lsn, 15);
      decoder.feed(prologue->wal);
      Lsn previous;
      size_t subxids = 0;
      while (const auto record = decoder.next().value()) {
        const pg::DecodedRecord decoded = pg::decode_record(record->bytes, 15).value();
        EXPECT_EQ(decoded.prev_lsn, previous);
        previous = record->start_lsn;
        if (const auto assignment = redo::parse_xact_assignment(decoded)) subxids += assignment->subxids.size();
      }
      EXPECT_EQ(previous, checkpoint.redo);
      EXPECT_EQ(prologue->end_lsn(), pg::record_end_of(checkpoint.redo, static_cast<uint32_t>(first.size())));
      EXPECT_EQ(subxids, open.subxids[100].size());
    }
  }
}

TEST(OpenTransactions, ComeFromTheWalAndFromPgSubtransAcrossWraparound) {
  constexpr uint32_t kTop = UINT32_MAX - 1, kEnded = 4, kNext = 10, kHasInfo = 0x80, kHasSubxacts = 2;
  OpenTransactionScan scan(15);
  ASSERT_TRUE(scan.observe(
      WordRecord(pg::Rmgr::kStandby, redo::kStandbyRunningXacts, 0, {3, 0, 1, 12, kTop, 9, kTop, kEnded, 11}).decoded));
  ASSERT_TRUE(scan.observe(WordRecord(pg::Rmgr::kXact, redo::kXactAssignment, 0, {kTop, 2, 8, 13}).decoded));
  ASSERT_TRUE(scan.observe(WordRecord(pg::Rmgr::kXact, redo::kXactCommit, kEnded, {0, 0}).decoded));
  pg::Checkpoint checkpoint;
  checkpoint.next_full_xid = uint64_t{1} << 32 | kNext;
  checkpoint.oldest_active_xid = kTop;
  const std::map<uint32_t, uint32_t> parents = {{UINT32_MAX, kTop}, {3, UINT32_MAX}, {5, kEnded}};
  const auto open = scan.finish(checkpoint, [&](uint32_t segment) {
    Bytes file(65536 * 4);
    for (const auto& [xid, parent] : parents) {
      if (xid / 65536 == segment) store(&file[xid % 65536 * 4], parent);
    }
    return file;
  });
  ASSERT_TRUE(open);
  EXPECT_EQ(open->subxids, (decltype(open->subxids){{kTop, {3, 8, UINT32_MAX}}}));

  const auto ends_with = [&](uint8_t op, uint32_t subxid) {
    const WordRecord end(pg::Rmgr::kXact, static_cast<uint8_t>(op | kHasInfo), kTop, {0, 0, kHasSubxacts, 1, subxid});
    return open->check_commit(end.decoded, 15).has_value();
  };
  EXPECT_TRUE(ends_with(redo::kXactCommit, 3));
  EXPECT_TRUE(ends_with(redo::kXactCommit, 13));
  EXPECT_FALSE(ends_with(redo::kXactCommit, 7));
  EXPECT_TRUE(ends_with(redo::kXactAbort, 7));
}

TEST(OpenTransactions, ATruncatedTwoPhaseStateIsRefused) {
  const Bytes whole(72 + 8);  // The smallest valid state: a 72-byte header and the 8-byte end record.
  EXPECT_TRUE(OpenTransactionScan(15).add_prepared(whole));
  for (size_t size = 0; size < whole.size(); ++size) {
    EXPECT_FALSE(OpenTransactionScan(15).add_prepared(ByteView(whole).first(size))) << size;
  }
}

}  // namespace
}  // namespace helium::agent
