#include "control/features/sources/records.h"

#include "common/state/error_codes.h"
#include "control/core/catalog/password_encryption.h"
#include "control/store/documents.h"

namespace helium::sources {
namespace {

// These documents have no owner, because they outlive their project.
constexpr const char* kSourceKind = "source";
constexpr const char* kAlertsKind = "source_alerts";
constexpr const char* kUrlOwner = "pg_source";  // No role can have this name.

Mutex observations_mutex;
std::map<TenantId, Observation> observations GUARDED_BY(observations_mutex);

}  // namespace

Result<Source> load_source(const state::Cluster& cluster, const TenantId& tenant) {
  return control::load_document<Source>(cluster, kSourceKind, to_string(tenant));
}

Result<std::vector<Source>> list_sources(const state::Cluster& cluster) {
  return control::select_documents<Source>(cluster, {.kind = kSourceKind});
}

void stage_source(state::Cluster& cluster, const Source& source) {
  cluster.stage({kSourceKind, to_string(source.tenant), "", json_text(source)});
}

Status stage_pause_of_all_sources(state::Cluster& cluster) {
  HELIUM_ASSIGN(std::vector<Source> all, list_sources(cluster));
  for (Source& each : all) {
    each.is_paused = true;
    each.is_restored = !each.is_removed;
    stage_source(cluster, each);
  }
  return {};
}

Status set_options(const state::Cluster& cluster, Source& source, wire::SourceOptions options) {
  HELIUM_ASSIGN(source.encrypted_url,
                control::encrypt_password(cluster, source.tenant, kUrlOwner, std::exchange(options.url, "")));
  source.order.options = std::move(options);
  return {};
}

Status update_source(state::Cluster& cluster, Source& source, const std::function<Status()>& change) {
  const TenantId tenant = source.tenant;
  return cluster.update(tenant, [&](state::ClusterConfig&) -> Status {
    HELIUM_ASSIGN(Source stored, load_source(cluster, tenant));
    if (!stored.tenant.is_valid()) return fail(kObjectNotFound, "the source was removed");
    source = std::move(stored);
    HELIUM_TRY(change());
    stage_source(cluster, source);
    return {};
  });
}

Status forget_source(state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(const state::ClusterLock cluster_lock, cluster.take_lock());
  HELIUM_TRY(cluster.state().put({{kSourceKind, to_string(tenant)}, {kAlertsKind, to_string(tenant)}}));
  const MutexLock lock(observations_mutex);
  observations.erase(tenant);
  return {};
}

Result<wire::SourceOrder> full_order(const state::Cluster& cluster, const Source& source) {
  wire::SourceOrder order = source.order;
  HELIUM_ASSIGN(order.options.url, control::decrypt_password(cluster, source.tenant, kUrlOwner, source.encrypted_url));
  return order;
}

Observation observe_source(const TenantId& tenant, const std::function<void(Observation&)>& change) {
  const MutexLock lock(observations_mutex);
  if (change) change(observations[tenant]);
  return observations[tenant];
}

Result<std::vector<SourceAlert>> load_alerts(const state::Cluster& cluster, const TenantId& tenant) {
  return control::load_document<std::vector<SourceAlert>>(cluster, kAlertsKind, to_string(tenant));
}

Status store_alerts(const state::Cluster& cluster, const TenantId& tenant, const std::vector<SourceAlert>& alerts) {
  HELIUM_ASSIGN(const std::vector<SourceAlert> stored, load_alerts(cluster, tenant));
  const bool has_same_kinds = std::ranges::equal(stored, alerts, {}, &SourceAlert::kind, &SourceAlert::kind);
  if (stored == alerts || (has_same_kinds && state::unix_millis() - observe_source(tenant).alerts_stored_at < 60'000))
    return {};
  observe_source(tenant, [](Observation& seen) { seen.alerts_stored_at = state::unix_millis(); });
  return cluster.state().put({{kAlertsKind, to_string(tenant), "", alerts.empty() ? "" : json_text(alerts)}});
}

}  // namespace helium::sources
