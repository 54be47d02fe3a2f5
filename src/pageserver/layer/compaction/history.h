// History tracks which LSNs of a timeline the branches and leases need, and advances the timeline's GC cutoff, before
// which all other history may be removed.
//
// The cutoff advances first in memory, under the mutex that also guards the granting of branch points and leases, and
// then in a durable index. Only a later job removes layers. As a result, every index whose cutoff has passed a granted
// LSN still retains that LSN. All functions are safe from any thread.

#pragma once

#include <map>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/interpreter.h"
#include "pageserver/layer/store_state.h"

namespace helium::layer {

class Compactor;       // pageserver/layer/compaction/compactor.h
class RemoteTimeline;  // pageserver/layer/remote/remote_timeline.h

// Fails with kLsnTooOld, naming the GC cutoff, unless `retention` allows reading `keys` at `lsn`. On a branch, an LSN
// at or before the branch point always passes, because the ancestor timeline serves that read and does its own check.
Status check_retained(const TimelineIndex& index, const Retention& retention, const KeyRange& keys, Lsn lsn);

class History {
 public:
  // `ancestor` is null for a root timeline, and otherwise must outlive this object.
  History(StoreState& state, const StoreOptions& options, Compactor& compactor, RemoteTimeline& remote,
          History* ancestor);

  // Retains `lsn` for `branch` until release_branch_point() is called. This is recorded only in memory, so after a
  // restart it must be called again for every branch before the GC cutoff advances.
  Status retain_branch_point(const TimelineId& branch, Lsn lsn);
  void release_branch_point(const TimelineId& branch);
  // Retains an LSN until the given time. When the call returns, the lease is durable, also in the object store. An
  // existing lease is never shortened.
  Status lease(LsnAndTime lease);
  // Advances the cutoff to `cutoff_lsn`, which must be the end of a record, but not past disk_consistent_lsn(). Before
  // the cutoff, the store still retains branch points, leases that have not expired at `now`, and the source LSNs of
  // the copied databases that exist at those LSNs. Later jobs free the space. Running jobs continue with the retention
  // that they started with. `promised_lsns` are the branch points and leases of shard 0, which stay retained too.
  Status advance_gc_cutoff(Lsn cutoff_lsn, UnixSeconds now, std::span<const Lsn> promised_lsns = {});
  // Corrects the index's record of when each LSN arrived (TimelineIndex::samples): times in the future, which come from
  // a wrong clock, become the current time. Call it only when the clock is known to be correct.
  Status clamp_future_samples();

  // Returns the LSNs that retain_branch_point() retains in this timeline.
  std::vector<Lsn> branch_points();
  // A database created by file copy reads its unchanged blocks from the source database at the LSN of the copy. This
  // adds those source LSNs to `retention`, for all databases that exist at an LSN that it retains.
  Status add_copy_sources(Retention& retention, const TimelineIndex& index, const Interpreter& interpreter);

 private:
  Status publish_lease(LsnAndTime lease);
  Status publish_cutoff(Lsn cutoff_lsn, UnixSeconds now, std::span<const Lsn> promised_lsns,
                        const Interpreter& interpreter);
  Retention advance_in_memory_cutoff(Lsn cutoff_lsn, const std::vector<LsnAndTime>& leases,
                                     std::span<const Lsn> promised_lsns);
  Status add_copy_sources_locked(Retention& retention, const TimelineIndex& index, const Interpreter& interpreter)
      REQUIRES(change_mutex_);

  StoreState& state_;
  const StoreOptions& options_;
  Compactor& compactor_;
  RemoteTimeline& remote_;
  History* const ancestor_;
  const Lsn start_lsn_;

  Mutex change_mutex_;  // Serializes changes of the leases and the cutoff. Lock it before mutex_
  // Cached results of Interpreter::copy_source_points(), which never change.
  std::map<RetainedPoint, std::vector<RetainedPoint>> copy_sources_ GUARDED_BY(change_mutex_);

  Mutex mutex_;  // This mutex is never held during disk I/O.
  // The LSNs that may currently be read. The cutoff advances here before it does in the durable index, so that index
  // always retains at least these LSNs.
  Retention in_memory_retention_ GUARDED_BY(mutex_);
  std::map<TimelineId, Lsn> branch_points_ GUARDED_BY(mutex_);
};

}  // namespace helium::layer
