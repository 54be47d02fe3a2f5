// Describes placement for the operator and for Prometheus. The code does no I/O.

#pragma once

#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/registry.h>

#include "control/controller/records.h"
#include "control/nodes/control_health.h"
#include "control/placement/move_history.h"
#include "control/placement/plan.h"
#include "control/placement/status.h"

namespace helium::controller {

// Returns "node 'NAME'", or "removed node".
std::string name_node(const state::ClusterConfig& config, state::NodeId id);
// Counts one more object that violates the rule. The message names the first few, unless their name is empty.
void add_violation(placement::PlacementStatus& status, placement::Violation::Rule rule, const std::string& object);

// Returns a line such as "moving project 'shop' from pageserver 1 (node 'a') to pageserver 2 (node 'b'), because ...".
std::string describe_move(const state::ClusterConfig& config, const placement::Move& move);

// `errors` has the last error of each stored move that has failed. The caller sets the revision.
placement::PlacementStatus describe_placement(const state::ClusterConfig& config, const placement::ClusterView& view,
                                              const placement::Plan& plan,
                                              const std::map<MoveKey, std::string>& errors);

// The metrics of docs/reference/metrics.md. The class is thread safe, but only one thread may call publish().
class PlacementMetrics {
 public:
  explicit PlacementMetrics(prometheus::Registry& registry) : registry_(registry) {}

  void count_move(const char* kind, const char* outcome);
  void count_move(placement::Move::Kind kind, const char* outcome) { count_move(kind_name(kind), outcome); }
  void count_plan();
  void publish_control_nodes(const nodes::ControlHealth& health);
  void publish(const placement::PlacementStatus& status);

 private:
  prometheus::Registry& registry_;
  std::map<prometheus::Gauge*, prometheus::Family<prometheus::Gauge>*> published_;
};

}  // namespace helium::controller
