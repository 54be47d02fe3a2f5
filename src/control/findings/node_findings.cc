#include "control/findings/node_findings.h"

#include "common/base/quantity.h"
#include "common/state/names.h"
#include "control/clients/timelines.h"
#include "control/nodes/control_health.h"
#include "control/nodes/partial_failures.h"
#include "control/nodes/releases.h"
#include "node/daemons/etcd_daemon.h"

namespace helium::findings {
namespace {

void add_control_findings(const state::ClusterConfig& config, const controller::NodeOverview& overview,
                          Findings& findings) {
  if (overview.nodes.empty()) return;
  const nodes::ControlHealth control = nodes::check_control_nodes(config, overview.reports);
  if (!overview.has_leader)
    findings.add(
        "no_leader",
        "the control plane has no leader, so nothing can be changed and nothing fails over. Check that most control nodes are running and can reach each other.");
  if (control.count == 2)
    findings.add("control_majority_at_risk",
                 "the cluster has two control nodes, and the control plane needs both. Add a third.");
  if (control.count > 2 && control.is_majority_at_risk())
    findings.add(
        "control_majority_at_risk",
        fmt::format(
            "only {} of {} control nodes work, so the control plane cannot survive another failure. Start or replace these nodes: {}.",
            control.working(), control.count, state::join_names(control.failed)));
  for (const std::string& text : nodes::describe_unfinished_upgrade(config, overview.reports))
    findings.add("unfinished_change", text);
}

void add_health_findings(const controller::NodeOverview& overview, const controller::NodeSummary& node,
                         Findings& findings) {
  const std::string& name = node.config.name;
  const bool reports = overview.reports.contains(node.config.id);
  if (node.health == "down" || (!reports && !overview.has_leader))
    findings
        .add("node_down",
             fmt::format("node '{}' {}", name,
                         reports ? "has a bad disk, or most control nodes do not get its reports" : "sends no reports"))
        .node = name;
  else if (node.config.is_excluded)
    findings.add("node_excluded", fmt::format("node '{}' does not confirm routes, or a port of it is blocked", name))
        .node = name;
  else if (node.health == "up")
    findings.ok(fmt::format("node '{}' is {}", name, node.describe_state()));
  if (node.config.keys.size() > 1 && overview.reports.size() < overview.nodes.size())
    findings
        .add("unfinished_change", fmt::format("node '{}' cannot finish renewing its key until all nodes are up", name))
        .node = name;
}

void add_report_findings(const std::string& node, const node::NodeReport& report, bool skips_stopped,
                         Findings& findings) {
  constexpr uint32_t kCrashLoopStarts = 4;
  const auto add = [&](KindId id, const std::string& text) {
    findings.add(id, fmt::format("node '{}' {}", node, text)).node = node;
  };
  // One slow sync is no failure.
  if (report.disk.is_slow && !report.disk_error.empty())
    add("disk_failed", "cannot write to its disk: " + report.disk_error);
  else if (report.disk.is_slow)
    add("disk_slow", "needs over a second for each sync of its disk");
  if (report.store_silent_seconds >= nodes::kStoreSilentSeconds && report.disk_error.empty() && !report.disk.is_full())
    add("store_unreachable", fmt::format("has not reached the object store for {} s", report.store_silent_seconds));
  for (const node::DaemonReport& daemon : report.daemons) {
    if (daemon.is_healthy && daemon.recent_refusals > 1)
      add("proxy_unavailable", "keeps losing contact with the other nodes, so its proxy refuses clients now and then");
    const bool is_stopped = daemon.error == node::kDaemonIsNotRunning,
               is_looping = daemon.recent_starts >= kCrashLoopStarts;
    const bool is_checked_by_caller =
        skips_stopped && daemon.name != node::kEtcdId && (is_stopped || daemon.error == node::kDaemonIsSilent);
    if (!is_looping && (daemon.is_healthy || is_checked_by_caller || daemon.error == node::kDaemonIsUnchecked))
      continue;
    const std::string text = fmt::format(
        "has no working {}: {}", daemon.name,
        is_looping ? fmt::format("it was restarted {} times within a minute", daemon.recent_starts) : daemon.error);
    if (daemon.name == "proxy" || daemon.name == "relay")
      add("proxy_unavailable", text);
    else if (is_stopped && !is_looping)
      add("daemon_stopped", text);
    else
      add("daemon_failed", text);
  }
}

// Reports the running daemons of the node to which others cannot connect.
void add_link_findings(const state::ClusterConfig& config, const nodes::RecentReports& reports, state::NodeId id,
                       Findings& findings) {
  std::vector<node::DaemonReport> daemons = reports.at(id).daemons;
  daemons.push_back({"node", true});
  for (const node::DaemonReport& daemon : daemons) {
    const std::string key = daemon.name.contains('-') ? daemon.name : fmt::format("{}-{}", daemon.name, id);
    std::vector<std::string> sources;
    for (const auto& [other, report] : reports)
      if (report.unreachable.contains(key)) sources.push_back(name_of_node(config, other));
    if (sources.empty() || !daemon.is_healthy || daemon.recent_starts > 0) continue;
    const std::string target = name_of_node(config, id);
    // Each session to another node passes through two relays.
    findings
        .add(daemon.name == "relay" ? KindId("relay_unreachable") : KindId("port_unreachable"),
             fmt::format("these nodes cannot connect to the daemon {} on node '{}': {}", daemon.name, target,
                         state::join_names(sources)))
        .node = sources.size() == 1 ? sources[0] : target;
    if (daemon.name == "relay" && sources.size() == 1)
      findings
          .add("relay_unreachable",
               fmt::format("the endpoints on node '{}' get no clients from the proxy on node '{}'", target, sources[0]))
          .node = target;
  }
}

}  // namespace

std::string name_of_node(const state::ClusterConfig& config, state::NodeId id) {
  const state::NodeConfig* const node = config.find_node(id);
  return node == nullptr ? "" : node->name;
}

void add_node_findings(const state::ClusterConfig& config, const controller::NodeOverview& overview,
                       bool skips_own_daemons, Findings& findings) {
  if (!overview.has_response) return;
  add_control_findings(config, overview, findings);
  for (const controller::NodeSummary& each : overview.nodes) add_health_findings(overview, each, findings);
  for (const auto& [id, report] : overview.reports) {
    const std::string name = name_of_node(config, id);
    if (config.find_node(id) == nullptr) continue;
    if (id != config.own_node) {
      add_disk_findings(name, report.disk, findings);
      add_certificate_findings(name, report.expiring_certificates, findings);
    }
    add_report_findings(name, report, skips_own_daemons && id == config.own_node, findings);
    add_link_findings(config, overview.reports, id, findings);
  }
  for (const placement::ViolationStatus& each : overview.status.violations) {
    // Other findings cover these rules, and name each node and branch.
    if (each.rule.ends_with("_down") || each.rule == "no_quorum") continue;
    if (const Kind* kind = find_kind(each.rule)) findings.add(*kind, each.message + ". " + each.hint);
  }
  for (const placement::MoveStatus& each : overview.status.moves)
    if (!each.error.empty()) findings.add("move_failing", each.message + " fails: " + each.error);
}

void add_disk_findings(const std::string& node, const node::DiskReport& disk, Findings& findings) {
  if (disk.total_bytes == 0) return;
  std::string text = fmt::format("{} of disk space is free on node '{}'", format_size(disk.free_bytes), node);
  if (disk.free_bytes < disk.reserve_bytes)
    text += fmt::format(", which is less than the disk reserve of {}", format_size(disk.reserve_bytes));
  if (disk.is_full())
    findings.add("disk_full", "only " + text).node = node;
  else if (disk.free_bytes < std::max({disk.reserve_bytes, uint64_t{1} << 30, disk.total_bytes / 10}))
    findings.add("disk_low", "only " + text).node = node;
  else
    findings.ok(text);
}

void add_progress_findings(const state::ClusterConfig& config, const state::Endpoint& endpoint,
                           const wire::EndpointHealth& health, Findings& findings) {
  constexpr uint32_t kWaitSecondsMin = 5;
  const std::string node = name_of_node(config, state::node_of(config, endpoint));
  const auto add = [&](KindId id, const std::string& text) {
    Finding& added = findings.add(id, fmt::format("endpoint {} of project {} on node '{}': {}", endpoint.name,
                                                  clients::project_label(config, endpoint.tenant), node, text));
    added.node = node;
    added.project_id = to_string(endpoint.tenant);
    added.branch_id = endpoint.branch_id;
    added.branch_name = endpoint.branch_name;
  };
  if (health.commit_wait_seconds >= kWaitSecondsMin)
    add("commits_wait", fmt::format("a commit has waited for {} s", health.commit_wait_seconds));
  if (health.page_wait_seconds >= kWaitSecondsMin)
    add("reads_wait",
        fmt::format(
            "a read has waited {} s for the pageserver on node '{}'", health.page_wait_seconds,
            name_of_node(config,
                         config.pageserver_of(config.shard_by_number(endpoint.tenant, health.page_wait_shard)).node)));
  if (health.login_wait_seconds >= kWaitSecondsMin)
    add("logins_wait", fmt::format("PostgreSQL has hung or crashed repeatedly for {} s", health.login_wait_seconds));
  if (health.failing_subscriptions > 0)
    add("subscription_failing",
        fmt::format("a subscription keeps failing. 'helium logs {}/postgres' has the error.", endpoint.name));
  if (health.transaction_id_age > 0)
    add("transaction_ids_old",
        fmt::format("the oldest unfrozen transaction or multixact id has the age {}", health.transaction_id_age));
  if (health.slot_wal_bytes > 0)
    add("slot_holds_wal", fmt::format("a replication slot holds back {} of WAL", format_size(health.slot_wal_bytes)));
}

void add_certificate_findings(const std::string& node, const std::map<std::string, int>& expiring, Findings& findings) {
  for (const auto& [path, days] : expiring) {
    const std::string name = fmt::format("the certificate '{}' on node '{}'", path, node);
    if (days < 0)
      findings.add("certificate_expired", name + " has expired or is damaged").node = node;
    else
      findings.add("certificate_expiring", fmt::format("{} expires in less than {} days", name, std::max(days + 1, 2)))
          .node = node;
  }
}

}  // namespace helium::findings
