#include "control/clients/store_ownership.h"

#include <sys/stat.h>

#include "common/object_store/marker.h"
#include "common/object_store/open_store.h"
#include "control/store/etcd/marker_options.h"

namespace helium::clients {

Status check_store_is_not_foreign(const state::Cluster& cluster) {
  const std::optional<StoreLocation> location = cluster.object_store();
  if (!location || !cluster.identity().is_known()) return {};
  const Result<std::shared_ptr<ObjectStore>> store = open_store(*location);
  if (!store) return {};
  const Status owned = Marker(*store, state::control_marker_options(cluster, *location)).check();
  return !owned && owned.error().code == ErrorCode::kFenced ? owned : Status();
}

Result<bool> take_over_store(const state::Cluster& cluster) {
  const std::optional<StoreLocation> location = cluster.object_store();
  if (!location || !cluster.identity().is_known()) return false;
  HELIUM_ASSIGN(const std::shared_ptr<ObjectStore> store, open_store(*location));
  Marker marker(store, state::control_marker_options(cluster, *location));
  const Status owned = marker.check();
  if (owned) return false;
  if (owned.error().code != ErrorCode::kFenced && owned.error().code != ErrorCode::kCorrupt) return fail(owned.error());
  HELIUM_TRY(marker.take_over());
  return true;
}

bool is_store_on_same_disk(const state::Cluster& cluster) {
  const std::optional<StoreLocation> location = cluster.object_store();
  struct stat store{}, dir{};
  return location && location->is_directory() && ::stat(location->text.c_str(), &store) == 0 &&
         ::stat(cluster.dir().c_str(), &dir) == 0 && store.st_dev == dir.st_dev;
}

}  // namespace helium::clients
