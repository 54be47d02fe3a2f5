#include "control/api/monitoring/storage_usage.h"

#include "common/base/text/fields.h"
#include "control/clients/storage_api.h"
#include "control/controller/split_requests.h"
#include "control/store/documents.h"

namespace helium::api {

HELIUM_FIELDS(StorageUsage, time, stored_bytes, byte_hours, written_bytes, counted_bytes)

namespace {

constexpr const char* kStorageUsageKind = "storage_usage";

}  // namespace

bool add_storage_report(const state::TenantConfig& tenant, const nlohmann::json& report, StorageUsage& usage) {
  uint64_t stored_bytes = 0;
  std::map<std::string, uint64_t> counted;
  for (const state::TimelineConfig& timeline : tenant.timelines) {
    const std::string id = to_string(timeline.id);
    const nlohmann::json sizes = report.value(id, nlohmann::json::object());
    stored_bytes += sizes.value("physical_bytes", uint64_t{0});
    // A restarted pageserver reports less until it has ingested the WAL again.
    const uint64_t before = usage.counted_bytes.contains(id) ? usage.counted_bytes[id] : 0;
    const uint64_t written = std::max(before, sizes.value("written_bytes", uint64_t{0}));
    if (written > 0) counted[id] = written;
    if (written > before) usage.written_bytes[timeline.branch.id] += written - before;
  }
  control::fold_purged_branches(tenant, usage.written_bytes);
  const bool has_changed = stored_bytes != usage.stored_bytes || counted != usage.counted_bytes;
  usage.stored_bytes = stored_bytes;
  usage.counted_bytes = std::move(counted);
  return has_changed;
}

void StorageUsage::advance_to(state::UnixMillis now) {
  if (now <= time) return;
  if (const state::UnixMillis month = control::period_containing(control::Period::kMonth, now).first; time < month) {
    time = month;
    byte_hours = 0;
    written_bytes.clear();
  }
  byte_hours += static_cast<double>(stored_bytes) * static_cast<double>(now - time) / 3'600'000;
  time = now;
}

Result<StorageUsage> load_storage_usage(const state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(StorageUsage usage,
                control::load_document<StorageUsage>(cluster, kStorageUsageKind, to_string(tenant)));
  usage.advance_to(state::unix_millis());
  return usage;
}

void StorageUsageRecorder::note_running(const TenantId& tenant) {
  const MutexLock lock(mutex_);
  rounds_left_[tenant] = 2;
}

Status StorageUsageRecorder::run_round(state::Cluster& cluster) {
  if (!std::exchange(has_run_, true)) return {};  // A start loads no project at a pageserver.
  const state::ClusterConfig& config = cluster.config;
  std::set<TenantId> due;
  {
    const MutexLock lock(mutex_);
    for (auto& [id, rounds] : rounds_left_) {
      due.insert(id);
      --rounds;
    }
    std::erase_if(rounds_left_, [](const auto& each) { return each.second == 0; });
  }
  for (int i = 0; i < 10 && !config.tenants.empty(); ++i)
    due.insert(config.tenants[rotation_++ % config.tenants.size()].id);

  std::set<uint64_t> hung_pageservers;
  for (const TenantId& id : due) {
    const state::TenantConfig* tenant = config.find_tenant(id);
    if (tenant == nullptr || tenant->project.is_purging || hung_pageservers.contains(tenant->shards[0].pageserver))
      continue;
    const auto report =
        clients::call_pageserver(config, "GET", clients::tenant_path(id) + "/usage", nullptr, std::chrono::seconds(5));
    if (!report && report.error().code == ErrorCode::kTimeout) hung_pageservers.insert(tenant->shards[0].pageserver);
    if (!report || !report->contains("timelines")) continue;  // A later round counts the same WAL.
    HELIUM_ASSIGN(StorageUsage usage, load_storage_usage(cluster, id));
    const bool has_changed = add_storage_report(*tenant, report->at("timelines"), usage);
    (void)controller::review_shards(cluster, id);  // It reloads the tenants. A later round repeats it.
    if (!has_changed) continue;
    HELIUM_TRY(cluster.state().put(
        std::vector<state::Document>{{kStorageUsageKind, to_string(id), to_string(id), json_text(usage)}}));
    note_running(id);
  }
  return {};
}

}  // namespace helium::api
