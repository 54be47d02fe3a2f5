// Goal: only files on the allowlist are restored, and a clean stop appends the files that are not in WAL yet after the
// shutdown checkpoint.
// Method: the tests build a data directory by hand and decode the WAL that is generated for it.

#include "compute/agent/saved_state/auxiliary_files.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <iterator>

#include "common/base/crc32c.h"
#include "common/base/testing/source_dir.h"
#include "compute/agent/postgres/data_directory.h"
#include "common/io/durable_file.h"
#include "common/pg/wal/wal_record.h"
#include "common/pg/wal/wal_stream.h"
#include "common/pg/page/page.h"
#include "common/redo/redo.h"
#include "common/redo/side_effects.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;

Bytes fixture(const std::string& name) {
  std::ifstream file(source_path("tests/compat/" + name), std::ios::binary);
  EXPECT_TRUE(file) << name;
  const std::string text{std::istreambuf_iterator<char>(file), {}};
  const ByteView bytes = as_bytes(text);
  return {bytes.begin(), bytes.end()};
}

TEST(AuxiliaryFiles, OnlyAllowlistedPathsAreWritten) {
  for (const char* good :
       {"pg_replslot/s/state", "pg_logical/replorigin_checkpoint", "pg_stat/pgstat.stat", "PG_VERSION"})
    EXPECT_TRUE(check_auxiliary_path(good, 100)) << good;
  for (const char* bad : {"pg_replslot/s/other", "pg_logical/x", "pg_stat/x", "pg_replslot/a/b/state"})
    EXPECT_FALSE(check_auxiliary_path(bad, 100)) << bad;
  EXPECT_FALSE(check_auxiliary_path("pg_replslot/s/state", 5000));
}

class ShutdownWalTest : public testing::Test {
 protected:
  ShutdownWalTest() {
    char name[] = "/tmp/helium-lastwal-XXXXXX";
    pgdata_ = ::mkdtemp(name);
    for (const char* dir : {"global", "pg_wal", "pg_replslot", "pg_replslot/s", "pg_stat", "pg_logical",
                            "pg_logical/snapshots", "pg_logical/mappings"})
      fs::create_directory(pgdata_ / dir);
    auto control = *pg::ControlFile::parse(fixture("pg15/pg_control.bin"), 15);
    checkpoint_ =
        pg::build_shutdown_checkpoint(kX, Lsn(0x2000028), control.checkpoint(), control.system_identifier(), 15);
    control.set_shutdown_checkpoint(checkpoint_.record_start, checkpoint_.checkpoint, 1);
    write("global/pg_control", control.encode());
    EXPECT_TRUE(write_wal_segments(pgdata_ / "pg_wal",
                                   pg::build_sparse_pieces(kX, checkpoint_.wal, control.system_identifier(), 15)));
    key_ = auxiliary_key(control, timeline_);
  }
  ~ShutdownWalTest() override { fs::remove_all(pgdata_); }

  void write(const std::string& path, ByteView content) { ASSERT_TRUE(write_durable(pgdata_ / path, content)); }
  void mark(const std::string& path) {
    const timespec times[2] = {{0, UTIME_OMIT},
                               pg::auxiliary_mark(static_cast<int64_t>(fs::file_size(pgdata_ / path)))};
    ASSERT_EQ(::utimensat(AT_FDCWD, (pgdata_ / path).c_str(), times, 0), 0);
  }
  Result<ShutdownWal> build(Lsn end, const std::vector<SequenceState>& sequences = {}) {
    return build_shutdown_wal(pgdata_, end, 15, timeline_, sequences);
  }

  // This LSN is near the end of a WAL page, so that the following records cross the page boundary.
  static constexpr Lsn kX{0x3000000 + 8192 - 160};
  fs::path pgdata_;
  const TimelineId timeline_ = random_id<TimelineId>();
  pg::SyntheticCheckpoint checkpoint_;
  pg::AuxiliaryKey key_;
};

TEST_F(ShutdownWalTest, ContainsTheFilesThatAreNotInWalYet) {
  const Bytes large(20000, std::byte{3});
  write("pg_replslot/s/state", as_bytes("slot"));
  write("pg_stat/pgstat.stat", large);
  write("pg_stat/pgstat.tmp", as_bytes("not on the list"));
  write("pg_logical/snapshots/0-30.snap", as_bytes("known"));
  mark("pg_logical/snapshots/0-30.snap");
  write("pg_logical/snapshots/0-40.snap", as_bytes("new"));
  const auto last = build(checkpoint_.end_lsn);
  ASSERT_TRUE(last) << last.error().message;
  EXPECT_EQ(last->files, 3);
  EXPECT_EQ(last->end - checkpoint_.end_lsn, last->wal.size());

  pg::WalStreamDecoder decoder(checkpoint_.end_lsn, 15);
  decoder.feed(last->wal);
  const std::pair<std::string, ByteView> expected[] = {{"pg_logical/snapshots/0-40.snap", as_bytes("new")},
                                                       {"pg_replslot/s/state", as_bytes("slot")},
                                                       {"pg_stat/pgstat.stat", large}};
  Lsn prev = checkpoint_.record_start;
  for (const auto& [path, content] : expected) {
    const auto view = decoder.next();
    ASSERT_TRUE(view && *view) << path;
    const auto record = pg::decode_record((*view)->bytes, 15);
    ASSERT_TRUE(record);
    EXPECT_EQ(record->prev_lsn, prev);
    prev = (*view)->start_lsn;
    const auto logical = redo::parse_logical_message(*record);
    ASSERT_TRUE(logical);
    EXPECT_EQ(logical->prefix, pg::kAuxiliaryPrefix);
    pg::AuxiliaryMessage message;
    ASSERT_EQ(pg::decode_auxiliary_message(logical->payload, key_, message), pg::AuxiliaryDecodeStatus::kValid);
    EXPECT_EQ(message.path, path);
    EXPECT_TRUE(std::ranges::equal(message.content, content));
  }
  EXPECT_EQ(decoder.record_end_lsn(), last->end);
}

TEST_F(ShutdownWalTest, SequencesComeFirst) {
  const pg::RelTag rel{1663, 5, 16384, pg::Fork::kMain};
  Bytes tuple(24 + 17, std::byte{0});
  tuple[22] = std::byte{24};
  store<int64_t>(tuple.data() + 24, 77);
  write("pg_replslot/s/state", as_bytes("slot"));
  const auto last = build(checkpoint_.end_lsn, {{rel, tuple}, {{1663, 5, 16390, pg::Fork::kMain}, tuple}});
  ASSERT_TRUE(last) << last.error().message;
  EXPECT_EQ(last->sequences, 2);
  EXPECT_EQ(last->files, 1);
  pg::WalStreamDecoder decoder(checkpoint_.end_lsn, 15);
  decoder.feed(last->wal);
  Lsn prev = checkpoint_.record_start;
  for (const uint32_t relnode : {16384u, 16390u}) {
    const auto view = decoder.next();
    ASSERT_TRUE(view && *view);
    const auto record = pg::decode_record((*view)->bytes, 15);
    ASSERT_TRUE(record) << record.error().message;
    EXPECT_EQ(record->prev_lsn, prev);
    prev = (*view)->start_lsn;
    ASSERT_EQ(record->blocks.size(), 1u);
    EXPECT_EQ(record->blocks[0].rel.relnode, relnode);
    Bytes page(pg::kBlockSize);
    EXPECT_TRUE(redo::redo_initializes_page(*record, record->blocks[0]));
    const redo::RedoContext context{.record_end_lsn = (*view)->end_lsn, .rel = record->blocks[0].rel};
    ASSERT_TRUE(redo::redo_block(*record, record->blocks[0], context, page));
    EXPECT_EQ(load<int64_t>(page.data() + load<uint16_t>(page.data() + pg::kPdUpperAt) + 24), 77);
  }
  ASSERT_TRUE(*decoder.next());
  EXPECT_EQ(decoder.record_end_lsn(), last->end);
}

TEST_F(ShutdownWalTest, ALargeFileGoesInPieces) {
  const Bytes large(pg::kAuxiliaryPieceMax + 5, std::byte{3});
  write("pg_stat/pgstat.stat", large);
  const auto last = build(checkpoint_.end_lsn);
  ASSERT_TRUE(last) << last.error().message;
  EXPECT_EQ(last->files, 1);
  pg::WalStreamDecoder decoder(checkpoint_.end_lsn, 15);
  decoder.feed(last->wal);
  ASSERT_TRUE(decoder.next()) << "the WAL must begin with a record that removes the file's earlier pieces";
  for (const uint64_t offset : {uint64_t{0}, pg::kAuxiliaryPieceMax}) {
    const auto view = decoder.next();
    ASSERT_TRUE(view && *view);
    const auto logical = redo::parse_logical_message(*pg::decode_record((*view)->bytes, 15));
    pg::AuxiliaryMessage message;
    ASSERT_EQ(pg::decode_auxiliary_message(logical->payload, key_, message), pg::AuxiliaryDecodeStatus::kValid);
    EXPECT_EQ(message.offset, offset);
    EXPECT_EQ(message.file_size, large.size());
  }
  EXPECT_EQ(decoder.record_end_lsn(), last->end);
}

TEST_F(ShutdownWalTest, IsEmptyWithoutFiles) {
  const auto last = build(checkpoint_.end_lsn);
  ASSERT_TRUE(last) << last.error().message;
  EXPECT_EQ(last->files, 0);
  EXPECT_TRUE(last->wal.empty());
}

TEST_F(ShutdownWalTest, FollowsTheShutdownCheckpointOnly) {
  write("pg_replslot/s/state", as_bytes("slot"));
  EXPECT_EQ(build(checkpoint_.end_lsn + 64).error().code, ErrorCode::kCorrupt);
  // Makes the control file show that PostgreSQL did not shut down cleanly.
  Bytes control = *read_file(pgdata_ / "global/pg_control");
  store<uint32_t>(control.data() + 16, 6);
  store(control.data() + 288, Crc32c().add(ByteView(control).first(288)).value());
  write("global/pg_control", control);
  const auto last = build(checkpoint_.end_lsn);
  ASSERT_TRUE(last) << last.error().message;
  EXPECT_EQ(last->files, 0);
}

}  // namespace
}  // namespace helium::agent
