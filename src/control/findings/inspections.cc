#include "control/findings/inspections.h"

#include <fmt/format.h>

#include "common/base/text/json.h"
#include "common/process/ports.h"
#include "control/clients/history_check.h"
#include "control/clients/storage_api.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/node_calls.h"
#include "control/core/operations/stale_deletion.h"
#include "control/findings/node_findings.h"
#include "control/store/branch_records.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/front.h"
#include "node/daemons/daemon_watch.h"

namespace helium::findings {
namespace {

namespace fs = std::filesystem;

void inspect_daemon(const node::Daemon& daemon, Findings& findings) {
  const auto kind_or = [&](KindId other) {
    return daemon.id == "proxy" || daemon.id == "relay" ? KindId("proxy_unavailable") : other;
  };
  if (const std::optional<pid_t> pid = node::find_daemon(daemon)) {
    if (!node::request_health(daemon, std::chrono::seconds(5)))
      return (void)findings.add(kind_or("daemon_failed"),
                                fmt::format("{} is running but does not respond. Check its log '{}'.", daemon.name,
                                            daemon.files.log_file.string()));
    std::error_code ignored;
    if (fs::read_symlink(fmt::format("/proc/{}/exe", *pid), ignored).string().ends_with(" (deleted)"))
      return (void)findings.add("unfinished_change",
                                daemon.name + " is running a program file that has since been replaced. Restart it.");
    return findings.ok(daemon.name + " is responding");
  }
  if (node::has_crashed(daemon))
    findings.add(kind_or("daemon_failed"),
                 daemon.name + " exited unexpectedly. Check 'helium logs', then run 'helium start'.");
  else
    findings.add(kind_or("daemon_stopped"), daemon.name + " is stopped. Run 'helium start'.");
  for (const auto& [address, purpose] : daemon.ports) {
    if (process::is_port_free(address)) continue;
    findings.add("daemon_failed",
                 fmt::format("port {} for {} is taken by {}. {}", address.port, purpose,
                             process::describe(process::find_port_user(address.port)), daemon.port_conflict_hint));
  }
}

void inspect_endpoint(const state::Cluster& cluster, const state::Endpoint& endpoint, Findings& findings) {
  // The branch may have been created since the state was read.
  const auto lacks_branch = [&](const state::Cluster& read) {
    return !read.config.find_timeline({endpoint.tenant, endpoint.timeline}) &&
           control::find_endpoint(read, endpoint.name);
  };
  const Result<state::Cluster> reloaded = lacks_branch(cluster) ? state::Cluster::open() : fail(ErrorCode::kExists, "");
  if (reloaded && lacks_branch(*reloaded))
    return (void)findings.add(
        "state_mismatch",
        fmt::format("the branch of endpoint {0} no longer exists. Run 'helium endpoint stop {0} --destroy'.",
                    endpoint.name));
  const state::ComputeState state = control::compute_state(cluster, endpoint);
  const std::string text =
      fmt::format("endpoint {} is {}", endpoint.name, control::describe_state(cluster, endpoint, state));
  if (state == state::ComputeState::kStopped || state == state::ComputeState::kFenced) {
    if (endpoint.autostart && endpoint.api_settings.effective_suspend_timeout_seconds() == 0)
      findings.add("endpoint_notice", text + ". Run 'helium start'.");
    return;
  }
  if (state == state::ComputeState::kFailed || state == state::ComputeState::kUnresponsive)
    return (void)findings.add("endpoint_failed", fmt::format("{}. Check 'helium logs {}'.", text, endpoint.name));
  const auto status = try_parse_json(control::fetch_agent_status(cluster, endpoint).value_or(""));
  const std::string waits_for =
      status.contains("waiting_for") && status["waiting_for"].is_string() ? status.value("waiting_for", "") : "";
  findings.ok(waits_for.empty() ? text : text + ", and is currently waiting for " + waits_for);
  for (const std::string& notice : control::compute_notices(cluster, endpoint))
    findings.add("endpoint_notice", fmt::format("endpoint {}: {}", endpoint.name, notice));
}

// Looks for signs that part of the cluster's state, such as control.db, was restored from an old backup and no longer
// matches the rest (docs/concepts/restored-state.md).
void inspect_timeline_lists(const state::Cluster& cluster, Findings& findings) {
  std::vector<std::string> unmatched = clients::find_unmatched_timelines(cluster.config);
  // Before reporting timelines on which control.db and storage disagree, reload control.db and compare again. A
  // concurrent command may have created or deleted a branch since control.db was first read.
  if (!unmatched.empty()) {
    if (const Result<state::Cluster> reloaded = state::Cluster::open())
      unmatched = clients::find_unmatched_timelines(reloaded->config);
  }
  for (const std::string& message : unmatched) findings.add("state_mismatch", message);
}

// A shard that is moving can be read at either of its two pageservers.
bool are_all_shards_served(const state::ClusterConfig& config, const state::TenantConfig& tenant) {
  return std::ranges::all_of(tenant.shard_ids(), [&](const ShardId& id) {
    const auto serves = [&](uint64_t pageserver) {
      return clients::call_pageserver(config, pageserver, "GET", clients::tenant_path(id) + "/timeline", nullptr,
                                      std::chrono::seconds(2))
          .has_value();
    };
    const state::ShardConfig& shard = tenant.shards[id.number];
    return serves(shard.pageserver) || (shard.moving_to && serves(*shard.moving_to));
  });
}

void inspect_project(const state::Cluster& cluster, const state::TenantConfig& tenant,
                     const clients::StorageHealth& storage, Findings& findings) {
  const auto check_deletion = [&](const TimelineId& timeline, const std::string& what) {
    const Result<bool> was_used = control::was_used_after_deletion(cluster, tenant, timeline);
    if (!findings.check("state_mismatch", was_used) || !*was_used) return;
    findings.add(
        "state_mismatch",
        fmt::format(
            "control.db lists {} as deleted, but an endpoint was created on it later, so it is "
            "not purged. Recover it through the API, or destroy its endpoints. See docs/concepts/restored-state.md",
            what));
  };
  check_deletion(TimelineId(), "project " + to_string(tenant.id));
  for (const state::TimelineConfig& timeline : tenant.timelines)
    check_deletion(timeline.id, "branch " + timeline.branch.id);
  for (const state::TimelineConfig& timeline : tenant.timelines) {
    if (!state::has_outdated_expiry(cluster.dir(), timeline.branch)) continue;
    findings.add("state_mismatch",
                 fmt::format("control.db has an expiry for branch {} that was changed later, so it is ignored. "
                             "Set 'expires_at' again through the API. See docs/concepts/restored-state.md",
                             timeline.branch.id));
  }
  // Each request to a daemon that is down would wait for its timeout.
  for (const state::ShardConfig& shard : tenant.shards)
    if (!storage.pageservers_up.contains(shard.pageserver) || !storage.pageservers_up.at(shard.pageserver)) return;
  for (const auto& [id, reason] : clients::find_inactive_timelines(cluster.config, tenant.id).broken)
    findings.add("project_broken", fmt::format("timeline {} is broken: {}", id, reason));
  const auto is_up = [&](uint64_t id) { return storage.safekeepers_up.contains(id) && storage.safekeepers_up.at(id); };
  for (const state::TimelineConfig& timeline : tenant.timelines) {
    if (timeline.creation) continue;
    if (!timeline.members.empty() && 2 * std::ranges::count_if(timeline.members, is_up) <= std::ssize(timeline.members))
      continue;
    const std::string conflict = clients::describe_history_conflict(cluster.config, tenant.id, timeline);
    if (conflict.empty()) continue;
    // Conflicting WAL is reported as a problem only if the timeline has endpoints, and otherwise as a warning. A
    // timeline with children but no endpoints may just be the backup that a branch restore keeps.
    const Result<std::vector<state::Endpoint>> endpoints = control::endpoints_on(cluster, {tenant.id, timeline.id});
    if (!findings.check("state_mismatch", endpoints) || !endpoints->empty()) {
      findings.add("history_conflict", conflict);
    } else if (std::ranges::count(tenant.timelines, timeline.id, &state::TimelineConfig::ancestor_id) > 0) {
      findings.add("unused_history_conflict",
                   fmt::format("{}. If '{}' is only the backup that a restore created, promote the restored "
                               "branch and delete the backup instead",
                               conflict, timeline.branch_name));
    } else {
      findings.add("unused_history_conflict", conflict);
    }
  }
}

}  // namespace

void inspect_own_daemons(const state::Cluster& cluster, Findings& findings) {
  const size_t before = findings.list.size();
  for (const node::Daemon& daemon : node::all_daemons(cluster)) inspect_daemon(daemon, findings);
  for (Finding& each : std::span(findings.list).subspan(before))
    each.node = name_of_node(cluster.config, cluster.config.own_node);
}

void inspect_projects(const state::Cluster& cluster, const clients::StorageHealth& storage, Scope scope,
                      Findings& findings) {
  const state::ClusterConfig& config = cluster.config;
  const auto attribute = [&](const TenantId& tenant, const std::string& node, auto inspect) {
    const size_t before = findings.list.size();
    inspect();
    for (Finding& each : std::span(findings.list).subspan(before)) {
      each.project_id = to_string(tenant);
      each.node = node;
    }
  };
  std::set<TenantId> tenants;
  const Result<std::vector<state::Endpoint>> endpoints =
      scope == Scope::kEverything ? control::load_endpoints(cluster) : control::running_endpoints(cluster);
  findings.check("state_mismatch", endpoints);
  for (const state::Endpoint& each : endpoints.value_or(std::vector<state::Endpoint>())) {
    tenants.insert(each.tenant);
    attribute(each.tenant, name_of_node(config, state::node_of(config, each)),
              [&] { inspect_endpoint(cluster, each, findings); });
  }
  for (const auto& [id, problem] : clients::find_tenant_problems(config)) {
    if (problem.state == "detached") continue;
    const bool is_harmless = problem.state == "moving" && are_all_shards_served(config, *config.find_tenant(id));
    findings
        .add(is_harmless ? KindId("unfinished_change") : KindId("project_broken"),
             fmt::format("tenant {} is {}: {}", to_string(id), problem.state, problem.reason))
        .project_id = to_string(id);
  }
  if (scope == Scope::kEverything) inspect_timeline_lists(cluster, findings);
  for (const state::TenantConfig& each : config.tenants) {
    if (scope == Scope::kEverything || tenants.contains(each.id))
      attribute(each.id, "", [&] { inspect_project(cluster, each, storage, findings); });
  }
}

}  // namespace helium::findings
