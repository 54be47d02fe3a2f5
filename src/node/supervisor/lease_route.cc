#include "node/supervisor/lease_route.h"

#include <memory>

#include "common/base/threads/mutex.h"
#include "common/state/cluster_dir.h"
#include "node/daemons/relay_messages.h"

namespace helium::supervisor {

Status add_lease_route(http::Server& server) {
  HELIUM_ASSIGN(state::ClusterDir opened, state::ClusterDir::open());
  const auto grant = [cluster = std::make_shared<state::ClusterDir>(std::move(opened)),
                      mutex = std::make_shared<Mutex>()](const http::Request& request) {
    const Result<node::LeaseRequest> lease = node::decode_message<node::LeaseRequest>(request.body);
    if (!lease) return http::error_response(lease.error());
    const MutexLock lock(*mutex);
    if (const Status read = cluster->refresh(); !read) return http::error_response(read.error());
    return http::Response{200, node::encode_message(node::respond_to(*lease, cluster->config.nodes))};
  };
  server.route("POST", node::kLeasePath, grant, auth::Action::kCallAsNode);
  return {};
}

}  // namespace helium::supervisor
