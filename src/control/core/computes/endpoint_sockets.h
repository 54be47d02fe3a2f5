// Gives the control plane's own clients the Unix socket of an endpoint's PostgreSQL, on whichever node it runs.

#pragma once

#include <memory>

#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

// A directory that has the socket with the number socket_port(). A child process can inherit the descriptor, and use it
// as libpq's host /proc/self/fd/N.
struct SocketDir {
  Fd dir;
  // For an endpoint on another node, a thread forwards new connections through the relay while this object exists.
  std::shared_ptr<void> forwarder{};
};

// Errors: those of file I/O, and kUnavailable if the endpoint's node has been removed.
Result<SocketDir> open_socket_dir(const state::Cluster& cluster, const Endpoint& endpoint);

}  // namespace helium::control
