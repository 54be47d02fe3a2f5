// Implements `helium doctor`, which checks the machine and the cluster and prints advice. It does not fix anything.

#include <sys/resource.h>

#include <nlohmann/json.hpp>

#include "common/base/quantity.h"
#include "cli/arguments.h"
#include "cli/colour.h"
#include "cli/doors.h"
#include "cli/running_computes.h"
#include "control/node/disk_reserve.h"
#include "control/node/front.h"
#include "control/state/keys.h"
#include "control/state/branch_records.h"
#include "common/base/output.h"
#include "control/state/pgpass.h"
#include "common/process/ports.h"
#include "control/core/operations/stale_deletion.h"
#include "common/io/pg_distribution.h"
#include "common/io/privileges.h"
#include "control/clients/broken.h"
#include "control/clients/health_check.h"
#include "control/clients/history_check.h"
#include "control/clients/timelines.h"
#include "common/object_store/open_store.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;

struct Findings {
  size_t problems = 0;
  void good(const std::string& text) const { say("{}       {}", paint(Colour::kGreen, "ok"), text); }
  void warning(const std::string& text) const { say("{}  {}", paint(Colour::kYellow, "warning"), text); }
  void problem(const std::string& text) {
    ++problems;
    say("{}  {}", paint(Colour::kRed, "problem"), text);
  }
  template <typename T>
  bool expect(const Result<T>& result) {
    if (!result) problem(result.error().full_text());
    return result.has_value();
  }
};

void examine_machine(const Cluster& cluster, Findings& found) {
  constexpr uint64_t kFewBytes = 1 << 30, kFewFiles = 4096;
  for (const char* program : {"storage_broker", "pageserver", "safekeeper", "compute_ctl", "libhelium_vfs.so", "helium_transfer",
                              "helium_control", "helium_proxy"})
    found.expect(sibling_program(program));
  std::set<int> versions;
  for (const int version : installed_pg_versions(cluster.config.pg_distrib_dir)) versions.insert(version);
  for (const TenantConfig& tenant : cluster.config.tenants) {
    for (const TimelineConfig& timeline : tenant.timelines) versions.insert(timeline.pg_version);
  }
  for (const int version : versions.empty() ? std::set{kDefaultPgVersion} : versions) {
    const Result<fs::path> bin = find_pg_bin_dir(cluster.config.pg_distrib_dir, version);
    if (found.expect(bin)) found.good(fmt::format("PostgreSQL {} is installed in '{}'", version, bin->string()));
  }
  if (const auto user = choose_user(); found.expect(user) && *user)
    found.good(fmt::format("endpoints run as user '{}'", (*user)->name));
  if (rlimit files{}; ::getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_max < kFewFiles)
    found.warning(fmt::format("the limit on open files is only {}. Raise it with 'ulimit -Hn'.", files.rlim_max));
  std::error_code error;
  const uint64_t free_bytes = fs::space(cluster.exists() ? cluster.folder() : ".", error).available;
  if (const uint64_t reserve = cluster.exists() ? disk_reserve_at(cluster, cluster.folder()) : 0; free_bytes < reserve)
    found.warning(fmt::format("only {} of disk space is free, which is less than the disk reserve of {}, so "
                              "temporary files and caches cannot grow. Free some space, or lower disk_reserve_bytes "
                              "in config.json.",
                              format_size(free_bytes), format_size(reserve)));
  else if (free_bytes < kFewBytes)
    found.warning(fmt::format("only {} of disk space is free. Commits wait when the disk is full.", format_size(free_bytes)));
  else if (!error) found.good(fmt::format("{} of disk space is free", format_size(free_bytes)));
}

void examine_secrets(const Cluster& cluster, Findings& found) {
  if (!cluster.config.auth)
    return found.warning("authentication is off, so every user of this machine has full access. Run 'helium auth "
                         "enable'.");
  if (const Result<auth::Keyring> keys = open_keys(cluster); found.expect(keys)) {
    if (keys->state().trust.keys.size() > 1) found.warning("a key rotation was interrupted. Run 'helium auth rotate' to finish it.");
    else found.good("authentication is on");
  }
  for (const fs::path& path : {cluster.folder(), keys_folder(cluster), cluster.config.pgpass ? pgpass_file() : ""}) {
    std::error_code absent;
    if ((fs::status(path, absent).permissions() & (fs::perms::group_all | fs::perms::others_all)) != fs::perms::none && !absent)
      found.problem(fmt::format("other users can access '{0}'. Run: chmod go-rwx '{0}'", path.string()));
  }
  for (const Door& door : try_doors(cluster)) {
    if (door.is_closed == false) found.problem(door.name + " accepts requests without a token. Restart it.");
  }
}

void examine_daemon(const Daemon& daemon, Findings& found) {
  if (const std::optional<pid_t> pid = find_daemon(daemon)) {
    if (!http::expect_ok(http::request(daemon.status, "GET", "/v1/status", "", std::chrono::seconds(5))))
      return found.problem(fmt::format("{} is running but does not respond. Check its log '{}'.", daemon.name, daemon.files.log_file.string()));
    std::error_code ignored;
    if (fs::read_symlink(fmt::format("/proc/{}/exe", *pid), ignored).string().ends_with(" (deleted)"))
      return found.warning(daemon.name + " is running a program file that has since been replaced. Restart it.");
    return found.good(daemon.name + " is responding");
  }
  if (has_crashed(daemon)) found.problem(daemon.name + " exited unexpectedly. Check 'helium logs', then run 'helium start'.");
  else found.warning(daemon.name + " is stopped. Run 'helium start'.");
  for (const auto& [address, purpose] : daemon.ports) {
    if (is_port_free(address)) continue;
    found.problem(fmt::format("port {} for {} is taken by {}. {}", address.port, purpose, describe(find_port_user(address.port)),
                              daemon.remedy));
  }
}

void examine_data(const Cluster& cluster, Findings& found) {
  if (const auto store = cluster.object_store(); store && !store->is_folder() && found.expect(open_store(*store)))
    found.good("the object store is responding");
  for (const auto& [id, trouble] : troubled_tenants(cluster.config)) {
    if (trouble.state != "detached") found.problem(fmt::format("tenant {} is {}: {}", to_string(id), trouble.state, trouble.why));
  }
  for (const TenantConfig& tenant : cluster.config.tenants) {
    for (const auto& [id, why] : unusual_timelines(cluster.config, tenant.id).broken)
      found.problem(fmt::format("timeline {} is broken: {}", id, why));
  }
}

// A cluster that is stopped as a whole gets no findings here, because examine_daemon() reports each daemon.
void examine_branches(const Cluster& cluster, Findings& found) {
  const ClusterConfig& config = cluster.config;
  const StorageHealth storage = check_storage_health(config);
  if (storage.is_all_down() && !any_compute_runs(cluster)) return;
  bool is_healthy = true;
  for (const BranchHealth& branch : storage.branches) {
    for (const HealthFinding& finding : branch.health.findings) {
      is_healthy = false;
      const std::string text = fmt::format("branch '{}' of project {}: {}", branch.branch_name,
                                           project_label(config, branch.id.tenant), finding.text);
      if (finding.is_problem) found.problem(text);
      else found.warning(text);
    }
  }
  if (is_healthy && !storage.branches.empty()) found.good("all copies of the WAL are available, and ingest keeps up");
}

// Checks for state that was restored from an older copy (docs/concepts/restored-state.md).
void examine_histories(const Cluster& cluster, Findings& found) {
  std::vector<std::string> unmatched = find_unmatched_timelines(cluster.config);
  if (!unmatched.empty()) {  // a branch may have been created or deleted since control.db was read
    if (const Result<Cluster> reloaded = Cluster::open()) unmatched = find_unmatched_timelines(reloaded->config);
  }
  for (const std::string& message : unmatched) found.problem(message);
  for (const TenantConfig& tenant : cluster.config.tenants) {
    const auto check_deletion = [&](const TimelineId& timeline, const std::string& what) {
      if (!was_used_after_deletion(cluster, tenant, timeline)) return;
      found.problem(fmt::format("control.db lists {} as deleted, but an endpoint was created on it later, so it is "
                                "not purged. Recover it through the API, or destroy its endpoints. See "
                                "docs/concepts/restored-state.md", what));
    };
    check_deletion(TimelineId(), "project " + to_string(tenant.id));
    for (const TimelineConfig& timeline : tenant.timelines) check_deletion(timeline.id, "branch " + timeline.branch.id);
    for (const TimelineConfig& timeline : tenant.timelines) {
      if (!has_outdated_expiry(cluster, timeline.branch)) continue;
      found.problem(fmt::format("control.db has an expiry for branch {} that was changed later, so it is ignored. "
                                "Set 'expires_at' again through the API. See docs/concepts/restored-state.md", timeline.branch.id));
    }
    if (!check_pageserver(cluster.config, tenant.id)) continue;
    for (const TimelineConfig& timeline : tenant.timelines) {
      const std::string conflict = describe_history_conflict(cluster.config, tenant.id, timeline);
      if (conflict.empty()) continue;
      // A restore keeps the old timeline, without endpoints, as the ancestor of the new one.
      if (!endpoints_on(cluster, {tenant.id, timeline.id}).empty()) {
        found.problem(conflict);
      } else if (std::ranges::count(tenant.timelines, timeline.id, &TimelineConfig::ancestor_id) > 0) {
        found.warning(fmt::format("{}. If '{}' is only the backup that a restore created, promote the restored "
                                  "branch and delete the backup instead", conflict, timeline.branch_name));
      } else {
        found.warning(conflict);
      }
    }
  }
}

void examine_endpoint(const Cluster& cluster, const Endpoint& endpoint, Findings& found) {
  if (cluster.config.find_timeline({endpoint.tenant, endpoint.timeline}) == nullptr)
    return found.problem(fmt::format("the branch of endpoint {0} no longer exists. Run 'helium endpoint stop {0} "
                                     "--destroy'.", endpoint.name));
  const ComputeState state = compute_state(cluster, endpoint);
  const std::string text = fmt::format("endpoint {} is {}", endpoint.name, describe_state(cluster, endpoint, state));
  if (state == ComputeState::kStopped || state == ComputeState::kFenced) {
    if (endpoint.wanted && endpoint.service.sleeps_after_seconds() == 0) found.warning(text + ". Run 'helium start'.");
    return;
  }
  if (state == ComputeState::kFailed || state == ComputeState::kSilent)
    return found.problem(fmt::format("{}. Check 'helium logs {}'.", text, endpoint.name));
  const auto status = nlohmann::json::parse(ask_compute(cluster, endpoint).value_or(""), nullptr, false);
  const std::string waits_for = status.is_object() ? status.value("waiting_for", "") : "";
  if (waits_for.empty()) found.good(text);
  else found.warning(text + ", and is currently waiting for " + waits_for);
  for (const std::string& notice : compute_notices(cluster, endpoint))
    found.warning(fmt::format("endpoint {}: {}", endpoint.name, notice));
}

Status run_doctor() {
  Findings found;
  HELIUM_ASSIGN(Cluster cluster, Cluster::at_default_place());
  if (!cluster.exists()) found.warning(fmt::format("there is no cluster in '{}'. Run 'helium init' to create one.", cluster.shown()));
  const bool is_loaded = cluster.exists() && found.expect(cluster.load());
  examine_machine(cluster, found);
  if (is_loaded) {
    examine_secrets(cluster, found);
    for (const Daemon& daemon : all_daemons(cluster)) examine_daemon(daemon, found);
    examine_data(cluster, found);
    examine_branches(cluster, found);
    examine_histories(cluster, found);
    for (const Endpoint& endpoint : load_endpoints(cluster)) examine_endpoint(cluster, endpoint, found);
  }
  if (found.problems == 0) return {};
  return fail(ErrorCode::kInvalid, fmt::format("found {} problem{}", found.problems, found.problems == 1 ? "" : "s"));
}

}  // namespace

void add_doctor_command(CommandLine& line) {
  add_action(line, line.app, "doctor", "Check the machine and the cluster for problems, and print how to fix them. "
                                       "Exits with status 1 if it finds a problem.", run_doctor);
}

}  // namespace helium::cli
