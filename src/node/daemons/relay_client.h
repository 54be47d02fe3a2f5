// The blocking client of the relay (docs/protocols/relay.md), through which a process reaches the Unix sockets of an
// endpoint on another node.
//
// Requests carry this process's token. The error is kUnavailable if the relay or the endpoint's socket does not accept
// the connection. Otherwise the errors are those of auth::connect_to_daemon(). The functions are thread safe.

#pragma once

#include <memory>
#include <string>
#include <thread>

#include "common/auth/channel.h"
#include "common/state/nodes.h"
#include "common/wire/relay/relay.h"

namespace helium::node {

// Returns true for a node with the role control, compute or proxy.
bool runs_relay(const state::NodeConfig& node);
// The relay uses the two ports after that of helium_node. The second one serves its status, on loopback.
inline HostPort relay_address(const state::NodeConfig& node) {
  return {node.host, static_cast<uint16_t>(node.port + 1)};
}

// Receives one frame, and returns it without its length. `timeout` limits each wait. It reads nothing after the frame.
Result<std::string> receive_relay_frame(auth::Channel& channel, Timeout timeout);
// Sends a request with this process's token, and receives the response.
Result<wire::RelayResponse> exchange_with_relay(auth::Channel& channel, wire::RelayRequest request, Timeout timeout);
// Sends a request for a stream to the node's relay, and returns the connection once the relay has accepted it.
Result<auth::Channel> open_relay_stream(const state::NodeConfig& node, const wire::RelayRequest& request,
                                        Timeout timeout);

// Makes an endpoint's PostgreSQL reachable for libpq, with host=socket_dir() and port=pg_port. Only this process's user
// can reach that directory by its path. A child of another user can inherit it as a descriptor. Destroying the object
// removes the directory, and leaves open connections alone.
class PostgresForwarder {
 public:
  static Result<std::unique_ptr<PostgresForwarder>> start(const state::NodeConfig& node, const std::string& dir,
                                                          uint16_t pg_port);
  ~PostgresForwarder();

  const std::string& socket_dir() const { return socket_dir_; }

 private:
  PostgresForwarder() = default;

  std::string socket_dir_;
  Fd listener_;
  std::thread thread_;
};

}  // namespace helium::node
