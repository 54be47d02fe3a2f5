#include "control/features/copies/refresh.h"

#include <map>
#include "control/core/hidden_snapshots.h"

namespace helium::control {

bool Refresh::is_due(state::UnixMillis now) const {
  constexpr state::UnixMillis kRetryMs = 3'600'000;
  return due_item(schedule, now) || (may_retry && !schedule.items.empty() && now - failed_at >= kRetryMs);
}

void add_generation(Refresh& refresh, Generation added, const std::string& serving_system_id, bool has_stricter_rules,
                    state::UnixMillis now) {
  for (Generation& each : refresh.generations) {
    if (each.replaced_at == 0 || each.system_id == serving_system_id) each.replaced_at = now;
    each.has_weaker_rules |= has_stricter_rules;
  }
  added.number = refresh.generations.empty() ? 1 : refresh.generations.back().number + 1;
  refresh.generations.push_back(std::move(added));
  refresh.failed_at = 0;
  refresh.may_retry = false;
}

std::vector<Generation> review_generations(const Refresh& refresh, const state::TenantConfig& tenant,
                                           state::UnixMillis now) {
  std::vector<Generation> remaining;
  for (Generation each : refresh.generations) {
    bool is_stored = false, is_serving = false;
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      if (timeline.system_id != each.system_id) continue;
      is_stored = true;
      is_serving |= timeline.branch.id == refresh.branch_id;
    }
    each.is_expired = !is_serving && each.replaced_at != 0 && refresh.max_age_seconds != 0 &&
                      now - each.replaced_at >= 1000 * refresh.max_age_seconds;
    if (is_stored) remaining.push_back(std::move(each));
  }
  return remaining;
}

std::vector<const state::TimelineConfig*> branches_on(const state::TenantConfig& tenant, const Generation& generation) {
  std::vector<const state::TimelineConfig*> found;
  for (const state::TimelineConfig& each : tenant.timelines) {
    if (each.system_id == generation.system_id && !each.branch.deleted && !each.branch.is_history() &&
        !is_hidden_snapshot(each.branch))
      found.push_back(&each);
  }
  return {found.rbegin(), found.rend()};
}

bool are_rules_stricter(const std::vector<MaskingRule>& before, const std::vector<MaskingRule>& after) {
  const auto table_of = [](const MaskingRule& rule) {
    return rule.database_name + '\0' + rule.schema_name + '\0' + rule.table_name;
  };
  std::map<std::string, std::map<std::string, const MaskingRule*>> tables;
  for (const MaskingRule& rule : before) tables[table_of(rule)][rule.column_name] = &rule;
  for (const MaskingRule& rule : after) {
    auto& columns = tables[table_of(rule)];
    if (rule.kind == "keep" || columns.empty()) continue;
    const MaskingRule* earlier = columns["*"];
    if (earlier != nullptr && earlier->kind == "empty") continue;
    if (rule.kind == "empty") return true;
    if (columns[rule.column_name] != nullptr) earlier = columns[rule.column_name];
    if (earlier == nullptr) continue;  // The column is new.
    // An expression can return any part of the original value.
    if (earlier->kind == "keep" ||
        (earlier->kind == "expression" && earlier->masking_function != rule.masking_function))
      return true;
  }
  return false;
}

}  // namespace helium::control
