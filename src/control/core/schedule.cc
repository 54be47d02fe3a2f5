#include "control/core/schedule.h"

#include <algorithm>

namespace helium::control {
namespace {

bool is_day_of(const ScheduleItem& item, std::chrono::sys_days day) {
  if (item.frequency == "daily") return true;
  if (item.frequency == "weekly") return std::chrono::weekday(day) == std::chrono::weekday(item.day);
  const std::chrono::year_month_day date(day);
  if (item.frequency == "yearly" && date.month() != std::chrono::month(item.month)) return false;
  return date.day() == std::min(std::chrono::day(item.day), (date.year() / date.month() / std::chrono::last).day());
}

}  // namespace

cluster::UnixMillis latest_moment(const ScheduleItem& item, cluster::UnixMillis now) {
  using std::chrono::days, std::chrono::hours, std::chrono::milliseconds;
  if (item.frequency == "hourly") return milliseconds(floor<hours>(milliseconds(now))).count();
  std::chrono::sys_days day(floor<days>(milliseconds(now) - hours(item.hour)));
  for (int back = 0; back < 366 && !is_day_of(item, day); ++back) day -= days(1);
  return milliseconds(day.time_since_epoch() + hours(item.hour)).count();
}

std::optional<ScheduleItem> due_item(const Schedule& schedule, cluster::UnixMillis now) {
  const auto stays = [](const ScheduleItem& item) { return item.retention_seconds == 0 ? INT64_MAX : item.retention_seconds; };
  const cluster::UnixMillis served_at = schedule.served_at > now + 3'600'000 ? 0 : schedule.served_at;
  std::optional<ScheduleItem> due;
  for (const ScheduleItem& item : schedule.items) {
    if (latest_moment(item, now) > served_at && (!due || stays(item) > stays(*due))) due = item;
  }
  return due;
}

}  // namespace helium::control
