#include "control/core/branch_parents.h"

#include <algorithm>
#include <set>

#include "control/store/history_timelines.h"

namespace helium::control {
namespace {

// Returns the parent even if it is a snapshot or is deleted, or null if there is none.
const state::TimelineConfig* direct_parent(const state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
  if (timeline.parent_name == timeline.branch_name) return nullptr;
  if (!timeline.parent_name.empty()) return tenant.find_branch(timeline.parent_name);
  const std::optional<TimelineId>& ancestor_id = state::first_timeline_of(tenant, timeline).ancestor_id;
  const state::TimelineConfig* ancestor = ancestor_id ? tenant.find_timeline(*ancestor_id) : nullptr;
  return ancestor != nullptr ? &state::current_timeline_of(tenant, *ancestor) : nullptr;
}

// Returns the nearest of the timeline's parent, grandparent and so on that matches, or null. The search is bounded,
// because a new branch can take the name of a parent that no longer exists, and so close a cycle.
template <typename Predicate>
const state::TimelineConfig* find_among_parents(const state::TenantConfig& tenant,
                                                const state::TimelineConfig& timeline, Predicate matches) {
  const state::TimelineConfig* each = direct_parent(tenant, timeline);
  for (size_t steps = 0; each != nullptr && each->id != timeline.id && steps < tenant.timelines.size(); ++steps) {
    if (matches(*each)) return each;
    each = direct_parent(tenant, *each);
  }
  return nullptr;
}

bool descends_from(const state::TenantConfig& tenant, const state::TimelineConfig& timeline,
                   const state::TimelineConfig& other) {
  return find_among_parents(tenant, timeline, [&](const auto& each) { return each.id == other.id; }) != nullptr;
}

// Returns the timelines whose direct_parent() is `timeline`, in time that is linear in the number of timelines.
std::vector<const state::TimelineConfig*> direct_children(const state::TenantConfig& tenant,
                                                          const state::TimelineConfig& timeline) {
  std::set<std::optional<TimelineId>> own;
  for (const auto* each = &timeline; each != nullptr; each = state::predecessor_of(tenant, *each)) own.insert(each->id);
  std::vector<const state::TimelineConfig*> children;
  for (const state::TimelineConfig& each : tenant.timelines) {
    if (own.contains(each.id)) continue;
    if (each.parent_name == timeline.branch_name) children.push_back(&each);
    if (!own.contains(each.ancestor_id)) continue;
    if (const auto& current = state::current_timeline_of(tenant, each); current.parent_name.empty())
      children.push_back(&current);
  }
  return children;
}

}  // namespace

const state::TimelineConfig* parent_of(const state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
  // An expiry must not redirect the merges and resets of a child to its grandparent, so the search ends there.
  const state::TimelineConfig* found = find_among_parents(tenant, timeline, [](const auto& each) {
    return each.branch.is_listed() || (each.branch.expires_at != 0 && !each.branch.is_snapshot());
  });
  return found != nullptr && found->branch.is_listed() ? found : nullptr;
}

std::string parent_name_of(const state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
  if (!timeline.parent_name.empty()) return timeline.parent_name;
  const state::TimelineConfig* parent = direct_parent(tenant, timeline);
  return (parent != nullptr ? *parent : timeline).branch_name;
}

std::vector<const state::TimelineConfig*> listed_children(const state::TenantConfig& tenant,
                                                          const state::TimelineConfig& timeline) {
  std::vector<const state::TimelineConfig*> children = direct_children(tenant, timeline);
  std::erase_if(children, [](const state::TimelineConfig* each) { return !each->branch.is_listed(); });
  return children;
}

std::vector<state::Ancestor> ancestors_of(const state::TenantConfig& tenant, const TimelineId& id) {
  const state::TimelineConfig* timeline = tenant.find_timeline(id);
  if (timeline == nullptr) {
    for (const state::TimelineConfig& each : tenant.timelines) {
      const auto found = std::ranges::find(each.former_ancestors, id, &state::Ancestor::id);
      if (found != each.former_ancestors.end()) return {found + 1, each.former_ancestors.end()};
    }
  }
  std::vector<state::Ancestor> ancestors;
  for (; timeline != nullptr && timeline->ancestor_id; timeline = tenant.find_timeline(*timeline->ancestor_id))
    ancestors.push_back({*timeline->ancestor_id, timeline->start_lsn});
  if (timeline != nullptr) ancestors.append_range(timeline->former_ancestors);
  return ancestors;
}

void swap_names_keeping_parents(state::TenantConfig& tenant, state::TimelineConfig& old_timeline,
                                state::TimelineConfig& new_timeline) {
  const std::string name = old_timeline.branch_name, backup_name = new_timeline.branch_name;
  // If the branch descends from the one that replaces it, keeping its parent would close a cycle.
  const state::TimelineConfig& position =
      descends_from(tenant, old_timeline, new_timeline) ? new_timeline : old_timeline;
  std::string parent = parent_name_of(tenant, position);
  const bool has_parent = parent != position.branch_name;
  for (const state::TimelineConfig* each : {&old_timeline, &new_timeline}) {
    for (const state::TimelineConfig* child : direct_children(tenant, *each))
      tenant.find_timeline(child->id)->parent_name = name;
  }
  new_timeline.parent_name = has_parent ? parent : name;
  old_timeline.parent_name = has_parent ? parent : backup_name;
  std::swap(old_timeline.branch_name, new_timeline.branch_name);
}

const state::TimelineConfig* branch_to_promote_for_purge(const state::TenantConfig& tenant,
                                                         const state::TimelineConfig& deleted) {
  if (deleted.ancestor_id) return nullptr;
  // A promoted timeline takes over the siblings that start at or before its own branch point.
  const state::TimelineConfig* restored = nullptr;
  Lsn last_start_lsn;
  for (const state::TimelineConfig& each : tenant.timelines) {
    if (each.ancestor_id != deleted.id) continue;
    if (each.creation) return nullptr;
    last_start_lsn = std::max(last_start_lsn, each.start_lsn);
    // A deleted backup counts too, because a branch that was restored twice descends from both of its backups.
    const bool was_restored = each.branch.id != state::readable_id("br", to_string(each.id)) &&
                              !each.branch.is_snapshot() && !each.branch.is_history();
    if (was_restored && (restored == nullptr || each.start_lsn > restored->start_lsn)) restored = &each;
  }
  if (restored == nullptr || restored->start_lsn < last_start_lsn) return nullptr;
  // A replaced generation of an anonymized branch stays until its last child is gone. A promotion would only copy it.
  if (deleted.copy_root && deleted.branch.is_purging && parent_of(tenant, *restored) != nullptr) return nullptr;
  // A deleted timeline without children is about to be purged itself.
  const auto is_child = [&](const auto& each) { return each.ancestor_id == restored->id; };
  return !restored->branch.deleted || std::ranges::any_of(tenant.timelines, is_child) ? restored : nullptr;
}

}  // namespace helium::control
