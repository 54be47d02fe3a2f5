#include "control/core/computes/assignment_protocol.h"

namespace helium::control {
namespace {

Status send_end(const AssignmentHost& host, state::NodeId node, uint64_t number, bool removes_files) {
  return host.send(
      node,
      {.action = node::ComputeAction::kEnd, .name = host.name, .start_number = number, .removes_files = removes_files});
}

}  // namespace

Assignment assignment_for_launch(const std::optional<Assignment>& stored, Assignment fresh, uint64_t start_number) {
  fresh.first_start = start_number;
  Assignment next = stored && stored->node == fresh.node && stored->timeline == fresh.timeline ? *stored : fresh;
  next.last_start = start_number;
  next.is_running = true;
  return next;
}

Result<uint64_t> revoke_from_node(const AssignmentHost& host, bool removes_files) {
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, host.load());
  HELIUM_ASSIGN(const uint64_t number, host.reserve_start_number());
  if (!send_end(host, assignment ? assignment->node : host.home, number, removes_files) && assignment)
    HELIUM_TRY(host.fence(*assignment));
  return number;
}

Result<Assignment> prepare_move(const AssignmentHost& host, Assignment fresh, bool has_run, state::NodeId leader) {
  if (has_run) {
    // The target may have files from an earlier assignment. Its response also shows that it can take the endpoint.
    HELIUM_ASSIGN(const uint64_t number, host.reserve_start_number());
    HELIUM_TRY(send_end(host, fresh.node, number, /*removes_files=*/true));
  }
  if (has_run || host.home == leader) {
    HELIUM_ASSIGN(fresh.last_start, revoke_from_node(host, /*removes_files=*/true));
  }
  fresh.first_start = fresh.last_start + 1;
  return fresh;
}

Status end_uncovered_compute(const AssignmentHost& host, state::NodeId node, const node::ListedCompute& listed) {
  const bool keeps_files = host.home == node;
  if (keeps_files && listed.is_ended && !listed.is_running) return {};
  // To a former leader, the computes of its successor look uncovered. The commit proves that this is the leader.
  HELIUM_TRY(host.reserve_start_number());
  // The node refuses the order if it has got a later one.
  return send_end(host, node, listed.start_number, !keeps_files);
}

}  // namespace helium::control
