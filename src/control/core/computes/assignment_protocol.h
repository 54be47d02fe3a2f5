// The leader's side of the assignment of one endpoint: which commits, orders and fences it needs, and in which order
// (docs/protocols/computes.md).
//
// The functions do I/O only through their host, and return its errors. The process may crash or lose the leadership
// during any call. Except for end_uncovered_compute(), the caller holds the lock of the endpoint's timeline.

#pragma once

#include <functional>

#include "control/core/computes/assignments.h"
#include "node/endpoints/compute_messages.h"

namespace helium::control {

struct AssignmentHost {
  std::string name;    // The endpoint's.
  state::NodeId home;  // The node in the endpoint's record, or 0 if the endpoint has been deleted.
  std::function<Result<std::optional<Assignment>>()> load;  // A former leader gets an outdated result.
  // Returns a start number that is higher than that of every order which may still be on its way to a node. The commit
  // fails on a former leader. The next leader's numbers are all higher.
  std::function<Result<uint64_t>()> reserve_start_number;
  // After an error, the node may have executed the order, or may do so later.
  std::function<Status(state::NodeId, const node::ComputeOrder&)> send;
  // Makes sure that no compute of the assignment can commit any more.
  std::function<Status(const Assignment&)> fence;
};

// Returns the assignment to store before an order to start is sent. `fresh` has the name, the ids and the node.
Assignment assignment_for_launch(const std::optional<Assignment>& stored, Assignment fresh, uint64_t start_number);

// Makes sure that the endpoint's node commits nothing more. The caller may then remove the assignment. Returns the
// start number of the order.
Result<uint64_t> revoke_from_node(const AssignmentHost& host, bool removes_files);

// Prepares the move to the node of `fresh`, and returns the assignment to store. An endpoint that has never run has
// files only on the leader's node.
Result<Assignment> prepare_move(const AssignmentHost& host, Assignment fresh, bool has_run, state::NodeId leader);

// Ends a compute that a node has listed, and that the assignment did not cover when it was read afterwards. The node
// was unreachable when the endpoint was moved, reset or deleted.
Status end_uncovered_compute(const AssignmentHost& host, state::NodeId node, const node::ListedCompute& listed);

}  // namespace helium::control
