// The node lease, as pure decisions (docs/protocols/relay.md). A node passes traffic to its endpoints only while it has
// a lease. The leader can therefore be sure that a node which it cannot reach has stopped serving with outdated routes.
//
// Times are those of the caller's own monotonic clock. Clocks may differ in their rate by up to 10 percent. The classes
// are not thread safe. lease_test.cc has the model.

#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "common/state/nodes.h"

namespace helium::node {

using LeaseTime = std::chrono::milliseconds;

inline constexpr LeaseTime kLeaseDuration{4000};  // It is counted from the sending of the request.
inline constexpr LeaseTime kLeaseLostAfter{5000};
inline constexpr LeaseTime kExcludeAfter{5000};
// The removal of a node counts as an exclusion with this number, which never ends.
inline constexpr uint64_t kRemovalExclusion = UINT32_MAX;

// Returns true if the node runs endpoints, and another node could replace them or change their routes.
bool needs_lease(const std::vector<state::NodeConfig>& nodes, state::NodeId id);

// Returns true if the node needs a lease, or has a proxy that gets its routes from another node. Such a proxy accepts
// clients only with a lease.
bool holds_lease(const std::vector<state::NodeConfig>& nodes, state::NodeId id);

// helium_control grants leases for the role control, and helium_node for the role safekeeper. A lease needs most
// grantors of either role.
using Grantor = std::pair<state::NodeRole, state::NodeId>;
std::set<Grantor> lease_grantors(const std::vector<state::NodeConfig>& nodes);

// A grantor's side, for one holder. It needs no disk, because it assumes that it has granted a lease just before its
// start.
class LeaseGrants {
 public:
  explicit LeaseGrants(LeaseTime started_at) : granted_at_(started_at) {}

  // Passes the holder's NodeConfig::exclusions and is_excluded. A state that is older than an earlier one is ignored.
  void on_state(uint64_t exclusions, bool is_excluded) {
    state_ = std::max(state_, std::pair(exclusions, !is_excluded));
  }
  bool grant(LeaseTime now);
  // Returns the time until all of its grants have ended, or nullopt unless it refuses because of exclusion number
  // `exclusion`.
  std::optional<LeaseTime> time_until_lost(LeaseTime now, uint64_t exclusion) const;

 private:
  std::pair<uint64_t, bool> state_{0, true};  // The number of exclusions, and whether the last one has ended.
  LeaseTime granted_at_;
};

// The holder's side.
class Lease {
 public:
  // `requested_at` is the time at which the granted request was sent.
  void on_grant(Grantor grantor, LeaseTime requested_at);
  // Returns the end of the lease. It is zero if there has never been one.
  LeaseTime end(const std::set<Grantor>& grantors) const;

 private:
  std::map<Grantor, LeaseTime> ends_;
};

// The leader's side, for one node that needs a lease. A position counts the changes of routes, and `head` is the
// latest.
class LeaseWatch {
 public:
  explicit LeaseWatch(LeaseTime now) : progress_at_(now) {}

  // The node has reported that it has applied all changes up to `position`.
  void on_position(LeaseTime now, uint64_t position, uint64_t head);
  // The leader has not been listening, so the node's silence until now does not count.
  void on_pause(LeaseTime now) { progress_at_ = now; }

  enum class Action { kNone, kExclude, kReadmit };
  // Returns the change that the caller must store. `is_excluded` is the stored state. A node that `has_failed` is
  // excluded sooner, because its endpoints' successors wait for that. One that `is_cut_off` is excluded although it
  // confirms routes.
  Action decide(LeaseTime now, bool is_excluded, uint64_t head, bool has_failed = false, bool is_cut_off = false);
  // Passes a result of LeaseGrants::time_until_lost(). It is ignored if round() has changed since the caller read the
  // exclusion.
  void on_refusal(LeaseTime now, uint64_t round, Grantor grantor, LeaseTime time_until_lost);
  uint64_t round() const { return round_; }
  bool has_refusal_of(Grantor grantor) const { return lost_at_.contains(grantor); }

  // Returns true if the node will never again serve without the changes up to `position`.
  bool is_complete(LeaseTime now, uint64_t position, const std::set<Grantor>& grantors) const;

 private:
  std::optional<uint64_t> position_;
  LeaseTime progress_at_;
  uint64_t round_ = 0;
  std::map<Grantor, LeaseTime> lost_at_;
};

}  // namespace helium::node
