// Manages the credentials of endpoints (docs/operations/security.md). With authentication off, there are none. The
// functions block.

#pragma once

#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

// Returns a new start number that is higher than `highest_known`, and than that of every earlier primary.
// It asks storage for the latest term of the timeline, unless the caller has just done so.
Result<uint64_t> choose_start_number(const state::Cluster& cluster, const Endpoint& endpoint, uint64_t highest_known,
                                     std::optional<uint64_t> latest_term);
// Returns a new start number above `highest_known`, after storing it in the state. Only the leader can do that.
Result<uint64_t> commit_next_start_number(const state::Cluster& cluster, uint64_t highest_known);
// Adds the password of cloud_admin for the endpoint's TCP port to the user's password file. Prints errors as warnings.
void add_to_password_file(const state::Cluster& cluster, const Endpoint& endpoint);

struct FenceToken {
  uint64_t start_number = 0;
  std::string token;
};
// Assigns a new start number for a fence (fence.h), and returns a primary's token for it. Authentication must be on.
Result<FenceToken> issue_fence_token(const state::Cluster& cluster, const TenantTimelineId& id);
// Removes the endpoint's credentials and its line in the password file. Call it before removing the endpoint's
// directory.
void remove_credentials(const state::Cluster& cluster, const std::string& name);
// Returns true if a safekeeper has voted for a primary that was launched after this endpoint's last launch. That
// safekeeper rejects this endpoint's WAL.
bool is_superseded(const state::Cluster& cluster, const Endpoint& endpoint);

}  // namespace helium::control
