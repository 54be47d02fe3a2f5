// WorkLock orders slow work on one object, such as a timeline, among the threads and processes of a cluster.
//
// Unlike the cluster lock, it may be held during network calls and waits, because it delays only work on the same
// object. It does not protect the stored state. Take locks in the order of the functions below, and the cluster lock
// last.
//
// Each name maps to one byte of the file `work_locks`, which is locked with an open file description lock (fcntl(2)).
// The kernel releases the lock when its holder dies, and no file has to be created or removed for an object.

#pragma once

#include <sys/types.h>

#include <string>

#include "common/io/fd.h"
#include "common/state/cluster_dir.h"

namespace helium::state {

inline constexpr Timeout kWorkLockTimeout = std::chrono::seconds(30);

// Holds the lock until it is destroyed, which must happen on the thread that acquired it.
class WorkLock {
 public:
  enum class Mode { kExclusive, kShared };

  // `name` identifies the object in messages too, as in "timeline ID". Returns kTimeout if the lock stays in use. If
  // the calling thread already holds the lock, in either mode, the call succeeds and changes nothing.
  static Result<WorkLock> acquire(const ClusterDir& cluster, const std::string& name,
                                  Timeout timeout = kWorkLockTimeout, Mode mode = Mode::kExclusive);
  // Returns true if any thread or process holds the lock at this moment.
  static bool is_held(const ClusterDir& cluster, const std::string& name);

  WorkLock(WorkLock&&) = default;
  ~WorkLock();

 private:
  WorkLock(Fd file, off_t offset) : file_(std::move(file)), offset_(offset) {}

  Fd file_;  // Closed if an outer WorkLock of this thread holds the lock.
  off_t offset_;
};

// Held while daemons are started, or while the whole cluster is stopped.
Result<WorkLock> lock_daemons(const ClusterDir& cluster, Timeout timeout = kWorkLockTimeout);
// Shared by the launches of computes. `helium stop` holds it exclusively, so that it misses no compute.
Result<WorkLock> lock_launches(const ClusterDir& cluster, WorkLock::Mode mode);
// Held while a shard is attached to, detached from, or moved between pageservers.
Result<WorkLock> lock_placement(const ClusterDir& cluster, const ShardId& shard);
// Shared by the requests that create or delete a tenant's timelines at its pageserver. A migration holds it exclusively
// while shard 0 changes its pageserver.
Result<WorkLock> lock_timeline_list(const ClusterDir& cluster, const TenantId& tenant, WorkLock::Mode mode);
// Held while a compute is launched on the timeline, while one of its endpoints is destroyed, and while it is created on
// safekeepers.
Result<WorkLock> lock_timeline(const ClusterDir& cluster, const TimelineId& timeline,
                               Timeout timeout = kWorkLockTimeout);

// Takes an exclusive flock() on the file, and returns false after the timeout. It is allowed under the cluster lock.
Result<bool> try_lock_file(const Fd& file, const std::string& name, std::chrono::nanoseconds timeout);

}  // namespace helium::state
