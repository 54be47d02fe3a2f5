// When snapshots of a branch are taken by themselves. Pure; all times are UTC.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cluster/project.h"

namespace helium::control {

struct ScheduleItem {
  std::string frequency;          // hourly, daily, weekly, monthly, yearly
  int hour = 0;                   // of all but the first
  int day = 1;                    // of the week, from Monday on; or of the month, whose last day stands for those that it lacks
  int month = 1;                  // of the last
  int64_t retention_seconds = 0;  // 0: for ever
};

struct Schedule {
  std::vector<ScheduleItem> items;
  cluster::UnixMillis served_at = 0;  // what came due up to here is done, or came before the schedule
  // The last snapshot: should its operation fail, served_at is what it was before.
  std::string operation_id;
  cluster::UnixMillis served_before = 0;
};

// The last of its moments that is not after `now`.
cluster::UnixMillis latest_moment(const ScheduleItem& item, cluster::UnixMillis now);
// One snapshot serves all items that are due, however often they were missed: the one whose snapshots stay longest.
// All are due if it was served in what is now the future: that clock was wrong, and must not hold snapshots off until then.
std::optional<ScheduleItem> due_item(const Schedule& schedule, cluster::UnixMillis now);

}  // namespace helium::control
