// Decides on which node each endpoint runs (docs/concepts/placement.md).
//
// The functions are pure. The caller executes the moves, and calls plan_computes() again with the new state.

#pragma once

#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "control/placement/detector.h"
#include "control/placement/move_history.h"

namespace helium::placement {

// A node with the role compute or control.
struct ComputeNodeView {
  uint64_t id = 0;
  std::string zone{};
  bool has_compute_role = true;  // Without the role, it runs only temporary endpoints, while it is the leader.
  bool is_draining = false;
  bool is_stopping = false;  // See NodeView.
  bool is_control = false;
  Health health{};
  // The processor architecture and the collation versions, as a text, for each installed major version of PostgreSQL.
  std::map<int, std::string> platforms{};
  size_t load = 0;  // The number of endpoints that run there, or are about to.
  // The pageservers that the node cannot reach although they are not down, by id, and for how long that has been so.
  std::map<uint64_t, Millis> unreachable_pageservers{};
  size_t unreachable_safekeepers = 0;  // Those that are down do not count.

  bool is_leaving() const { return is_draining || is_stopping; }
};

// An endpoint that is assigned to a node, or is about to be.
struct ComputeView {
  std::string name;
  uint64_t node = 0;  // If it is not among the nodes, it has been removed.
  int pg_version = 0;
  std::string platform{};  // What a node must have for that version, because indexes depend on it. Empty if unknown.
  std::string pageserver_zone{};
  bool is_temporary = false;  // True if the endpoint never moves, because its next user creates another one.
  bool is_running = false;
  bool needs_start = false;             // True if it was running before its last move, and has not been started since.
  bool is_busy = false;                 // True while a move of the endpoint is in progress, or waits for its retry.
  bool is_starting = false;             // True if all that is left of that move is the start on `node`.
  std::vector<uint64_t> pageservers{};  // Those of the shards that it reads from.
  bool is_stuck = false;                // See Stalls.
  std::set<uint64_t> failed_nodes{};    // It was lately stuck on these nodes, or could not move to them.

  bool is_active() const { return is_running || needs_start; }
};

struct ComputeMove {
  enum class Kind {
    kFailOver,  // Ends the assignment without the help of node `from`, and assigns the endpoint to `to`.
    kDrain,     // Stops the endpoint on `from`, and assigns it to `to`.
    kStart,     // Starts an endpoint that has been assigned to `to` by one of these moves.
    kRelease,   // Ends the assignment to `from`. The endpoint gets a node at its next start.
  };
  Kind kind = Kind::kStart;
  std::string endpoint;
  uint64_t from = 0, to = 0;
  friend bool operator==(const ComputeMove&, const ComputeMove&) = default;
};

struct ComputePlan {
  std::vector<ComputeMove> moves{};
  // The nodes that are down and that no brake holds. A sleeping endpoint leaves such a node at its next start.
  std::set<uint64_t> failed_nodes{};
  // The running endpoints that cannot leave their node, although it is down, or they cannot work there.
  std::vector<std::string> unavailable{};
  std::vector<std::string> drain_blocked{};  // The endpoints that cannot leave a draining node.
};

// The recent failovers of endpoints. It is not stored, so a change of leader empties it.
using ComputeHistory = FailoverDelays<std::string>;

// Returns true if the node has the role compute, and a PostgreSQL that can use the endpoint's indexes.
bool is_compatible(const ComputeNodeView& node, const ComputeView& compute);

// Which nodes an endpoint accepts if there is no better one.
enum class Urgency {
  kNone,
  kAcceptsHeldBack,  // Also a node that has only just returned.
  kAcceptsAny,       // Also a node that is draining or stopping, or cannot reach the pageserver.
};
// Returns the least loaded compatible node other than `compute.node`, or 0 if there is none. It prefers the nodes that
// reach the pageserver, and then the zone of the pageserver.
uint64_t choose_compute_node(std::span<const ComputeNodeView> nodes, const ComputeView& compute, Urgency urgency);

// `computes` may leave out the endpoints that need no move: those that sleep on a node which is neither draining nor
// removed, and those that run on a healthy node which reaches all pageservers and is neither draining nor stopping.
ComputePlan plan_computes(std::vector<ComputeNodeView> nodes, std::span<const ComputeView> computes,
                          const ComputeHistory& history, Millis now, const Policy& policy);

}  // namespace helium::placement
