// Defines whether an endpoint writes to its branch or only reads it. This is "mode" in endpoint.json
// (docs/protocols/compute_spec.md).

#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/result.h"

namespace helium {

enum class EndpointMode : uint8_t {
  kPrimary,   // Reads and writes. A branch has one writer at a time.
  kStandby,   // Read-only, and follows the branch's WAL.
  kStatic,    // Read-only at a fixed LSN.
  kFollower,  // Copies the changes of an outside server to the branch. It runs helium_follower, and has no clients.
};

constexpr const char* mode_name(EndpointMode mode) {
  constexpr const char* kNames[] = {"primary", "standby", "static", "follower"};
  return kNames[static_cast<size_t>(mode)];
}

inline Result<EndpointMode> parse_endpoint_mode(std::string_view name) {
  for (const EndpointMode mode :
       {EndpointMode::kPrimary, EndpointMode::kStandby, EndpointMode::kStatic, EndpointMode::kFollower}) {
    if (name == mode_name(mode)) return mode;
  }
  return fail(ErrorCode::kInvalid,
              "invalid endpoint mode '" + std::string(name) + "': must be primary, standby or static");
}

}  // namespace helium
