// Implements `helium doctor`, which checks the machine and the cluster and prints advice. It does not fix anything.

#include <sys/resource.h>

#include "cli/colour.h"
#include "cli/offline/auth_probe.h"
#include "cli/offline/commands/backup.h"
#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/base/text/json.h"
#include "common/io/pg_distribution.h"
#include "common/io/privileges.h"
#include "common/object_store/open_store.h"
#include "common/process/ports.h"
#include "common/state/endpoint.h"
#include "common/state/postgres_builds.h"
#include "control/clients/history_check.h"
#include "control/clients/recovery_point.h"
#include "control/clients/storage_api.h"
#include "control/clients/store_ownership.h"
#include "control/clients/timelines.h"
#include "control/controller/node_overview.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/registration.h"
#include "control/core/operations/stale_deletion.h"
#include "control/features/backup/restore_record.h"
#include "control/store/branch_records.h"
#include "control/store/endpoint_records.h"
#include "control/store/pgpass.h"
#include "node/daemons/daemons.h"
#include "node/daemons/disk_reserve.h"
#include "node/daemons/front.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/isolation.h"
#include "node/endpoints/local_limits.h"
#include <algorithm>
#include "cli/offline/nodes/node_commands.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;

struct Findings {
  size_t problems = 0;
  json list = json::array();

  void print(Colour colour, const std::string& severity, const std::string& text) {
    list.push_back({{"severity", severity}, {"message", text}});
    if (!api_options().as_json) print_line("{}{:{}}{}", paint(colour, severity), "", 9 - severity.size(), text);
  }
  void ok(const std::string& text) { print(Colour::kGreen, "ok", text); }
  void warning(const std::string& text) { print(Colour::kYellow, "warning", text); }
  void problem(const std::string& text) {
    ++problems;
    print(Colour::kRed, "problem", text);
  }
  void add(bool is_problem, const std::string& text) { is_problem ? problem(text) : warning(text); }
  template <typename T>
  bool check(const Result<T>& result) {
    if (!result) problem(result.error().full_text());
    return result.has_value();
  }
};

void diagnose_machine(const state::Cluster& cluster, Findings& findings) {
  constexpr uint64_t kLowFreeBytes = 1 << 30, kMinOpenFiles = 4096;
  for (const char* program : {"storage_broker", "pageserver", "safekeeper", "compute_ctl", "libhelium_vfs.so",
                              "helium_transfer", "helium_diff", "helium_control", "helium_proxy", "helium_node"})
    findings.check(state::sibling_program(program));
  std::set<int> versions;
  for (const int version : installed_pg_versions(cluster.config.pg_distrib_dir)) versions.insert(version);
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) versions.insert(timeline.pg_version);
  }
  if (versions.empty() && cluster.config.runs_role(state::NodeRole::kPageserver))
    findings.check(newest_pg_version(cluster.config.pg_distrib_dir));
  for (const int version : versions) {
    const Result<fs::path> bin = state::find_postgres(cluster, version);
    if (findings.check(bin)) findings.ok(fmt::format("PostgreSQL {} is installed in '{}'", version, bin->string()));
  }
  if (const auto user = choose_postgres_user(); cluster.config.runs_role(state::NodeRole::kCompute) &&
                                                findings.check(user) && *user && !cluster.config.isolation.enabled)
    findings.ok(fmt::format("endpoints run as user '{}'", (*user)->name));
  if (rlimit files{}; ::getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_max < kMinOpenFiles)
    findings.warning(fmt::format("the limit on open files is only {}. Raise it with 'ulimit -Hn'.", files.rlim_max));
  std::error_code error;
  const uint64_t free_bytes = fs::space(cluster.exists() ? cluster.dir() : ".", error).available;
  if (const uint64_t reserve = cluster.exists() ? node::disk_reserve_at(cluster, cluster.dir()) : 0;
      free_bytes < reserve)
    findings.warning(fmt::format(
        "only {} of disk space is free, which is less than the disk reserve of {}, so "
        "temporary files and caches cannot grow. Free some space, or lower disk_reserve_bytes in config.json.",
        format_size(free_bytes), format_size(reserve)));
  else if (free_bytes < kLowFreeBytes)
    findings.warning(
        fmt::format("only {} of disk space is free. Commits wait when the disk is full.", format_size(free_bytes)));
  else if (!error)
    findings.ok(fmt::format("{} of disk space is free", format_size(free_bytes)));
}

void diagnose_limits(const state::Cluster& cluster, Findings& findings) {
  const state::ClusterConfig& config = cluster.config;
  const bool runs_endpoints =
      config.runs_role(state::NodeRole::kCompute) || config.runs_role(state::NodeRole::kControl);
  if (config.isolation.enabled && runs_endpoints &&
      findings.check(node::check_isolation_supported(config, cluster.dir())))
    findings.ok("each endpoint runs in its own sandbox");
  if (!config.compute_limits.enabled || !runs_endpoints || !findings.check(node::check_limits_supported(config)))
    return;
  const Result<limits::MachineLoad> load = node::measure_own_machine(cluster);
  if (!findings.check(load)) return;
  findings.ok(fmt::format("endpoints may use {} of memory, of which {} is guaranteed to running endpoints",
                          format_size(load->capacity.memory_bytes),
                          format_size(wire::memory_of_units(load->guaranteed_units()))));
  if (wire::memory_of_units(load->guaranteed_units()) > load->capacity.memory_bytes)
    findings.warning(
        "the guarantees exceed compute-memory, so endpoints may use more than that until some of them stop");
  if (const auto missing = load->missing_for("", wire::kUnitsMin))
    findings.warning(fmt::format("no further endpoint can start on this machine, because it lacks {}", *missing));
  for (const limits::RunningGroup& group : load->groups) {
    if (group.usage.oom_kills > 0)
      findings.warning(
          fmt::format("endpoint {} has run out of memory. Raise its size, or lower work_mem.", group.endpoint));
  }
  std::error_code error;
  for (fs::directory_iterator it(cluster.endpoints_dir(), error), end; !error && it != end; it.increment(error)) {
    const std::string name = it->path().filename().string();
    if (process::running_pid(cluster.endpoint_files(name).pid_file) && !node::is_frozen(cluster, name) &&
        std::ranges::count(load->groups, name, &limits::RunningGroup::endpoint) == 0)
      findings.warning(fmt::format("endpoint {0} runs without limits. Run 'helium endpoint restart {0}'.", name));
  }
}

void diagnose_auth(const state::Cluster& cluster, Findings& findings) {
  if (!cluster.config.auth)
    return findings.warning(
        "authentication is off, so every user of this machine has full access. Run 'helium auth enable'.");
  if (!cluster.config.runs_role(state::NodeRole::kControl)) {
    findings.ok("authentication is on");  // Only a control node has the keyring.
  } else if (const Result<auth::Keyring> keys = state::open_keys(cluster); findings.check(keys)) {
    if (keys->state().trust.keys.size() > 1)
      findings.warning("a key rotation was interrupted. Run 'helium auth rotate' to finish it.");
    else
      findings.ok("authentication is on");
  }
  for (const fs::path& path :
       {cluster.dir(), state::keys_dir(cluster), cluster.config.pgpass ? state::pgpass_file() : ""}) {
    std::error_code stat_error;
    if ((fs::status(path, stat_error).permissions() & (fs::perms::group_all | fs::perms::others_all)) !=
            fs::perms::none &&
        !stat_error)
      findings.problem(fmt::format("other users can access '{0}'. Run: chmod go-rwx '{0}'", path.string()));
  }
  for (const AuthProbe& probe : probe_authentication(cluster)) {
    if (probe.requires_auth == false) findings.problem(probe.name + " accepts requests without a token. Restart it.");
  }
}

void diagnose_daemon(const node::Daemon& daemon, Findings& findings) {
  if (const std::optional<pid_t> pid = node::find_daemon(daemon)) {
    if (!http::expect_ok(http::request(daemon.status, "GET", "/v1/status", "", std::chrono::seconds(5))))
      return findings.problem(fmt::format("{} is running but does not respond. Check its log '{}'.", daemon.name,
                                          daemon.files.log_file.string()));
    std::error_code ignored;
    if (fs::read_symlink(fmt::format("/proc/{}/exe", *pid), ignored).string().ends_with(" (deleted)"))
      return findings.warning(daemon.name + " is running a program file that has since been replaced. Restart it.");
    return findings.ok(daemon.name + " is responding");
  }
  if (node::has_crashed(daemon))
    findings.problem(daemon.name + " exited unexpectedly. Check 'helium logs', then run 'helium start'.");
  else
    findings.warning(daemon.name + " is stopped. Run 'helium start'.");
  for (const auto& [address, purpose] : daemon.ports) {
    if (process::is_port_free(address)) continue;
    findings.problem(fmt::format("port {} for {} is taken by {}. {}", address.port, purpose,
                                 process::describe(process::find_port_user(address.port)), daemon.port_conflict_hint));
  }
}

void diagnose_storage(const state::Cluster& cluster, Findings& findings) {
  if (const auto store = cluster.object_store(); store && !store->is_directory() && findings.check(open_store(*store)))
    findings.ok("the object store is responding");
  for (const auto& [id, problem] : clients::find_tenant_problems(cluster.config)) {
    if (problem.state != "detached")
      findings.problem(fmt::format("tenant {} is {}: {}", to_string(id), problem.state, problem.reason));
  }
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    for (const auto& [id, reason] : clients::find_inactive_timelines(cluster.config, tenant.id).broken)
      findings.problem(fmt::format("timeline {} is broken: {}", id, reason));
  }
}

void diagnose_state_backup(const state::Cluster& cluster, Findings& findings) {
  const json overview = state_backup_overview(cluster);
  if (findings.check(backup::check_restore_is_finished(cluster)) && overview.value("expiry_is_paused", false))
    findings.warning(kUnconfirmedRestore);
  if (!cluster.object_store()) return;
  const std::string text = "the backup of the control plane's state: " + overview.value("status", "");
  if (overview.value("is_late", false) || overview["lag_seconds"].is_null())
    findings.warning(text);
  else
    findings.ok(text);
}

void diagnose_wal_backup(const state::Cluster& cluster, Findings& findings) {
  if (!cluster.object_store())
    return findings.warning("the cluster has no object store, so the loss of this machine loses all data");
  if (clients::is_store_on_same_disk(cluster))
    findings.warning("the object store is on the same disk as the cluster, so the loss of that disk loses all data. "
                     "Use S3 or another disk; see docs/operations/backup.md");
  const clients::RecoveryPoint point = clients::fetch_recovery_point(cluster);
  if (point.is_late)
    findings.warning(
        fmt::format("the recovery point is late ({}): {}", clients::describe_lag(point.lag), point.problem));
  else if (!point.problem.empty() && !point.timelines.empty())
    findings.warning(fmt::format("the recovery point is {}: {}", clients::describe_lag(point.lag), point.problem));
  else if (point.lag)
    findings.ok("the object store has all commits up to " + clients::describe_lag(point.lag));
}

// Reports the storage problems of each branch. It reports nothing if the whole cluster is stopped, because
// diagnose_daemon() already lists each stopped daemon.
void diagnose_branches(const state::Cluster& cluster, Findings& findings) {
  const std::vector<clients::BranchHealth> branches = check_branches(cluster);
  bool is_healthy = true;
  for (const clients::BranchHealth& branch : branches) {
    for (const clients::HealthFinding& finding : branch.health.findings) {
      is_healthy = false;
      findings.add(finding.is_problem,
                   fmt::format("branch '{}' of project {}: {}", branch.branch_name,
                               clients::project_label(cluster.config, branch.id.tenant), finding.text));
    }
  }
  if (is_healthy && !branches.empty()) findings.ok("all copies of the WAL are available, and ingest keeps up");
}

// Looks for signs that part of the cluster's state, such as control.db, was restored from an old backup and no longer
// matches the rest (docs/concepts/restored-state.md).
void diagnose_histories(const state::Cluster& cluster, Findings& findings) {
  std::vector<std::string> unmatched = clients::find_unmatched_timelines(cluster.config);
  // Before reporting timelines on which control.db and storage disagree, reload control.db and compare again. A
  // concurrent command may have created or deleted a branch since control.db was first read.
  if (!unmatched.empty()) {
    if (const Result<state::Cluster> reloaded = state::Cluster::open())
      unmatched = clients::find_unmatched_timelines(reloaded->config);
  }
  for (const std::string& message : unmatched) findings.problem(message);
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    const auto check_deletion = [&](const TimelineId& timeline, const std::string& what) {
      if (!control::was_used_after_deletion(cluster, tenant, timeline)) return;
      findings.problem(fmt::format(
          "control.db lists {} as deleted, but an endpoint was created on it later, so it is "
          "not purged. Recover it through the API, or destroy its endpoints. See docs/concepts/restored-state.md",
          what));
    };
    check_deletion(TimelineId(), "project " + to_string(tenant.id));
    for (const state::TimelineConfig& timeline : tenant.timelines)
      check_deletion(timeline.id, "branch " + timeline.branch.id);
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      if (!state::has_outdated_expiry(cluster.dir(), timeline.branch)) continue;
      findings.problem(fmt::format("control.db has an expiry for branch {} that was changed later, so it is ignored. "
                                   "Set 'expires_at' again through the API. See docs/concepts/restored-state.md",
                                   timeline.branch.id));
    }
    if (!clients::check_pageserver(cluster.config, tenant.id)) continue;
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      const std::string conflict = clients::describe_history_conflict(cluster.config, tenant.id, timeline);
      if (conflict.empty()) continue;
      // Conflicting WAL is reported as a problem only if the timeline has endpoints, and otherwise as a warning. A
      // timeline with children but no endpoints may just be the backup that a branch restore keeps.
      if (!control::endpoints_on(cluster, {tenant.id, timeline.id}).empty()) {
        findings.problem(conflict);
      } else if (std::ranges::count(tenant.timelines, timeline.id, &state::TimelineConfig::ancestor_id) > 0) {
        findings.warning(fmt::format("{}. If '{}' is only the backup that a restore created, promote the restored "
                                     "branch and delete the backup instead",
                                     conflict, timeline.branch_name));
      } else {
        findings.warning(conflict);
      }
    }
  }
}

void diagnose_endpoint(const state::Cluster& cluster, const state::Endpoint& endpoint, Findings& findings) {
  if (cluster.config.find_timeline({endpoint.tenant, endpoint.timeline}) == nullptr)
    return findings.problem(fmt::format(
        "the branch of endpoint {0} no longer exists. Run 'helium endpoint stop {0} --destroy'.", endpoint.name));
  const state::ComputeState state = control::compute_state(cluster, endpoint);
  const std::string text =
      fmt::format("endpoint {} is {}", endpoint.name, control::describe_state(cluster, endpoint, state));
  if (state == state::ComputeState::kStopped || state == state::ComputeState::kFenced) {
    if (endpoint.autostart && endpoint.api_settings.effective_suspend_timeout_seconds() == 0)
      findings.warning(text + ". Run 'helium start'.");
    return;
  }
  if (state == state::ComputeState::kFailed || state == state::ComputeState::kUnresponsive)
    return findings.problem(fmt::format("{}. Check 'helium logs {}'.", text, endpoint.name));
  const auto status = try_parse_json(control::fetch_agent_status(cluster, endpoint).value_or(""));
  const std::string waits_for =
      status.contains("waiting_for") && status["waiting_for"].is_string() ? status.value("waiting_for", "") : "";
  if (waits_for.empty())
    findings.ok(text);
  else
    findings.warning(text + ", and is currently waiting for " + waits_for);
  for (const std::string& notice : control::compute_notices(cluster, endpoint))
    findings.warning(fmt::format("endpoint {}: {}", endpoint.name, notice));
}

void diagnose_nodes(const state::Cluster& cluster, Findings& findings) {
  const controller::NodeOverview overview = controller::fetch_node_overview(cluster.config);
  for (const controller::NodeSummary& each : overview.nodes) {
    if (each.health == "up") findings.ok(fmt::format("node '{}' is {}", each.config.name, each.describe_state()));
  }
  for (const controller::NodeFinding& each : overview.findings) findings.add(each.is_problem, each.text);
}

// The checks of the data run only on a control node.
void diagnose_cluster(state::Cluster& cluster, Findings& findings) {
  const bool is_control_node = cluster.config.runs_role(state::NodeRole::kControl);
  diagnose_limits(cluster, findings);
  // An older copy of control.db does not know all endpoints that exist.
  if (is_control_node) findings.check(control::import_endpoint_directories(cluster));
  diagnose_auth(cluster, findings);
  for (const node::Daemon& daemon : node::all_daemons(cluster)) diagnose_daemon(daemon, findings);
  if (!is_control_node) {
    if (findings.check(open_store(*cluster.object_store()))) findings.ok("the object store is responding");
    if (findings.check(check_contact_with_control(cluster))) findings.ok("the control plane gets this node's reports");
    return;
  }
  for (const auto diagnose : {diagnose_nodes, diagnose_storage, diagnose_wal_backup, diagnose_state_backup,
                              diagnose_branches, diagnose_histories})
    diagnose(cluster, findings);
  for (const state::Endpoint& endpoint : control::load_endpoints(cluster))
    diagnose_endpoint(cluster, endpoint, findings);
}

Status run_doctor() {
  Findings findings;
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::locate());
  if (!cluster.exists())
    findings.warning(
        fmt::format("there is no cluster in '{}'. Run 'helium init' to create one.", cluster.display_path()));
  const bool is_loaded = cluster.exists() && findings.check(cluster.load());
  diagnose_machine(cluster, findings);
  if (is_loaded) diagnose_cluster(cluster, findings);
  if (api_options().as_json) HELIUM_TRY(state::print_json(findings.list));
  if (findings.problems == 0) return {};
  return fail(ErrorCode::kInvalid,
              fmt::format("found {} problem{}", findings.problems, findings.problems == 1 ? "" : "s"));
}

}  // namespace

void add_doctor_command(CommandLine& line) {
  add_command(line, "doctor",
              "Check the machine and the cluster for problems, and print how to fix them. "
              "Exits with status 1 if it finds a problem.",
              run_doctor)
      .json_flag(api_options().as_json);
}

}  // namespace helium::cli
