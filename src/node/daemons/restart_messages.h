// The messages of `helium node prepare-stop` and `helium node ready` (docs/protocols/nodes.md), as plain values.

#pragma once

#include <string>
#include <vector>

#include "common/base/text/fields.h"

namespace helium::node {

inline constexpr const char* kPrepareStopPath = "/v1/node/prepare_stop";
inline constexpr const char* kCancelStopPath = "/v1/node/cancel_stop";
inline constexpr const char* kReadyPath = "/v1/node/ready";

// The requests have no body, and concern the node whose token they carry. The texts are for the operator.
struct RestartResponse {
  std::vector<std::string> blockers{};  // Why the node may not stop yet, or is not ready yet.
  std::vector<std::string> warnings{};  // What fails during the stop, because the cluster has too few nodes.
};
HELIUM_FIELDS(RestartResponse, blockers, warnings)

}  // namespace helium::node
