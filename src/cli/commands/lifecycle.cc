// Implements `timeline delete`, `reset`, `restore`, `promote` and `archive`, and `tenant delete`, `detach` and
// `attach`. Each command can be run again after an interruption.

#include <algorithm>
#include <set>

#include "cli/commands/commands.h"
#include "control/state/names.h"
#include "control/state/notice.h"
#include "common/base/output.h"
#include "control/core/branch_rules.h"
#include "control/core/endpoints/endpoints.h"
#include "control/core/operations/operation_store.h"
#include "common/io/durable_file.h"
#include "control/clients/pageserver_call.h"
#include "control/clients/timelines.h"

namespace helium::cli {
namespace {

// Returns the endpoints of a branch, or of the whole tenant. Returns kInvalid if any of them is running.
Result<std::vector<control::Endpoint>> stopped_endpoints(const state::Cluster& cluster, const TenantId& tenant,
                                                         const state::TimelineConfig* branch = nullptr,
                                                         bool include_static = true) {
  std::vector<control::Endpoint> endpoints = control::load_endpoints(cluster);
  std::erase_if(endpoints, [&](const control::Endpoint& each) {
    if (!include_static && each.mode == EndpointMode::kStatic) return true;
    return each.tenant != tenant || (branch != nullptr && each.timeline != branch->id);
  });
  for (const control::Endpoint& endpoint : endpoints) {
    if (!control::find_compute(cluster, endpoint)) continue;
    return fail(ErrorCode::kInvalid,
                fmt::format("endpoint '{}' is running on branch '{}' of tenant {}", endpoint.name, endpoint.branch_name,
                            to_string(tenant)),
                fmt::format("If this is the tenant that you meant, stop the endpoint with 'helium endpoint stop {}'.",
                            endpoint.name));
  }
  return endpoints;
}

Status check_may_remove(const state::Cluster& cluster, const state::TenantConfig& tenant,
                        const state::TimelineConfig& branch) {
  HELIUM_TRY(control::check_unprotected(branch));
  return control::check_not_busy(cluster, tenant.id, &branch);
}

Status check_not_moving(const state::TenantConfig& tenant) {
  if (!tenant.moving_to) return {};
  return fail(ErrorCode::kInvalid, fmt::format("tenant {} is moving to another pageserver", to_string(tenant.id)),
              fmt::format("Finish the migration with 'helium tenant migrate {} --to {}'.", to_string(tenant.id),
                          *tenant.moving_to));
}

// Deletes `path` at the pageserver, then destroys the endpoints. The pageserver comes first because it may reject the
// request. kNotFound from the pageserver counts as success.
Status delete_with_endpoints(const state::Cluster& cluster, const std::string& path,
                             const std::vector<control::Endpoint>& endpoints) {
  const state::WaitNotice notice("the pageserver to remove layers and WAL");
  const auto deleted = clients::call_pageserver(cluster.config, "DELETE", path, nullptr, clients::kBulkTimeout);
  if (!deleted && deleted.error().code != ErrorCode::kNotFound) return fail(deleted.error());
  for (const control::Endpoint& endpoint : endpoints) HELIUM_TRY(control::destroy_endpoint(cluster, endpoint.name));
  return {};
}

Result<nlohmann::json> put_and_wait(const state::Cluster& cluster, const std::string& path) {
  const state::WaitNotice notice("the pageserver and the object store");
  return clients::call_pageserver(cluster.config, "PUT", path, nullptr, clients::kBulkTimeout);
}

// Requests that the pageserver promote the branch, which makes it independent of its ancestor. Returns the timeline ids
// of the children that the branch has after the promotion.
Result<std::set<std::string>> request_promotion(state::Cluster& cluster, const BranchSelector& selector) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, selector.tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* branch, clients::find_branch(*tenant, selector.name));
  HELIUM_TRY(clients::wait_until_current(cluster.config, tenant->id, *branch));
  const auto response = put_and_wait(cluster, clients::timeline_path({tenant->id, branch->id}) + "/promote");
  if (!response)
    return fail(clients::add_hint(response.error(), "The promotion may have started. Run the command again."));
  return response->value("branches", std::set<std::string>());
}

// Returns the name of the branch that `branch` was created from, or its own name if it has no parent.
std::string parent_name_of(const state::TenantConfig& tenant, const state::TimelineConfig& branch) {
  if (!branch.parent_name.empty()) return branch.parent_name;
  const state::TimelineConfig* ancestor = branch.ancestor_id ? tenant.find_timeline(*branch.ancestor_id) : nullptr;
  return (ancestor != nullptr ? *ancestor : branch).branch_name;
}

std::string unused_branch_name(const state::TenantConfig& tenant, const std::string& name, std::string_view suffix) {
  for (int number = 1;; ++number) {
    std::string candidate = fmt::format("{}_{}_{}", name.substr(0, state::kNameLengthMax - 12), suffix, number);
    if (tenant.find_branch(candidate) == nullptr) return candidate;
  }
}

}  // namespace

Status delete_timeline_command(const BranchSelector& selector) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(state::TenantConfig * tenant, clients::find_tenant(cluster.config, selector.tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* branch, clients::find_branch(*tenant, selector.name));
  const TenantTimelineId id{tenant->id, branch->id};
  HELIUM_TRY(check_may_remove(cluster, *tenant, *branch));
  std::vector<std::string> children;
  for (const state::TimelineConfig& each : tenant->timelines) {
    if (each.ancestor_id == id.timeline) children.push_back(each.branch_name);
  }
  if (!children.empty())
    return fail(ErrorCode::kInvalid,
                fmt::format("cannot delete branch '{}', because it has child branches: {}", selector.name,
                            state::join_names(children)),
                "Delete them first, or make them independent with 'helium timeline promote NAME'.");
  const auto is_other = [&](const state::TimelineConfig& each) {
    return each.id != id.timeline && each.branch.is_listed();
  };
  if (std::ranges::none_of(tenant->timelines, is_other)) {
    return fail(
        ErrorCode::kInvalid, fmt::format("cannot delete '{}', because it is the tenant's last branch", selector.name),
        fmt::format("Run 'helium tenant delete {}' to delete the tenant and the branch.", to_string(id.tenant)));
  }
  if (branch->branch.id == tenant->project.default_branch)
    return fail(ErrorCode::kInvalid, fmt::format("cannot delete '{}', because it is the default branch", selector.name),
                "First make another branch the default through the API.");
  HELIUM_ASSIGN(const std::vector<control::Endpoint> endpoints, stopped_endpoints(cluster, id.tenant, branch));
  HELIUM_TRY(delete_with_endpoints(cluster, clients::timeline_path(id), endpoints));
  if (!branch->members.empty()) cluster.config.deletions.push_back(id);
  std::erase_if(tenant->timelines, [&](const state::TimelineConfig& each) { return each.id == id.timeline; });
  HELIUM_TRY(cluster.store());
  print_line("Deleted branch '{}', timeline {}", selector.name, to_string(id.timeline));
  return clients::finish_deletions(cluster);
}

Status promote_timeline(const BranchSelector& selector) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  // Finish interrupted branch creations first, because they refer to ancestors that the promotion will change.
  HELIUM_TRY(clients::finish_all_creations(cluster));
  // The promotion is requested twice. The first request does the slow work without the cluster lock. The second one,
  // under the lock, returns quickly with the current list of child branches.
  HELIUM_TRY(request_promotion(cluster, selector));
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const std::set<std::string> child_ids, request_promotion(cluster, selector));
  state::TenantConfig* tenant = *clients::find_tenant(cluster.config, selector.tenant_id);
  const state::TimelineConfig* branch = tenant->find_branch(selector.name);
  const char* outcome_text =
      branch->ancestor_id ? "now independent, and includes the history that it inherited" : "already independent";
  std::vector<std::string> moved;
  for (state::TimelineConfig& each : tenant->timelines) {
    if (&each != branch && (each.ancestor_id == branch->id || !child_ids.contains(to_string(each.id)))) continue;
    // Record the original parent before ancestor_id changes, so that `timeline reset` still resets to that parent.
    each.parent_name = parent_name_of(*tenant, each);
    each.ancestor_id = &each == branch ? std::nullopt : std::optional(branch->id);
    if (each.ancestor_id) moved.push_back(each.branch_name);
  }
  HELIUM_TRY(cluster.store());
  print_line("Branch '{}' is {}", selector.name, outcome_text);
  if (!moved.empty())
    print_line("These branches were created from that history, and are now its children: {}", state::join_names(moved));
  return {};
}

Status set_timeline_archived(const BranchSelector& selector, bool archived) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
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

Status delete_tenant_command(const std::string& tenant_id) {
  // Reject an empty id, which would select the default tenant.
  HELIUM_ASSIGN(const TenantId id, parse_tenant_id(tenant_id));
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(state::TenantConfig * tenant, clients::find_tenant(cluster.config, tenant_id));
  HELIUM_TRY(control::check_not_busy(cluster, id));
  for (const state::TimelineConfig& timeline : tenant->timelines) HELIUM_TRY(control::check_unprotected(timeline));
  // If an earlier deletion was interrupted during the tenant's migration to another pageserver, that migration can
  // never finish. So if the source pageserver no longer serves the tenant, record the migration as finished, which
  // sends the deletion to the target pageserver. The target rejects it if another pageserver still owns the tenant.
  if (tenant->moving_to && !clients::call_pageserver(cluster.config, "GET", clients::tenant_path(id) + "/timeline"))
    tenant->finish_move();
  if (tenant->moving_to != tenant->pageserver) HELIUM_TRY(check_not_moving(*tenant));
  HELIUM_ASSIGN(const std::vector<control::Endpoint> endpoints, stopped_endpoints(cluster, id));
  HELIUM_TRY(delete_with_endpoints(cluster, clients::tenant_path(id), endpoints));
  // Also delete the tenant from other pageservers that may still have its files on disk. Errors are ignored, because a
  // pageserver that misses this request detects the deletion at its next start.
  for (const uint64_t other : tenant->left_at) {
    if (clients::check_pageserver(cluster.config, other))
      (void)clients::call_pageserver(cluster.config, other, "DELETE", clients::tenant_path(id));
  }
  for (const state::TimelineConfig& timeline : tenant->timelines) {
    if (!timeline.members.empty()) cluster.config.deletions.push_back({id, timeline.id});
  }
  cluster.config.remove_tenant(id);
  HELIUM_TRY(cluster.store());
  print_line("Deleted tenant {}", to_string(id));
  return clients::finish_deletions(cluster);
}

Status set_tenant_attached(const std::string& tenant_id, bool attached) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  // Before detaching the tenant from its pageserver, finish any interrupted branch creations. After the detach, the
  // pageserver would reject those creations, and the unfinished branches would be dropped.
  if (!attached) HELIUM_TRY(clients::finish_all_creations(cluster));
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  HELIUM_TRY(check_not_moving(*tenant));
  if (!attached) HELIUM_TRY(stopped_endpoints(cluster, tenant->id));
  const state::WaitNotice notice("the pageserver and the object store");
  const auto done = clients::call_pageserver(cluster.config, "POST",
                                             clients::tenant_path(tenant->id) + (attached ? "/attach" : "/detach"),
                                             nullptr, clients::kBulkTimeout);
  if (!done && (attached || done.error().code != ErrorCode::kNotFound)) return fail(done.error());
  print_line("tenant {} is {}", to_string(tenant->id),
             attached ? "attached"
                      : "detached, and is stored only in the object store. Run 'helium tenant attach' to "
                        "attach it again");
  return {};
}

// Restores a branch by creating a new branch NAME_new_N at the requested point. One transaction in control.db then
// renames the original to NAME_old_N and the new one to NAME, which also moves the endpoints to the new one.
Status restore_timeline(const RestoreOptions& options) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  const std::string& name = options.branch.name;
  HELIUM_ASSIGN(state::TenantConfig * tenant, clients::find_tenant(cluster.config, options.branch.tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* branch, clients::find_branch(*tenant, name));
  HELIUM_TRY(check_may_remove(cluster, *tenant, *branch));
  const std::string parent = parent_name_of(*tenant, *branch), backup = unused_branch_name(*tenant, name, "old");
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
  // Static endpoints, which read the branch at a fixed LSN, stay on the old timeline and may keep running.
  HELIUM_ASSIGN(const std::vector<control::Endpoint> endpoints,
                stopped_endpoints(cluster, tenant->id, branch, /*include_static=*/false));
  const TimelineId old_id = branch->id, new_id = random_id<TimelineId>();
  HELIUM_ASSIGN(const clients::BranchPoint point,
                clients::choose_branch_point(cluster.config, tenant->id, *from, options.moment));
  HELIUM_TRY(add_branch(cluster, {tenant->id, new_id}, unused_branch_name(*tenant, name, "new"), point, old_id));

  for (state::TimelineConfig& each : tenant->timelines) {
    if (each.ancestor_id == old_id) each.parent_name = parent_name_of(*tenant, each);
  }
  tenant->find_timeline(old_id)->branch_name = backup;
  state::TimelineConfig& restored = *tenant->find_timeline(new_id);
  std::swap(restored.branch, tenant->find_timeline(old_id)->branch);
  restored.branch.reset_at = restored.branch.updated_at = state::unix_millis();
  restored.branch_name = name;
  restored.parent_name = parent;
  HELIUM_TRY(cluster.store());
  print_line("Branch '{}' now has the state of '{}' at Lsn {}. Its previous state is kept as '{}'", name, from_name,
             to_string(restored.start_lsn), backup);
  return {};
}

}  // namespace helium::cli
