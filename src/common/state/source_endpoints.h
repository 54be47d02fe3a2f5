// Recognizes the endpoints that Helium runs for a source. Users neither see them nor connect to them.

#pragma once

#include "common/state/endpoint.h"

namespace helium::state {

// The *target primary* receives the changes of a source in the logical mode. Its only client is the follower.
inline std::string target_primary_name(const TimelineId& timeline) { return "target-" + to_string(timeline); }
inline bool is_target_primary(const Endpoint& endpoint) {
  return endpoint.is_primary() && endpoint.name.starts_with("target-") &&
         endpoint.name == target_primary_name(endpoint.timeline);
}

inline bool serves_source(const Endpoint& endpoint) { return endpoint.is_follower() || is_target_primary(endpoint); }

}  // namespace helium::state
