// Collects what the planner needs to know beyond the stored state, and builds its input.

#pragma once

#include <map>
#include <set>

#include "control/controller/records.h"
#include "control/nodes/node_reports.h"

namespace helium::controller {

// Returns the time on the monotonic clock.
placement::Millis monotonic_now();

placement::Policy policy_of(const state::ClusterConfig& config, const Settings& settings);

// Passes the latest reports to the detector. Does no I/O.
void update_detector(placement::Detector& detector, const state::ClusterConfig& config,
                     const std::map<state::NodeId, nodes::ReceivedReport>& received, const placement::Policy& policy);
// Returns what most control nodes think of a node or daemon.
placement::Health agreed_health(const placement::Detector& detector, placement::Subject subject);

// What the safekeepers have reported about one timeline. It applies only while the state has this generation.
struct TimelineSurvey {
  uint32_t generation = 0;
  std::map<uint64_t, placement::MemberView::Copy> copies{};  // By member. A member that did not respond is left out.
  std::map<uint64_t, uint32_t> other_copies{};  // The generation at each safekeeper that has it, but is no member.
  bool has_other_membership = false;
  std::map<uint64_t, Lsn> flush_lsns{};  // By member.
  Lsn commit_lsn{};                      // The highest one that a member knows.
  std::set<uint64_t> members_behind{};
};
using Survey = std::map<TenantTimelineId, TimelineSurvey>;

// Lists the timelines of all safekeepers that are not down. `config` and `records` must have been read before the call,
// so that a copy which is missing now has really been lost. Blocks for up to two seconds.
Survey survey_safekeepers(const state::ClusterConfig& config, const Records& records,
                          const placement::Detector& detector);

// Sets `members_behind` to the members that lack WAL which was already committed at the previous survey.
void find_members_behind(const Survey& previous, Survey& latest);

// Does no I/O. `running` has the timelines with a running endpoint.
placement::ClusterView build_view(const state::ClusterConfig& config, const Records& records,
                                  const placement::Detector& detector, const Survey& survey,
                                  const std::set<TenantTimelineId>& running);

}  // namespace helium::controller
