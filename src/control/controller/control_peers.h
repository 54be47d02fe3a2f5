// ControlPeers gets the other control nodes' opinions for the leader's Detector, and publishes the metrics of the
// control nodes. docs/protocols/nodes.md describes the request.
//
// Only one thread may call the class's functions. It must live until the process exits.

#pragma once

#include <prometheus/registry.h>

#include <functional>
#include <future>
#include <map>
#include <string>
#include <vector>

#include "control/nodes/node_reports.h"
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

  explicit ControlPeers(prometheus::Registry& registry) : registry_(registry) {}

  // Returns the other control nodes whose opinions count. A node counts from its first response on, so that an
  // interrupted join cannot keep the others from a majority.
  static Result<std::vector<state::NodeId>> load_voters(const state::Cluster& cluster);
  // On the leader, sends a request to each other control node that has none in progress, and does not wait for it.
  Status poll(const state::Cluster& cluster, const OnOpinions& on_opinions);
  void publish_metrics(const state::ClusterConfig& config, const nodes::NodeReports& reports);

 private:
  prometheus::Registry& registry_;
  std::map<state::NodeId, std::future<bool>> requests_;  // The result is true if the node has responded.
};

}  // namespace helium::controller
