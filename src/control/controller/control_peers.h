// ControlPeers gets the other control nodes' opinions for the leader's Detector.
// docs/protocols/nodes.md describes the request.
//
// Only one thread may call the class's functions. It must live until the process exits.

#pragma once

#include <functional>
#include <set>
#include <string>
#include <vector>

#include "control/core/shares/work_queue.h"
#include "control/placement/detector.h"
#include "control/store/cluster.h"

namespace helium::controller {

inline constexpr const char* kOpinionsPath = "/v1/opinions";

// Convert between opinions and the body of the response. Decoding fails with kInvalid.
std::string encode_opinions(const std::vector<placement::Opinion>& opinions);
Result<std::vector<placement::Opinion>> decode_opinions(const std::string& text);

class ControlPeers {
 public:
  // It is called on other threads, with the arguments of Detector::receive_opinions().
  using OnOpinions = std::function<void(state::NodeId, placement::Millis, std::vector<placement::Opinion>)>;

  explicit ControlPeers(control::WorkQueue& queue) : queue_(queue) {}

  // Returns the other control nodes whose opinions count. A node counts from its first response on, so that an
  // interrupted join cannot keep the others from a majority.
  static Result<std::vector<state::NodeId>> load_voters(const state::Cluster& cluster);
  // On the leader, sends a request to each other control node that has none in progress, and does not wait for it.
  Status poll(const state::Cluster& cluster, const OnOpinions& on_opinions);

 private:
  control::WorkQueue& queue_;
  Mutex mutex_;
  std::set<state::NodeId> responded_ GUARDED_BY(mutex_);  // Since the previous poll.
};

}  // namespace helium::controller
