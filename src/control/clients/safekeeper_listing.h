// SafekeeperListing is a copy of one safekeeper's list of timelines. An update transfers only the timelines that have
// not stayed dormant (docs/internals/offload.md). Not thread safe.

#pragma once

#include <map>
#include <nlohmann/json_fwd.hpp>
#include <set>
#include <string>

#include "common/state/config.h"
#include "control/clients/health.h"

namespace helium::clients {

struct SafekeeperListing {
  struct Entry {
    WalCopy copy;  // Its LSNs are also set while the safekeeper is still copying the WAL.
    Lsn remote_consistent_lsn{};
    uint32_t generation = 0;  // The generation of the membership. It is 0 unless the timeline is loaded.
    bool is_joint = false;
  };
  std::map<TenantTimelineId, Entry> timelines;
  std::set<TenantTimelineId> changed;  // The timelines that updates have named or dropped. The caller empties the set.
  std::string cursor = "none";         // With this first value, the next response is complete.

  // Sends one request, which blocks for up to two seconds. Returns false, and changes nothing, without a valid
  // response.
  bool update(const state::ClusterConfig& config, uint64_t safekeeper_id);
  // The part of update() that does no I/O.
  bool apply(const nlohmann::json& response);
};

}  // namespace helium::clients
