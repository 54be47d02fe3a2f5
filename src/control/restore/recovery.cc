#include "control/restore/recovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <span>
#include <utility>

#include "common/base/sha256.h"
#include "control/store/history_timelines.h"

namespace helium::restore {
namespace {

void clear_members(state::TimelineConfig& timeline) {
  timeline.members.clear();
  timeline.confirmed_by.clear();
  timeline.generation = 1;
}

state::TimelineConfig& add_successor(state::TenantConfig& tenant, const Recovery& recovery) {
  state::TimelineConfig& old = *tenant.find_timeline(recovery.timeline);
  state::TimelineConfig successor = old;
  successor.id = recovery.successor_id();
  successor.ancestor_id = recovery.end_timeline;
  successor.former_ancestors.clear();
  successor.start_lsn = recovery.end_lsn;
  if (successor.cutover_lsn) successor.cutover_lsn = std::min(*successor.cutover_lsn, recovery.end_lsn);
  old.branch = {.id = state::history_id(successor.id),
                .label = old.branch_name + " (before a recovery)",
                .created_at = old.branch.created_at};
  old.branch_name = old.branch.id;
  old.parent_name.clear();
  old.awaits_catalog = false;
  return tenant.timelines.emplace_back(std::move(successor));
}

}  // namespace

TimelineId Recovery::successor_id() const {
  const std::string seed =
      fmt::format("{} {} {} {}", purpose, to_string(timeline), to_string(end_timeline), end_lsn.bytes());
  TimelineId id;
  std::memcpy(id.bytes.data(), Sha256().add(as_bytes(seed)).finish().data(), id.bytes.size());
  return id;
}

state::TimelineConfig& apply_recovery(state::TenantConfig& tenant, const Recovery& recovery) {
  using enum Recovery::Kind;
  state::TimelineConfig& timeline = *tenant.find_timeline(recovery.timeline);
  if (recovery.kind == kDamaged) return timeline;
  if (recovery.kind == kNotCreated) {
    clear_members(timeline);
    if (recovery.end_lsn.is_valid()) {
      timeline.ancestor_id = recovery.end_timeline;
      timeline.creation = {.ancestor_lsn = recovery.end_lsn, .exact = true};
    }
    return timeline;
  }
  if (std::exchange(timeline.creation, std::nullopt)) {
    timeline.start_lsn = recovery.start_lsn;
    timeline.system_id = recovery.system_id;
  }
  if (recovery.kind == kComplete) {
    // Every member counts as having had the timeline. One that is given it again would vote without its earlier WAL.
    timeline.members = timeline.confirmed_by = recovery.members;
    timeline.generation = recovery.generation;
    return timeline;
  }
  clear_members(timeline);
  return recovery.has_successor() ? add_successor(tenant, recovery) : timeline;
}

bool redirect_operation(control::Operation& operation, const Recovery& recovery) {
  bool is_changed = false;
  if (!recovery.has_successor() || !operation.is_open()) return false;
  for (control::Step& step : std::span(operation.steps).subspan(operation.next_step)) {
    for (TimelineId* id : {&step.timeline, &step.other}) {
      if (*id != recovery.timeline) continue;
      *id = recovery.successor_id();
      is_changed = true;
    }
  }
  return is_changed;
}

void mark_started_purge(state::ClusterConfig& config, const control::Operation& operation) {
  state::TenantConfig* tenant = config.find_tenant(operation.tenant);
  if (tenant == nullptr || !operation.is_open()) return;
  const control::Step& step = operation.steps[operation.next_step];
  if (step.kind != control::StepKind::kPurge) return;
  if (!step.timeline.is_valid()) tenant->project.is_purging = true;
  if (state::TimelineConfig* timeline = tenant->find_timeline(step.timeline)) timeline->branch.is_purging = true;
}

control::Catalog rewind_catalog(control::Catalog catalog, Lsn end_lsn) {
  const uint64_t end = end_lsn.bytes();
  if (catalog.seen_lsn <= end && catalog.cleared_lsn <= end && catalog.adoption.end_lsn <= end) return catalog;
  if (end < catalog.adoption.end_lsn) catalog.adoption.is_pending = catalog.sets_passwords = true;
  const auto has_api_password = [](const auto& each) {
    return !each.second.verifier.empty() && !each.second.is_set_by_sql;
  };
  const auto has_intact_api_password = [&](const auto& each) {
    return has_api_password(each) && each.second.verifier_lsn <= end;
  };
  if (std::ranges::any_of(catalog.roles, has_api_password) &&
      std::ranges::none_of(catalog.roles, has_intact_api_password)) {
    // `creates` applies to everything in the catalog, so remove what the API did not create. The primary reports those
    // roles and databases again if it has them.
    catalog.creates = true;
    std::erase_if(catalog.roles, [&](const auto& each) { return !has_api_password(each); });
    std::erase_if(catalog.databases, [&](const auto& each) { return !catalog.roles.contains(each.second.owner); });
  }
  catalog.clears_passwords |= end < catalog.cleared_lsn;
  catalog.clears_secrets |= end < catalog.secrets_cleared_lsn;
  for (auto& [name, role] : catalog.roles) {
    role.is_pending |= end < role.verifier_lsn || (catalog.clears_passwords && !role.verifier.empty());
    role.verifier_lsn = std::min(role.verifier_lsn, end);
    catalog.sets_passwords |= role.is_pending;
  }
  catalog.seen_lsn = std::min(catalog.seen_lsn, end);
  if (catalog.sets_passwords || catalog.clears_passwords) catalog.first_start_id = hex(random_id_bytes());
  return catalog;
}

std::string describe_outcome(const Recovery& recovery) {
  switch (recovery.kind) {
    case Recovery::Kind::kComplete: return "complete";
    case Recovery::Kind::kUnwritten: return "is as it was when it was created or last restored";
    case Recovery::Kind::kContinued:
      return "any later commits are lost" + (recovery.problem.empty() ? "" : ", because " + recovery.problem);
    case Recovery::Kind::kMovedBack: return "its branch point is lost, so it begins at the end of its parent";
    case Recovery::Kind::kNotCreated: return "will be created";
    case Recovery::Kind::kDamaged: return "NOT RESTORED: " + recovery.problem;
  }
  return "";
}

std::string describe_gap(const std::string& gap_lsn) {
  return gap_lsn.empty() ? "" : "its WAL has a gap at " + gap_lsn + ", where an upload had not finished";
}

}  // namespace helium::restore
