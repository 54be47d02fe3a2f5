#include "control/controller/observation.h"

#include <fmt/format.h>

#include <algorithm>
#include <future>

#include "common/wire/membership_json.h"
#include "control/clients/storage_api.h"
#include "control/state/names.h"

namespace helium::controller {
namespace {

using placement::Millis;
using placement::Subject;
using Copy = placement::MemberView::Copy;

struct ListedCopy {
  Copy state = Copy::kUnknown;
  uint32_t generation = 0;
  bool is_joint = false;
  Lsn flush_lsn{}, commit_lsn{};
};
using Listing = std::map<TenantTimelineId, ListedCopy>;

std::optional<Listing> list_copies(const state::ClusterConfig& config, uint64_t safekeeper) try {
  const Result<std::string> response = clients::get_from_safekeeper(config, safekeeper, "/v1/timeline");
  const nlohmann::json entries = nlohmann::json::parse(response.value_or("null"));
  if (!entries.is_array()) return std::nullopt;
  Listing listing;
  for (const nlohmann::json& entry : entries) {
    const auto tenant = parse_tenant_id(entry.at("tenant_id").get<std::string>());
    const auto timeline = parse_timeline_id(entry.at("timeline_id").get<std::string>());
    if (!tenant || !timeline) return std::nullopt;
    ListedCopy& copy = listing[{*tenant, *timeline}];
    if (entry.at("state") == "broken") copy.state = Copy::kLost;
    if (entry.at("state") != "active") continue;
    const auto membership = wire::decode_membership_json(entry.at("membership").dump());
    if (!membership) return std::nullopt;
    copy = {entry.value("filling", false) ? Copy::kUnknown : Copy::kPresent, membership->generation,
            membership->is_joint(), parse_lsn(entry.value("flush_lsn", "")).value_or(Lsn()),
            parse_lsn(entry.value("commit_lsn", "")).value_or(Lsn())};
  }
  return listing;
} catch (const nlohmann::json::exception&) {
  return std::nullopt;
}

bool has_confirmed_creation(const state::TimelineConfig& timeline, uint64_t member) {
  return std::ranges::count(timeline.confirmed_by, member) > 0;
}

std::optional<placement::MoveInProgress> move_in_progress(const Records& records, const TenantTimelineId& key) {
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
                               .in_progress = move_in_progress(records, id)};
  for (const uint64_t member : timeline.members) {
    const Copy copy = found.copies.contains(member) ? found.copies.at(member) : Copy::kUnknown;
    view.members.push_back({member, has_confirmed_creation(timeline, member) ? copy : Copy::kNotCreated,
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
          .is_paused = settings.is_paused};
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
  std::vector<placement::Report> reports;
  for (const auto& [node, each] : received) {
    const auto received_at = std::chrono::duration_cast<Millis>(each.received_at.time_since_epoch());
    // The limit keeps a wild value from overflowing.
    const Millis node_clock(std::clamp<int64_t>(each.report.clock_ms, 0, int64_t{1} << 60));
    reports.push_back(
        {node, received_at, node_clock - (wall_clock - (now - received_at)), !each.report.disk_error.empty()});
    for (const node::DaemonReport& daemon : each.report.daemons) {
      if (daemon.is_healthy && daemons.contains(daemon.name)) reports.back().healthy.push_back(daemons[daemon.name]);
    }
  }
  detector.update(now, watched, reports, policy);
}

placement::Health agreed_health(const placement::Detector& detector, Subject subject) {
  return detector.agreed(subject);
}

Survey survey_safekeepers(const state::ClusterConfig& config, const Records& records,
                          const placement::Detector& detector) {
  std::map<uint64_t, std::future<std::optional<Listing>>> requests;
  for (const state::SafekeeperConfig& each : config.safekeepers) {
    if (agreed_health(detector, {Subject::Kind::kSafekeeper, each.id}).is_up())
      requests[each.id] = std::async(list_copies, std::cref(config), each.id);
  }
  std::map<uint64_t, Listing> listings;
  for (auto& [id, request] : requests) {
    if (std::optional<Listing> listing = request.get()) listings[id] = std::move(*listing);
  }
  Survey survey;
  for (const state::TenantConfig& tenant : config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      const TenantTimelineId id{tenant.id, timeline.id};
      if (timeline.members.empty() || records.moves.contains(id)) continue;
      TimelineSurvey& result = survey[id] = {timeline.generation};
      for (const uint64_t member : timeline.members) {
        const auto listing = listings.find(member);
        if (listing == listings.end() || !has_confirmed_creation(timeline, member)) continue;
        const auto copy = listing->second.find(id);
        const ListedCopy listed = copy == listing->second.end() ? ListedCopy{Copy::kLost} : copy->second;
        result.copies[member] = listed.state;
        result.flush_lsns[member] = listed.flush_lsn;
        result.commit_lsn = std::max(result.commit_lsn, listed.commit_lsn);
        result.has_other_membership |=
            listed.generation > timeline.generation || (listed.is_joint && listed.generation == timeline.generation);
      }
    }
  }
  for (const auto& [safekeeper, listing] : listings) {
    for (const auto& [id, copy] : listing) {
      const auto result = survey.find(id);
      if (result != survey.end() && std::ranges::count(config.find_timeline(id)->members, safekeeper) == 0)
        result->second.other_copies[safekeeper] = copy.generation;
    }
  }
  return survey;
}

void find_members_behind(const Survey& previous, Survey& latest) {
  for (auto& [id, timeline] : latest) {
    const auto before = previous.find(id);
    const bool is_known = before != previous.end() && !before->second.flush_lsns.empty();
    const Lsn committed = is_known ? before->second.commit_lsn : timeline.commit_lsn;
    for (const auto& [member, flush_lsn] : timeline.flush_lsns) {
      if (flush_lsn < committed) timeline.members_behind.insert(member);
    }
  }
}

placement::ClusterView build_view(const state::ClusterConfig& config, const Records& records,
                                  const placement::Detector& detector, const Survey& survey,
                                  const std::set<TenantTimelineId>& running) {
  placement::ClusterView view;
  std::map<std::string, uint32_t> zones;
  for (const state::NodeConfig& node : config.nodes) {
    const uint32_t zone = zones.emplace(node.zone, static_cast<uint32_t>(zones.size())).first->second;
    view.nodes.push_back({node.id, zone, node.status == state::NodeStatus::kDraining,
                          agreed_health(detector, {Subject::Kind::kNode, node.id})});
  }
  for (const state::SafekeeperConfig& each : config.safekeepers) {
    if (each.role == state::SafekeeperRole::kRetired) continue;
    view.safekeepers.push_back({each.id, each.node, agreed_health(detector, {Subject::Kind::kSafekeeper, each.id}),
                                each.role == state::SafekeeperRole::kSpare});
  }
  for (const state::PageserverConfig& each : config.pageservers) {
    view.pageservers.push_back({.id = each.id,
                                .node = each.node,
                                .health = agreed_health(detector, {Subject::Kind::kPageserver, each.id}),
                                .is_filling = !records.filled_pageservers.contains(each.id)});
  }
  std::ranges::sort(view.safekeepers, {}, &placement::DaemonView::id);
  std::ranges::sort(view.pageservers, {}, &placement::DaemonView::id);
  for (const state::TenantConfig& tenant : config.tenants) {
    const auto secondary = records.secondaries.find(tenant.id);
    placement::TenantView& added = view.tenants.emplace_back(
        placement::TenantView{.id = tenant.id,
                              .pageserver = tenant.pageserver,
                              .moving_to = tenant.moving_to.value_or(0),
                              .secondary = secondary == records.secondaries.end() ? 0 : secondary->second,
                              .left_at = {tenant.left_at.begin(), tenant.left_at.end()},
                              .is_busy = tenant.project.is_purging,
                              .in_progress = move_in_progress(records, {tenant.id, {}})});
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      const TenantTimelineId id{tenant.id, timeline.id};
      added.is_busy |= timeline.creation.has_value();
      added.is_running |= running.contains(id);
      if (timeline.members.empty()) continue;
      view.timelines.push_back(view_timeline(id, timeline, records, survey));
      view.timelines.back().is_running = running.contains(id);
    }
  }
  return view;
}

}  // namespace helium::controller
