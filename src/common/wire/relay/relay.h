// The messages of the relay, which connects proxies and control planes to endpoints on any node.
//
// A message is a frame: a big-endian 32-bit length, and a JSON object of that many bytes. A reader ignores unknown
// fields. The functions are pure, and treat their input as untrusted. See docs/protocols/relay.md.

#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/result.h"

namespace helium::wire {

// The Unix socket in kRoutesDir on which the relay serves the proxy of its node.
inline constexpr const char* kRelaySocket = "relay.sock";
// The Unix socket in kRoutesDir on which the proxy receives the cancel requests that have arrived at other proxies.
inline constexpr const char* kCancelSocket = "cancel.sock";
// The Unix socket in the directory "endpoints" on which the relay serves the agents of its node.
inline constexpr const char* kAgentsRelaySocket = ".relay.sock";
// An agent reaches another one through the relay if that one's address is this prefix, the id of the caller, a slash
// and its own id.
inline constexpr std::string_view kRelayedAgentPrefix = "relay/";
inline constexpr size_t kRelayMessageBytes = 16 << 10;
// The clients of an endpoint's own TCP port bypass the relay. Such a primary has ended this long after its node's
// lease, or after its node has stored a route that names another node.
inline constexpr std::chrono::seconds kPortsClosedAfter{8};

enum class RelayKind {
  // After one of these requests, the connection carries the bytes of another socket.
  kLink,
  kPostgres,
  kAgentHttp,
  kPeerPostgres,
  kWakeSocket,
  kConsoleSocket,
  // Each of these requests gets one response, and another request may follow.
  kConfirmRoute,
  kSavedRole,
  kClaimsKey,
  kWake,
  kPeerStatus,
  kCancel,
  kReady,
  kMayServe,
};
inline bool is_stream(RelayKind kind) { return kind <= RelayKind::kConsoleSocket; }
// Returns true for the requests with which an agent reaches another endpoint of its timeline.
inline bool is_between_agents(RelayKind kind) {
  return kind == RelayKind::kPeerPostgres || kind == RelayKind::kPeerStatus;
}

struct RelayRequest {
  RelayKind kind = RelayKind::kConfirmRoute;
  std::string id{};        // The id of a route. It is empty for a compute at a point in time, which has no route.
  std::string dir{};       // The endpoint's directory under endpoints/.
  std::string link{};      // The random name of a link. A session names the link that it belongs to.
  uint16_t port = 0;       // PostgreSQL's port, which is part of its socket's name.
  std::string argument{};  // A route's digest, a role's name in hexadecimal, a cancel key in base64, or an agent's id.
  std::string token{};     // Only between nodes.
  friend bool operator==(const RelayRequest&, const RelayRequest&) = default;
};

enum class RelayStatus {
  kOk,
  kNotFound,
  kOutdated,     // The two nodes have different routes for the id.
  kUnavailable,  // The endpoint's node does not respond, or has no lease.
  kRefused,      // The caller may not make this request.
};

struct RelayResponse {
  RelayStatus status = RelayStatus::kUnavailable;
  std::string body{};  // The result, or else an error message.
  friend bool operator==(const RelayResponse&, const RelayResponse&) = default;

  bool is_ok() const { return status == RelayStatus::kOk; }
};

// Returns true if `name` can be used as one component of a path, and does not begin with a dot.
bool is_file_name(std::string_view name);

// These two functions return a whole frame.
std::string encode_relay_request(const RelayRequest& request);
std::string encode_relay_response(const RelayResponse& response);
// These two functions take a frame without its length, and fail with kCorrupt. In a parsed request, `id` and `dir` are
// empty or satisfy is_file_name().
Result<RelayRequest> parse_relay_request(std::string_view text);
Result<RelayResponse> parse_relay_response(std::string_view text);

}  // namespace helium::wire
