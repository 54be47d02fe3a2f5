// The status of nodes and placement, as helium_control serves it at GET /v1/placement on its management port.
//
// These are plain values with a JSON encoding. docs/concepts/placement.md explains the rules and the moves.

#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/base/text/fields.h"

namespace helium::placement {

struct DaemonStatus {
  std::string role;  // "safekeeper" or "pageserver".
  uint64_t id = 0;
  std::string health;  // "up", "down" or "unknown".
};
HELIUM_FIELDS(DaemonStatus, role, id, health)

struct NodePlacement {
  uint64_t id = 0;
  std::string name, zone;
  std::string health;     // "up", "down" or "unknown".
  int64_t silent_ms = 0;  // For how long the control plane has listened without getting a good report.
  bool is_draining = false;
  bool takes_work = false;  // False unless it is up, has a correct clock, has not just returned and is not draining.
  bool is_empty = false;    // True if no timeline, tenant, secondary, endpoint or move needs the node.
  uint64_t timelines = 0, tenants = 0, secondaries = 0;
  std::vector<DaemonStatus> daemons{};
  uint64_t endpoints = 0;  // Those that run, or are about to.
};
HELIUM_FIELDS(NodePlacement, id, name, zone, health, silent_ms, is_draining, takes_work, is_empty, timelines, tenants,
              secondaries, daemons, endpoints)

struct MoveStatus {
  std::string kind;  // Such as "change_member", "fail_over", "migrate" or "move_endpoint".
  std::string tenant_id, timeline_id;
  uint64_t from = 0, to = 0;  // The ids of safekeepers, pageservers or, for an endpoint, nodes.
  std::string message;        // A line for the operator.
  std::string error{};        // Why the last attempt failed, if it did.
};
HELIUM_FIELDS(MoveStatus, kind, tenant_id, timeline_id, from, to, message, error)

// One rule, with everything that violates it.
struct ViolationStatus {
  std::string rule;
  uint64_t count = 0;
  bool is_error = false;      // True if something is unavailable. Otherwise only redundancy is reduced.
  std::string message, hint;  // The message names the first few objects.
};
HELIUM_FIELDS(ViolationStatus, rule, count, is_error, message, hint)

struct PlacementStatus {
  // The revision of the state that this status describes. It is 0 until the first plan.
  int64_t revision = 0;
  bool is_settled = false;  // True if the health of everything is known, and no move is in progress or due.
  std::vector<NodePlacement> nodes{};
  std::vector<MoveStatus> moves{};
  std::vector<ViolationStatus> violations{};
};
HELIUM_FIELDS(PlacementStatus, revision, is_settled, nodes, moves, violations)

}  // namespace helium::placement
