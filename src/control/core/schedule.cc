#include "control/core/schedule.h"

#include <algorithm>

namespace helium::control {
namespace {

bool is_scheduled_day(const ScheduleItem& item, std::chrono::sys_days day) {
  if (item.frequency == "daily") return true;
  if (item.frequency == "weekly") return std::chrono::weekday(day) == std::chrono::weekday(item.day);
  const std::chrono::year_month_day date(day);
  if (item.frequency == "yearly" && date.month() != std::chrono::month(item.month)) return false;
  return date.day() == std::min(std::chrono::day(item.day), (date.year() / date.month() / std::chrono::last).day());
}

}  // namespace

state::UnixMillis latest_scheduled_time(const ScheduleItem& item, state::UnixMillis now) {
  using std::chrono::days, std::chrono::hours, std::chrono::milliseconds;
  if (item.frequency == "hourly") return milliseconds(floor<hours>(milliseconds(now))).count();
  std::chrono::sys_days day(floor<days>(milliseconds(now) - hours(item.hour)));
  for (int days_back = 0; days_back < 366 && !is_scheduled_day(item, day); ++days_back) day -= days(1);
  return milliseconds(day.time_since_epoch() + hours(item.hour)).count();
}

std::optional<ScheduleItem> due_item(const Schedule& schedule, state::UnixMillis now) {
  const auto retention = [](const ScheduleItem& item) {
    return item.retention_seconds == 0 ? INT64_MAX : item.retention_seconds;
  };
  const state::UnixMillis served_at = schedule.served_at > now + 3'600'000 ? 0 : schedule.served_at;
  std::optional<ScheduleItem> due;
  for (const ScheduleItem& item : schedule.items) {
    if (latest_scheduled_time(item, now) > served_at && (!due || retention(item) > retention(*due))) due = item;
  }
  return due;
}

}  // namespace helium::control
