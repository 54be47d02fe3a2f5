// Collects what the planner needs to know beyond the stored state, and builds its input.

#pragma once

#include <map>
#include <set>

#include "control/controller/records.h"
#include "control/controller/survey.h"
#include "control/nodes/node_reports.h"

namespace helium::controller {

// Returns the time on the monotonic clock.
placement::Millis monotonic_now();

placement::Policy policy_of(const state::ClusterConfig& config, const Settings& settings);

// Passes the latest reports to the detector. Does no I/O.
void update_detector(placement::Detector& detector, const state::ClusterConfig& config,
                     const std::map<state::NodeId, nodes::ReceivedReport>& received, const placement::Policy& policy);

// Returns the ids of the daemons of a kind that most control nodes consider up.
std::set<uint64_t> daemons_up(const placement::Detector& detector, placement::Subject::Kind kind);

// Returns a view without tenants and timelines. Does no I/O.
placement::ClusterView view_daemons(const state::ClusterConfig& config, const Records& records,
                                    const placement::Detector& detector);
// Adds the tenants and timelines to the result of view_daemons(). Does no I/O. `running` has the timelines with a
// running endpoint.
placement::ClusterView build_view(const state::ClusterConfig& config, const Records& records,
                                  placement::ClusterView view, const Survey& survey,
                                  const std::set<TenantTimelineId>& running);

}  // namespace helium::controller
