// The HTTP messages with which a relay gets routes and its node's lease (docs/protocols/relay.md). They are encoded
// like those in node_messages.h.

#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/base/text/fields.h"
#include "node/daemons/node_messages.h"

namespace helium::node {

inline constexpr const char* kRoutesPath = "/v1/node/routes";
inline constexpr const char* kLeasePath = "/v1/node/lease";
inline constexpr const char* kLeaseEndPath =
    "/v1/node/lease_end";  // The same messages, with the control plane's token.

// A file in wire::kRoutesDir. A new leader changes it before it writes routes, under an flock of that directory. The
// relay of its node then discards a response of the previous leader that it has not stored yet.
inline constexpr const char* kPublisherFile = ".publisher";

struct RoutesRequest {
  std::string feed;         // The feed that `position` belongs to. It is empty in the first request.
  uint64_t position = 0;    // The node has durably applied all changes up to here.
  bool is_partial = false;  // True if the response that ended at `position` had `has_more`.
  bool is_probe = false;    // If set, the response comes at once and has only the latest position.
};
HELIUM_FIELDS(RoutesRequest, feed, position, is_partial, is_probe)

struct RoutesResponse {
  std::string feed;  // If it differs from the request's, the response begins a list of all routes.
  uint64_t position = 0;
  bool has_more = false;
  std::map<std::string, std::string> routes{};  // The text of each changed route by its id. It is empty if removed.
};
HELIUM_FIELDS(RoutesResponse, feed, position, has_more, routes)

struct LeaseRequest {
  state::NodeId node = 0;
  uint64_t exclusion =
      0;  // The leader sets it to learn whether the grantor knows of that exclusion. Nothing is granted then.
};
HELIUM_FIELDS(LeaseRequest, node, exclusion)

struct LeaseResponse {
  bool is_granted = false;
  std::optional<uint32_t> lost_in_ms{};  // See LeaseGrants::time_until_lost().
};
HELIUM_FIELDS(LeaseResponse, is_granted, lost_in_ms)

}  // namespace helium::node
