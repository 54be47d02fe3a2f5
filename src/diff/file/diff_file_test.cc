#include "diff/file/diff_file.h"

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <stdlib.h>

#include <fstream>
#include <nlohmann/json.hpp>

#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"

namespace helium::diff {
namespace {

namespace fs = std::filesystem;

class DiffFile : public testing::Test {
 protected:
  void SetUp() override {
    char dir[] = "/tmp/helium-diff-file-XXXXXX";
    ASSERT_NE(mkdtemp(dir), nullptr);
    dir_ = dir;
    path_ = dir_ / "diff.sqlite";
  }
  void TearDown() override { fs::remove_all(dir_); }

  // Writes the example of docs/formats/diff_file.md, and returns its summary.
  static Summary write_example(const fs::path& path) {
    const auto writer = DiffWriter::create(path).value();
    EXPECT_TRUE(writer->put_document("schema_changes", nlohmann::json::array()));
    EXPECT_TRUE(writer->end_table({.b = Relation{16380, "public", "unchanged"}}));
    EXPECT_TRUE(writer->add_row({.change = Change::kInsert, .count = 3, .new_line = "x"}));
    EXPECT_TRUE(
        writer->end_table({.b = Relation{16390, "public", "log"}, .columns = {{.name = "line", .type = "text"}}}));
    EXPECT_TRUE(writer->add_row({.change = Change::kInsert, .new_line = "discarded"}));
    EXPECT_TRUE(writer->discard_table());
    EXPECT_TRUE(writer->add_row({.change = Change::kDelete, .old_line = "9\t\\N"}));
    EXPECT_TRUE(writer->add_row({.change = Change::kUpdate, .old_line = "12\t9.90", .new_line = "12\t10.89"}));
    EXPECT_TRUE(writer->add_row({.change = Change::kInsert, .new_line = "13\t5.00"}));
    EXPECT_TRUE(writer->end_table(
        {.a = Relation{16384, "public", "item"},
         .b = Relation{16384, "public", "product"},
         .columns = {{.name = "id", .type = "integer", .old_name = "id", .old_type = "integer", .has_sequence = true},
                     {.name = "price", .type = "numeric", .old_name = "price", .old_type = "numeric"}},
         .key = {0},
         .is_key_primary = true}));
    const Relation sequence{16383, "public", "item_id_seq"};
    writer->summary().sequences = {{.a = SequenceValue{sequence, 12, true}, .b = {sequence, 45, true}}};
    writer->summary().not_compared = {{"large_objects", "", "Large objects are not compared."}};
    writer->summary().statistics = {.tables = 3, .whole_tables = 1, .blocks_read = 2, .rows_read = 7};
    EXPECT_TRUE(writer->finish());
    return writer->summary();
  }

  static std::string rows_of(const DiffReader& reader, int64_t table, const RowFilter& filter = {}) {
    std::string text;
    const Status read = reader.read_rows(table, filter, [&](const RowChange& row) {
      text += fmt::format("{} {}x{} [{}] [{}];", row.id, to_string(row.change), row.count, row.old_line, row.new_line);
      return true;
    });
    return read ? text : read.error().message;
  }

  fs::path dir_, path_;
};

TEST_F(DiffFile, TheGoldenFileAndANewOneHaveWhatWasWritten) {
  if (const char* dir = getenv("HELIUM_WRITE_GOLDEN")) write_example(fs::path(dir) / "diff_file_v1.sqlite");
  const Summary summary = write_example(path_);
  ASSERT_EQ(summary.tables.size(), 2u);
  EXPECT_EQ(summary.tables[0].inserted, 3u);
  EXPECT_EQ(summary.tables[1].inserted, 1u);
  for (const fs::path& path : {path_, fs::path(source_path("tests/compat/diff_file_v1.sqlite"))}) {
    const Result<DiffReader> reader = DiffReader::open(path);
    ASSERT_TRUE(reader) << reader.error().message;
    EXPECT_EQ(reader->summary(), summary);
    EXPECT_EQ(reader->document("schema_changes").value().dump(), "[]");
    EXPECT_EQ(reader->document("other").error().code, ErrorCode::kNotFound);
    EXPECT_EQ(rows_of(*reader, 1), "1 insertx3 [] [x];");
    EXPECT_EQ(rows_of(*reader, 2),
              "2 deletex1 [9\t\\N] [];3 updatex1 [12\t9.90] [12\t10.89];4 insertx1 [] [13\t5.00];");
  }
}

TEST_F(DiffFile, AFilterSelectsRowsOfOneTable) {
  write_example(path_);
  const DiffReader reader = DiffReader::open(path_).value();
  const std::string update = "3 updatex1 [12\t9.90] [12\t10.89];";
  EXPECT_EQ(rows_of(reader, 2, {.after_id = 2, .limit = 1}), update);
  EXPECT_EQ(rows_of(reader, 2, {.offset = 1, .limit = 1}), update);
  EXPECT_EQ(rows_of(reader, 2, {.change = Change::kUpdate}), update);
  EXPECT_EQ(rows_of(reader, 1, {.offset = UINT64_MAX}), "");
  EXPECT_EQ(rows_of(reader, 3), "read the diff: it has no table 3");
}

TEST_F(DiffFile, AnUnfinishedOrOversizedFileLeavesNothing) {
  {
    const auto writer = DiffWriter::create(path_, 200'000).value();
    const std::string line(300'000, 'x');
    EXPECT_EQ(writer->add_row({.new_line = line}).error().code, ErrorCode::kNoSpace);
    EXPECT_EQ(DiffReader::open(path_).error().code, ErrorCode::kNotFound);
  }
  EXPECT_TRUE(fs::is_empty(dir_));
}

TEST_F(DiffFile, ADamagedOrNewerFileGivesAnErrorAndNoCrash) {
  write_example(path_);
  const std::string good = read_text_file(path_).value();
  const auto open = [&](const std::string& bytes) {
    std::ofstream(path_, std::ios::binary | std::ios::trunc) << bytes;
    return DiffReader::open(path_);
  };
  std::string newer = good;
  newer[63] = 2;  // the last byte of user_version
  EXPECT_EQ(open(newer).error().code, ErrorCode::kUnsupportedVersion);
  for (size_t size = 0; size + 16384 <= good.size(); size += 4099) EXPECT_FALSE(open(good.substr(0, size))) << size;
  for (size_t offset = 0; offset < good.size(); offset += 7) {
    if (good[offset] == 0) continue;
    std::string damaged = good;
    damaged[offset] = static_cast<char>(damaged[offset] ^ (1 << offset % 8));
    if (const Result<DiffReader> reader = open(damaged)) rows_of(*reader, 2);
  }
}

TEST(CopyText, EveryByteAndNullSurviveARoundTrip) {
  std::string bytes;
  for (int c = 1; c < 256; ++c) bytes += static_cast<char>(c);
  const Values values = {bytes, std::nullopt, "", "\\N", "ends with \\"};
  const std::string line = encode_copy_line(values);
  EXPECT_EQ(line.find('\n'), std::string::npos);
  EXPECT_EQ(decode_copy_line(line, 5), values);
  EXPECT_EQ(decode_copy_line(line, 4), std::nullopt);
  EXPECT_EQ(decode_copy_line(line, 6), std::nullopt);
  EXPECT_EQ(encode_copy_line({"a\tb\\\r\n\b\f\v\x01", std::nullopt}), "a\\tb\\\\\\r\\n\\b\\f\\v\x01\t\\N");
}

TEST(CopyText, AnEmptyLineIsNoColumnOrOneEmptyColumn) {
  EXPECT_EQ(decode_copy_line("", 0), Values());
  EXPECT_EQ(decode_copy_line("", 1), Values{""});
  EXPECT_EQ(decode_copy_line("x", 0), std::nullopt);
}

}  // namespace
}  // namespace helium::diff
