// Decides which requests another process may send to the relay's TCP port. The function is pure.

#pragma once

#include <optional>

#include "common/auth/claims.h"
#include "common/state/nodes.h"
#include "common/wire/relay/relay.h"

namespace helium::relay {

// `sender` is the node of the claims, if it is known. PostgreSQL's socket admits cloud_admin without a password, so
// only the control plane and the nodes with the role proxy may use the relay. The requests of agents are the exception,
// and the caller must check that their endpoint runs on `sender` and has the same timeline.
inline bool is_permitted(const auth::Claims& claims, const std::optional<state::NodeConfig>& sender,
                         const wire::RelayRequest& request) {
  using enum wire::RelayKind;
  if (claims.role == auth::Role::kControl) return request.kind == kPostgres || request.kind == kAgentHttp;
  if (request.kind == kMayServe) return false;
  if (wire::is_between_agents(request.kind)) return claims.role == auth::Role::kNode && sender;
  if (claims.role != auth::Role::kNode || !sender || !sender->has_role(state::NodeRole::kProxy)) return false;
  return request.kind != kAgentHttp && request.kind != kReady && (request.kind != kPostgres || !request.link.empty());
}

}  // namespace helium::relay
