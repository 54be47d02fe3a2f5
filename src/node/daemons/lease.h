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

// Returns true if the node runs endpoints, and another node could replace them or change their routes.
bool needs_lease(const std::vector<state::NodeConfig>& nodes, state::NodeId id);

// The holder's side.
class Lease {
 public:
  // `requested_at` is the time at which the granted request was sent.
  void on_control_grant(LeaseTime requested_at);
  void on_safekeeper_grant(state::NodeId grantor, LeaseTime requested_at);
  // Returns the end of the lease. It is zero if there has never been one.
  LeaseTime end(const std::set<state::NodeId>& safekeeper_nodes) const;

 private:
  LeaseTime control_end_{0};
  std::map<state::NodeId, LeaseTime> safekeeper_ends_;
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
  // Returns the change that the caller must store. `is_excluded` is the stored state.
  Action decide(LeaseTime now, bool is_excluded, uint64_t head);
  // Of all `safekeeper_nodes`, `refusals` have stored the node's latest exclusion. The caller must not call decide()
  // between reading that exclusion and this call.
  void on_refusals(LeaseTime now, size_t refusals, size_t safekeeper_nodes);
  bool needs_refusals() const { return !refused_since_; }

  // Returns true if the node will never again serve without the changes up to `position`.
  bool is_complete(LeaseTime now, uint64_t position) const;

 private:
  std::optional<uint64_t> position_;
  LeaseTime progress_at_;
  std::optional<LeaseTime> refused_since_;
};

}  // namespace helium::node
