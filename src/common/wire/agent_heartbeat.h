// The file by which an endpoint's agent shows the control plane that it is not hung.
//
// The file lies in the endpoint's directory. A healthy agent sets its modification time about once a
// second. Only a change of that time counts, not its value. An agent without the file is never considered hung.
// Described in docs/operations/failover.md, "An agent that hangs".

#pragma once
#include <cstdint>
#include "common/base/text/fields.h"

namespace helium::wire {

inline constexpr const char* kHeartbeatFile = "heartbeat";

inline constexpr size_t kHeartbeatBytesMax = 1024;

// The content of the file, as JSON. The file is empty if all values are 0. A tenant in a sandbox can forge them.
struct EndpointHealth {
  // For how many seconds the oldest commit, page read and login have waited without progress. Logins also count as
  // waiting while PostgreSQL keeps crashing.
  uint32_t commit_wait_seconds = 0, page_wait_seconds = 0, login_wait_seconds = 0;
  uint32_t failing_subscriptions = 0;
  // These two are 0 below the limits for a finding.
  uint32_t transaction_id_age = 0;
  uint64_t slot_wal_bytes = 0;   // The most WAL that one replication slot holds back.
  uint32_t page_wait_shard = 0;  // The number of the shard for which the oldest page read waits.

  friend bool operator==(const EndpointHealth&, const EndpointHealth&) = default;
};
HELIUM_FIELDS(EndpointHealth, commit_wait_seconds, page_wait_seconds, login_wait_seconds, failing_subscriptions,
              transaction_id_age, slot_wal_bytes, page_wait_shard)

// This empty file says that the primary may have subscriptions. No client wakes it for them, so it starts with its
// node, unless it has suspended itself.
inline constexpr const char* kSubscriberFile = "subscriber";

}  // namespace helium::wire
