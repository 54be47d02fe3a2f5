// The rules for restricted keys (docs/reference/permissions.md). Such a key can use only the expiring branches that it
// has created from one parent branch, which is ApiKey::branches_of.
//
// Access is denied by default on two levels. The key may use only the routes that restricted_keys.cc lists, and Call's
// lookups reject every branch and endpoint that is not its own. For all other callers, these functions allow
// everything.
#pragma once

#include "control/api/call.h"

namespace helium::api {

// Throws kPermissionDenied if the route is not listed for restricted keys, or if its path names another's branch.
void check_restricted_key(Call& call, const Route& route);

// Returns true if the key has created the branch with this id, and the branch still has an expiry time. A person takes
// a branch away from the key by removing that time.
bool may_use_branch(Call& call, const std::string& branch_id);
// Throws kPermissionDenied unless may_use_branch(). The error is the same for a branch that does not exist.
void check_may_use_branch(Call& call, const std::string& branch_id);
// Like Call::branch(), but also returns the key's parent branch. The caller must neither change that branch nor reveal
// more of it than a new child would.
state::TimelineConfig& branch_or_key_parent(Call& call, const std::string& branch_id);
// Returns true if the caller may see an object, such as a diff, that the API key with this id has created.
inline bool may_see_object_of(const Call& call, int64_t creator_key_id) {
  return !call.key.is_restricted() || creator_key_id == call.key.id;
}

// Makes the new branch `timeline` the key's own, and gives it the default expiry time if it has none. Throws if the key
// has too many branches. Call it within Call::submit(), before check_restricted_lifetime().
void claim_branch(Call& call, state::TimelineConfig& timeline, state::UnixMillis now);
// Throws if the branch would outlive what the key may ask for.
void check_restricted_lifetime(const Call& call, const state::Branch& branch, state::UnixMillis now);
// Throws if the key may not add another endpoint to the branch with `operation`.
void check_restricted_endpoints(Call& call, const control::Operation& operation, const state::TimelineConfig& timeline);

}  // namespace helium::api
