// Implements `timeline delete`, `reset`, `restore`, `promote` and `archive`, and `tenant delete`, `detach` and
// `attach`.

#include <algorithm>

#include "common/base/output.h"
#include "common/state/endpoint.h"
#include "common/state/names.h"
#include "common/state/notice.h"
#include "control/admin/changes.h"
#include "control/admin/commands.h"
#include "control/clients/storage_api.h"
#include "control/clients/store_ownership.h"
#include "control/clients/timelines.h"
#include "control/core/branch_parents.h"
#include "control/core/branch_rules.h"
#include "control/core/computes/frozen_endpoints.h"
#include "control/core/computes/node_calls.h"
#include "control/core/hidden_snapshots.h"
#include "control/store/endpoint_records.h"

namespace helium::admin {
namespace {

// Returns the endpoints of a branch, or of the whole tenant. Returns kInvalid if any of them is running.
Result<std::vector<state::Endpoint>> stopped_endpoints(const state::Cluster& cluster, const TenantId& tenant,
                                                       const state::TimelineConfig* branch = nullptr) {
  HELIUM_ASSIGN(std::vector<state::Endpoint> endpoints,
                control::endpoints_on(cluster, {tenant, branch != nullptr ? branch->id : TimelineId()}));
  HELIUM_TRY(control::stop_frozen(cluster, endpoints));
  for (const state::Endpoint& endpoint : endpoints) {
    if (!control::find_compute(cluster, endpoint)) continue;
    return fail(ErrorCode::kInvalid,
                fmt::format("endpoint '{}' is running on branch '{}' of tenant {}", endpoint.name, endpoint.branch_name,
                            to_string(tenant)),
                fmt::format("If this is the tenant that you meant, stop the endpoint with 'helium endpoint stop {}'.",
                            endpoint.name));
  }
  return endpoints;
}

// Returns the branch that a command is about to delete or replace, once no other operation works on it.
Result<const state::TimelineConfig*> find_branch_to_replace(state::Cluster& cluster, const BranchSelector& selector,
                                                            const TenantId& tenant_id) {
  const auto find = [&]() -> Result<const state::TimelineConfig*> {
    HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, to_string(tenant_id)));
    return clients::find_branch(*tenant, selector.name);
  };
  HELIUM_ASSIGN(const state::TimelineConfig* branch, find());
  HELIUM_TRY(control::check_unprotected(*branch));
  HELIUM_TRY(control::wait_until_not_busy(cluster, tenant_id, branch));
  HELIUM_TRY(cluster.refresh());
  return find();
}

// Fails if the branch that the user named is no longer on the timeline that the command has checked.
Status check_still_on(const state::TenantConfig& tenant, const std::string& name, const TimelineId& timeline) {
  HELIUM_ASSIGN(const state::TimelineConfig* branch, clients::find_branch(tenant, name));
  if (branch->id == timeline) return {};
  return fail(ErrorCode::kExists, fmt::format("another operation has just changed branch '{}'", name),
              "Run the command again if you still want to.");
}

// Returns true if timelines descend from the branch, but only because of a restore, so that users see no children.
bool is_backup_in_use(const state::TenantConfig& tenant, const state::TimelineConfig& branch) {
  bool has_descendants = false;
  for (const state::TimelineConfig& each : tenant.timelines) {
    if (each.ancestor_id != branch.id || control::is_hidden_snapshot(each.branch)) continue;
    if (control::parent_name_of(tenant, each) == branch.branch_name) return false;
    has_descendants = true;
  }
  return has_descendants && branch.branch.is_listed();
}

Status check_may_delete(const state::TenantConfig& tenant, const state::TimelineConfig& branch) {
  const std::string& name = branch.branch_name;
  std::vector<std::string> children;
  const bool is_backup = is_backup_in_use(tenant, branch);
  for (const state::TimelineConfig& each : tenant.timelines) {
    if (each.ancestor_id == branch.id && !is_backup && !control::is_hidden_snapshot(each.branch))
      children.push_back(each.branch_name);
  }
  if (!children.empty())
    return fail(
        ErrorCode::kInvalid,
        fmt::format("cannot delete branch '{}', because it has child branches: {}", name, state::join_names(children)),
        "Delete them first, or make them independent with 'helium timeline promote NAME'.");
  const auto is_other = [&](const state::TimelineConfig& each) {
    return each.id != branch.id && each.branch.is_listed() && !each.branch.is_closed;
  };
  if (std::ranges::none_of(tenant.timelines, is_other)) {
    return fail(
        ErrorCode::kInvalid, fmt::format("cannot delete '{}', because it is the tenant's last branch", name),
        fmt::format("Run 'helium tenant delete {}' to delete the tenant and the branch.", to_string(tenant.id)));
  }
  if (branch.branch.id != tenant.project.default_branch) return {};
  return fail(ErrorCode::kInvalid, fmt::format("cannot delete '{}', because it is the default branch", name),
              "First make another branch the default through the API.");
}

Result<json> put_and_wait(const state::Cluster& cluster, const std::string& path) {
  const state::WaitNotice notice("the pageserver and the object store");
  return clients::call_pageserver(cluster.config, "PUT", path, nullptr, clients::kBulkTimeout);
}

std::string unused_branch_name(const state::TenantConfig& tenant, const std::string& name, std::string_view suffix) {
  for (int number = 1;; ++number) {
    std::string candidate = fmt::format("{}_{}_{}", name.substr(0, state::kNameLengthMax - 12), suffix, number);
    if (tenant.find_branch(candidate) == nullptr) return candidate;
  }
}

}  // namespace

Status delete_timeline(state::Cluster& cluster, const BranchSelector& selector, const Confirmation& confirmed) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, selector.tenant_id));
  const state::TimelineConfig* branch = tenant->find_branch(selector.name);
  TenantTimelineId id{tenant->id, branch != nullptr ? branch->id : TimelineId()};
  HELIUM_TRY(prepare_tenant(cluster, selector.tenant_id));
  // If the branch is gone now, this command was interrupted earlier, and its operation has just been finished.
  if (!id.timeline.is_valid() || cluster.config.find_timeline(id) != nullptr) {
    HELIUM_ASSIGN(branch, find_branch_to_replace(cluster, selector, id.tenant));
    id.timeline = branch->id;
    HELIUM_TRY(check_may_delete(*cluster.config.find_tenant(id.tenant), *branch));
    HELIUM_TRY(stopped_endpoints(cluster, id.tenant, branch));
    HELIUM_TRY(clients::check_pageserver(cluster.config, id.tenant));
    HELIUM_TRY(check_deletion_is_confirmed(
        confirmed, fmt::format("branch '{}' of project '{}' (timeline {})", branch->branch_name,
                               clients::project_label(cluster.config, id.tenant), to_string(id.timeline))));
    const auto plan = [&](state::TenantConfig& current, control::Operation& operation, state::Instant now) -> Status {
      HELIUM_TRY(check_still_on(current, selector.name, id.timeline));
      state::TimelineConfig& timeline = *current.find_timeline(id.timeline);
      HELIUM_TRY(check_may_delete(current, timeline));
      if (!is_backup_in_use(current, timeline))
        return control::plan_immediate_deletion(current, operation, id.timeline);
      timeline.branch.is_purging = true;  // helium_control purges the data when no other timeline needs it.
      return control::plan_deletion(current, operation, timeline, now);
    };
    HELIUM_TRY(change_tenant(cluster, id.tenant, plan));
  }
  print_line("Deleted branch '{}', timeline {}", selector.name, to_string(id.timeline));
  if (cluster.config.find_timeline(id) != nullptr)
    print_line("Its data stays in storage for as long as other branches need it");
  return clients::finish_deletions(cluster);
}

Status promote_timeline(state::Cluster& cluster, const BranchSelector& selector) {
  HELIUM_ASSIGN(const TenantId tenant_id, prepare_tenant(cluster, selector.tenant_id));
  const state::TenantConfig before = *cluster.config.find_tenant(tenant_id);
  HELIUM_ASSIGN(const state::TimelineConfig* branch, clients::find_branch(before, selector.name));
  // An unfinished creation refers to an ancestor that the promotion may change.
  HELIUM_TRY(control::wait_until_not_busy(cluster, tenant_id));
  HELIUM_TRY(clients::wait_until_current(cluster.config, tenant_id, *branch));
  // The promotion is requested twice. This request does the slow work while the project still accepts changes. The
  // operation locks the project, and its request returns quickly with the current list of child branches.
  HELIUM_TRY(clients::promote_at_pageserver(cluster.config, {tenant_id, branch->id}));
  const auto plan = [&](state::TenantConfig&, control::Operation& operation, state::Instant) -> Status {
    control::plan_promotion(operation, *branch);
    return {};
  };
  HELIUM_TRY(change_tenant(cluster, tenant_id, plan));
  HELIUM_ASSIGN(const state::TenantConfig* after, clients::find_tenant(cluster.config, to_string(tenant_id)));
  std::vector<std::string> moved;
  for (const state::TimelineConfig& each : before.timelines) {
    const state::TimelineConfig* now = after->find_timeline(each.id);
    if (control::is_hidden_snapshot(each.branch)) continue;
    if (now != nullptr && now->ancestor_id == branch->id && each.ancestor_id != branch->id)
      moved.push_back(now->branch_name);
  }
  print_line(
      "Branch '{}' is {}", selector.name,
      branch->ancestor_id ? "now independent, and includes the history that it inherited" : "already independent");
  if (!moved.empty())
    print_line("These branches were created from that history, and are now its children: {}", state::join_names(moved));
  return {};
}

Status set_timeline_archived(state::Cluster& cluster, const BranchSelector& selector, bool archived) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, selector.tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* branch, clients::find_branch(*tenant, selector.name));
  if (archived) {
    HELIUM_TRY(stopped_endpoints(cluster, tenant->id, branch));
    // Wait until the pageserver has ingested all of the branch's WAL, because WAL that it ingested after the archiving
    // would unarchive the branch again.
    HELIUM_TRY(clients::wait_until_current(cluster.config, tenant->id, *branch));
  }
  HELIUM_TRY(
      put_and_wait(cluster, clients::timeline_path({tenant->id, branch->id}) + (archived ? "/archive" : "/unarchive")));
  print_line("Branch '{}' {}", selector.name,
             archived ? "is archived in the object store. Its history is retained until it is started or unarchived"
                      : "is unarchived, and is on the pageserver's disk again");
  return {};
}

Status delete_tenant(state::Cluster& cluster, const std::string& tenant_id, const Confirmation& confirmed) {
  // Reject an empty id, which would select the default tenant.
  if (tenant_id.empty()) return fail(ErrorCode::kInvalid, "the tenant id is empty");
  HELIUM_ASSIGN(const state::TenantConfig* named, clients::find_tenant(cluster.config, tenant_id));
  const TenantId id = named->id;
  // If this fails, the tenant is gone: this command was interrupted earlier, and its operation has just been finished.
  if (prepare_tenant(cluster, to_string(id))) {
    HELIUM_TRY(control::wait_until_not_busy(cluster, id));
    const state::TenantConfig& tenant = *cluster.config.find_tenant(id);
    for (const state::TimelineConfig& timeline : tenant.timelines) HELIUM_TRY(control::check_unprotected(timeline));
    // A migration that has not changed the pageserver yet prevents the deletion, unless its source has lost the tenant.
    const uint64_t pageserver = tenant.shards[0].destination();
    if (pageserver != tenant.shards[0].pageserver &&
        clients::call_pageserver(cluster.config, "GET", clients::tenant_path(id) + "/timeline"))
      return control::check_not_moving(tenant);
    HELIUM_TRY(stopped_endpoints(cluster, id));
    HELIUM_TRY(clients::check_pageserver(cluster.config, pageserver));
    HELIUM_TRY(
        check_deletion_is_confirmed(confirmed, fmt::format("project '{}' with all its branches (tenant {})",
                                                           clients::project_label(cluster.config, id), to_string(id))));
    const auto plan = [](state::TenantConfig& current, control::Operation& operation, state::Instant) {
      return control::plan_immediate_deletion(current, operation, TimelineId());
    };
    HELIUM_TRY(change_tenant(cluster, id, plan));
  }
  print_line("Deleted tenant {}", to_string(id));
  return clients::finish_deletions(cluster);
}

Status set_tenant_attached(state::Cluster& cluster, const std::string& tenant_id, bool attached) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  const TenantId id = tenant->id;
  HELIUM_TRY(control::check_not_moving(*tenant));
  if (!attached) {
    // After the detach, the pageserver would reject unfinished creations, and those branches would be dropped.
    HELIUM_TRY(control::finish_interrupted_commands(cluster, id));
    HELIUM_TRY(stopped_endpoints(cluster, id));
  }
  const auto plan = [&](state::TenantConfig&, control::Operation& operation, state::Instant) -> Status {
    operation.action = attached ? "tenant_attach" : "tenant_detach";
    // An attach locks nothing, because the project's open operations may be waiting for it.
    if (!attached) operation.holds = {to_string(id)};
    operation.steps = {{attached ? control::StepKind::kAttach : control::StepKind::kDetach}};
    return {};
  };
  HELIUM_TRY(change_tenant(cluster, id, plan));
  print_line("tenant {} is {}", to_string(id),
             attached
                 ? "attached"
                 : "detached, and is stored only in the object store. Run 'helium tenant attach' to attach it again");
  HELIUM_ASSIGN(const bool has_taken_over, attached ? clients::take_over_store(cluster) : Result<bool>(false));
  if (has_taken_over)
    print_line("this cluster directory took the object store over, and other copies no longer upload");
  return {};
}

Status restore_timeline(state::Cluster& cluster, const RestoreOptions& options) {
  const std::string& name = options.branch.name;
  HELIUM_ASSIGN(const TenantId tenant_id, prepare_tenant(cluster, options.branch.tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* branch, find_branch_to_replace(cluster, options.branch, tenant_id));
  const state::TenantConfig* tenant = cluster.config.find_tenant(tenant_id);
  const std::string parent = control::parent_name_of(*tenant, *branch);
  if (options.to_parent && parent == name) {
    return fail(ErrorCode::kInvalid, fmt::format("branch '{}' has no parent", name),
                fmt::format("To restore an earlier state, run 'helium timeline restore {} --at TIME'.", name));
  }
  if (options.to_parent && tenant->find_branch(parent) == nullptr) {
    return fail(
        ErrorCode::kNotFound, fmt::format("branch '{}' was created from '{}', which no longer exists", name, parent),
        fmt::format("To restore it from another branch, run 'helium timeline restore {} --from BRANCH'.", name));
  }
  const std::string from_name = options.to_parent ? parent : options.from.empty() ? name : options.from;
  HELIUM_ASSIGN(const state::TimelineConfig* from, clients::find_branch(*tenant, from_name));
  const TimelineId old_id = branch->id;
  HELIUM_ASSIGN(const BranchOrigin origin,
                choose_origin(cluster, tenant_id, *from, options.moment, random_id<TimelineId>()));
  HELIUM_ASSIGN(const control::Catalog replaced, control::load_catalog(cluster, old_id));
  if (!origin.catalog.roles.empty() || !replaced.roles.empty())
    HELIUM_TRY(control::store_current_catalog(cluster, {tenant_id, old_id}));
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::endpoints_on(cluster, {tenant_id, old_id}));
  const std::vector<state::Endpoint> running = control::running_among(cluster, endpoints);
  std::string backup;
  const auto plan = [&](state::TenantConfig& current, control::Operation& operation, state::Instant now) -> Status {
    HELIUM_TRY(check_still_on(current, name, old_id));
    backup = unused_branch_name(current, name, "old");
    // plan_restore() records the default branch, which could then no longer be deleted by a command.
    const std::string default_branch = current.project.default_branch;
    HELIUM_TRY(control::plan_restore(current, operation, old_id, origin.spec, backup, now));
    current.project.default_branch = default_branch;
    return control::inherit_catalog(cluster, current, current.timelines.back(), origin.catalog, old_id);
  };
  HELIUM_TRY(change_tenant(cluster, tenant_id, plan));
  const state::TimelineConfig* restored = cluster.config.find_timeline({tenant_id, origin.spec.id});
  for (const state::Endpoint& endpoint : running) {
    if (endpoint.mode != EndpointMode::kStatic)
      print_progress("endpoint {} was stopped. Its next client through the proxy starts it again.", endpoint.name);
  }
  print_line("Branch '{}' now has the state of '{}' at Lsn {}. Its previous state is kept as '{}'", name, from_name,
             to_string(restored != nullptr ? restored->start_lsn : origin.spec.creation.ancestor_lsn), backup);
  return {};
}

}  // namespace helium::admin
