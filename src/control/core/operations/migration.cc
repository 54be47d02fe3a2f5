#include "control/core/operations/migration.h"

#include <map>

#include "control/state/notice.h"
#include "common/base/output.h"
#include "control/core/endpoints/endpoints.h"
#include "control/clients/branch_point.h"
#include "control/clients/pageserver_call.h"
#include "control/clients/timelines.h"

namespace helium::control {
namespace {

using TimelineEnds = std::map<TimelineId, Lsn>;

// Returns the readable LSN of each timeline that is not broken at this pageserver.
Result<TimelineEnds> timeline_ends(const ClusterConfig& config, uint64_t pageserver, const TenantId& tenant) {
  HELIUM_TRY(check_pageserver(config, pageserver));  // This check has a short timeout, in case the pageserver hangs.
  HELIUM_ASSIGN(const nlohmann::json list, call_pageserver(config, pageserver, "GET", tenant_path(tenant) + "/timeline"));
  TimelineEnds ends;
  for (const nlohmann::json& item : list) {
    const Result<Lsn> end = lsn_field(item, "readable_lsn");
    if (!end) continue;
    HELIUM_ASSIGN(const TimelineId id, parse_timeline_id(item.value("timeline_id", "")));
    ends[id] = *end;
  }
  return ends;
}

// Step 1. Returns true if the tenant's pageserver responds. The target recovers from WAL whatever was not uploaded.
bool upload_at_source(const ClusterConfig& config, const TenantConfig& tenant) {
  if (!check_pageserver(config, tenant.pageserver)) {
    tell("pageserver {} does not respond; continuing from the object store and the safekeepers' WAL ...", tenant.pageserver);
    return false;
  }
  const Notice notice(fmt::format("pageserver {} to upload its layers", tenant.pageserver));
  const auto uploaded = call_pageserver(config, "PUT", tenant_path(tenant.id) + "/upload");
  if (!uploaded && !tenant.moving_to && uploaded.error().code != ErrorCode::kNotFound)
    tell("pageserver {} could not upload all layers ({}); the remaining data is rebuilt from WAL ...", tenant.pageserver,
         uploaded.error().description());
  return true;
}

// Returns kExists if the pageserver's disk has the only copy of some of the tenant's data.
Result<nlohmann::json> check_all_in_store(const ClusterConfig& config, uint64_t pageserver, const TenantId& tenant) {
  return call_pageserver(config, pageserver, "GET", tenant_path(tenant) + "/upload");
}

// Fails if the source has the only copy of some data, which it could not upload after another pageserver claims the
// tenant.
Status check_may_leave(const ClusterConfig& config, const TenantConfig& tenant) {
  const auto stored = check_all_in_store(config, tenant.pageserver, tenant.id);
  if (stored || stored.error().code != ErrorCode::kExists) return {};
  return fail(Error(stored.error()).context(fmt::format("could not move tenant {} away from pageserver {}", to_string(tenant.id), tenant.pageserver)));
}

Status tell_computes(const Cluster& cluster, const TenantId& tenant) {
  Status first;
  for (const Endpoint& endpoint : load_endpoints(cluster)) {
    if (endpoint.tenant == tenant) keep_first(first, tell_pageservers(cluster, endpoint));
  }
  return first;
}

bool is_being_created(const TenantConfig& tenant) {
  return std::ranges::all_of(tenant.timelines, [](const TimelineConfig& timeline) { return timeline.creation.has_value(); });
}

// Steps 2 and 3. If the source is not serving, failing to notify one compute does not delay the others, and computes
// switch without waiting for step 4.
Status hand_over(Cluster& cluster, const TenantId& id, uint64_t to, bool source_serves) {
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_TRY(cluster.config.find_pageserver(to));
  HELIUM_ASSIGN(TenantConfig* tenant, find_tenant(cluster.config, to_string(id)));
  tenant->begin_move(to);
  HELIUM_TRY(cluster.store());
  if (tenant->pageserver != to) {
    if (Status told = tell_computes(cluster, id); !told && source_serves) return told;
  }
  {
    const Notice notice(fmt::format("pageserver {} to attach the tenant", to));
    const auto attached = call_pageserver(cluster.config, to, "POST", tenant_path(id) + "/attach", nullptr, kBulkTimeout);
    if (!attached && !(attached.error().code == ErrorCode::kNotFound && is_being_created(*tenant))) return fail(attached.error());
  }
  tenant->arrive();
  HELIUM_TRY(cluster.store());
  return source_serves ? Status() : tell_computes(cluster, id);
}

// Step 4. Fails if the target lacks a branch or cannot read it, and an earlier pageserver may have its only good copy.
Status catch_up_with_sources(const ClusterConfig& config, const TenantConfig& tenant) {
  if (is_being_created(tenant)) return {};
  TimelineEnds wanted;
  bool all_have_answered = true;
  for (const uint64_t source : tenant.left_at) {
    const Result<TimelineEnds> ends = timeline_ends(config, source, tenant.id);
    all_have_answered &= ends || ends.error().code == ErrorCode::kNotFound;
    for (const auto& [id, end] : ends.value_or(TimelineEnds())) wanted[id] = std::max(wanted[id], end);
  }
  HELIUM_ASSIGN(TimelineEnds there, timeline_ends(config, tenant.pageserver, tenant.id));
  for (const TimelineConfig& timeline : tenant.timelines) {
    if (timeline.creation || (there.contains(timeline.id) && there[timeline.id] >= wanted[timeline.id])) continue;
    if (all_have_answered && !wanted.contains(timeline.id)) {
      tell("branch '{}' is broken, and was already broken before the migration", timeline.branch_name);
      continue;
    }
    const TenantTimelineId id{tenant.id, timeline.id};
    nlohmann::json order{{"upto_lsn", to_string(wanted[timeline.id])}, {"safekeepers", nlohmann::json::array()}};
    for (const HostPort& safekeeper : wal_addresses(config, timeline)) order["safekeepers"].push_back(to_string(safekeeper));
    HELIUM_TRY(call_pageserver(config, "POST", timeline_path(id) + "/catch_up", order));
    HELIUM_TRY(follow_ingest(config, id, timeline.branch_name, wanted[timeline.id]));
  }
  return {};
}

// Runs step 4, and retries after a failure if branches were deleted in the meantime.
Status catch_up_with_what_stays(Cluster& cluster, const TenantId& id) {
  while (true) {
    const TenantConfig before = *cluster.config.find_tenant(id);
    Status done = catch_up_with_sources(cluster.config, before);
    if (done) return done;
    HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
    HELIUM_TRY(cluster.load());
    HELIUM_ASSIGN(const TenantConfig* now, find_tenant(cluster.config, to_string(id)));
    const auto stays = [&](const TimelineConfig& timeline) { return now->find_timeline(timeline.id) != nullptr; };
    if (std::ranges::all_of(before.timelines, stays)) return done;
  }
}

Status forget_at(Cluster& cluster, TenantConfig& tenant, uint64_t pageserver) {
  const auto forget = [&] { return call_pageserver(cluster.config, pageserver, "POST", tenant_path(tenant.id) + "/forget"); };
  auto gone = forget();
  // If all its data is uploaded, the pageserver refused because it holds the newest claim. No compute uses it.
  if (!gone && gone.error().code == ErrorCode::kExists && check_all_in_store(cluster.config, pageserver, tenant.id)) {
    tell("pageserver {} attached tenant {} after that migration was canceled; attaching it to pageserver {} again ...", pageserver,
         to_string(tenant.id), tenant.pageserver);
    gone = call_pageserver(cluster.config, "POST", tenant_path(tenant.id) + "/attach");
    if (gone) gone = forget();
  }
  if (!gone) {
    tell("pageserver {} keeps its files of tenant {} for now: {}", pageserver, to_string(tenant.id), gone.error().full_text());
    return {};
  }
  tenant.left_at.erase(pageserver);
  return cluster.store();
}

// Steps 5 and 6.
Status change_over(Cluster& cluster, const TenantId& id, uint64_t to) {
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(TenantConfig* tenant, find_tenant(cluster.config, to_string(id)));
  if (tenant->pageserver != to || tenant->moving_to.value_or(to) != to)
    return fail(ErrorCode::kExists, fmt::format("another command has moved tenant {} to a different pageserver", to_string(id)));
  HELIUM_TRY(tell_computes(cluster, id));
  tenant->moving_to.reset();
  HELIUM_TRY(cluster.store());
  return forget_moved_tenants(cluster);
}

}  // namespace

Status migrate_tenant(Cluster& cluster, TenantId id, uint64_t to) {
  if (!cluster.object_store())
    return fail(ErrorCode::kInvalid, "cannot migrate a tenant, because this cluster has no object store");
  HELIUM_TRY(check_pageserver(cluster.config, to));
  HELIUM_ASSIGN(const TenantConfig* before, find_tenant(cluster.config, to_string(id)));
  const bool source_serves = before->pageserver == to || upload_at_source(cluster.config, *before);
  if (source_serves && before->pageserver != to) HELIUM_TRY(check_may_leave(cluster.config, *before));
  Status done = hand_over(cluster, id, to, source_serves);
  if (done) done = catch_up_with_what_stays(cluster, id);
  if (done) done = change_over(cluster, id, to);
  if (done) say("tenant {} is on pageserver {}", to_string(id), to);
  const TenantConfig* after = cluster.config.find_tenant(id);
  if (done || after == nullptr || after->moving_to != to) return done;
  Error error = std::move(done).error();
  error.hint += fmt::format("{}The migration is unfinished. Run 'helium tenant migrate {} --to {}' to continue it, or pass "
                            "another --to to replace it.", error.hint.empty() ? "" : " ", to_string(id), to);
  return fail(std::move(error));
}

Status finish_migrations(Cluster& cluster) {
  Status first;
  // Iterate by index, because each migration reloads the tenants.
  for (size_t i = 0; i < cluster.config.tenants.size(); ++i) {
    const TenantConfig& tenant = cluster.config.tenants[i];
    if (!tenant.moving_to) continue;
    say("Finishing the interrupted migration of tenant {} ...", to_string(tenant.id));
    keep_first(first, migrate_tenant(cluster, tenant.id, *tenant.moving_to));
  }
  return first;
}

Status forget_moved_tenants(Cluster& cluster) {
  for (const PageserverConfig& pageserver : cluster.config.pageservers) {
    for (TenantConfig& tenant : cluster.config.tenants) {
      if (tenant.moving_to || !tenant.left_at.contains(pageserver.id)) continue;
      if (!check_pageserver(cluster.config, pageserver.id)) break;
      HELIUM_TRY(forget_at(cluster, tenant, pageserver.id));
    }
  }
  return {};
}

}  // namespace helium::control
