#include "control/clients/recovery_point.h"

#include <gtest/gtest.h>

#include <vector>

namespace helium::clients {
namespace {

SafekeeperUploads uploads_of(uint64_t uploaded_lsn, uint64_t commit_lsn, int lag_seconds, bool is_known = true) {
  SafekeeperUploads uploads{.interval = std::chrono::seconds(60)};
  uploads.timelines[{}] = {{Lsn(uploaded_lsn), Lsn(commit_lsn), std::chrono::seconds(lag_seconds)}, is_known};
  return uploads;
}

TEST(RecoveryPoint, AnyMembersUploadCounts) {
  const RecoveryPoint point = combine_uploads(std::vector{uploads_of(8, 24, 500), uploads_of(24, 24, 0)});
  EXPECT_EQ(describe_lag(point.lag), "now");
  EXPECT_FALSE(point.is_late);
}

TEST(RecoveryPoint, AMemberThatLacksCommitsOrHasJustStartedDoesNotHideTheLag) {
  const RecoveryPoint point =
      combine_uploads(std::vector{uploads_of(16, 16, 0), uploads_of(8, 24, 1, false), uploads_of(8, 24, 90)});
  EXPECT_EQ(describe_lag(point.lag), "90 s ago");
  EXPECT_TRUE(point.is_late);
  EXPECT_EQ(point.timelines.at({}).uploaded_lsn, Lsn(16));
}

TEST(RecoveryPoint, IsUnknownWithoutEvidence) {
  EXPECT_FALSE(combine_uploads({}).lag);
  const RecoveryPoint starting = combine_uploads(std::vector{uploads_of(8, 24, 1, false)});
  EXPECT_FALSE(starting.lag || starting.is_late);
  EXPECT_TRUE(combine_uploads(std::vector{uploads_of(8, 24, 100, false)}).is_late);

  std::vector recovering{uploads_of(24, 24, 0)};
  recovering[0].is_complete = false;
  EXPECT_FALSE(combine_uploads(recovering).lag);

  std::vector fenced{uploads_of(24, 24, 0)};
  fenced[0].fence_reason = "another cluster owns the store";
  EXPECT_FALSE(combine_uploads(fenced).lag);
  EXPECT_TRUE(combine_uploads(fenced).is_late);
}

}  // namespace
}  // namespace helium::clients
