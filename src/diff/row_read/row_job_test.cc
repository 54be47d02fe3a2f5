// Goal: long values are cut safely and can still be compared. The queries are tested in tests/integration/changes.
#include "diff/row_read/row_job.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

namespace helium::diff {
namespace {

TEST(RowJob, AShortValueHasNoDigest) {
  EXPECT_TRUE(describe_row_field(1, "a", std::nullopt).at("value").is_null());
  EXPECT_FALSE(describe_row_field(1, "a", std::string(kRowValueBytesMax, 'x')).contains("digest"));
}

TEST(RowJob, LargeValuesThatDifferOnlyAtTheEndHaveDifferentDigests) {
  const std::string start = std::string(kRowValueBytesMax - 1, 'x') + "\xc3\xa4";
  const nlohmann::json one = describe_row_field(1, "a", start + "1"), two = describe_row_field(1, "a", start + "2");
  EXPECT_EQ(one.at("value").get<std::string>(), std::string(kRowValueBytesMax - 1, 'x'));
  EXPECT_EQ(one.at("value"), two.at("value"));
  EXPECT_NE(one.at("digest"), two.at("digest"));
}

}  // namespace
}  // namespace helium::diff
