// Failure detection. A Detector turns the reports that one control node receives into its opinion about each node and
// daemon. The leader's Detector also gets the opinions of the other control nodes, and combines them with agree().
//
// The code does no I/O and reads no clock. Detection decides only when to act. A wrong result never loses a commit.
// A Detector is copyable and not thread safe.

#pragma once

#include <compare>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "control/placement/policy.h"

namespace helium::placement {

// A node, or a daemon on a node.
struct Subject {
  enum class Kind { kNode, kSafekeeper, kPageserver };
  Kind kind = Kind::kNode;
  uint64_t id = 0;
  friend bool operator==(const Subject&, const Subject&) = default;
};

struct Health {
  enum class State { kUnknown, kUp, kDown };
  State state = State::kUnknown;
  Millis silence{};           // For how long the control plane has listened without getting a good report.
  bool is_held_back = false;  // True if it has returned only recently.
  bool has_wrong_clock = false;
  friend bool operator==(const Health&, const Health&) = default;

  bool is_up() const { return state == State::kUp; }
  bool is_down() const { return state == State::kDown; }
  bool takes_work() const { return is_up() && !is_held_back && !has_wrong_clock; }
};

// The latest report of a node.
struct Report {
  uint64_t node = 0;
  Millis received_at{};
  Millis clock_offset{};           // The node's time minus the receiver's time.
  bool has_disk_error = false;     // If true, the report is good for nothing on the node.
  std::vector<Subject> healthy{};  // The daemons that respond.
};

// What one control node thinks of a subject.
struct Opinion {
  Subject subject;
  Health health;
};

class Detector {
 public:
  struct Watched {
    Subject subject;
    uint64_t node = 0;  // Only this node's reports count for the subject.
  };

  // Call it several times a second. It forgets the subjects that are not in `watched`.
  void update(Millis now, std::span<const Watched> watched, std::span<const Report> reports, const Policy& policy);
  // Returns the opinion at the last update.
  Health health(Subject subject) const;
  std::vector<Opinion> opinions() const;

  // Sets the other control nodes whose opinions count. There are none at first.
  void set_peers(std::span<const uint64_t> nodes);
  // Records the response of such a node to a request that was sent at `requested_at`. It counts for three seconds.
  void receive_opinions(uint64_t node, Millis requested_at, std::vector<Opinion> opinions);
  // Returns what most control nodes think, including this one.
  Health agreed(Subject subject) const;
  // Returns true if the opinions of most control nodes are known. Otherwise agreed() finds nothing up or down.
  bool has_most_opinions() const;

 private:
  struct Entry {
    Subject subject;
    Health health{};
    std::optional<Millis> reported_at{};  // When the last good report arrived.
    Millis good_at{}, returned_at{};      // These two are on the clock `listened_`.
    unsigned recent_failures = 0;
    bool was_down = false;
    bool is_starting = false;  // True from its addition to the cluster until its first good report.
  };
  void judge(Entry& entry, Millis now, const Policy& policy) const;

  struct Peer {
    Millis requested_at{};
    std::vector<Opinion> opinions{};
  };
  bool is_recent(const Peer& peer) const;

  std::vector<Entry> entries_;
  std::map<uint64_t, Peer> peers_;
  std::optional<Millis> updated_at_;
  Millis listened_{};    // A clock that stands still while the control plane is paused.
  Millis resumed_at_{};  // The value of `listened_` at the last pause.
};

// Returns what most of the `control_nodes` think. `opinions` has one entry for each control node that responds.
Health agree(std::span<const Health> opinions, size_t control_nodes);

}  // namespace helium::placement
