#include "control/store/tenants/cluster_pool.h"

#include "common/base/failpoint.h"

namespace helium::state {
namespace {

constexpr size_t kIdleClustersMax = 32;
// Each Cluster has a connection to SQLite, with its descriptors and its page cache.
constexpr std::chrono::seconds kIdleClusterLifetime{30};
constexpr size_t kUnsharedMax = 128;  // Tenants and timelines.
constexpr Revision kRevisionsBehindMax = 32;

}  // namespace

Result<std::shared_ptr<Cluster>> ClusterPool::borrow() {
  std::unique_ptr<Cluster> cluster;
  if (const MutexLock lock(mutex_); !idle_.empty()) {
    cluster = std::move(idle_.back().cluster);
    idle_.pop_back();
  }
  if (!cluster) {
    HELIUM_ASSIGN(Cluster located, Cluster::locate());
    cluster = std::make_unique<Cluster>(std::move(located));
  }
  // The tests set this failpoint. Their few tenants would otherwise rarely be shared.
  const size_t unshared_max = failpoint_is_set(Failpoint::kCheckState) ? 0 : kUnsharedMax;
  // An object that has been idle for long would otherwise get its own copy of everything that has changed since.
  if (!cluster->has_state() || cluster->state().loaded_revision() + kRevisionsBehindMax < latest_revision_ ||
      cluster->config.tenants.unshared_count() > unshared_max)
    HELIUM_TRY(share_tenants(*cluster));
  HELIUM_TRY(cluster->refresh());
  latest_revision_ = cluster->state().loaded_revision();
  return std::shared_ptr<Cluster>(cluster.release(),
                                  [this](Cluster* used) { release(std::unique_ptr<Cluster>(used)); });
}

Status ClusterPool::share_tenants(Cluster& cluster) {
  const MutexLock lock(source_mutex_);
  if (!source_) {
    HELIUM_ASSIGN(source_, Cluster::locate());
  }
  const Status shared = cluster.share_tenants_of(*source_);
  if (!shared) source_.reset();
  return shared;
}

void ClusterPool::release(std::unique_ptr<Cluster> cluster) {
  const auto now = std::chrono::steady_clock::now();
  std::unique_ptr<Cluster> closed;  // It is destroyed after the lock.
  const MutexLock lock(mutex_);
  idle_.push_back({std::move(cluster), now});
  if (idle_.size() <= kIdleClustersMax && now - idle_.front().since < kIdleClusterLifetime) return;
  closed = std::move(idle_.front().cluster);
  idle_.pop_front();
}

}  // namespace helium::state
