#include "control/election/leadership.h"

#include <algorithm>
#include <vector>

#include "common/http/client.h"

namespace helium::election {

Result<http::Response> call_control_plane(const state::ClusterConfig& config, std::string_view method,
                                          const std::string& path, const std::string& json_body, Timeout timeout) {
  std::vector<HostPort> addresses = config.control_addresses();
  std::ranges::stable_partition(addresses, [&](const HostPort& each) { return each.host == config.host; });
  Result<http::Response> response;
  for (const HostPort& address : addresses) {
    Result<http::Response> attempt = http::request(address, method, path, json_body, timeout);
    if (attempt ? attempt->status != 503 : attempt.error().code != ErrorCode::kUnavailable) return attempt;
    // A node's response says more than the failure to reach another node.
    if (attempt || &address == &addresses.front()) response = std::move(attempt);
  }
  return response;
}

}  // namespace helium::election
