#include "control/features/backup/verification.h"

#include <algorithm>
#include <map>
#include <set>
#include "control/store/documents.h"
#include "control/features/backup/restore_record.h"

namespace helium::backup {
namespace {

constexpr const char* kScrubId = "scrub";
constexpr const char* kDrillId = "drill";
constexpr int64_t kHourMs = 3'600'000;

// Returns 0 if the work is turned off, or if there is nothing to verify.
int64_t effective_interval_ms(const state::ClusterConfig& config, uint32_t seconds) {
  return config.object_store == "none" || config.tenants.empty() ? 0 : int64_t{seconds} * 1000;
}

// A time far in the future came from a wrong clock, and must not postpone the work.
bool has_elapsed(state::UnixMillis since, state::UnixMillis now, int64_t interval_ms) {
  return std::abs(now - since) >= interval_ms;
}

state::UnixMillis last_scrub_or_creation(const state::ClusterConfig& config, const ScrubRecord& record) {
  return record.finished_at != 0 || config.tenants.empty() ? record.finished_at : config.tenants[0].project.created_at;
}

}  // namespace

Result<ScrubRecord> load_scrub_record(const state::Cluster& cluster) {
  HELIUM_ASSIGN(ScrubRecord record, control::load_document<ScrubRecord>(cluster, kBackupKind, kScrubId));
  std::erase_if(record.damaged, [&](const DamagedObject& each) {
    return each.tenant.is_valid() && !cluster.config.find_tenant(each.tenant);
  });
  return record;
}

Result<DrillRecord> load_drill_record(const state::Cluster& cluster) {
  HELIUM_ASSIGN(DrillRecord record, control::load_document<DrillRecord>(cluster, kBackupKind, kDrillId));
  std::erase_if(record.failed, [&](const DrillTarget& each) {
    const state::TenantConfig* tenant = cluster.config.find_tenant(each.tenant);
    return tenant == nullptr || tenant->project.deleted;
  });
  return record;
}

Status store_record(const state::Cluster& cluster, const ScrubRecord& record) {
  return cluster.state().put({{kBackupKind, kScrubId, "", json_text(record)}});
}

Status store_record(const state::Cluster& cluster, const DrillRecord& record) {
  return cluster.state().put({{kBackupKind, kDrillId, "", json_text(record)}});
}

void set_damage(ScrubRecord& record, const TenantId& tenant, std::vector<DamagedObject> damaged) {
  const auto limit = [](std::vector<DamagedObject>& objects, size_t count_max) {
    std::ranges::stable_partition(objects, &DamagedObject::blocks_restore);
    objects.resize(std::min(objects.size(), count_max));
  };
  limit(damaged, 10);
  std::erase_if(record.damaged, [&](const DamagedObject& each) { return each.tenant == tenant; });
  record.damaged.insert(record.damaged.end(), damaged.begin(), damaged.end());
  limit(record.damaged, 100);
}

bool is_scrub_due(const state::ClusterConfig& config, const ScrubRecord& record, state::UnixMillis now) {
  const int64_t interval_ms = effective_interval_ms(config, config.control.scrub_seconds);
  if (interval_ms == 0) return false;
  return record.position.is_valid() ||
         has_elapsed(last_scrub_or_creation(config, record), now,
                     record.damaged.empty() ? interval_ms : std::min(interval_ms, 24 * kHourMs));
}

bool is_drill_due(const state::ClusterConfig& config, const DrillRecord& record, state::UnixMillis now) {
  const int64_t interval_ms = effective_interval_ms(config, config.control.drill_seconds);
  const bool has_succeeded = record.failed.empty() && record.succeeded_at >= record.started_at;
  return interval_ms != 0 &&
         has_elapsed(record.started_at, now, has_succeeded ? interval_ms : std::min(interval_ms, 6 * kHourMs));
}

std::vector<DrillTarget> choose_drill_targets(const state::ClusterConfig& config, DrillRecord& record,
                                              const TenantId& only_tenant) {
  using Candidates = std::vector<std::pair<TenantId, std::string>>;
  Candidates defaults, others;
  std::map<TenantId, std::set<std::string>> chosen;
  for (const state::TenantConfig& tenant : config.tenants) {
    if (tenant.project.deleted || (only_tenant.is_valid() && tenant.id != only_tenant)) continue;
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      if (timeline.branch.is_listed() && !timeline.creation)
        (timeline.branch.id == tenant.project.default_branch ? defaults : others)
            .emplace_back(tenant.id, timeline.branch.id);
    }
  }
  for (const DrillTarget& each : record.failed) {
    if (!only_tenant.is_valid() || each.tenant == only_tenant)
      chosen[each.tenant].insert(each.branch_ids.begin(), each.branch_ids.end());
  }
  const auto take = [&](const Candidates& candidates, size_t count, uint64_t& position) {
    for (size_t i = 0; i < count; ++i) {
      const auto& [tenant, branch_id] = candidates[(position + i) % candidates.size()];
      chosen[tenant].insert(branch_id);
    }
    if (!only_tenant.is_valid() && count > 0) position = (position + count) % candidates.size();
  };
  const size_t limit = config.control.drill_branches;
  const size_t default_count = std::min(defaults.size(), limit - std::min(others.size(), limit / 2));
  take(defaults, default_count, record.default_position);
  take(others, std::min(others.size(), limit - default_count), record.other_position);
  std::vector<DrillTarget> targets;
  for (const auto& [tenant, ids] : chosen) targets.push_back({tenant, {ids.begin(), ids.end()}});
  return targets;
}

VerificationStatus verification_status(const state::ClusterConfig& config, const ScrubRecord& scrub,
                                       const DrillRecord& drill, state::UnixMillis now) {
  const auto is_overdue = [&](uint32_t seconds, state::UnixMillis since) {
    const int64_t interval_ms = effective_interval_ms(config, seconds);
    return interval_ms != 0 && now - since > 2 * interval_ms + kHourMs;
  };
  return {.damaged = scrub.damaged,
          .scrubbed_at = scrub.finished_at,
          .drill_succeeded_at = drill.succeeded_at,
          .drill_failed_at = drill.failed.empty() ? 0 : drill.failed_at,
          .drilled_branches = drill.checked_branches,
          .drill_error = drill.failed.empty() ? "" : drill.failed.back().error,
          .is_scrub_overdue = is_overdue(config.control.scrub_seconds, last_scrub_or_creation(config, scrub)),
          .is_drill_overdue =
              drill.scheduled_since != 0 &&
              is_overdue(config.control.drill_seconds, std::max(drill.scheduled_since, drill.succeeded_at))};
}

VerificationStatus verification_status(const state::Cluster& cluster) {
  return verification_status(cluster.config, load_scrub_record(cluster).value_or(ScrubRecord()),
                             load_drill_record(cluster).value_or(DrillRecord()), state::unix_millis());
}

}  // namespace helium::backup
