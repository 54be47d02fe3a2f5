#include "control/controller/observation.h"

#include <fmt/format.h>

#include <algorithm>
#include "control/nodes/partial_failures.h"

namespace helium::controller {
namespace {

using placement::Millis;
using placement::Subject;
using Copy = placement::MemberView::Copy;

std::optional<placement::MoveInProgress> move_in_progress(const Records& records, const MoveKey& key) {
  const auto found = records.moves.find(key);
  return found == records.moves.end() ? std::nullopt : std::optional(placement::MoveInProgress{found->second});
}

placement::TimelineView view_timeline(const TenantTimelineId& id, const state::TimelineConfig& timeline,
                                      const Records& records, const Survey& survey) {
  static const TimelineSurvey kNotSurveyed;
  const auto entry = survey.find(id);
  const bool applies = entry != survey.end() && entry->second.generation == timeline.generation;
  const TimelineSurvey& found = applies ? entry->second : kNotSurveyed;
  placement::TimelineView view{.id = id,
                               .is_being_created = timeline.creation.has_value(),
                               .has_other_membership = found.has_other_membership,
                               .has_outdated_member = found.has_outdated_member,
                               .in_progress = move_in_progress(records, id)};
  for (const uint64_t member : timeline.members) {
    const Copy copy = found.copies.contains(member) ? found.copies.at(member) : Copy::kUnknown;
    view.members.push_back({member, std::ranges::count(timeline.confirmed_by, member) > 0 ? copy : Copy::kNotCreated,
                            found.members_behind.contains(member)});
  }
  if (const auto former = records.former_members.find(id); former != records.former_members.end())
    view.former_members = former->second;
  for (const uint64_t former : view.former_members) {
    if (found.other_copies.contains(former)) view.stale_copies.push_back(former);
  }
  return view;
}

}  // namespace

Millis monotonic_now() {
  return std::chrono::duration_cast<Millis>(std::chrono::steady_clock::now().time_since_epoch());
}

placement::Policy policy_of(const state::ClusterConfig& config, const Settings& settings) {
  return {.return_delay = std::chrono::seconds(settings.return_delay_seconds),
          .replace_after = std::chrono::seconds(settings.replace_after_seconds),
          .failover_window = std::chrono::seconds(settings.failover_window_seconds),
          .replaces_safekeepers = config.control.replaces_safekeepers,
          .is_paused = settings.is_paused,
          .is_manual = config.is_placement_manual()};
}

void update_detector(placement::Detector& detector, const state::ClusterConfig& config,
                     const std::map<state::NodeId, nodes::ReceivedReport>& received, const placement::Policy& policy) {
  std::vector<placement::Detector::Watched> watched;
  std::map<std::string, Subject> daemons;  // By their names in reports.
  const auto watch = [&](const char* role, Subject subject, state::NodeId node) {
    watched.push_back({subject, node});
    daemons[fmt::format("{}-{}", role, subject.id)] = subject;
  };
  for (const state::NodeConfig& node : config.nodes) watched.push_back({{Subject::Kind::kNode, node.id}, node.id});
  for (const state::SafekeeperConfig& each : config.safekeepers) {
    if (each.role != state::SafekeeperRole::kRetired)
      watch("safekeeper", {Subject::Kind::kSafekeeper, each.id}, each.node);
  }
  for (const state::PageserverConfig& each : config.pageservers)
    watch("pageserver", {Subject::Kind::kPageserver, each.id}, each.node);

  const Millis now = monotonic_now(), wall_clock(state::unix_millis());
  nodes::RecentReports recent;
  for (const auto& [node, each] : received)
    if (std::chrono::steady_clock::now() - each.received_at < nodes::kRecentReportAge) recent[node] = each.report;
  const std::set<state::NodeId> bad_disks = nodes::find_nodes_with_bad_disks(config, recent);
  std::vector<placement::Report> reports;
  for (const auto& [node, each] : received) {
    const auto received_at = std::chrono::duration_cast<Millis>(each.received_at.time_since_epoch());
    // The limit keeps a wild value from overflowing.
    const Millis node_clock(std::clamp<int64_t>(each.report.clock_ms, 0, int64_t{1} << 60));
    reports.push_back({node, received_at, node_clock - (wall_clock - (now - received_at)),
                       !each.report.disk_error.empty() || bad_disks.contains(node)});
    for (const node::DaemonReport& daemon : each.report.daemons) {
      if (!daemon.is_healthy || !daemons.contains(daemon.name) ||
          nodes::is_unreachable_for_all(recent, node, daemon.name))
        continue;
      if (daemons[daemon.name].kind == Subject::Kind::kPageserver && nodes::lacks_store_alone(config, recent, node))
        continue;
      reports.back().healthy.push_back(daemons[daemon.name]);
    }
  }
  detector.update(now, watched, reports, policy);
}

std::set<uint64_t> daemons_up(const placement::Detector& detector, Subject::Kind kind) {
  std::set<uint64_t> ids;
  for (const placement::Opinion& each : detector.opinions()) {
    if (each.subject.kind == kind && detector.agreed(each.subject).is_up()) ids.insert(each.subject.id);
  }
  return ids;
}

placement::ClusterView view_daemons(const state::ClusterConfig& config, const Records& records,
                                    const placement::Detector& detector) {
  placement::ClusterView view{.replacement = move_in_progress(records, {})};
  std::map<std::string, uint32_t> zones;
  for (const state::NodeConfig& node : config.nodes) {
    const uint32_t zone = zones.emplace(node.zone, static_cast<uint32_t>(zones.size())).first->second;
    view.nodes.push_back(
        {node.id, zone, node.status == state::NodeStatus::kDraining, detector.agreed({Subject::Kind::kNode, node.id})});
  }
  for (const state::SafekeeperConfig& each : config.safekeepers) {
    view.next_safekeeper_id = std::max(view.next_safekeeper_id, each.id + 1);
    if (each.role == state::SafekeeperRole::kRetired) continue;
    view.safekeepers.push_back({each.id, each.node, detector.agreed({Subject::Kind::kSafekeeper, each.id}),
                                each.role == state::SafekeeperRole::kSpare});
  }
  for (const state::PageserverConfig& each : config.pageservers) {
    view.pageservers.push_back({.id = each.id,
                                .node = each.node,
                                .health = detector.agreed({Subject::Kind::kPageserver, each.id}),
                                .is_filling = !records.filled_pageservers.contains(each.id)});
  }
  std::ranges::sort(view.safekeepers, {}, &placement::DaemonView::id);
  std::ranges::sort(view.pageservers, {}, &placement::DaemonView::id);
  return view;
}

placement::ClusterView build_view(const state::ClusterConfig& config, const Records& records,
                                  placement::ClusterView view, const Survey& survey,
                                  const std::set<TenantTimelineId>& running) {
  for (const state::TenantConfig& tenant : config.tenants) {
    bool is_busy = tenant.project.is_purging || tenant.is_splitting(), is_running = false;
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      const TenantTimelineId id{tenant.id, timeline.id};
      is_busy |= timeline.creation.has_value();
      is_running |= running.contains(id);
      if (timeline.members.empty()) continue;
      view.timelines.push_back(view_timeline(id, timeline, records, survey));
      view.timelines.back().is_running = running.contains(id);
    }
    for (const ShardId& id : tenant.shard_ids()) {
      const state::ShardConfig& shard = tenant.shards[id.number];
      const auto secondary = records.secondaries.find(id);
      view.shards.push_back({.id = id,
                             .pageserver = shard.pageserver,
                             .moving_to = shard.moving_to.value_or(0),
                             .secondary = secondary == records.secondaries.end() ? 0 : secondary->second,
                             .left_at = {shard.left_at.begin(), shard.left_at.end()},
                             .is_busy = is_busy,
                             .is_running = is_running,
                             .in_progress = move_in_progress(records, id)});
    }
  }
  return view;
}

}  // namespace helium::controller
