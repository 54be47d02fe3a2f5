// Goal: the timeline's files are written as they arrive, the requirements of slots are reported, and files that are
// incomplete or not on the allowlist are left out.
// Method: slot files written by stock servers (tests/compat), and pieces built by hand.

#include "compute/agent/postgres/bootstrap_files.h"

#include <gtest/gtest.h>
#include <sys/stat.h>

#include <cstdlib>
#include <fstream>
#include <iterator>

#include "common/base/crc32c.h"
#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"
#include "common/pg/files/auxiliary_file.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;

Bytes slot_fixture(const std::string& name) {
  std::ifstream file(source_path("tests/compat/" + name), std::ios::binary);
  EXPECT_TRUE(file) << name;
  const std::string text{std::istreambuf_iterator<char>(file), {}};
  const ByteView bytes = as_bytes(text);
  return {bytes.begin(), bytes.end()};
}

class BootstrapFilesTest : public testing::Test {
 protected:
  BootstrapFilesTest() {
    char name[] = "/tmp/helium-files-XXXXXX";
    pgdata_ = ::mkdtemp(name);
  }
  ~BootstrapFilesTest() override { fs::remove_all(pgdata_); }

  static wire::BootstrapPiece whole(std::string path, Bytes content) {
    const uint64_t size = content.size();
    return {std::move(path), 0600, 0, size, std::move(content)};
  }
  bool marked(const std::string& path) const {
    struct stat file{};
    return ::stat((pgdata_ / path).c_str(), &file) == 0 && pg::is_auxiliary_mark(file.st_mtim, file.st_size);
  }

  fs::path pgdata_;
};

TEST_F(BootstrapFilesTest, SlotsAreCountedInTheRequirements) {
  {
    BootstrapFiles none(pgdata_);
    EXPECT_EQ(none.finish()->slots, 0);
  }
  BootstrapFiles files(pgdata_);
  ASSERT_TRUE(files.add(whole("pg_replslot/phys/state", slot_fixture("pg15/slot_physical"))));
  EXPECT_EQ(files.finish()->slots, 1);
  EXPECT_FALSE(files.finish()->logical);
  ASSERT_TRUE(files.add(whole("pg_replslot/logi/state", slot_fixture("pg15/slot_logical"))));
  const auto requirements = files.finish();
  EXPECT_EQ(requirements->slots, 2);
  EXPECT_TRUE(requirements->logical);
  EXPECT_TRUE(marked("pg_replslot/logi/state"));

  Bytes temporary = slot_fixture("pg15/slot_physical");
  store<uint32_t>(temporary.data() + 84, 2);
  store<uint32_t>(temporary.data() + 4, Crc32c().add(ByteView(temporary).subspan(8)).value());
  ASSERT_TRUE(files.add(whole("pg_replslot/temp/state", temporary)));
  EXPECT_EQ(files.finish()->slots, 2);
  EXPECT_FALSE(fs::exists(pgdata_ / "pg_replslot/temp"))
      << "a temporary slot must not be restored, because its session has ended";
  EXPECT_EQ(files.add(whole("pg_replslot/damaged/state", Bytes(200))).error().code, ErrorCode::kCorrupt);
}

TEST_F(BootstrapFilesTest, TwoPhaseFilesAreCounted) {
  BootstrapFiles files(pgdata_);
  ASSERT_TRUE(files.add(whole("pg_twophase/000002DF", Bytes(100, std::byte{1}))));
  ASSERT_TRUE(files.add(whole("pg_twophase/000002E0", Bytes(100, std::byte{2}))));
  EXPECT_EQ(files.finish()->prepared_transactions, 2);
  EXPECT_EQ(*read_file(pgdata_ / "pg_twophase/000002E0"), Bytes(100, std::byte{2}));
}

TEST_F(BootstrapFilesTest, PiecesMakeAFileWhateverTheirOrder) {
  const std::string mapping = "pg_logical/mappings/map-5-4eb-0_16B5A50-2f1-2f2",
                    snapshot = "pg_logical/snapshots/0-30.snap";
  BootstrapFiles files(pgdata_);
  ASSERT_TRUE(files.add({mapping, 0600, 4, 6, Bytes(2, std::byte{'b'})}));
  ASSERT_TRUE(files.add(whole(snapshot, Bytes(3, std::byte{'s'}))));
  ASSERT_TRUE(files.add({mapping, 0600, 0, 6, Bytes(4, std::byte{'a'})}));
  ASSERT_TRUE(files.finish());
  EXPECT_EQ(*read_text_file(pgdata_ / mapping), "aaaabb");
  EXPECT_TRUE(marked(mapping));
  EXPECT_EQ(*read_text_file(pgdata_ / snapshot), "sss");
}

TEST_F(BootstrapFilesTest, IncompleteFilesAreRemoved) {
  const std::string missing = "pg_logical/snapshots/0-30.snap", sizes_disagree = "pg_stat/pgstat.stat";
  BootstrapFiles files(pgdata_);
  ASSERT_TRUE(files.add({missing, 0600, 0, 6, Bytes(4, std::byte{'a'})}));
  ASSERT_TRUE(files.add({sizes_disagree, 0600, 0, 9, Bytes(4, std::byte{'a'})}));
  ASSERT_TRUE(files.add({sizes_disagree, 0600, 4, 6, Bytes(2, std::byte{'b'})}));
  ASSERT_TRUE(files.finish());
  EXPECT_FALSE(fs::exists(pgdata_ / missing));
  EXPECT_FALSE(fs::exists(pgdata_ / sizes_disagree));
}

TEST_F(BootstrapFilesTest, OnlyAllowlistedPathsAreWritten) {
  BootstrapFiles files(pgdata_);
  for (const char* path : {"../x", "global/pg_control", "pg_twophase/../x", "pg_logical/x", "postgresql.conf"})
    EXPECT_EQ(files.add(whole(path, Bytes(3))).error().code, ErrorCode::kInvalid) << path;
  EXPECT_FALSE(files.add({"pg_twophase/000002DF", 0120777, 0, 3, Bytes(3)}));
  EXPECT_TRUE(fs::is_empty(pgdata_));
}

}  // namespace
}  // namespace helium::agent
