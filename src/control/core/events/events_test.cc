// Goal: the events of branches follow docs/reference/webhooks.md.

#include <gtest/gtest.h>

#include "control/core/events/events.h"

namespace helium::control {
namespace {

TEST(Webhooks, ABranchIsAnnouncedOnlyWhileUsersCanUseIt) {
  const auto types = [](std::optional<state::TimelineConfig> before, std::optional<state::TimelineConfig> after) {
    const state::StateChanges changes{.timelines = {{TenantId(), before, after}}};
    std::string text;
    for (const BranchEvent& event : branch_events(changes)) text += event.type;
    return text;
  };
  state::TimelineConfig ready;
  ready.branch.id = "br-1";
  state::TimelineConfig creating = ready, deleted = ready, snapshot = ready, renamed = ready;
  creating.creation.emplace();
  deleted.branch.deleted.at = 1;
  snapshot.branch.id = "snap-1";
  renamed.branch_name = "other";
  EXPECT_EQ(types(creating, ready), "branch.created");
  EXPECT_EQ(types(deleted, ready), "branch.created");
  EXPECT_EQ(types(ready, deleted), "branch.deleted");
  EXPECT_EQ(types(ready, {}), "branch.deleted");
  EXPECT_EQ(
      types({}, creating) + types(creating, deleted) + types(deleted, {}) + types({}, snapshot) + types(ready, renamed),
      "");
}

}  // namespace
}  // namespace helium::control
