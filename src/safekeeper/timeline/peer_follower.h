// PeerFollower lets a member that missed WAL fetch it from a peer while no compute is running.
//
// It acts when the member lags a peer, has no connected proposer, and has not advanced for a while. It then fetches the
// rest of the log from the most advanced peer that Acceptor::choose_donor() allows (rule 7). A peer that cannot be read
// is retried with a backoff of up to a minute. Meanwhile the next best peer is used, because the most advanced one may
// be gone for good. Only one thread, owned by Safekeeper, calls catch_up_if_lagging().

#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>

#include "common/base/ids.h"
#include "common/io/time_source.h"
#include "safekeeper/wal/retention.h"
#include "safekeeper/timeline/timeline.h"

namespace helium::safekeeper {

class PeerFollower {
 public:
  // How long a member must lag without progress before it fetches WAL from a peer. The delay gives a compute that is
  // starting or stopping time to send the missing WAL itself.
  static constexpr Age kCatchUpDelay{3000};

  // Returns a member's address, or nullopt if it is unknown.
  using AddressLookup = std::function<std::optional<HostPort>(uint64_t safekeeper_id)>;
  PeerFollower(AddressLookup lookup_address, const TimeSource& time)
      : lookup_address_(std::move(lookup_address)), time_(time) {}

  // Blocks while WAL is being fetched. Returns true if it fetched any.
  bool catch_up_if_lagging(Timeline& timeline);
  // Drops the state of a deleted timeline.
  void remove_timeline(const TenantTimelineId& id) { states_.erase(id); }

 private:
  using TimePoint = TimeSource::TimePoint;
  struct Failure {
    TimePoint retry_at;
    Age backoff{0};
    std::string error;
  };
  struct State {
    Lsn flush_lsn;
    TimePoint lagging_since;               // When the current period of lag without progress began.
    std::map<uint64_t, Failure> failures;  // By safekeeper id.
  };

  const AddressLookup lookup_address_;
  const TimeSource& time_;
  std::map<TenantTimelineId, State> states_;  // Only for timelines that lag a peer.
};

}  // namespace helium::safekeeper
