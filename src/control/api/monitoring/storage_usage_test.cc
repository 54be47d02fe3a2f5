// Goal: a sleeping project's byte-hours follow from its last record.

#include <gtest/gtest.h>
#include "control/api/monitoring/storage_usage.h"

namespace helium::api {
namespace {

TEST(StorageUsage, ANewMonthKeepsOnlyTheSize) {
  constexpr int64_t kHour = 3'600'000;
  StorageUsage usage{.time = kHour, .stored_bytes = 100, .written_bytes = {{"main", 7}}};
  for (const int hours : {3, 2}) usage.advance_to(hours * kHour);
  EXPECT_EQ(usage.byte_hours, 200);
  EXPECT_EQ(usage.written_bytes.size(), 1u);
  usage.advance_to(((31 + 28) * 24 + 5) * kHour);
  EXPECT_EQ(usage.byte_hours, 500);
  EXPECT_TRUE(usage.written_bytes.empty());
}

}  // namespace
}  // namespace helium::api
