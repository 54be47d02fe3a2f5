// Stalls decides which endpoints and shards should move because their users' work makes no progress.
//
// A wait counts only for the time in which the storage that it needs has looked healthy. Otherwise a move would end
// sessions and help nobody. The class is pure and not thread safe.

#pragma once

#include <map>
#include <set>
#include <span>
#include <string>
#include "common/base/shard_id.h"
#include "control/placement/policy.h"
#include <algorithm>
#include <utility>

namespace helium::placement {

struct WaitingEndpoint {
  std::string name;
  ShardId shard{};  // The shard for which its oldest page read waits.
  uint64_t node = 0, pageserver = 0;
  Millis commit_wait{}, page_wait{}, login_wait{};  // See wire::EndpointHealth.
  bool has_safekeepers = true;                      // True if most members of its timeline are up and can write.
  bool has_pageserver = true;                       // True if its pageserver is up and reaches the object store.
  bool reaches_pageserver = true, reaches_safekeepers = true;  // As the probes of its node show.
  // True if the pageserver of `shard` keeps crashing, and all other storage is healthy. A read's wait then counts
  // against that pageserver also while it restarts, because it may never be silent for long enough to count as down.
  bool does_pageserver_crash = false;
};

struct Stuck {
  std::set<std::string> endpoints{};
  // Each shard with the pageserver at which it is stuck, because it may move before the next judgment.
  std::set<std::pair<ShardId, uint64_t>> shards{};
};

class Stalls {
 public:
  // A page read gets the most time, because it may wait for a download. A login gets longer than the agent takes to
  // restart a hung PostgreSQL.
  static constexpr Millis kCommitLimit{7000}, kLoginLimit{12'000}, kPageLimit{20'000};

  // Call it about twice a second. `waiting` may leave out the endpoints that wait for nothing.
  Stuck judge(Millis now, std::span<const WaitingEndpoint> waiting) {
    const auto before = std::exchange(periods_, {});
    Stuck stuck;
    for (const WaitingEndpoint& each : waiting) {
      const auto found = before.find(each.name);
      const bool continues = found != before.end() && found->second.node == each.node;
      Period& period = periods_[each.name] =
          continues ? found->second : Period{each.node, each.pageserver, now, now, now};
      if (!each.has_safekeepers) period.safekeepers_since = now;
      const bool has_moved = std::exchange(period.pageserver, each.pageserver) != each.pageserver;
      const bool has_storage = each.has_pageserver && each.has_safekeepers;
      if (has_moved || !has_storage) period.storage_since = now;
      if (has_moved || !(has_storage || each.does_pageserver_crash)) period.shard_since = now;
      const Millis page_wait = std::min(each.page_wait, now - period.storage_since);
      // After a broken link, the endpoint moves first. The shard follows if no node reaches all pageservers.
      if (std::min(each.page_wait, now - period.shard_since) >= kPageLimit * (each.reaches_pageserver ? 1 : 2))
        stuck.shards.emplace(each.shard, each.pageserver);
      if (std::min(each.commit_wait, now - period.safekeepers_since) >=
              kCommitLimit / (each.reaches_safekeepers ? 1 : 2) ||
          page_wait >= 2 * kPageLimit || (each.login_wait >= kLoginLimit && now - period.storage_since >= kCommitLimit))
        stuck.endpoints.insert(each.name);
    }
    return stuck;
  }

 private:
  struct Period {
    uint64_t node, pageserver;
    Millis safekeepers_since, storage_since, shard_since;
  };
  std::map<std::string, Period> periods_;
};

}  // namespace helium::placement
