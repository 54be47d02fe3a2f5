#include "control/core/computes/endpoint_sockets.h"

#include <fcntl.h>

#include "common/io/durable_file.h"
#include "common/wire/proxy_link.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/relay_client.h"

namespace helium::control {

Result<SocketDir> open_socket_dir(const state::Cluster& cluster, const Endpoint& endpoint) {
  SocketDir sockets;
  std::filesystem::path path = cluster.endpoint_files(endpoint.name).dir / wire::kSocketDir;
  // The caller's copy of the endpoint may be from before a start that has chosen another node.
  if (const Endpoint current = find_endpoint(cluster, endpoint.name).value_or(endpoint);
      !is_local(cluster.config, current)) {
    const state::NodeConfig* const host = cluster.config.find_node(node_of(cluster.config, current));
    if (host == nullptr) return fail(ErrorCode::kUnavailable, "the endpoint's node has been removed", "Try again.");
    HELIUM_ASSIGN(auto forwarder, node::PostgresForwarder::start(*host, endpoint.name, socket_port(endpoint)));
    path = forwarder->socket_dir();
    sockets.forwarder = std::move(forwarder);
  }
  HELIUM_ASSIGN(sockets.dir, open_file(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
  return sockets;
}

}  // namespace helium::control
