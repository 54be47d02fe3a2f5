// Runs the election of the leader in helium_control, and keeps this node's replica of the state current
// (docs/formats/etcd.md). Other code uses leadership.h. The functions are thread safe.

#pragma once

#include <cstdint>
#include <optional>

#include "control/store/cluster.h"

namespace helium::election {

// Starts to follow etcd and to campaign, if control.db is a replica. Call it once, before any server starts.
Status start_election(const state::Cluster& cluster);
// Returns true once this process may commit. If it loses its lease afterwards, it exits.
bool has_won_election();
// Makes is_leader() return true from now on. Call it after has_won_election(), when requests can be served.
void begin_serving_as_leader();
// Lets another node become the leader at once. The process must exit afterwards.
void resign_leadership();

// Returns true if the node should leave the leadership to another one, because it is draining or about to stop.
bool should_avoid_leading(const state::Cluster& cluster, state::NodeId node);

// Starts etcd with this node as its only member and leader, and moves the state there, unless that has been done.
Status move_state_to_etcd(const state::Cluster& cluster);

struct KnownLeader {
  state::NodeId node = 0;
  HostPort address;  // Its management port.
  int64_t epoch = 0;
};
// Returns the leader that etcd has named last, if any. It may be this node.
std::optional<KnownLeader> known_leader();
// Returns true if no majority of etcd's members has responded for longer than an election takes.
bool has_lost_majority();
// Applies the commits that the leader has finished. It ignores errors.
void refresh_replica();

}  // namespace helium::election
