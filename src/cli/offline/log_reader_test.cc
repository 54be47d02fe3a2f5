#include "cli/offline/log_reader.h"

#include <gtest/gtest.h>

#include <fstream>

#include "common/base/ids.h"
#include "common/base/log_file.h"

namespace helium::cli {
namespace {

TEST(LogReader, NoLineIsLostOrRepeatedByARotation) {
  using Lines = std::vector<std::string>;
  const std::string path = testing::TempDir() + "helium-log-" + std::to_string(random_u64()), long_line(20'000, 'x');
  const auto write = [&](const std::string& text) { std::ofstream(path, std::ios::app) << text; };
  LogReader reader(path);
  EXPECT_EQ(reader.read(), Lines());
  write("one\ntw");
  EXPECT_EQ(reader.read(), Lines{"one"});
  write("o\n");
  std::filesystem::rename(path, path + ".1");
  write(long_line + "\n");
  EXPECT_EQ(reader.read(), (Lines{"two", long_line}));
  write("three\n");
  ASSERT_TRUE(rotate_shared_log(path, 10'000));
  write("four\n");
  EXPECT_EQ(reader.read(), (Lines{"three", "four"}));
  for (const char* ending : {"", ".1", ".2"}) std::filesystem::remove(path + ending);
}

TEST(LogLine, IsReadableAndHasNoControlCharacters) {
  const LogLine ours = parse_log_line(R"({"ts":"2026-01-31T23:59:59.123456Z","level":"WARN","msg":"full","bytes":7})");
  EXPECT_EQ(ours.text, "2026-01-31 23:59:59.123 WARN full bytes=7");
  EXPECT_EQ(parse_log_line("2026-01-31 23:59:59.123 UTC [1] LOG:  x").time, ours.time);
  EXPECT_EQ(parse_log_line("\t\033[2J").text, "\t?[2J");
}

}  // namespace
}  // namespace helium::cli
