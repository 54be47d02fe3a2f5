#include "node/supervisor/takeover_route.h"

#include "common/base/log.h"
#include "common/object_store/marker.h"
#include "common/object_store/open_store.h"
#include "common/state/work_lock.h"
#include "node/daemons/daemons.h"
#include "node/daemons/node_marker.h"
#include "node/daemons/node_orders.h"
#include "node/daemons/takeover.h"

namespace helium::supervisor {
namespace {

Status check_restore_owns(ObjectStore& store, const std::string& cluster_id, const node::Takeover& takeover) {
  HELIUM_ASSIGN(const std::optional<MarkerRecord> owner, read_marker(store, cluster_id));
  if (owner && owner->version.incarnation == takeover.incarnation && owner->store_id == takeover.store_id) return {};
  return fail(ErrorCode::kInvalid, fmt::format("the restore does not own object store {}", store.describe()));
}

// A restore from a copy of the object store has the right key too, but it has not claimed this node's store. At the end
// of a move, it may have claimed either store, and the other one may be gone.
Status check_restore_owns_store(const state::ClusterDir& cluster, const node::Takeover& takeover) {
  const std::shared_ptr<ObjectStore> target = node::open_finished_move_target(cluster).value_or(nullptr);
  if (target && check_restore_owns(*target, cluster.config.cluster_id, takeover)) return {};
  HELIUM_ASSIGN(const auto store, open_store(cluster.object_store().value()));
  return check_restore_owns(*store, cluster.config.cluster_id, takeover);
}

Status serve_takeover(const std::string& request) {
  HELIUM_ASSIGN(state::ClusterDir cluster, state::ClusterDir::open());
  const auto verify = [&] {
    return node::verify_takeover(request, cluster.config.own_node,
                                 node::read_applied_orders(cluster).value_or(node::NodeOrders()));
  };
  HELIUM_ASSIGN(const node::Takeover takeover, verify());
  HELIUM_TRY(check_restore_owns_store(cluster, takeover));
  HELIUM_TRY(node::check_marker_allows_start(cluster));

  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  HELIUM_TRY(verify());  // Another takeover may have held the lock.
  log::info("a restored cluster takes this node over", {{"incarnation", takeover.incarnation}});
  // The daemons restart, because their command lines have the broker's address. That also ends their connections to the
  // old first node. They stop first, so that none keeps the old address if this process dies.
  HELIUM_TRY(node::stop_daemons(node::storage_daemons(cluster), node::StopMode::kImmediate));
  HELIUM_TRY(node::apply_orders(cluster, takeover.orders));
  return node::start_daemons(node::storage_daemons(cluster));
}

}  // namespace

void add_takeover_route(http::Server& server) {
  server.route_without_token("POST", node::kTakeoverPath, [](const http::Request& request) {
    const Status served = serve_takeover(request.body);
    return served ? http::Response{200, "{}"} : http::error_response(served.error());
  });
}

}  // namespace helium::supervisor
