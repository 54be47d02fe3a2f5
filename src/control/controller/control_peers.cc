#include "control/controller/control_peers.h"

#include <prometheus/gauge.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <nlohmann/json.hpp>
#include <set>
#include <thread>
#include <utility>

#include "common/base/text/fields.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "control/clients/placement/choice.h"
#include "control/controller/observation.h"
#include "control/nodes/control_health.h"
#include "control/store/documents.h"
#include "control/election/election.h"
#include "control/election/leadership.h"

namespace helium::controller {

// The numbers are those of Subject::Kind and Health::State.
struct OpinionMessage {
  int kind = 0, state = 0;
  uint64_t id = 0;
  int64_t silence_ms = 0;
  bool is_held_back = false, has_wrong_clock = false;
};
HELIUM_FIELDS(OpinionMessage, kind, state, id, silence_ms, is_held_back, has_wrong_clock)

namespace {

constexpr const char* kVotersId = "voters";
constexpr Timeout kOpinionsTimeout{1000};

Result<std::set<state::NodeId>> load_stored_voters(const state::Cluster& cluster) {
  return control::load_document<std::set<state::NodeId>>(cluster, clients::kPlacementKind, kVotersId);
}

bool request_opinions(state::NodeId node, const HostPort& address, const ControlPeers::OnOpinions& on_opinions) {
  const placement::Millis requested_at = monotonic_now();
  const Result<std::string> body = http::expect_ok(http::request(address, "GET", kOpinionsPath, "", kOpinionsTimeout));
  Result<std::vector<placement::Opinion>> opinions = decode_opinions(body.value_or(""));
  if (!opinions || opinions->empty()) return false;
  on_opinions(node, requested_at, std::move(*opinions));
  return true;
}

}  // namespace

std::string encode_opinions(const std::vector<placement::Opinion>& opinions) {
  std::vector<OpinionMessage> messages;
  for (const auto& [subject, health] : opinions)
    messages.push_back({static_cast<int>(subject.kind), static_cast<int>(health.state), subject.id,
                        health.silence.count(), health.is_held_back, health.has_wrong_clock});
  return node::encode_message(messages);
}

Result<std::vector<placement::Opinion>> decode_opinions(const std::string& text) {
  HELIUM_ASSIGN(const auto messages, node::decode_message<std::vector<OpinionMessage>>(text));
  std::vector<placement::Opinion> opinions;
  for (const OpinionMessage& each : messages)
    opinions.push_back({{static_cast<placement::Subject::Kind>(each.kind), each.id},
                        {static_cast<placement::Health::State>(each.state), placement::Millis(each.silence_ms),
                         each.is_held_back, each.has_wrong_clock}});
  return opinions;
}

Result<std::vector<state::NodeId>> ControlPeers::load_voters(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::set<state::NodeId> stored, load_stored_voters(cluster));
  std::vector<state::NodeId> voters;
  for (const state::NodeId id : stored) {
    if (id != cluster.config.own_node && cluster.config.find_node(id) != nullptr) voters.push_back(id);
  }
  return voters;
}

Status ControlPeers::poll(const state::Cluster& cluster, const OnOpinions& on_opinions) {
  if (!election::has_won_election()) return {};
  std::set<state::NodeId> responded;
  for (auto each = requests_.begin(); each != requests_.end();) {
    const bool has_ended = each->second.wait_for(Timeout(0)) == std::future_status::ready;
    if (has_ended && each->second.get()) responded.insert({each->first, cluster.config.own_node});
    each = has_ended ? requests_.erase(each) : std::next(each);
  }
  for (const state::NodeConfig& each : cluster.config.nodes) {
    if (!each.has_role(state::NodeRole::kControl) || each.id == cluster.config.own_node || requests_.contains(each.id))
      continue;
    const auto outcome = std::make_shared<std::promise<bool>>();
    std::future<bool> future = outcome->get_future();
    const HostPort address{each.host, cluster.config.control.listen.http_port};
    HELIUM_ASSIGN(std::thread thread, start_thread([outcome, id = each.id, address, on_opinions] {
                    outcome->set_value(request_opinions(id, address, on_opinions));
                  }));
    thread.detach();
    requests_[each.id] = std::move(future);
  }
  HELIUM_ASSIGN(std::set<state::NodeId> voters, load_stored_voters(cluster));
  if (std::ranges::includes(voters, responded)) return {};
  voters.merge(responded);
  return cluster.state().put({{clients::kPlacementKind, kVotersId, "", json_text(voters)}});
}

void ControlPeers::publish_metrics(const state::ClusterConfig& config, const nodes::NodeReports& reports) {
  nodes::RecentReports recent;
  for (const auto& [id, each] : reports.latest()) {
    if (std::chrono::steady_clock::now() - each.received_at < std::chrono::seconds(5)) recent[id] = each.report;
  }
  const nodes::ControlHealth health = nodes::check_control_nodes(config, recent);
  const auto set = [&](const std::string& name, const char* help, size_t value) {
    auto& family = prometheus::BuildGauge().Name("helium_control_" + name).Help(help).Register(registry_);
    family.Add({}).Set(static_cast<double>(value));
  };
  set("is_leader", "1 if this control node is the leader", election::is_leader());
  set("has_leader", "1 if this control node knows of a leader",
      election::is_leader() || (!election::has_lost_majority() && election::known_leader()));
  set("control_nodes", "Number of control nodes", health.count);
  set("control_nodes_up", "Number of control nodes that work", health.working());
  set("majority_at_risk", "1 if a control node has failed, and another failure would stop the control plane",
      health.is_majority_at_risk());
}

}  // namespace helium::controller
