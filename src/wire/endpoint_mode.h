// What an endpoint does on its branch: "mode" in endpoint.json (docs/protocols/compute_spec.md).

#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.h"

namespace helium {

enum class EndpointMode : uint8_t {
  kPrimary,  // writes; one at a time
  kStandby,  // reads, and follows
  kStatic,   // reads at one LSN
};

constexpr const char* mode_name(EndpointMode mode) {
  return mode == EndpointMode::kPrimary ? "primary" : mode == EndpointMode::kStandby ? "standby" : "static";
}

inline Result<EndpointMode> parse_endpoint_mode(std::string_view name) {
  for (const EndpointMode mode : {EndpointMode::kPrimary, EndpointMode::kStandby, EndpointMode::kStatic}) {
    if (name == mode_name(mode)) return mode;
  }
  return fail(ErrorCode::kInvalid, "mode '" + std::string(name) + "' is none of primary, standby and static");
}

}  // namespace helium
