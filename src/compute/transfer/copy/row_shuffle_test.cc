#include "compute/transfer/copy/row_shuffle.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <filesystem>
#include <map>

namespace helium::transfer {
namespace {

std::vector<std::string> shuffled(const std::vector<std::string>& rows, size_t memory_bytes) {
  std::string dir = testing::TempDir() + "shuffle-XXXXXX";
  EXPECT_NE(::mkdtemp(dir.data()), nullptr);
  RowShuffle shuffle(dir, memory_bytes);
  for (const std::string& row : rows) EXPECT_TRUE(shuffle.add(row));
  EXPECT_TRUE(std::filesystem::is_empty(dir));
  std::vector<std::string> result;
  EXPECT_TRUE(shuffle.finish([&](std::string_view row) {
    result.emplace_back(row);
    return Status();
  }));
  std::filesystem::remove(dir);
  return result;
}

// The bounds are more than 8 standard deviations from the means.
TEST(RowShuffle, NeitherThePositionNorTheNeighborOfARowRevealsItsOldPosition) {
  constexpr int kRows = 5000;
  std::vector<std::string> rows;
  for (int i = 0; i < kRows; ++i) rows.push_back(std::to_string(i) + "\n");
  // The rows fit into memory, need files, and need files for the rows of some files.
  for (const size_t memory_bytes : {1 << 20, 10'000, 1900}) {
    const std::vector<std::string> result = shuffled(rows, memory_bytes);
    std::map<int, int> position_of;
    for (const std::string& row : result) position_of.emplace(std::stoi(row), position_of.size());
    ASSERT_EQ(result.size(), rows.size());
    ASSERT_EQ(position_of.size(), rows.size());
    int distances = 0, rises = 0;
    for (int i = 1; i < kRows; ++i) {
      distances += std::abs(position_of[i] - i);
      rises += std::stoi(result[i]) > std::stoi(result[i - 1]);
    }
    EXPECT_NEAR(distances / kRows, kRows / 3, kRows / 30) << memory_bytes;
    EXPECT_NEAR(rises, kRows / 2, kRows / 25) << memory_bytes;
  }
}

TEST(RowShuffle, KeepsEmptyRowsAndRowsThatExceedItsMemory) {
  const std::vector<std::string> rows{"\n", "\n", std::string(2'500'000, 'a') + "\n", std::string(1 << 20, 'b') + "\n"};
  std::vector<std::string> result = shuffled(rows, 1000);
  std::ranges::sort(result);
  EXPECT_TRUE(result == rows);
  EXPECT_TRUE(shuffled({}, 1000).empty());
}

}  // namespace
}  // namespace helium::transfer
