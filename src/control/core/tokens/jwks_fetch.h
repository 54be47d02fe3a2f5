// Fetches the public keys of the JWKS that projects trust. A tenant chooses the URL, so public_request.h applies.

#pragma once

#include <map>

#include "control/core/operations/engine.h"

namespace helium::control {

// Fetches the JWKS with this id, and stores and publishes its keys. If the fetch fails, the earlier keys stay in use
// and the error is stored. Blocks for a few seconds at most. The caller must not hold the cluster lock.
Status refresh_jwks(state::Cluster& cluster, const std::string& id);

// Makes the JwksRefresher of this process fetch the branch's JWKS again as soon as its rate limit allows, because a
// token had a key that none of them has. It does not wait for that. Thread safe.
Status request_jwks_refresh(const state::Cluster& cluster, const TenantId& tenant, const std::string& branch_id);

// Refreshes every JWKS every five minutes. After a failure or a request it does so sooner, but at most every 15
// seconds. Only one thread may call tick().
class JwksRefresher {
 public:
  explicit JwksRefresher(Engine& engine) : engine_(engine) {}
  Status tick(const state::Cluster& cluster);

 private:
  Engine& engine_;
  Mutex mutex_;
  // When each JWKS was last fetched, by its id. It has no value while a fetch is waiting or running.
  std::map<std::string, std::optional<WorkQueue::Time>> fetches_ GUARDED_BY(mutex_);
};

}  // namespace helium::control
