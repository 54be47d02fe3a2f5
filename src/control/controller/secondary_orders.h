// SecondaryOrders makes each pageserver keep the secondaries that the records assign to it, and upload the heat maps of
// its shards that have one. It also tells the secondaries which shards are in use. Not thread safe.

#pragma once

#include "common/base/threads/slow_scan.h"
#include "control/controller/records.h"

namespace helium::controller {

class SecondaryOrders {
 public:
  // Call it every few seconds with the pageservers that are up. `has_state_changed` must be true if a shard or a
  // record has changed since the previous call. Blocks, and returns the first error. A later call retries.
  Status send(const state::Cluster& cluster, const Records& records, bool has_state_changed,
              const std::set<uint64_t>& pageservers);

 private:
  std::set<ShardId> take_used_shards(const state::Cluster& cluster);

  std::map<uint64_t, SlowScan> scans_;  // By pageserver.
  std::set<ShardId> used_;
  std::chrono::steady_clock::time_point use_reported_at_{};
};

}  // namespace helium::controller
