// Implements `tenant create`, `list` and `set-default`, and `timeline create`, `branch` and `list`.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <nlohmann/json.hpp>
#include <set>

#include "common/base/output.h"
#include "common/io/pg_distribution.h"
#include "common/state/notice.h"
#include "common/state/postgres_builds.h"
#include "common/state/table.h"
#include "control/admin/changes.h"
#include "control/admin/commands.h"
#include "control/admin/text.h"
#include "control/clients/placement/choice.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/hidden_snapshots.h"

namespace helium::admin {
namespace {

// Returns the control.db entry for a timeline without an ancestor that is yet to be created in storage.
state::TimelineConfig new_root_timeline(const TimelineId& id, const std::string& branch_name,
                                        const state::InitdbOptions& requested) {
  state::TimelineConfig timeline{.id = id, .pg_version = requested.pg_version};
  timeline.branch_name = branch_name;
  timeline.creation = state::PendingCreation{.data_checksums = requested.data_checksums, .exact = false};
  return timeline;
}

// Fails if the ids that the user chose for a new tenant are in use.
Status check_ids_unused(const state::ClusterConfig& config, const TenantId& tenant, const std::string& timeline_id) {
  if (config.find_tenant(tenant) != nullptr) {
    return fail(ErrorCode::kExists, fmt::format("tenant {} already exists", to_string(tenant)),
                "Omit --tenant-id to generate a new ID.");
  }
  HELIUM_TRY(clients::choose_timeline_id(config, timeline_id));
  return {};
}

// Checks that storage is available. Call it before anything is recorded or created.
Status check_storage(const state::ClusterConfig& config, uint64_t pageserver) {
  HELIUM_TRY(clients::check_pageserver(config, pageserver));
  return clients::check_safekeeper_majority(config);
}

// Selects the build of PostgreSQL. The default is the newest installed version.
Result<state::InitdbOptions> select_version(const state::Cluster& cluster, state::InitdbOptions options) {
  if (options.pg_version == 0) {
    HELIUM_ASSIGN(options.pg_version, newest_pg_version(cluster.config.pg_distrib_dir));
  }
  HELIUM_TRY(state::select_postgres(cluster, options.pg_version));
  return options;
}

// Returns the timeline that an operation has just created.
Result<const state::TimelineConfig*> created_timeline(const state::Cluster& cluster, const TenantTimelineId& id) {
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline != nullptr && !timeline->creation) return timeline;
  return fail(ErrorCode::kNotFound,
              fmt::format("another command has changed timeline {} during its creation", to_string(id.timeline)),
              "Run 'helium timeline list' to see its state.");
}

Result<TenantTimelineId> create_new_tenant(state::Cluster& cluster, const TenantCreateOptions& options) {
  HELIUM_ASSIGN(const state::InitdbOptions initdb, select_version(cluster, options.cluster));
  TenantTimelineId id;
  HELIUM_ASSIGN(id.tenant, options.tenant_id.empty() ? random_id<TenantId>() : parse_tenant_id(options.tenant_id));
  HELIUM_TRY(check_ids_unused(cluster.config, id.tenant, options.timeline_id));
  HELIUM_ASSIGN(id.timeline, clients::choose_timeline_id(cluster.config, options.timeline_id));
  HELIUM_ASSIGN(const uint64_t pageserver,
                options.pageserver ? *options.pageserver : clients::choose_pageserver_for_new_tenant(cluster));
  HELIUM_TRY(cluster.config.find_pageserver(pageserver));
  HELIUM_TRY(check_storage(cluster.config, pageserver));
  std::optional<TenantId> default_before;
  const auto plan = [&](control::Operation& operation, state::Instant) -> Status {
    HELIUM_TRY(state::check_not_interrupted());
    HELIUM_TRY(check_ids_unused(cluster.config, id.tenant, options.timeline_id));
    HELIUM_TRY(cluster.config.find_pageserver(pageserver));
    state::TenantConfig& tenant = cluster.config.tenants.emplace_back();
    tenant.id = id.tenant;
    tenant.shards[0].pageserver = pageserver;
    control::plan_creation(operation, tenant.timelines.emplace_back(new_root_timeline(id.timeline, "main", initdb)));
    if (options.set_default) default_before = std::exchange(cluster.config.default_tenant, id.tenant);
    audit_operation(cluster, tenant, operation);
    return {};
  };
  const Status done = control::run_command_operation(cluster, {.tenant = id.tenant}, plan);
  if (done) return id;
  if (default_before && !cluster.config.default_tenant) {  // The pageserver rejected the tenant.
    HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
      if (!config.default_tenant && config.find_tenant(*default_before)) config.default_tenant = default_before;
      return {};
    }));
  }
  return fail(done.error());
}

}  // namespace

Status create_tenant(state::Cluster& cluster, const TenantCreateOptions& options) {
  HELIUM_ASSIGN(const TenantTimelineId created, create_new_tenant(cluster, options));
  const auto [id, main] = created;
  HELIUM_ASSIGN(const state::TimelineConfig* timeline, created_timeline(cluster, created));
  print_line("tenant {} successfully created on {}", to_string(id),
             cluster.config.pageserver_name(cluster.config.pageserver_of(id).id));
  print_line("Created an initial timeline '{}' at Lsn {} for tenant: {}", to_string(main),
             to_string(timeline->start_lsn), to_string(id));
  if (options.set_default) print_line("Setting tenant {} as a default one", to_string(id));
  return {};
}

Status list_tenants(state::Cluster& cluster, bool as_json) {
  json list = json::array();
  std::vector<std::vector<std::string>> rows;
  auto tenant_problems = clients::find_tenant_problems(cluster.config);
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    if (tenant.project.deleted)
      tenant_problems[tenant.id] = {"deleted", "it can be recovered through the API until it is purged"};
    const bool is_default = cluster.config.default_tenant == tenant.id;
    std::set<int> versions;
    for (const state::TimelineConfig& timeline : tenant.timelines) versions.insert(timeline.pg_version);
    rows.push_back({to_string(tenant.id), std::to_string(tenant.timelines.size()),
                    fmt::format("{}", fmt::join(versions, ", ")), std::to_string(tenant.shards[0].pageserver),
                    is_default ? "yes" : ""});
    list.push_back({{"tenant_id", to_string(tenant.id)},
                    {"timelines", tenant.timelines.size()},
                    {"pg_versions", versions},
                    {"pageserver", tenant.shards[0].pageserver},
                    {"is_default", is_default}});
    if (const auto found = tenant_problems.find(tenant.id); found != tenant_problems.end())
      list.back()[found->second.state] = found->second.reason;
  }
  if (as_json) return state::print_json(list);
  print_to(stdout, "{}", state::format_table({"TENANT", "TIMELINES", "POSTGRESQL", "PAGESERVER", "DEFAULT"}, rows));
  for (const auto& [id, problem] : tenant_problems)
    print_line("tenant {} is {}: {}", to_string(id), problem.state, problem.reason);
  return {};
}

Status set_default_tenant(state::Cluster& cluster, const std::string& tenant_id) {
  return cluster.update([&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(config, tenant_id));
    config.default_tenant = tenant->id;
    print_line("Setting tenant {} as a default one", to_string(tenant->id));
    return {};
  });
}

Status create_timeline(state::Cluster& cluster, const TimelineCreateOptions& options) {
  TenantTimelineId id;
  HELIUM_ASSIGN(id.tenant, prepare_tenant(cluster, options.tenant_id));
  HELIUM_TRY(clients::check_new_branch_name(*cluster.config.find_tenant(id.tenant), options.branch_name));
  HELIUM_ASSIGN(id.timeline, clients::choose_timeline_id(cluster.config, options.timeline_id));
  HELIUM_ASSIGN(const state::InitdbOptions initdb, select_version(cluster, options.cluster));
  HELIUM_TRY(check_storage(cluster.config, cluster.config.pageserver_of(id.tenant).id));
  const auto plan = [&](state::TenantConfig& current, control::Operation& operation, state::Instant) -> Status {
    HELIUM_TRY(control::check_not_deleted(current));
    HELIUM_TRY(clients::check_new_branch_name(current, options.branch_name));
    HELIUM_TRY(clients::choose_timeline_id(cluster.config, options.timeline_id));
    control::plan_creation(operation,
                           current.timelines.emplace_back(new_root_timeline(id.timeline, options.branch_name, initdb)));
    return {};
  };
  HELIUM_TRY(change_tenant(cluster, id.tenant, plan));
  HELIUM_ASSIGN(const state::TimelineConfig* timeline, created_timeline(cluster, id));
  print_line("Created timeline '{}' at Lsn {} for tenant: {}", to_string(id.timeline), to_string(timeline->start_lsn),
             to_string(id.tenant));
  return {};
}

Status branch_timeline(state::Cluster& cluster, const BranchOptions& options) {
  HELIUM_ASSIGN(const TenantId tenant_id, prepare_tenant(cluster, options.tenant_id));
  const state::TenantConfig& tenant = *cluster.config.find_tenant(tenant_id);
  HELIUM_TRY(clients::check_new_branch_name(tenant, options.branch_name));
  const std::string parent = control::branch_name_or_default(tenant, options.ancestor_branch_name);
  HELIUM_ASSIGN(const state::TimelineConfig* ancestor, clients::find_branch(tenant, parent));
  HELIUM_ASSIGN(const TimelineId id, clients::choose_timeline_id(cluster.config, options.timeline_id));
  HELIUM_ASSIGN(const BranchOrigin origin, choose_origin(cluster, tenant_id, *ancestor, options.moment, id));
  const auto plan = [&](state::TenantConfig& current, control::Operation& operation, state::Instant) -> Status {
    HELIUM_TRY(control::check_not_deleted(current));
    HELIUM_TRY(clients::check_new_branch_name(current, options.branch_name));
    HELIUM_TRY(clients::choose_timeline_id(cluster.config, options.timeline_id));
    HELIUM_TRY(control::plan_branch(current, operation, origin.spec));
    current.timelines.back().branch_name = options.branch_name;
    return control::inherit_catalog(cluster, current, current.timelines.back(), origin.catalog, std::nullopt);
  };
  HELIUM_TRY(change_tenant(cluster, tenant_id, plan));
  HELIUM_ASSIGN(const state::TimelineConfig* timeline, created_timeline(cluster, {tenant_id, id}));
  print_line("Created timeline '{}' at Lsn {} for tenant: {}. Ancestor timeline: '{}'", to_string(id),
             to_string(timeline->start_lsn), to_string(tenant_id), parent);
  return {};
}

Status list_timelines(state::Cluster& cluster, const std::string& tenant_id, bool as_json) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  std::vector<TreeEntry> entries;
  const auto [broken, archived] = clients::find_inactive_timelines(cluster.config, tenant->id);
  json list = json::array();
  for (const state::TimelineConfig& timeline : tenant->timelines) {
    if (control::is_hidden_snapshot(timeline.branch)) continue;
    entries.push_back({timeline.branch_name, timeline.id, timeline.ancestor_id,
                       timeline.creation ? timeline.creation->ancestor_lsn : timeline.start_lsn,
                       timeline.creation.has_value(), archived.contains(to_string(timeline.id))});
    json item{{"tenant_id", to_string(tenant->id)},
              {"timeline_id", to_string(timeline.id)},
              {"branch_name", timeline.branch_name},
              {"pg_version", timeline.pg_version},
              {"start_lsn", to_string(timeline.start_lsn)},
              {"ancestor_timeline_id", nullptr},
              {"state", timeline.creation            ? "unfinished"
                        : entries.back().is_archived ? "archived"
                                                     : "active"}};
    item["branch_id"] = timeline.branch.id;
    if (!timeline.branch.is_listed()) {
      const char* state = timeline.branch.deleted ? "deleted" : "snapshot";
      item["state"] = state;
      entries.back().name += fmt::format(" ({}: {})", state, timeline.branch.label);
    }
    if (timeline.ancestor_id) item["ancestor_timeline_id"] = to_string(*timeline.ancestor_id);
    if (const auto found = broken.find(to_string(timeline.id)); found != broken.end()) item["broken"] = found->second;
    list.push_back(std::move(item));
  }
  if (as_json) return state::print_json(list);
  print_to(stdout, "{}", format_timeline_tree(entries));
  for (const auto& [id, reason] : broken) print_line("timeline {} is broken: {}", id, reason);
  return {};
}

}  // namespace helium::admin
