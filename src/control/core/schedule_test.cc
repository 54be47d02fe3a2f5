// Goal: scheduled times match the calendar, and each one is due exactly once.

#include "control/core/schedule.h"

#include <gtest/gtest.h>

#include "common/base/timestamp.h"

namespace helium::control {
namespace {

state::UnixMillis utc(const std::string& text) {
  return parse_timestamp(text + ":00Z")->time_since_epoch().count() / 1000;
}

TEST(Schedule, LatestScheduledTimeFollowsTheCalendar) {
  const state::UnixMillis now = utc("2028-03-01T05:30");  // A Wednesday, the day after a leap day.
  EXPECT_EQ(latest_scheduled_time({"hourly"}, now), utc("2028-03-01T05:00"));
  EXPECT_EQ(latest_scheduled_time({"daily", 5}, now), utc("2028-03-01T05:00"));
  EXPECT_EQ(latest_scheduled_time({"daily", 6}, now), utc("2028-02-29T06:00"));
  EXPECT_EQ(latest_scheduled_time({"weekly", 6, 3}, now), utc("2028-02-23T06:00"));
  EXPECT_EQ(latest_scheduled_time({"weekly", 0, 7}, now), utc("2028-02-27T00:00"));
  EXPECT_EQ(latest_scheduled_time({"monthly", 0, 31}, now), utc("2028-02-29T00:00"));
  EXPECT_EQ(latest_scheduled_time({"yearly", 6, 1, 3}, now), utc("2027-03-01T06:00"));
  EXPECT_EQ(latest_scheduled_time({"yearly", 0, 30, 2}, now), utc("2028-02-29T00:00"));
}

TEST(Schedule, OneSnapshotCoversAllDueItems) {
  Schedule schedule{{{"hourly", 0, 1, 1, 3600}, {"daily"}, {"weekly", 0, 3, 1, 86400}}, utc("2028-02-29T22:10")};
  EXPECT_FALSE(due_item(schedule, utc("2028-02-29T22:59")));
  EXPECT_EQ(due_item(schedule, utc("2028-02-29T23:00"))->frequency, "hourly");
  EXPECT_EQ(due_item(schedule, schedule.served_at + 86'400'000)->frequency, "daily");
  schedule.served_at = utc("2028-03-01T00:00");
  EXPECT_FALSE(due_item(schedule, schedule.served_at));
  EXPECT_FALSE(due_item(schedule, utc("2028-02-29T23:59")))
      << "a small backward clock step must not make a snapshot due";
  EXPECT_TRUE(due_item(schedule, utc("2028-02-01T00:00")))
      << "a snapshot must be due if the last one is dated far in the future";
}

}  // namespace
}  // namespace helium::control
