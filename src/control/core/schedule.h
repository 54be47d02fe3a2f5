// Computes when scheduled snapshots of a branch are due. Does no I/O. All times are UTC.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "control/state/project.h"

namespace helium::control {

struct ScheduleItem {
  std::string frequency;          // "hourly", "daily", "weekly", "monthly" or "yearly".
  int hour = 0;                   // Used by all frequencies except hourly.
  int day = 1;                    // Day of the week (Monday is 1) or of the month. A shorter month uses its last day.
  int month = 1;                  // Used only by yearly.
  int64_t retention_seconds = 0;  // 0 keeps the snapshots forever.
};

struct Schedule {
  std::vector<ScheduleItem> items;
  state::UnixMillis served_at = 0;  // Snapshots due up to this time were taken, or predate the schedule.
  // The operation of the last snapshot. If it fails, served_at reverts to served_before.
  std::string operation_id;
  state::UnixMillis served_before = 0;
};

// Returns the item's latest scheduled time that is not after `now`.
state::UnixMillis latest_scheduled_time(const ScheduleItem& item, state::UnixMillis now);
// Returns the due item with the longest retention. One snapshot covers all due items, however often they were missed.
// If served_at is more than an hour in the future, all items are due, so that a wrong clock cannot suppress snapshots.
std::optional<ScheduleItem> due_item(const Schedule& schedule, state::UnixMillis now);

}  // namespace helium::control
