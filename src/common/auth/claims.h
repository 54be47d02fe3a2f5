// Claims are the identity that a token proves. This header defines the roles, the actions, and which role may perform
// which action. The functions are pure. docs/operations/security.md has the table of permissions.

#pragma once

#include <optional>
#include <string_view>

#include "common/base/ids.h"

namespace helium::auth {

// These numbers are stored in tokens and must not change.
enum class Role : uint8_t {
  kControl = 1,  // The command line and helium_control.
  kPageserver = 2,
  kSafekeeper = 3,
  kBroker = 4,
  kCompute = 5,  // A primary endpoint. It gets a new token each time it starts.
  kReader = 6,   // A read-only endpoint. It gets a new token each time it starts.
  kReplica = 7,  // An external WAL consumer, such as a stock standby or pg_receivewal.
  kNode = 8,     // The agent of a node.
  // The second token of the command line and helium_control. They never send it to a storage daemon.
  kOperator = 9,
};
std::string_view role_name(Role role);

// Identifies a machine of a cluster. Ids begin at 1 and are never reused.
using NodeId = uint64_t;

struct Claims {
  Role role = Role::kBroker;  // The default role has no permissions.
  // Identifies the token's holder within its role: a daemon's id, a replica's serial number, or for an endpoint the
  // unique number of its current start (Keyring::next_start_number()).
  uint64_t number = 0;
  TenantTimelineId timeline{};  // The timeline that a compute, reader or replica is restricted to.
  NodeId node = 0;              // The node on which the holder runs. 0 for a replica, and in a cluster without nodes.
  bool is_endpoint() const { return role == Role::kCompute || role == Role::kReader; }
  friend bool operator==(const Claims&, const Claims&) = default;
};

enum class Action {
  kManage,              // Make any HTTP call that no other action covers.
  kReadTimelineStatus,  // Read a timeline's WAL positions and members from a safekeeper.
  kLease,               // Take or renew a lease, which protects the data at an LSN from garbage collection.
  kReadPages,
  kStreamWal,  // Stream committed WAL.
  // Stream committed WAL and, as a pageserver does, report to the safekeeper which WAL is no longer needed.
  kFeedWal,
  kReadTail,  // Read WAL that may not be committed yet.
  kWriteWal,
  kPublish,  // Publish progress to the broker.
  kSubscribe,
  kCallAsNode,  // Make the requests with which a node reports its state and gets its orders.
  kOperate,     // Make a node run a command, start an endpoint, or serve a forwarded request.
  kCallShard,   // Make the requests that the shards of a tenant send to each other.
};

// Returns whether `claims` allow `action`. `timeline` is the timeline that the action applies to, if any.
bool permits(const Claims& claims, Action action, const std::optional<TenantTimelineId>& timeline);

}  // namespace helium::auth
