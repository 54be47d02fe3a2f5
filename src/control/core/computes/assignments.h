// The documents that record which endpoints are assigned to which nodes, and the health of those nodes
// (docs/formats/control_db.md). The functions only use the stored state.

#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/state/endpoint.h"
#include "common/state/work_lock.h"
#include "control/placement/plan_computes.h"
#include "control/store/cluster.h"

namespace helium::control {

// While an endpoint has an assignment, its node may run it, and may wake it without the control plane. The assignment
// is stored before the node hears of it. It is removed only after the node has confirmed its end, or after a fence.
struct Assignment {
  std::string name;  // The endpoint's.
  std::string tenant, timeline;
  state::NodeId node = 0;
  uint64_t first_start = 0;  // A compute with a lower start number belongs to an earlier assignment.
  uint64_t last_start = 0;   // The highest start number that any order for the endpoint has had.
  bool is_running = false;   // As last seen by the control plane.
  bool needs_start = false;  // True until the controller has started it after a move, or after a restart of its node.
  bool is_moving = false;    // True while a drain waits for its sessions. Its route is gated.
  friend bool operator==(const Assignment&, const Assignment&) = default;

  // Returns true if a compute with this start number on this node belongs to the assignment.
  bool covers(state::NodeId on_node, uint64_t start_number) const {
    return on_node == node && start_number >= first_start && start_number <= last_start;
  }
};

// Returns nullopt if the endpoint has no assignment.
Result<std::optional<Assignment>> load_assignment(const state::Cluster& cluster, const std::string& name);
// Returns the highest start number that any record of the endpoint has. Some of them may be from an older backup.
Result<uint64_t> last_start_number(const state::Cluster& cluster, const std::string& name);
// Hold this lock while you read, change and store an assignment. Only the cluster lock may be taken under it.
Result<state::WorkLock> lock_assignment_record(const state::Cluster& cluster, const std::string& name);
state::Document assignment_document(const Assignment& assignment);
// Applies `change` and stores the result, unless the assignment `known` has ended. It does not update the route.
Status update_assignment(const state::Cluster& cluster, const Assignment& known,
                         const std::function<void(Assignment&)>& change);
// Keeps the controller from starting the endpoint after a move. Call it before stopping the endpoint.
Status cancel_pending_start(const state::Cluster& cluster, const std::string& name);
// Returns true if the endpoint's clients must wait for the end of a move.
bool is_being_moved(const state::Cluster& cluster, const std::string& name);

// Return a node's assignments. The second function returns only those that run, need a start, or are moving.
Result<std::vector<Assignment>> assignments_on(const state::Cluster& cluster, state::NodeId node, int64_t limit = -1);
Result<std::vector<Assignment>> active_assignments_on(const state::Cluster& cluster, state::NodeId node);

// Returns the endpoints that were last seen running, sorted by name. A frozen one does not count. The cost does not
// depend on the number of suspended endpoints. Fails if control.db or an assignment in it cannot be read.
Result<std::vector<Endpoint>> running_endpoints(const state::Cluster& cluster);

// Returns true for a node that can have assignments: one with the role compute or control.
bool may_run_endpoints(const state::NodeConfig& node);

// What the controller last knew of such a node. Commands and wakes use it to choose nodes.
struct ComputeNodeRecord {
  bool is_up = false, is_down = false, takes_work = false, is_stopping = false;
  bool has_failed = false;                 // See ComputePlan::failed_nodes.
  std::map<int, std::string> platforms{};  // See ComputeNodeView.
  bool is_silent = false;                  // True if it is down for another reason than its exclusion.
  friend bool operator==(const ComputeNodeRecord&, const ComputeNodeRecord&) = default;
};
using ComputeNodeRecords = std::map<state::NodeId, ComputeNodeRecord>;
ComputeNodeRecords load_compute_nodes(const state::Cluster& cluster);  // It is empty if it cannot be read.
state::Document compute_nodes_document(const ComputeNodeRecords& records);

// Returns the write that records the platform on which a project's primary is about to start, or none if it is
// unchanged or unknown. New endpoints of the project need the same platform.
std::vector<state::Document> platform_documents(const state::Cluster& cluster, const Endpoint& endpoint);

// These functions build the planner's input from the stored state.
Result<std::vector<placement::ComputeNodeView>> view_compute_nodes(const state::Cluster& cluster,
                                                                   const ComputeNodeRecords& records);
placement::ComputeView view_compute(const state::Cluster& cluster, const ComputeNodeRecords& records,
                                    const Endpoint& endpoint);
// Returns the endpoints whose directory or processes may be on this machine. If control.db cannot be read, prints a
// warning and returns those whose assignment is saved on this machine, so that 'helium stop' and 'helium logs' still
// work.
std::vector<state::Endpoint> local_endpoints(const state::Cluster& cluster);

}  // namespace helium::control
