// A takeover is the order with which a restored cluster makes a surviving node follow its new first node
// (docs/protocols/takeover.md).
//
// The node cannot know the new machine's key, so the order is signed with the *takeover key*. That key is derived from
// the cluster key, and a node receives its public half with its orders. The functions are pure.

#pragma once

#include <array>

#include "common/base/text/fields.h"
#include "node/daemons/node_messages.h"

namespace helium::node {

inline constexpr const char* kTakeoverPath = "/v1/takeover";

struct Takeover {
  state::NodeId node = 0;  // The node that it is for.
  // These two identify the marker record with which the restore has claimed its object store.
  uint32_t incarnation = 0;
  uint64_t store_id = 0;
  NodeOrders orders{};
};
HELIUM_FIELDS(Takeover, node, incarnation, store_id, orders)

auth::SecretKey derive_takeover_key(const std::array<uint8_t, 32>& cluster_secret);

// Returns the body of the request.
std::string sign_takeover(const auth::SecretKey& key, const Takeover& takeover);
// Returns kInvalid unless the request is for `node`, is signed with the key in its `applied` orders, and has orders
// that are at least as new as those.
Result<Takeover> verify_takeover(std::string_view request, state::NodeId node, const NodeOrders& applied);

}  // namespace helium::node
