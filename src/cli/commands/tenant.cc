// Implements `tenant create`, `list` and `set-default`, and `timeline create`, `branch` and `list`.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>

#include "cli/commands/commands.h"
#include "cli/text.h"
#include "control/state/names.h"
#include "common/base/output.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/operations/operation_store.h"
#include "common/io/pg_distribution.h"
#include "control/clients/load_status.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"

namespace helium::cli {
namespace {

using nlohmann::json;

// Returns the control.db entry for a timeline without an ancestor that is yet to be created in storage. The caller must
// hold the cluster lock.
state::TimelineConfig new_root_timeline(const TimelineId& id, const std::string& branch_name,
                                        const state::InitdbOptions& requested) {
  state::TimelineConfig timeline;
  timeline.id = id;
  timeline.branch_name = branch_name;
  timeline.pg_version = requested.pg_version;
  timeline.creation =
      state::PendingCreation{.data_checksums = requested.data_checksums, .ancestor_lsn = Lsn(), .exact = false};
  return timeline;
}

bool matches_pending_creation(const state::TimelineConfig& timeline, const state::InitdbOptions& requested) {
  return timeline.creation && !timeline.ancestor_id && timeline.pg_version == requested.pg_version &&
         timeline.creation->data_checksums == requested.data_checksums;
}

// Finds a matching tenant left by an interrupted 'tenant create', so that the repeated command can finish it.
state::TenantConfig* find_unfinished_tenant(state::ClusterConfig& config, const TenantCreateOptions& options) {
  for (state::TenantConfig& tenant : config.tenants) {
    if (!tenant.project.name.empty()) continue;  // Skip tenants that the API created.
    if (tenant.timelines.size() != 1 || !matches_pending_creation(tenant.timelines.front(), options.cluster)) continue;
    const bool tenant_id_matches = options.tenant_id.empty() || options.tenant_id == to_string(tenant.id);
    const bool timeline_id_matches =
        options.timeline_id.empty() || options.timeline_id == to_string(tenant.timelines.front().id);
    if (tenant_id_matches && timeline_id_matches && options.pageserver.value_or(tenant.pageserver) == tenant.pageserver)
      return &tenant;
  }
  return nullptr;
}

Result<state::TenantConfig*> add_tenant(state::ClusterConfig& config, const TenantCreateOptions& options) {
  state::TenantConfig tenant;
  tenant.id = random_id<TenantId>();
  if (!options.tenant_id.empty()) {
    HELIUM_ASSIGN(tenant.id, parse_tenant_id(options.tenant_id));
  }
  if (config.find_tenant(tenant.id) != nullptr) {
    return fail(ErrorCode::kExists, fmt::format("tenant {} already exists", to_string(tenant.id)),
                "Omit --tenant-id to generate a new ID.");
  }
  HELIUM_ASSIGN(const TimelineId timeline_id, clients::choose_timeline_id(config, options.timeline_id));
  HELIUM_ASSIGN(tenant.pageserver, options.pageserver ? *options.pageserver : clients::choose_pageserver(config));
  HELIUM_TRY(config.find_pageserver(tenant.pageserver));
  tenant.timelines.push_back(new_root_timeline(timeline_id, "main", options.cluster));
  config.tenants.push_back(std::move(tenant));
  return &config.tenants.back();
}

// Checks that storage is available. Call it before anything is recorded or created.
Status check_storage(const state::ClusterConfig& config, const TenantId& tenant) {
  HELIUM_TRY(clients::check_pageserver(config, tenant));
  return clients::check_safekeeper_majority(config);
}

Status check_installed(const state::ClusterConfig& config, int pg_version) {
  HELIUM_ASSIGN([[maybe_unused]] const auto bin, find_pg_bin_dir(config.pg_distrib_dir, pg_version));
  return {};
}

}  // namespace

Status create_tenant_command(const TenantCreateOptions& options) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  state::TenantConfig* tenant = find_unfinished_tenant(cluster.config, options);
  if (tenant == nullptr) {
    HELIUM_TRY(check_installed(cluster.config, options.cluster.pg_version));
    HELIUM_ASSIGN(tenant, add_tenant(cluster.config, options));
  }
  HELIUM_TRY(check_storage(cluster.config, tenant->id));
  const TenantId id = tenant->id;
  const TimelineId main = tenant->timelines.front().id;
  const std::optional<TenantId> default_before = cluster.config.default_tenant;
  if (options.set_default) cluster.config.default_tenant = id;
  HELIUM_TRY(cluster.store());
  if (Status done = clients::finish_creation(cluster, id, main); !done) {
    const bool was_rejected = cluster.config.find_tenant(id) == nullptr;
    if (was_rejected && options.set_default && default_before) {
      cluster.config.default_tenant = default_before;
      HELIUM_TRY(cluster.store());
    }
    return done;
  }
  const state::TimelineConfig* timeline = cluster.config.find_tenant(id)->find_timeline(main);
  print_line("tenant {} successfully created on {}", to_string(id),
             cluster.config.pageserver_name(cluster.config.pageserver_of(id).id));
  print_line("Created an initial timeline '{}' at Lsn {} for tenant: {}", to_string(main),
             to_string(timeline->start_lsn), to_string(id));
  if (options.set_default) print_line("Setting tenant {} as a default one", to_string(id));
  return {};
}

Status list_tenants(bool as_json) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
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
                    fmt::format("{}", fmt::join(versions, ", ")), std::to_string(tenant.pageserver),
                    is_default ? "yes" : ""});
    list.push_back({{"tenant_id", to_string(tenant.id)},
                    {"timelines", tenant.timelines.size()},
                    {"pg_versions", versions},
                    {"pageserver", tenant.pageserver},
                    {"is_default", is_default}});
    if (const auto found = tenant_problems.find(tenant.id); found != tenant_problems.end())
      list.back()[found->second.state] = found->second.reason;
  }
  if (as_json) {
    print_line("{}", list.dump(2));
  } else {
    fmt::print("{}", format_table({"TENANT", "TIMELINES", "POSTGRESQL", "PAGESERVER", "DEFAULT"}, rows));
    for (const auto& [id, problem] : tenant_problems)
      print_line("tenant {} is {}: {}", to_string(id), problem.state, problem.reason);
  }
  return {};
}

Status set_default_tenant(const std::string& tenant_id) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  return cluster.update([&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(config, tenant_id));
    config.default_tenant = tenant->id;
    print_line("Setting tenant {} as a default one", to_string(tenant->id));
    return {};
  });
}

Status create_timeline_command(const TimelineCreateOptions& options) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(state::TenantConfig * tenant, clients::find_tenant(cluster.config, options.tenant_id));
  TenantTimelineId id{tenant->id, TimelineId()};
  const state::TimelineConfig* unfinished = tenant->find_branch(options.branch_name);
  if (unfinished != nullptr && matches_pending_creation(*unfinished, options.cluster)) {
    id.timeline = unfinished->id;  // Resume the creation that an interrupted command began.
  } else {
    HELIUM_TRY(clients::check_new_branch_name(*tenant, options.branch_name));
    HELIUM_ASSIGN(id.timeline, clients::choose_timeline_id(cluster.config, options.timeline_id));
    HELIUM_TRY(check_installed(cluster.config, options.cluster.pg_version));
    HELIUM_TRY(check_storage(cluster.config, tenant->id));
    tenant->timelines.push_back(new_root_timeline(id.timeline, options.branch_name, options.cluster));
    HELIUM_TRY(cluster.store());
  }
  HELIUM_TRY(clients::finish_creation(cluster, id.tenant, id.timeline));
  const state::TimelineConfig* timeline = cluster.config.find_tenant(id.tenant)->find_timeline(id.timeline);
  print_line("Created timeline '{}' at Lsn {} for tenant: {}", to_string(id.timeline), to_string(timeline->start_lsn),
             to_string(id.tenant));
  return {};
}

namespace {

// Finishes an interrupted 'timeline branch' with the same name. Returns kExists if that command chose a different
// ancestor or LSN than is requested now.
Status finish_interrupted_branch(state::Cluster& cluster, const TenantId& tenant_id, const TimelineId& id,
                                 const TimelineId& ancestor_id, const Lsn& requested) {
  HELIUM_TRY(clients::finish_creation(cluster, tenant_id, id));
  const state::TimelineConfig* timeline = cluster.config.find_tenant(tenant_id)->find_timeline(id);
  if (timeline->ancestor_id == ancestor_id && timeline->start_lsn == requested) return {};
  return fail(ErrorCode::kExists,
              fmt::format("branch '{}' already exists: an interrupted command began to create it at {}, and it is "
                          "now finished",
                          timeline->branch_name, to_string(timeline->start_lsn)),
              fmt::format("To create a branch at {}, choose another --branch-name.", to_string(requested)));
}

}  // namespace

Status add_branch(state::Cluster& cluster, const TenantTimelineId& id, const std::string& name,
                  const clients::BranchPoint& point, std::optional<TimelineId> replaced) {
  state::TenantConfig& tenant = *cluster.config.find_tenant(id.tenant);
  if (tenant.project.deleted)
    return fail(control::kNotAllowed, "the tenant is deleted", "Recover it through the API first.");
  const state::TimelineConfig& ancestor = *tenant.find_timeline(point.ancestor_id);
  if (replaced != ancestor.id) HELIUM_TRY(control::check_may_have_children(ancestor));
  HELIUM_ASSIGN(control::Catalog catalog, control::load_catalog(cluster, ancestor.id));
  // The new branch gets a copy of its ancestor's PostgreSQL roles, so bring that list up to date first. This is skipped
  // if control.db lists no roles for the ancestor, which means that the API does not manage its roles.
  if (!catalog.roles.empty()) {
    HELIUM_ASSIGN(catalog, control::observe_catalog(cluster, {tenant.id, ancestor.id}));
  }
  state::TimelineConfig& timeline =
      tenant.timelines.emplace_back(ancestor.new_child(id.timeline, {std::nullopt, point.lsn, point.exact}));
  timeline.branch_name = name;
  HELIUM_TRY(control::inherit_catalog(cluster, tenant, timeline, catalog, replaced));
  HELIUM_TRY(cluster.store());
  return clients::finish_creation(cluster, id.tenant, id.timeline);
}

Status branch_timeline(state::Cluster& cluster, const BranchOptions& options) {
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(state::TenantConfig * tenant, clients::find_tenant(cluster.config, options.tenant_id));
  const TenantId tenant_id = tenant->id;
  const state::TimelineConfig* unfinished = tenant->find_branch(options.branch_name);
  if (unfinished != nullptr && !unfinished->creation) unfinished = nullptr;
  if (unfinished == nullptr) HELIUM_TRY(clients::check_new_branch_name(*tenant, options.branch_name));
  HELIUM_ASSIGN(const state::TimelineConfig* ancestor, clients::find_branch(*tenant, options.ancestor_branch_name));
  const TimelineId ancestor_id = ancestor->id;
  TimelineId id;
  if (unfinished != nullptr) {
    id = unfinished->id;
  } else {
    HELIUM_ASSIGN(id, clients::choose_timeline_id(cluster.config, options.timeline_id));
  }
  HELIUM_TRY(clients::finish_creation(cluster, tenant_id, ancestor_id));
  tenant = cluster.config.find_tenant(tenant_id);
  ancestor = tenant->find_timeline(ancestor_id);
  HELIUM_ASSIGN(const clients::BranchPoint point,
                clients::choose_branch_point(cluster.config, tenant_id, *ancestor, options.moment));
  if (unfinished != nullptr) {
    HELIUM_TRY(finish_interrupted_branch(cluster, tenant_id, id, ancestor_id, point.lsn));
  } else {
    HELIUM_TRY(add_branch(cluster, {tenant_id, id}, options.branch_name, point));
  }
  tenant = cluster.config.find_tenant(tenant_id);
  print_line("Created timeline '{}' at Lsn {} for tenant: {}. Ancestor timeline: '{}'", to_string(id),
             to_string(tenant->find_timeline(id)->start_lsn), to_string(tenant_id),
             tenant->find_timeline(ancestor_id)->branch_name);
  return {};
}

Status list_timelines(const std::string& tenant_id, bool as_json) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  std::vector<TreeEntry> entries;
  const auto [broken, archived] = clients::find_inactive_timelines(cluster.config, tenant->id);
  json list = json::array();
  for (const state::TimelineConfig& timeline : tenant->timelines) {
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
  if (as_json) {
    print_line("{}", list.dump(2));
  } else {
    fmt::print("{}", format_timeline_tree(entries));
    for (const auto& [id, reason] : broken) print_line("timeline {} is broken: {}", id, reason);
  }
  return {};
}

}  // namespace helium::cli
