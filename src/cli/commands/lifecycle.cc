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
Result<std::vector<Endpoint>> stopped_endpoints(const Cluster& cluster, const TenantId& tenant,
                                                const TimelineConfig* branch = nullptr, bool static_ones = true) {
  std::vector<Endpoint> endpoints = load_endpoints(cluster);
  std::erase_if(endpoints, [&](const Endpoint& each) {
    if (!static_ones && each.mode == EndpointMode::kStatic) return true;
    return each.tenant != tenant || (branch != nullptr && each.timeline != branch->id);
  });
  for (const Endpoint& endpoint : endpoints) {
    if (!find_compute(cluster, endpoint)) continue;
    return fail(ErrorCode::kInvalid,
                fmt::format("endpoint '{}' is running on branch '{}'", endpoint.name, endpoint.branch_name),
                fmt::format("Stop it with 'helium endpoint stop {}'.", endpoint.name));
  }
  return endpoints;
}

Status check_may_go(const Cluster& cluster, const TenantConfig& tenant, const TimelineConfig& branch) {
  HELIUM_TRY(check_unprotected(branch));
  return check_not_busy(cluster, tenant.id, &branch);
}

Status check_not_moving(const TenantConfig& tenant) {
  if (!tenant.moving_to) return {};
  return fail(ErrorCode::kInvalid,
              fmt::format("tenant {} is moving to another pageserver", to_string(tenant.id)),
              fmt::format("Finish the migration with 'helium tenant migrate {} --to {}'.", to_string(tenant.id), *tenant.moving_to));
}

// Deletes `path` at the pageserver, then destroys the endpoints. The pageserver comes first because it may reject the
// request. kNotFound from the pageserver counts as success.
Status delete_with_endpoints(const Cluster& cluster, const std::string& path, const std::vector<Endpoint>& endpoints) {
  const Notice notice("the pageserver to remove layers and WAL");
  const auto deleted = call_pageserver(cluster.config, "DELETE", path, nullptr, kBulkTimeout);
  if (!deleted && deleted.error().code != ErrorCode::kNotFound) return fail(deleted.error());
  for (const Endpoint& endpoint : endpoints) HELIUM_TRY(destroy_endpoint(cluster, endpoint.name));
  return {};
}

Result<nlohmann::json> put_and_wait(const Cluster& cluster, const std::string& path) {
  const Notice notice("the pageserver and the object store");
  return call_pageserver(cluster.config, "PUT", path, nullptr, kBulkTimeout);
}

// Requests the promotion from the pageserver. Returns the timeline ids of the promoted branch's children afterwards.
Result<std::set<std::string>> ask_to_promote(Cluster& cluster, const BranchName& which) {
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, which.tenant_id));
  HELIUM_ASSIGN(const TimelineConfig* branch, find_branch(*tenant, which.name));
  HELIUM_TRY(wait_until_current(cluster.config, tenant->id, *branch));
  const auto answer = put_and_wait(cluster, timeline_path({tenant->id, branch->id}) + "/promote");
  if (!answer) return fail(add_hint(answer.error(), "The promotion may have started. Run the command again."));
  return answer->value("branches", std::set<std::string>());
}

// Returns the name of the branch that `branch` was created from, or its own name if it has no parent.
std::string parent_name_of(const TenantConfig& tenant, const TimelineConfig& branch) {
  if (!branch.parent_name.empty()) return branch.parent_name;
  const TimelineConfig* ancestor = branch.ancestor_id ? tenant.find_timeline(*branch.ancestor_id) : nullptr;
  return (ancestor != nullptr ? *ancestor : branch).branch_name;
}

std::string free_name(const TenantConfig& tenant, const std::string& name, std::string_view word) {
  for (int number = 1;; ++number) {
    std::string free = fmt::format("{}_{}_{}", name.substr(0, kNameLengthMax - 12), word, number);
    if (tenant.find_branch(free) == nullptr) return free;
  }
}

}  // namespace

Status delete_timeline_command(const BranchName& which) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(TenantConfig* tenant, find_tenant(cluster.config, which.tenant_id));
  HELIUM_ASSIGN(const TimelineConfig* branch, find_branch(*tenant, which.name));
  const TenantTimelineId id{tenant->id, branch->id};
  HELIUM_TRY(check_may_go(cluster, *tenant, *branch));
  std::vector<std::string> children;
  for (const TimelineConfig& each : tenant->timelines) {
    if (each.ancestor_id == id.timeline) children.push_back(each.branch_name);
  }
  if (!children.empty())
    return fail(ErrorCode::kInvalid,
                fmt::format("cannot delete branch '{}', because it has child branches: {}", which.name, join_names(children)),
                "Delete them first, or make them independent with 'helium timeline promote NAME'.");
  const auto is_other = [&](const TimelineConfig& each) { return each.id != id.timeline && each.branch.is_listed(); };
  if (std::ranges::none_of(tenant->timelines, is_other)) {
    return fail(ErrorCode::kInvalid,
                fmt::format("cannot delete '{}', because it is the tenant's last branch", which.name),
                fmt::format("Run 'helium tenant delete {}' to delete the tenant and the branch.", to_string(id.tenant)));
  }
  if (branch->branch.id == tenant->project.default_branch)
    return fail(ErrorCode::kInvalid,
                fmt::format("cannot delete '{}', because it is the default branch", which.name),
                "First make another branch the default through the API.");
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, stopped_endpoints(cluster, id.tenant, branch));
  HELIUM_TRY(delete_with_endpoints(cluster, timeline_path(id), endpoints));
  if (!branch->members.empty()) cluster.config.deletions.push_back(id);
  std::erase_if(tenant->timelines, [&](const TimelineConfig& each) { return each.id == id.timeline; });
  HELIUM_TRY(cluster.store());
  say("Deleted branch '{}', timeline {}", which.name, to_string(id.timeline));
  return finish_deletions(cluster);
}

Status promote_timeline(const BranchName& which) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_TRY(finish_all_creations(cluster));  // Unfinished creations refer to ancestors that the promotion will change.
  // The first request may be slow, so it is sent without the lock. The second one is fast.
  HELIUM_TRY(ask_to_promote(cluster, which));
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const std::set<std::string> its_branches, ask_to_promote(cluster, which));
  TenantConfig* tenant = *find_tenant(cluster.config, which.tenant_id);
  const TimelineConfig* branch = tenant->find_branch(which.name);
  const char* how = branch->ancestor_id ? "now independent, and includes the history that it inherited" : "already independent";
  std::vector<std::string> moved;
  for (TimelineConfig& each : tenant->timelines) {
    if (&each != branch && (each.ancestor_id == branch->id || !its_branches.contains(to_string(each.id)))) continue;
    each.parent_name = parent_name_of(*tenant, each);  // Preserve the branch that a reset returns to.
    each.ancestor_id = &each == branch ? std::nullopt : std::optional(branch->id);
    if (each.ancestor_id) moved.push_back(each.branch_name);
  }
  HELIUM_TRY(cluster.store());
  say("Branch '{}' is {}", which.name, how);
  if (!moved.empty()) say("These branches were created from that history, and are now its children: {}", join_names(moved));
  return {};
}

Status set_timeline_archived(const BranchName& which, bool archived) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, which.tenant_id));
  HELIUM_ASSIGN(const TimelineConfig* branch, find_branch(*tenant, which.name));
  if (archived) {
    HELIUM_TRY(stopped_endpoints(cluster, tenant->id, branch));
    // Otherwise, ingesting the remaining WAL would unarchive the branch.
    HELIUM_TRY(wait_until_current(cluster.config, tenant->id, *branch));
  }
  HELIUM_TRY(put_and_wait(cluster, timeline_path({tenant->id, branch->id}) + (archived ? "/archive" : "/unarchive")));
  say("Branch '{}' {}", which.name,
      archived ? "is archived in the object store. Its history is retained until it is started or unarchived"
               : "is unarchived, and is on the pageserver's disk again");
  return {};
}

Status delete_tenant_command(const std::string& tenant_id) {
  // Reject an empty id, which would select the default tenant.
  HELIUM_ASSIGN(const TenantId id, parse_tenant_id(tenant_id));
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(TenantConfig* tenant, find_tenant(cluster.config, tenant_id));
  HELIUM_TRY(check_not_busy(cluster, id));
  for (const TimelineConfig& timeline : tenant->timelines) HELIUM_TRY(check_unprotected(timeline));
  // A partly deleted tenant can never finish its migration. So if the source no longer serves the tenant, send the
  // deletion to the target, which rejects it if another pageserver still owns the tenant.
  if (tenant->moving_to && !call_pageserver(cluster.config, "GET", tenant_path(id) + "/timeline")) tenant->arrive();
  if (tenant->moving_to != tenant->pageserver) HELIUM_TRY(check_not_moving(*tenant));
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, stopped_endpoints(cluster, id));
  HELIUM_TRY(delete_with_endpoints(cluster, tenant_path(id), endpoints));
  for (const uint64_t other : tenant->left_at) {  // A pageserver that misses this request finds out at its next start.
    if (check_pageserver(cluster.config, other)) (void)call_pageserver(cluster.config, other, "DELETE", tenant_path(id));
  }
  for (const TimelineConfig& timeline : tenant->timelines) {
    if (!timeline.members.empty()) cluster.config.deletions.push_back({id, timeline.id});
  }
  cluster.config.forget_tenant(id);
  HELIUM_TRY(cluster.store());
  say("Deleted tenant {}", to_string(id));
  return finish_deletions(cluster);
}

Status set_tenant_attached(const std::string& tenant_id, bool attached) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  // After the detach, unfinished creations would be rejected and dropped.
  if (!attached) HELIUM_TRY(finish_all_creations(cluster));
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, tenant_id));
  HELIUM_TRY(check_not_moving(*tenant));
  if (!attached) HELIUM_TRY(stopped_endpoints(cluster, tenant->id));
  const Notice notice("the pageserver and the object store");
  const auto done = call_pageserver(cluster.config, "POST", tenant_path(tenant->id) + (attached ? "/attach" : "/detach"), nullptr,
                                    kBulkTimeout);
  if (!done && (attached || done.error().code != ErrorCode::kNotFound)) return fail(done.error());
  say("tenant {} is {}", to_string(tenant->id),
      attached ? "attached" : "detached, and is stored only in the object store. Run 'helium tenant attach' to "
                              "attach it again");
  return {};
}

// Creates a branch NAME_new_N, then gives it the original name in one commit. The endpoints follow the name.
Status restore_timeline(const RestoreOptions& options) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  const std::string& name = options.branch.name;
  HELIUM_ASSIGN(TenantConfig* tenant, find_tenant(cluster.config, options.branch.tenant_id));
  HELIUM_ASSIGN(const TimelineConfig* branch, find_branch(*tenant, name));
  HELIUM_TRY(check_may_go(cluster, *tenant, *branch));
  const std::string parent = parent_name_of(*tenant, *branch), backup = free_name(*tenant, name, "old");
  if (options.to_parent && parent == name) {
    return fail(ErrorCode::kInvalid,
                fmt::format("branch '{}' has no parent", name),
                fmt::format("To restore an earlier state, run 'helium timeline restore {} --at TIME'.", name));
  }
  if (options.to_parent && tenant->find_branch(parent) == nullptr) {
    return fail(ErrorCode::kNotFound,
                fmt::format("branch '{}' was created from '{}', which no longer exists", name, parent),
                fmt::format("To restore it from another branch, run 'helium timeline restore {} --from BRANCH'.", name));
  }
  const std::string from_name = options.to_parent ? parent : options.from.empty() ? name : options.from;
  HELIUM_ASSIGN(const TimelineConfig* from, find_branch(*tenant, from_name));
  // Static endpoints stay on the old timeline and may keep running.
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, stopped_endpoints(cluster, tenant->id, branch, /*static_ones=*/false));
  const TimelineId old_id = branch->id, new_id = random_id<TimelineId>();
  HELIUM_ASSIGN(const BranchPoint point, choose_branch_point(cluster.config, tenant->id, *from, options.moment));
  HELIUM_TRY(add_branch(cluster, {tenant->id, new_id}, free_name(*tenant, name, "new"), point, old_id));

  for (TimelineConfig& each : tenant->timelines) {
    if (each.ancestor_id == old_id) each.parent_name = parent_name_of(*tenant, each);
  }
  tenant->find_timeline(old_id)->branch_name = backup;
  TimelineConfig& now = *tenant->find_timeline(new_id);
  std::swap(now.branch, tenant->find_timeline(old_id)->branch);
  now.branch.reset_at = now.branch.updated_at = unix_millis();
  now.branch_name = name;
  now.parent_name = parent;
  HELIUM_TRY(cluster.store());
  say("Branch '{}' now has the state of '{}' at Lsn {}. Its previous state is kept as '{}'", name, from_name, to_string(now.start_lsn),
      backup);
  return {};
}

}  // namespace helium::cli
