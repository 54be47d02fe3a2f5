#include "node/daemons/node_marker.h"

#include <unistd.h>

#include <algorithm>

#include "common/io/durable_file.h"
#include "common/object_store/marker.h"
#include "common/object_store/move/move_records.h"
#include "common/object_store/open_store.h"

namespace helium::node {
namespace {

std::filesystem::path fenced_file(const state::ClusterDir& cluster) { return cluster.dir() / "fenced"; }

Status fenced_error(const state::ClusterDir& cluster, const std::string& reason) {
  return fail(ErrorCode::kFenced, "this node must not run: " + reason,
              marker_node(cluster.config) == 0
                  ? "If the cluster was restored on another machine, remove this directory, and run 'helium node join' "
                    "to use this machine again. Otherwise run 'helium cluster restore' with an empty directory."
                  : "Run 'helium node remove' on a control node if it still lists this node. Then remove this "
                    "directory, and run 'helium node join'.");
}

Result<std::shared_ptr<ObjectStore>> open_responding_store(const StoreLocation& location) {
  // The callback limits the wait for a store that does not respond.
  const auto unavailable = std::make_shared<Status>();
  HELIUM_ASSIGN(const std::shared_ptr<ObjectStore> store,
                open_store(location, [unavailable](const Error& error) { *unavailable = fail(error); }));
  HELIUM_TRY(Status(*unavailable));
  return store;
}

}  // namespace

Result<std::shared_ptr<Marker>> open_marker(const state::ClusterDir& cluster) {
  const StoreLocation location = cluster.object_store().value();
  HELIUM_ASSIGN(const auto store, open_responding_store(location));
  Marker::Options options = Marker::options_for(cluster.identity(), location);
  options.node = marker_node(cluster.config);
  if (const auto seconds = cluster.config.wal_upload_interval)
    options.interval = std::min<Timeout>(options.interval, std::chrono::seconds(*seconds));
  return std::make_shared<Marker>(store, options);
}

Result<std::shared_ptr<ObjectStore>> open_finished_move_target(const state::ClusterDir& cluster) {
  const std::optional<StoreMove>& move = cluster.config.store_move;
  if (!move || move->phase == StoreMovePhase::kCopying) return nullptr;
  HELIUM_ASSIGN(const auto plain, open_responding_store(move->target));
  HELIUM_ASSIGN(const bool is_complete, MoveRecords(*plain, cluster.config.cluster_id).has(MoveRecords::kComplete));
  if (!is_complete) return nullptr;
  StoreLocation location = move->target;
  if (move->is_target_encrypted) location.key_file = cluster.store_key_file();
  return open_untested_store(location);
}

Status put_heartbeat_in_move_target(const state::ClusterDir& cluster) {
  HELIUM_ASSIGN(const auto target, open_finished_move_target(cluster));
  if (!target) return {};
  return target->put(move_heartbeat_key(cluster.config.cluster_id, cluster.config.own_node),
                     as_bytes(std::to_string(random_u64())), PutMode::kReplace);
}

Status record_marker_outcome(const state::ClusterDir& cluster, const Status& outcome) {
  if (outcome) ::unlink(fenced_file(cluster).c_str());
  if (outcome || outcome.error().code != ErrorCode::kFenced) return check_not_fenced(cluster);
  // The error is returned even if the disk is full.
  if (check_not_fenced(cluster)) (void)write_durable(fenced_file(cluster), as_bytes(outcome.error().message));
  return fenced_error(cluster, outcome.error().message);
}

Status check_not_fenced(const state::ClusterDir& cluster) {
  const Result<std::string> reason = read_text_file(fenced_file(cluster));
  return reason ? fenced_error(cluster, *reason) : Status();
}

Status check_marker_allows_start(const state::ClusterDir& cluster) {
  if (!cluster.config.has_network()) return {};
  const Result<std::shared_ptr<Marker>> marker = open_marker(cluster);
  return marker ? record_marker_outcome(cluster, (*marker)->check()) : check_not_fenced(cluster);
}

}  // namespace helium::node
