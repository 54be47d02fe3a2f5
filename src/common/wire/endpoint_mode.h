// Defines whether an endpoint writes to its branch or only reads it. This is "mode" in endpoint.json
// (docs/protocols/compute_spec.md).

#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/result.h"

namespace helium {

enum class EndpointMode : uint8_t {
  kPrimary,  // Reads and writes. A branch has one writer at a time.
  kStandby,  // Read-only, and follows the branch's WAL.
  kStatic,   // Read-only at a fixed LSN.
};

constexpr const char* mode_name(EndpointMode mode) {
  return mode == EndpointMode::kPrimary ? "primary" : mode == EndpointMode::kStandby ? "standby" : "static";
}

inline Result<EndpointMode> parse_endpoint_mode(std::string_view name) {
  for (const EndpointMode mode : {EndpointMode::kPrimary, EndpointMode::kStandby, EndpointMode::kStatic}) {
    if (name == mode_name(mode)) return mode;
  }
  return fail(ErrorCode::kInvalid,
              "invalid endpoint mode '" + std::string(name) + "': must be primary, standby or static");
}

}  // namespace helium
