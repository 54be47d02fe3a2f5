// The input of plan(): the stored placement of a cluster, together with what is known about its health. Plain values.
//
// The id 0 means "none" for nodes and daemons.

#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/shard_id.h"
#include "control/placement/detector.h"

namespace helium::placement {

struct Move {
  enum class Kind {
    // These moves are stored before they begin, and removed when they have finished. A timeline or a shard has at most
    // one, so a new one supersedes the previous one.
    kChangeMember,  // Replaces safekeeper `from` of the timeline with `to`. Without `from`, it only adds a member.
    // Replaces safekeeper `from` with `to` in all timelines, and retires it. It adds `to` if that does not exist.
    kReplaceSafekeeper,
    kFailOver,  // Attaches the shard at pageserver `to`, without a request to `from`.
    kMigrate,   // Moves the shard from pageserver `from`, which serves it until `to` has caught up.
    // These moves only change the stored state.
    kSetSecondary,      // Makes pageserver `to` the shard's secondary.
    kAddSafekeeper,     // Adds a safekeeper with a new id on node `to`.
    kRetireSafekeeper,  // Retires safekeeper `from`.
    kRemovePageserver,  // Removes pageserver `from`, whose node has left the cluster.
    kFinishFilling,     // Records that the new pageserver `to` has its share of the shards.
    // These moves are requests that can be repeated. plan() returns them until their effect is visible.
    kCreateCopy,  // Creates the timeline on its member `to`, which has never had it.
    kRemoveCopy,  // Deletes the timeline on its former member `from`.
    kDropTenant,  // Makes pageserver `from` give up a shard that has moved away.
  };
  // The reasons before kZones are urgent, and the others are gradual.
  enum class Reason {
    kNone,
    kLost,
    kRemoved,
    kDown,
    kTooFew,
    kCalledOff,
    kStuck,
    kTargetFailed,
    kDraining,
    kZones,
    kSurplus,
    kBalance,
    kSpread
  };

  Kind kind = Kind::kChangeMember;
  Reason reason = Reason::kNone;
  ShardId shard{};  // For a move of a timeline, this is shard 0 of its tenant.
  TimelineId timeline{};
  uint64_t from = 0, to = 0;
  // For kChangeMember: undo an unfinished change, and store the members that the safekeepers then report.
  bool is_abort = false;
  friend bool operator==(const Move&, const Move&) = default;

  TenantTimelineId timeline_id() const { return {shard.tenant, timeline}; }
  bool is_stored() const { return kind <= Kind::kMigrate; }
  bool is_request() const { return kind >= Kind::kCreateCopy; }
  bool is_gradual() const { return reason >= Reason::kZones; }
};

struct MoveInProgress {
  Move move;
  unsigned failed_attempts = 0;
  Millis age{};
};

struct NodeView {
  uint64_t id = 0;
  uint32_t zone = 0;  // Nodes of one zone have the same number.
  bool is_draining = false;
  Health health{};
  // True if the node is about to restart. Its shards and running computes move away as in a drain, also to nodes that
  // have only just returned. Its timelines and secondaries stay.
  bool is_stopping = false;
  friend bool operator==(const NodeView&, const NodeView&) = default;
};

// A safekeeper that is not retired, or a pageserver. If its node is not in the view, it has been removed.
struct DaemonView {
  uint64_t id = 0;
  uint64_t node = 0;
  Health health{};
  bool is_spare = false;     // A safekeeper that gets no timelines.
  bool is_filling = false;   // A new pageserver, which takes shards from others until it has its share.
  bool lacks_store = false;  // Its node reports that, so it is no sign of a fault in the control node's network.
  friend bool operator==(const DaemonView&, const DaemonView&) = default;
};

struct MemberView {
  enum class Copy {
    kUnknown,  // The safekeeper has not responded since the members changed, or is still loading the timeline.
    kPresent,
    kNotCreated,  // It has never confirmed the timeline's creation.
    kLost,        // It had the timeline, and now lacks it or finds it damaged.
  };
  uint64_t id = 0;
  Copy copy = Copy::kUnknown;
  bool is_behind = false;  // True if its copy is outdated, or lacks WAL that was committed some seconds ago.
};

struct TimelineView {
  TenantTimelineId id;
  std::vector<MemberView> members{};
  // Safekeepers that have been members or newcomers. They have or will get a tombstone, and can never join again.
  std::vector<uint64_t> former_members{};
  std::vector<uint64_t> stale_copies{};  // The former members that still have the timeline.
  bool is_being_created = false;
  bool is_running = false;
  bool has_other_membership = false;  // True if a member reports an unfinished change, or one that the state lacks.
  bool has_outdated_member = false;   // True if a member has missed the end of the last change.
  std::optional<MoveInProgress> in_progress{};

  bool has_member(uint64_t safekeeper) const { return std::ranges::count(members, safekeeper, &MemberView::id) > 0; }
};

struct ShardView {
  ShardId id;
  uint64_t pageserver = 0, moving_to = 0, secondary = 0;
  std::vector<uint64_t> left_at{};  // The pageservers that may still hold it from earlier.
  bool is_busy = false;             // True while it is being created, split or deleted. Only a failure moves it then.
  bool is_running = false;
  std::optional<MoveInProgress> in_progress{};

  bool is_stuck = false;  // See Stalls.

  // Returns the pageserver that has the shard when the current move has finished.
  uint64_t destination() const { return in_progress ? in_progress->move.to : moving_to != 0 ? moving_to : pageserver; }
};

struct ClusterView {
  std::vector<NodeView> nodes;
  std::vector<DaemonView> safekeepers, pageservers;  // Sorted by id.
  std::vector<TimelineView> timelines;               // Only those that have members.
  std::vector<ShardView> shards;                     // The shards of a tenant are adjacent, and sorted by number.
  uint64_t next_safekeeper_id = 1;                   // Higher than the ids of all safekeepers, including retired ones.
  std::optional<MoveInProgress> replacement{};       // Only one kReplaceSafekeeper runs at a time.
};

}  // namespace helium::placement
