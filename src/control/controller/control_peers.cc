#include "control/controller/control_peers.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/base/text/fields.h"
#include "common/http/client.h"
#include "control/clients/placement/choice.h"
#include "control/controller/observation.h"
#include "control/election/election.h"
#include "control/store/documents.h"
#include "node/daemons/node_messages.h"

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
  const state::NodeId own = cluster.config.own_node;
  for (const state::NodeConfig& each : cluster.config.nodes) {
    if (!each.has_role(state::NodeRole::kControl) || each.id == own) continue;
    const HostPort address{each.host, cluster.config.control.listen.http_port};
    queue_.submit_if_idle({"opinion polls"}, std::to_string(each.id), [=, this, id = each.id] {
      const placement::Millis requested_at = monotonic_now();
      const auto body = http::expect_ok(http::request(address, "GET", kOpinionsPath, "", kOpinionsTimeout));
      Result<std::vector<placement::Opinion>> opinions = decode_opinions(body.value_or(""));
      if (!opinions || opinions->empty()) return;
      on_opinions(id, requested_at, std::move(*opinions));
      const MutexLock lock(mutex_);
      responded_.insert({id, own});
    });
  }
  MutexLock lock(mutex_);
  std::set<state::NodeId> responded = std::exchange(responded_, {});
  lock.unlock();
  HELIUM_ASSIGN(std::set<state::NodeId> voters, load_stored_voters(cluster));
  if (std::ranges::includes(voters, responded)) return {};
  voters.merge(responded);
  return cluster.state().put({{clients::kPlacementKind, kVotersId, "", json_text(voters)}});
}

}  // namespace helium::controller
