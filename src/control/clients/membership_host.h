// Runs a membership change for one timeline. It sends the requests of walclient::MembershipChange to the safekeepers'
// management APIs, and passes the responses back to it.
//
// The call blocks and saves no state. If the process dies during a change, the next call from any process resumes it.
// It returns kInvalid if the request is invalid or conflicts with another change. It returns kTimeout, naming the
// unresponsive safekeepers, if there is no progress for a while. Both errors explain what to do.

#pragma once

#include <functional>
#include <stop_token>
#include <string>

#include "common/base/result.h"
#include "common/walclient/membership_change.h"

namespace helium::clients {

// Returns all safekeepers of the cluster, with the addresses by which members reach each other.
std::vector<wire::Member> known_members(const state::ClusterConfig& config);

// Runs the change and returns the final membership. `report_progress` is called with a line of text whenever the
// progress changes. After a request on `stop`, it returns kClosed and leaves the change unfinished.
Result<wire::Membership> run_membership_change(const state::ClusterConfig& config, const TenantId& tenant,
                                               const state::TimelineConfig& timeline,
                                               walclient::MembershipChange::Config request,
                                               const std::function<void(const std::string&)>& report_progress,
                                               std::stop_token stop = {});

}  // namespace helium::clients
