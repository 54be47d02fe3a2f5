// Goal: a restarted subscriber knows how far it has applied changes. Every record that carries an origin's progress
// updates it, at each LSN. A branch starts without its parent's origins.
// Method: ingest handmade records and decode the origin file in the bootstrap.

#include <algorithm>

#include "pageserver/read/bootstrap.h"
#include "pageserver/testing/test_timeline.h"
#include "common/pg/files/origin_file.h"

namespace helium::pageserver {
namespace {

using Origins = std::vector<pg::OriginProgress>;

class IngestOrigins : public TestTimeline {
 protected:
  static Origins origins(const Timeline& timeline, Lsn lsn) {
    const auto reply = build_bootstrap(timeline, lsn);
    if (!reply) {
      ADD_FAILURE() << reply.error().message;
      return {};
    }
    for (const wire::BootstrapFile& file : reply->files)
      if (file.path == pg::kOriginFile) return *pg::decode_origin_file(file.content);
    return {};
  }
  Origins origins(Lsn lsn) const { return origins(*timeline_, lsn); }

  // Builds a transaction end record with xact_time, xinfo (HAS_ORIGIN, plus HAS_TWOPHASE and the xid if prepared),
  // origin_lsn and origin_timestamp.
  static RecordBuilder end(uint8_t op, uint32_t xid, uint16_t origin, uint64_t remote_lsn, bool prepared = false) {
    ByteWriter writer;
    writer.u64(1);
    writer.u32(1u << 5 | (prepared ? 1u << 4 : 0));
    if (prepared) writer.u32(xid);
    writer.u64(remote_lsn);
    writer.u64(2);
    return RecordBuilder(pg::Rmgr::kXact, op | 0x80, prepared ? 0 : xid).origin(origin).main(writer.view());
  }
  // Builds PostgreSQL 15's xl_xact_prepare without subtransactions.
  static RecordBuilder prepare(uint32_t xid, uint16_t origin, uint64_t remote_lsn) {
    ByteWriter writer;
    writer.u32(0x57F94534);
    writer.u32(0);
    writer.u32(xid);
    writer.u32(5);
    writer.zeros(38);
    writer.u16(8);  // gid length
    writer.u64(remote_lsn);
    writer.u64(2);
    writer.raw(Bytes(8, std::byte{'g'}));
    RecordBuilder record(pg::Rmgr::kXact, 0x10, xid);
    if (origin != 0) record.origin(origin);
    return record.main(writer.view());
  }
  static RecordBuilder set(uint16_t origin, uint64_t remote_lsn, bool allow_backward) {
    ByteWriter writer;
    writer.u64(remote_lsn);
    writer.u16(origin);
    writer.u8(allow_backward);
    writer.zeros(5);
    return RecordBuilder(pg::Rmgr::kReplOrigin, 0x00).main(writer.view());
  }
  static RecordBuilder drop(uint16_t origin) {
    ByteWriter writer;
    writer.u16(origin);
    return RecordBuilder(pg::Rmgr::kReplOrigin, 0x10).main(writer.view());
  }
};

TEST_F(IngestOrigins, EveryRecordWithProgressAdvancesTheOrigin) {
  EXPECT_EQ(origins(ingest(commit(1001))), Origins{});
  EXPECT_EQ(origins(ingest(end(0x00, 1002, 1, 0x100))), (Origins{{1, Lsn(0x100)}}));  // 0x00 is XLOG_XACT_COMMIT.
  EXPECT_EQ(origins(ingest(end(0x20, 1003, 1, 0x180))), (Origins{{1, Lsn(0x180)}}));  // 0x20 is XLOG_XACT_ABORT.
  EXPECT_EQ(origins(ingest(prepare(1004, 2, 0x200))), (Origins{{1, Lsn(0x180)}, {2, Lsn(0x200)}}));
  EXPECT_EQ(origins(ingest(prepare(1005, 0, 0x900))), (Origins{{1, Lsn(0x180)}, {2, Lsn(0x200)}}))
      << "a record without a replication origin must not advance any origin";
  EXPECT_EQ(origins(ingest(end(0x30, 1004, 2, 0x280, true))), (Origins{{1, Lsn(0x180)}, {2, Lsn(0x280)}}));
  EXPECT_EQ(origins(ingest(end(0x40, 1005, 2, 0x300, true))), (Origins{{1, Lsn(0x180)}, {2, Lsn(0x300)}}));
  // A commit never moves progress backward, and the do-not-replicate origin has no progress.
  EXPECT_EQ(origins(ingest(end(0x00, 1006, 2, 0x200))), (Origins{{1, Lsn(0x180)}, {2, Lsn(0x300)}}));
  const Lsn before = ingest(end(0x00, 1007, 0xFFFF, 0x999));
  EXPECT_EQ(origins(before), (Origins{{1, Lsn(0x180)}, {2, Lsn(0x300)}}));
  // pg_replication_origin_advance can also move progress backward.
  EXPECT_EQ(origins(ingest(set(1, 0x80, false))), (Origins{{1, Lsn(0x180)}, {2, Lsn(0x300)}}));
  EXPECT_EQ(origins(ingest(set(1, 0x80, true))), (Origins{{1, Lsn(0x80)}, {2, Lsn(0x300)}}));
  EXPECT_EQ(origins(ingest(drop(1))), (Origins{{2, Lsn(0x300)}}));
  EXPECT_EQ(origins(ingest(set(1, 0x10, false))), (Origins{{1, Lsn(0x10)}, {2, Lsn(0x300)}}))
      << "the ID of a dropped origin must be reusable";
  EXPECT_EQ(origins(before), (Origins{{1, Lsn(0x180)}, {2, Lsn(0x300)}}))
      << "a read at an earlier LSN must still return the progress as of that LSN";
}

TEST_F(IngestOrigins, ProgressSurvivesFreezeAndReopening) {
  const Lsn lsn = ingest(end(0x00, 1002, 7, 0x100));
  ASSERT_TRUE(timeline_->checkpoint().has_value());
  timeline_.reset();
  timeline_ = *Timeline::attach(root_id_, *layer::TimelineStore::open(dir_ / "root", {}), nullptr, options());
  ASSERT_TRUE(timeline_->start_ingest().has_value());
  EXPECT_EQ(origins(lsn), (Origins{{7, Lsn(0x100)}}));
  EXPECT_EQ(origins(ingest(end(0x00, 1003, 7, 0x80))), (Origins{{7, Lsn(0x100)}}))
      << "a commit with a lower origin LSN must not move the stored progress backward";
}

TEST_F(IngestOrigins, ABranchStartsWithoutItsParentsOrigins) {
  ingest(set(1, 0x500, false));
  ingest(set(2, 0x500, false));
  const Lsn at = ingest(commit(1001));
  const auto child = branch(timeline_, *timeline_->branch_point(at, Timeline::Rounding::kExact), "child");
  ASSERT_TRUE(child->start_ingest().has_value());
  EXPECT_EQ(origins(*child, at), Origins{});
  EXPECT_TRUE(build_bootstrap(*child, at)->is_branch);
  EXPECT_FALSE(build_bootstrap(*timeline_, at)->is_branch);
  timeline_ = child;
  // Progress on the branch does not start from the parent's value.
  EXPECT_EQ(origins(ingest(set(2, 0x90, false))), (Origins{{2, Lsn(0x90)}}));
}

}  // namespace
}  // namespace helium::pageserver
