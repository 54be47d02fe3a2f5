#include "control/features/verification/scrub.h"

#include <algorithm>
#include "common/base/output.h"
#include "common/state/work_lock.h"
#include "common/http/client.h"
#include "common/state/notice.h"
#include "common/object_store/read_only_store.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/operations/operation_store.h"
#include "control/features/backup/state_archive.h"
#include "control/features/backup/state_upload.h"
#include "control/restore/backup_check.h"
#include "common/state/error_codes.h"

namespace helium::verification {
namespace {

using Damage = std::vector<backup::DamagedObject>;

constexpr Timeout kRepairTimeout = std::chrono::minutes(5);
// A repaired index can reveal damaged layers, so one round may not be enough.
constexpr int kRepairRounds = 3;

Status change_scrub_record(const state::Cluster& cluster, const std::function<void(backup::ScrubRecord&)>& change) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::WorkLock::acquire(cluster, "the record of the scrub"));
  HELIUM_ASSIGN(backup::ScrubRecord record, backup::load_scrub_record(cluster));
  const nlohmann::json before = record;
  change(record);
  return before == nlohmann::json(record) ? Status() : backup::store_record(cluster, record);
}

// An invalid position means that all tenants are done.
Status store_scrub_position(const state::Cluster& cluster, const TenantId& position) {
  return change_scrub_record(cluster, [&](backup::ScrubRecord& record) {
    record.position = position;
    if (!position.is_valid()) record.finished_at = state::unix_millis();
  });
}

std::set<TenantId> tenants_after(const state::ClusterConfig& config, const TenantId& position) {
  std::set<TenantId> ids;
  for (const state::TenantConfig& tenant : config.tenants) {
    if (position < tenant.id) ids.insert(tenant.id);
  }
  return ids;
}

class Scrub {
 public:
  Scrub(state::Cluster& cluster, ObjectStore& store) : cluster_(cluster), config_(cluster.config), store_(store) {}

  Status scrub_state() {
    HELIUM_ASSIGN(const backup::ClusterKey key, backup::load_cluster_key(cluster_));
    return check_and_repair({}, [&]() -> Result<Damage> {
      if (const Status read = restore::check_markers(store_, key.cluster_id, config_); !read)
        return as_damage({}, fmt::format("markers/{}/", key.cluster_id), read.error());
      const auto downloaded = backup::download_state(store_, key);
      return downloaded ? Damage()
                        : as_damage({}, fmt::format("{}{}/", backup::kStatePrefix, key.cluster_id), downloaded.error());
    });
  }

  Status scrub_tenant(const TenantId& id) {
    return check_and_repair(id, [&] { return check_tenant(id); });
  }

  size_t repaired_count = 0, damaged_count = 0;

 private:
  // An object counts as repaired only when a further check has read it.
  Status check_and_repair(const TenantId& tenant, const std::function<Result<Damage>()>& check) {
    HELIUM_ASSIGN(Damage damage, check());
    for (int round = 0; round < kRepairRounds; ++round) {
      Damage rewritten;
      for (backup::DamagedObject& object : damage) {
        HELIUM_TRY(state::check_not_interrupted());
        if (tenant.is_valid() && !object.timeline.is_valid()) continue;
        if (const Status repaired = repair(object))
          rewritten.push_back(object);
        else
          object.problem += fmt::format(" (the repair failed: {})", repaired.error().message);
      }
      if (rewritten.empty()) break;
      HELIUM_ASSIGN(damage, check());
      for (const backup::DamagedObject& object : rewritten) {
        if (std::ranges::any_of(damage,
                                [&](const auto& each) { return each.key == object.key || !each.timeline.is_valid(); }))
          continue;
        print_line("repaired: {}: {}", object.key, object.problem);
        ++repaired_count;
      }
    }
    for (const backup::DamagedObject& object : damage)
      print_line("damaged{}: {}: {}", object.blocks_restore ? "" : ", but not needed for a restore", object.key,
                 object.problem);
    damaged_count += damage.size();
    return change_scrub_record(cluster_,
                               [&](backup::ScrubRecord& record) { backup::set_damage(record, tenant, damage); });
  }

  // A failed check counts as damage, so that one unreadable object does not end every scrub. An outage of the whole
  // store does not.
  Result<Damage> as_damage(const TenantId& tenant, const std::string& prefix, const Error& error) {
    HELIUM_TRY(state::check_not_interrupted());
    HELIUM_TRY(store_.list(backup::kStatePrefix));
    return Damage{{tenant, {}, prefix, error.message}};
  }

  // Returns a configuration with only this tenant, or with none if it is being purged.
  Result<state::ClusterConfig> load_tenant(const TenantId& id) {
    HELIUM_ASSIGN(const std::vector<control::Operation> operations, control::open_operations(cluster_, id));
    HELIUM_TRY(cluster_.refresh());
    state::ClusterConfig single;
    if (config_.find_tenant(id) == nullptr) return single;
    single.tenants.emplace_back(*config_.find_tenant(id));
    for (const control::Operation& operation : operations) restore::mark_started_purge(single, operation);
    if (single.find_tenant(id)->project.is_purging) single.remove_tenant(id);
    return single;
  }

  Result<Damage> check_tenant(const TenantId& id) {
    HELIUM_ASSIGN(state::ClusterConfig before, load_tenant(id));
    if (before.tenants.empty()) return Damage();
    Damage uncompared;
    // The store alone cannot show that its newest chunks are missing. A safekeeper compares them with its WAL.
    for (const state::TimelineConfig& timeline : before.find_tenant(id)->timelines) {
      if (timeline.creation || !timeline.has_wal() || timeline.branch.is_purging) continue;
      if (const Status compared = post_to_any_member({id, timeline.id}, "/upload_wal", "", std::chrono::seconds(10));
          !compared && compared.error().code != ErrorCode::kNotFound)
        uncompared.push_back({id,
                              {},
                              fmt::format("wal/{}/{}/", to_string(id), to_string(timeline.id)),
                              "no safekeeper has confirmed its end: " + compared.error().message});
    }
    const StoreLocation location = cluster_.object_store().value();
    const auto timelines = restore::read_tenant_backup(
        id, location, store_, restore::CheckDepth::kHistory,
        {"--check-drops-root", fmt::format("--check-rate-mb={}", config_.control.scrub_mb_per_second)});
    HELIUM_ASSIGN(const state::ClusterConfig after, load_tenant(id));
    if (cluster_.object_store() != location) return check_tenant(id);  // The store has moved meanwhile.
    if (after.tenants.empty()) return Damage();
    if (!timelines) return as_damage(id, fmt::format("tenants/{}/", to_string(id)), timelines.error());
    restore::mark_later_purges(*before.find_tenant(id), after);
    restore::BackupCheck check;
    HELIUM_TRY(restore::add_tenant_backup(before, id, *timelines, check));
    if (check.problems.empty()) std::ranges::move(uncompared, std::back_inserter(check.damaged));
    return check.damaged;
  }

  // Returns kNotFound only if no member has the timeline.
  Status post_to_any_member(const TenantTimelineId& id, const std::string& path, const std::string& body,
                            Timeout timeout) const {
    const state::TimelineConfig* timeline = config_.find_timeline(id);
    Status status = fail(ErrorCode::kNotFound, "the branch has no safekeeper");
    for (const uint64_t member : timeline != nullptr ? timeline->members : std::vector<uint64_t>()) {
      const state::SafekeeperConfig* safekeeper = config_.find_safekeeper(member);
      if (safekeeper == nullptr || safekeeper->role == state::SafekeeperRole::kRetired) continue;
      Status posted = without_value(http::expect_ok(http::request(config_.direct_address(*safekeeper).http(), "POST",
                                                                  clients::timeline_path(id) + path, body, timeout)));
      if (posted) return {};
      if (status.error().code == ErrorCode::kNotFound) status = std::move(posted);
    }
    return status;
  }

  Status repair(const backup::DamagedObject& object) const {
    if (!object.tenant.is_valid()) return backup::upload_full_state(cluster_);
    const TenantTimelineId id{object.tenant, object.timeline};
    const nlohmann::json body{{"key", object.key}};
    if (object.key.starts_with("wal/")) return post_to_any_member(id, "/repair", body.dump(), kRepairTimeout);
    HELIUM_ASSIGN(const ShardId shard, restore::shard_of_key(object.key));
    return without_value(clients::call_pageserver(
        config_, "POST", clients::timeline_path(shard, id.timeline) + "/repair", body, kRepairTimeout));
  }

  state::Cluster& cluster_;
  const state::ClusterConfig& config_;
  ObjectStore& store_;
};

}  // namespace

Status scrub_now(state::Cluster& cluster, const TenantId& only_tenant) {
  HELIUM_ASSIGN(const auto store, open_read_only_store(cluster.object_store().value()));
  Scrub scrub(cluster, *store);
  const std::set<TenantId> tenants = only_tenant.is_valid() ? std::set{only_tenant} : tenants_after(cluster.config, {});
  HELIUM_TRY(scrub.scrub_state());
  for (size_t number = 0; const TenantId& id : tenants) {
    print_progress("Reading project {} ({} of {}) ...", clients::project_label(cluster.config, id), ++number,
                   tenants.size());
    HELIUM_TRY(scrub.scrub_tenant(id));
  }
  if (!only_tenant.is_valid()) HELIUM_TRY(store_scrub_position(cluster, {}));
  print_line("Projects: {}, repaired objects: {}, damaged objects: {}", tenants.size(), scrub.repaired_count,
             scrub.damaged_count);
  if (scrub.damaged_count == 0) return {};
  return fail(ErrorCode::kCorrupt, "the object store has damage that could not be repaired",
              "See docs/operations/verify-backups.md.");
}

Status continue_scheduled_scrub(state::Cluster& cluster) {
  HELIUM_ASSIGN(const auto store, open_read_only_store(cluster.object_store().value()));
  HELIUM_ASSIGN(const backup::ScrubRecord record, backup::load_scrub_record(cluster));
  Scrub scrub(cluster, *store);
  if (!record.position.is_valid()) HELIUM_TRY(scrub.scrub_state());
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(1);
  for (const TenantId& id : tenants_after(cluster.config, record.position)) {
    HELIUM_TRY(scrub.scrub_tenant(id));
    if (std::chrono::steady_clock::now() > deadline) return store_scrub_position(cluster, id);
  }
  return store_scrub_position(cluster, {});
}

}  // namespace helium::verification
