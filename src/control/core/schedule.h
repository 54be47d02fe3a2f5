// Computes when the scheduled snapshots or refreshes of a branch are due. Does no I/O. All times are UTC.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/state/project.h"
#include "common/base/text/fields.h"

namespace helium::control {

struct ScheduleItem {
  std::string frequency;  // "hourly", "daily", "weekly", "monthly" or "yearly".
  int hour = 0;           // The hour of the day (UTC). Ignored if the frequency is hourly.
  // The day of the week (Monday is 1) or of the month. In a month with fewer days, the last day is used.
  int day = 1;
  int month = 1;                  // The month (1 to 12). Used only if the frequency is yearly.
  int64_t retention_seconds = 0;  // 0 keeps the snapshots forever.
};

struct Schedule {
  std::vector<ScheduleItem> items;
  // Scheduled times up to this time need no snapshot any more: either one was taken, or the schedule did not exist yet.
  state::UnixMillis served_at = 0;
  // The id of the operation that takes the most recent snapshot. If that operation fails, served_at is set back to its
  // previous value, served_before, so that the snapshot becomes due again.
  std::string operation_id;
  state::UnixMillis served_before = 0;
};

HELIUM_REQUIRED_FIELDS(ScheduleItem, frequency, hour, day, month, retention_seconds)
HELIUM_FIELDS(Schedule, items, served_at, operation_id, served_before)

// Returns the item's latest scheduled time that is not after `now`.
state::UnixMillis latest_scheduled_time(const ScheduleItem& item, state::UnixMillis now);
// Returns the item with the longest retention among those that are due, or nullopt if none is due. A single snapshot is
// taken for all due items, even if several of their scheduled times were missed. If schedule.served_at is more than an
// hour in the future, all items count as due, so that a clock that was once wrong cannot suppress snapshots.
std::optional<ScheduleItem> due_item(const Schedule& schedule, state::UnixMillis now);

}  // namespace helium::control
