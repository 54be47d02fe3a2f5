#include "node/limits/memory_division.h"

#include <gtest/gtest.h>

#include <random>

namespace helium::limits {
namespace {

using Megabytes = std::vector<uint64_t>;

Megabytes divide_megabytes(uint64_t capacity, std::vector<MemoryClaim> claims) {
  for (MemoryClaim& each : claims)
    each = {each.guaranteed_bytes << 20, each.used_bytes << 20, each.max_bytes << 20, each.is_frozen};
  Megabytes limits = divide_memory(capacity << 20, claims);
  for (uint64_t& each : limits) each >>= 20;
  return limits;
}

TEST(MemoryDivision, EachGetsItsMaximumIfAllFit) {
  EXPECT_EQ(divide_megabytes(9000, {{1000, 20, 4000}, {1000, 900, 1000}, {0, 20, 4000, true}}),
            (Megabytes{4000, 1000, 4000}));
}

TEST(MemoryDivision, AGrowingEndpointGetsAllThatIsNotGuaranteed) {
  EXPECT_EQ(divide_megabytes(4000, {{1000, 20, 4000}, {1000, 20, 4000}}), (Megabytes{2000, 2000}));
  EXPECT_EQ(divide_megabytes(4000, {{1000, 2500, 4000}, {1000, 20, 4000}, {0, 20, 4000, true}}),
            (Megabytes{2980, 1000, 148}));
}

TEST(MemoryDivision, ANewGuaranteeTakesMemoryOnlyFromTheLargestExcess) {
  EXPECT_EQ(divide_megabytes(4000, {{1000, 1200, 1500}, {1000, 2500, 2500}, {1000, 0, 1000}}),
            (Megabytes{1500, 1500, 1000}));
  EXPECT_EQ(divide_megabytes(4000, {{0, 3500, 4000, true}, {1000, 0, 4000}}), (Megabytes{128, 4000}));
  EXPECT_EQ(divide_megabytes(4000, {{0, 300, 4000, true}, {4000, 0, 4000}}), (Megabytes{428, 4000}));
}

TEST(MemoryDivision, TheLimitsFitAndTakeNoMemoryWithoutNeed) {
  std::mt19937 random(1);
  for (int round = 0; round < 10'000; ++round) {
    std::vector<MemoryClaim> claims(random() % 6);
    uint64_t capacity = random() % 5000, held = 0, given = 0;
    for (MemoryClaim& each : claims) {
      capacity += each.guaranteed_bytes = 1 + random() % 2000;
      each.max_bytes = each.guaranteed_bytes + random() % 5000;
      each.used_bytes = random() % each.max_bytes;
      held += std::max(each.used_bytes, each.guaranteed_bytes);
    }
    const Megabytes limits = divide_megabytes(capacity, claims);
    for (size_t i = 0; i < claims.size(); ++i) {
      ASSERT_TRUE(limits[i] >= claims[i].guaranteed_bytes && limits[i] <= claims[i].max_bytes);
      ASSERT_TRUE(limits[i] >= claims[i].used_bytes || held > capacity);
      given += limits[i];
    }
    ASSERT_LE(given, capacity);
  }
}

}  // namespace
}  // namespace helium::limits
