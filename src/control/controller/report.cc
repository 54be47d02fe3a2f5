#include "control/controller/report.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "control/clients/timelines.h"
#include "control/election/election.h"
#include "control/election/leadership.h"

namespace helium::controller {
namespace {

using Rule = placement::Violation::Rule;

constexpr uint64_t kNamedObjectsMax = 3;

struct RuleText {
  const char* name;
  bool is_error;
  const char *message, *hint;
};
// In the order of the enum. The names of the objects follow the message.
constexpr RuleText kRuleTexts[] = {
    {"node_down", false, "a node sends no reports or cannot write to its disk",
     "Start the node with 'helium start'. If it is gone for good, run 'helium node remove NAME --force'."},
    {"wrong_clock", false, "a node gets no work because its clock is at least a minute off",
     "Synchronize the node's clock."},
    {"safekeeper_down", false, "a safekeeper does not respond", "Run 'helium logs' on its node."},
    {"pageserver_down", false, "a pageserver does not respond", "Run 'helium logs' on its node."},
    {"no_quorum", true, "commits wait, because most safekeepers of a branch are down or have lost its WAL",
     "Bring one of them back. If their disks are lost, see 'helium timeline recover'."},
    {"too_few_copies", false, "a branch has fewer than three copies of its WAL",
     "Helium replaces a failed safekeeper if a node is free. Otherwise bring it back, or add a node."},
    {"shared_zone", false, "the safekeepers of a branch are not all in different zones",
     "Helium moves them when three zones have a healthy node with the role safekeeper."},
    {"tenant_unavailable", true, "reads wait, because the pageserver of a project is down",
     "Helium fails over if another pageserver is up and the object store responds."},
    {"no_secondary", false, "a project has no healthy secondary in another zone",
     "Helium assigns one when another zone has a healthy node with the role pageserver."},
    {"repeated_failover", true, "a project has failed over repeatedly, so its next failover waits",
     "Check whether it crashes pageservers. 'helium tenant migrate' moves it at once."},
    {"drain_blocked", false, "a draining node has work that cannot move",
     "Add a node with the same roles, or bring back the nodes that are down."},
    {"mass_failure", true, "most pageserver nodes look down, so failovers wait for a minute",
     "Check the network of the control node."},
    {"paused", false, "automatic moves and failovers are paused", "Run 'helium cluster placement --resume'."},
    {"endpoint_unavailable", true, "an endpoint cannot leave a node that is down, or on which it makes no progress",
     "Helium fails over if another compute node with the same PostgreSQL is up, but waits after repeated failovers. "
     "'helium endpoint move' moves it at once."},
};

const char* health_name(const placement::Health& health) {
  return health.is_up() ? "up" : health.is_down() ? "down" : "unknown";
}

std::string name_safekeeper(const state::ClusterConfig& config, uint64_t id) {
  const state::SafekeeperConfig* found = config.find_safekeeper(id);
  return fmt::format("safekeeper {} ({})", id, name_node(config, found != nullptr ? found->node : 0));
}

std::string name_pageserver(const state::ClusterConfig& config, uint64_t id) {
  const Result<state::PageserverConfig> found = config.find_pageserver(id);
  return fmt::format("pageserver {} ({})", id, name_node(config, found ? found->node : 0));
}

// Names a project, or one of its branches or shards.
std::string name_object(const state::ClusterConfig& config, const MoveKey& key) {
  const TenantTimelineId id = key.timeline_id();
  const std::string project = fmt::format("project '{}'", clients::project_label(config, id.tenant));
  const state::TenantConfig* tenant = config.find_tenant(id.tenant);
  if (!id.timeline.is_valid() && tenant != nullptr && tenant->shards.size() > 1)
    return fmt::format("shard {} of {}", key.shard.number, project);
  const state::TimelineConfig* timeline = config.find_timeline(id);
  return timeline == nullptr ? project : fmt::format("branch '{}' of {}", timeline->branch_name, project);
}

std::string name_violator(const state::ClusterConfig& config, const placement::Violation& violation) {
  const MoveKey key = violation.shard.tenant.is_valid() ? MoveKey(violation.shard) : violation.timeline;
  switch (violation.rule) {
    case Rule::kNodeDown:
    case Rule::kWrongClock: return name_node(config, violation.id);
    case Rule::kSafekeeperDown: return name_safekeeper(config, violation.id);
    case Rule::kPageserverDown: return name_pageserver(config, violation.id);
    case Rule::kDrainBlocked: return name_object(config, key) + " on " + name_node(config, violation.id);
    case Rule::kMassFailure:
    case Rule::kPaused: return "";
    default: return name_object(config, key);
  }
}

std::vector<placement::NodePlacement> describe_nodes(const state::ClusterConfig& config,
                                                     const placement::ClusterView& view) {
  std::map<uint64_t, uint64_t> timelines, tenants, secondaries;  // By the id of the daemon.
  std::set<uint64_t> moving_safekeepers, moving_pageservers;
  for (const placement::TimelineView& timeline : view.timelines) {
    for (const placement::MemberView& member : timeline.members) ++timelines[member.id];
    if (timeline.in_progress) moving_safekeepers.insert(timeline.in_progress->move.to);
  }
  for (const placement::ShardView& shard : view.shards) {
    ++tenants[shard.pageserver];
    if (shard.secondary != shard.pageserver) ++secondaries[shard.secondary];
    moving_pageservers.insert({shard.moving_to, shard.destination()});
    if (shard.in_progress) moving_pageservers.insert(shard.in_progress->move.from);
  }
  std::vector<placement::NodePlacement> nodes;
  for (const placement::NodeView& each : view.nodes) {
    const state::NodeConfig& stored = *config.find_node(each.id);
    placement::NodePlacement node{each.id,
                                  stored.name,
                                  stored.zone,
                                  health_name(each.health),
                                  each.health.silence.count(),
                                  each.is_draining,
                                  each.health.takes_work() && !each.is_draining};
    bool has_move = false;
    for (const placement::DaemonView& daemon : view.safekeepers) {
      if (daemon.node != each.id) continue;
      node.daemons.push_back({"safekeeper", daemon.id, health_name(daemon.health)});
      node.timelines += timelines[daemon.id];
      has_move |= moving_safekeepers.contains(daemon.id);
    }
    for (const placement::DaemonView& daemon : view.pageservers) {
      if (daemon.node != each.id) continue;
      node.daemons.push_back({"pageserver", daemon.id, health_name(daemon.health)});
      node.tenants += tenants[daemon.id];
      node.secondaries += secondaries[daemon.id];
      has_move |= moving_pageservers.contains(daemon.id);
    }
    node.is_empty = !has_move && node.timelines + node.tenants + node.secondaries == 0;
    nodes.push_back(std::move(node));
  }
  return nodes;
}

// Returns false if a move may become due without a further event.
bool is_everything_known(const placement::ClusterView& view) {
  std::set<uint64_t> up;
  for (const placement::DaemonView& daemon : view.safekeepers) {
    if (daemon.health.is_up()) up.insert(daemon.id);
  }
  const auto is_known = [](const auto& each) {
    return each.health.is_down() || (each.health.is_up() && !each.health.is_held_back);
  };
  const auto is_surveyed = [&](const placement::TimelineView& timeline) {
    return std::ranges::none_of(timeline.members, [&](const placement::MemberView& member) {
      return member.copy == placement::MemberView::Copy::kUnknown && up.contains(member.id);
    });
  };
  return std::ranges::all_of(view.nodes, is_known) && std::ranges::all_of(view.safekeepers, is_known) &&
         std::ranges::all_of(view.pageservers, is_known) && std::ranges::all_of(view.timelines, is_surveyed);
}

const char* explain_reason(placement::Move::Reason reason) {
  using enum placement::Move::Reason;
  switch (reason) {
    case kLost: return ", because the old one has lost the WAL";
    case kRemoved: return ", because the old one was removed";
    case kDown: return ", because the old one is down";
    case kTooFew: return ", because it has fewer than three";
    case kCalledOff: return ", because a move was called off";
    case kStuck: return ", because reads make no progress";
    case kTargetFailed: return ", because the failover to the previous target has failed";
    case kDraining: return ", because a node is draining or stopping";
    case kZones: return ", to use more zones";
    case kSurplus: return ", because the old one will be retired";
    case kBalance: return ", to balance the load";
    case kSpread: return ", to spread the shards of the project";
    case kNone: break;
  }
  return "";
}

}  // namespace

std::string name_node(const state::ClusterConfig& config, state::NodeId id) {
  const state::NodeConfig* node = config.find_node(id);
  return node == nullptr ? "removed node" : fmt::format("node '{}'", node->name);
}

void add_violation(placement::PlacementStatus& status, Rule rule, const std::string& object) {
  const RuleText& text = kRuleTexts[static_cast<size_t>(rule)];
  auto summary = std::ranges::find(status.violations, text.name, &placement::ViolationStatus::rule);
  if (summary == status.violations.end())
    summary = status.violations.insert(summary, {text.name, 0, text.is_error, text.message, text.hint});
  std::string& message = summary->message;
  if (++summary->count <= kNamedObjectsMax) {
    if (!object.empty()) message += (summary->count == 1 ? ": " : ", ") + object;
    return;
  }
  if (summary->count > kNamedObjectsMax + 1) message.resize(message.rfind(" and "));
  message += fmt::format(" and {} more", summary->count - kNamedObjectsMax);
}

std::string describe_move(const state::ClusterConfig& config, const placement::Move& move) {
  using enum placement::Move::Kind;
  const std::string object = name_object(config, key_of(move));
  switch (move.kind) {
    case kChangeMember:
      if (move.is_abort) return fmt::format("ending an unfinished change of the safekeepers of {}", object);
      return fmt::format("moving {}{} to {}{}", object,
                         move.from == 0 ? "" : " from " + name_safekeeper(config, move.from),
                         name_safekeeper(config, move.to), explain_reason(move.reason));
    case kReplaceSafekeeper:
      return fmt::format("replacing {} with safekeeper {}{}", name_safekeeper(config, move.from), move.to,
                         explain_reason(move.reason));
    case kFailOver:
    case kMigrate:
      return fmt::format("{} {} from {} to {}{}", move.kind == kMigrate ? "moving" : "failing over", object,
                         name_pageserver(config, move.from), name_pageserver(config, move.to),
                         explain_reason(move.reason));
    case kSetSecondary:
      if (move.to == 0) return fmt::format("removing the secondary of {}", object);
      return fmt::format("making {} the secondary of {}", name_pageserver(config, move.to), object);
    case kAddSafekeeper: return fmt::format("adding a safekeeper to {}", name_node(config, move.to));
    case kRetireSafekeeper: return fmt::format("retiring {}", name_safekeeper(config, move.from));
    case kRemovePageserver: return fmt::format("removing {}", name_pageserver(config, move.from));
    case kFinishFilling: return fmt::format("{} has its share of the projects", name_pageserver(config, move.to));
    case kCreateCopy: return fmt::format("creating {} on {}", object, name_safekeeper(config, move.to));
    case kRemoveCopy: return fmt::format("deleting {} on {}", object, name_safekeeper(config, move.from));
    case kDropTenant: return fmt::format("removing {} from {}", object, name_pageserver(config, move.from));
  }
  return "";
}

placement::PlacementStatus describe_placement(const state::ClusterConfig& config, const placement::ClusterView& view,
                                              const placement::Plan& plan,
                                              const std::map<MoveKey, std::string>& errors) {
  placement::PlacementStatus status{.nodes = describe_nodes(config, view)};
  std::vector<placement::Violation> violations = plan.violations;
  std::ranges::stable_sort(violations, {}, &placement::Violation::rule);
  for (const placement::Violation& each : violations) {
    // Naming an object costs a search, and only the first few of each rule are shown.
    const bool is_shown = status.violations.empty() || status.violations.back().count < kNamedObjectsMax ||
                          status.violations.back().rule != kRuleTexts[static_cast<size_t>(each.rule)].name;
    add_violation(status, each.rule, is_shown ? name_violator(config, each) : "");
  }
  const auto add = [&](const std::optional<placement::MoveInProgress>& each) {
    if (!each) return;
    const placement::Move& move = each->move;
    status.moves.push_back({kind_name(move.kind), to_string(move.shard.tenant),
                            move.timeline.is_valid() ? to_string(move.timeline) : "", move.from, move.to,
                            describe_move(config, move), errors.contains(key_of(move)) ? errors.at(key_of(move)) : ""});
  };
  for (const placement::ShardView& shard : view.shards) add(shard.in_progress);
  for (const placement::TimelineView& timeline : view.timelines) add(timeline.in_progress);
  add(view.replacement);
  status.is_settled = status.moves.empty() && plan.moves.empty() && is_everything_known(view);
  return status;
}

void PlacementMetrics::count_move(const char* kind, const char* outcome) {
  prometheus::BuildCounter()
      .Name("helium_control_placement_moves_total")
      .Help("Number of moves that finished, and of attempts that failed")
      .Register(registry_)
      .Add({{"kind", kind}, {"outcome", outcome}})
      .Increment();
}

void PlacementMetrics::count_plan() {
  prometheus::BuildCounter()
      .Name("helium_control_placement_plans_total")
      .Help("Number of times that the placement of all projects was examined")
      .Register(registry_)
      .Add({})
      .Increment();
}

void PlacementMetrics::publish_control_nodes(const nodes::ControlHealth& health) {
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

void PlacementMetrics::publish(const placement::PlacementStatus& status) {
  auto outdated = std::exchange(published_, {});
  const auto set = [&](const std::string& name, const char* help, const std::map<std::string, std::string>& labels,
                       uint64_t value) {
    auto& family = prometheus::BuildGauge().Name("helium_control_" + name).Help(help).Register(registry_);
    prometheus::Gauge& gauge = family.Add(labels, static_cast<double>(value));
    gauge.Set(static_cast<double>(value));
    published_[&gauge] = &family;
    outdated.erase(&gauge);
  };
  for (const placement::NodePlacement& node : status.nodes) {
    const std::map<std::string, std::string> labels{{"node", node.name}, {"zone", node.zone}};
    set("node_up", "0 if the node is down", labels, node.health != "down");
    set("node_draining", "1 if the node is draining", labels, node.is_draining);
    set("node_timelines", "Number of copies of WAL on the node", labels, node.timelines);
    set("node_tenants", "Number of tenants that are attached on the node", labels, node.tenants);
    set("node_endpoints", "Number of endpoints that run on the node", labels, node.endpoints);
    set("node_secondaries", "Number of secondaries on the node", labels, node.secondaries);
  }
  for (const RuleText& rule : kRuleTexts) {
    const auto found = std::ranges::find(status.violations, rule.name, &placement::ViolationStatus::rule);
    set("placement_violations", "Number of objects that violate the rule", {{"rule", rule.name}},
        found == status.violations.end() ? 0 : found->count);
  }
  const auto failing = static_cast<uint64_t>(
      std::ranges::count_if(status.moves, [](const placement::MoveStatus& move) { return !move.error.empty(); }));
  const char* help = "Number of moves in progress. A move is failing if an attempt has failed";
  set("placement_moves", help, {{"state", "running"}}, status.moves.size() - failing);
  set("placement_moves", help, {{"state", "failing"}}, failing);
  for (const auto& [gauge, family] : outdated) family->Remove(gauge);
}

}  // namespace helium::controller
