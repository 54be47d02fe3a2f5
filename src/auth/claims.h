// Claims: who somebody has proved to be, and what that lets them do. Pure. docs/security.md has the table.

#pragma once

#include <optional>
#include <string_view>

#include "base/ids.h"

namespace helium::auth {

// Stored numbers.
enum class Role : uint8_t {
  kControl = 1,  // the command line and helium_control
  kPageserver = 2,
  kSafekeeper = 3,
  kBroker = 4,
  kCompute = 5,  // one start of a primary
  kReader = 6,   // one start of a read-only endpoint
  kReplica = 7,  // a stock standby, pg_receivewal
};
std::string_view role_name(Role role);

struct Claims {
  Role role = Role::kBroker;    // which may do nothing
  uint64_t number = 0;          // a daemon's id, an endpoint's start number, a replica's serial number
  TenantTimelineId timeline{};  // of computes, readers and replicas
  bool is_endpoint() const { return role == Role::kCompute || role == Role::kReader; }
  friend bool operator==(const Claims&, const Claims&) = default;
};

enum class Action {
  kManage,       // every HTTP call but the next two
  kSeeTimeline,  // positions and members at a safekeeper
  kLease,
  kReadPages,
  kStreamWal,  // committed WAL
  kFeedWal,    // the same, and say what is not needed any more
  kReadTail,   // WAL that may not be committed
  kWriteWal,
  kPublish,  // at the broker
  kSubscribe,
};

// `timeline`: what the action is about, if it is about one.
bool permits(const Claims& claims, Action action, const std::optional<TenantTimelineId>& timeline);

}  // namespace helium::auth
