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
  HELIUM_ASSIGN(const auto source, open_untested_store(cluster.object_store().value()));
  HELIUM_ASSIGN(const bool has_moved, MoveRecords(*source, cluster.config.cluster_id).has(MoveRecords::kMoved));
  if (!has_moved) return nullptr;
  StoreLocation location = move->target;
  if (move->is_target_encrypted) location.key_file = cluster.store_key_file();
  HELIUM_ASSIGN(const auto target, open_responding_store(location));
  HELIUM_ASSIGN(const bool is_complete, MoveRecords(*target, cluster.config.cluster_id).has(MoveRecords::kComplete));
  return is_complete ? target : nullptr;
}

Status copy_marker_to_move_target(const state::ClusterDir& cluster) {
  HELIUM_ASSIGN(const auto target, open_finished_move_target(cluster));
  if (!target) return {};
  HELIUM_ASSIGN(const auto source, open_untested_store(cluster.object_store().value()));
  const std::string prefix = marker_prefix(cluster.config.cluster_id, marker_node(cluster.config));
  HELIUM_ASSIGN(const std::vector<ObjectInfo> records, source->list(prefix));
  if (records.empty()) return {};
  HELIUM_ASSIGN(const Bytes newest, source->get(records.back().key));
  const Status put = target->put(records.back().key, newest, PutMode::kIfAbsent);
  return put || put.error().code == ErrorCode::kExists ? Status() : put;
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
