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
#include "common/state/endpoint.h"
#include "common/state/postgres_builds.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/registration.h"
#include "control/store/endpoint_records.h"
#include "control/store/pgpass.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/isolation.h"
#include "node/endpoints/local_limits.h"
#include <algorithm>
#include "cli/offline/nodes/node_commands.h"
#include "control/findings/collect.h"
#include "control/findings/node_findings.h"
#include "node/daemons/disk_check.h"
#include "node/daemons/certificates.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;
using findings::Finding;
using findings::Findings;

void diagnose_machine(const state::Cluster& cluster, Findings& findings) {
  constexpr uint64_t kMinOpenFiles = 4096;
  for (const char* program : {"storage_broker", "pageserver", "safekeeper", "compute_ctl", "libhelium_vfs.so",
                              "helium_transfer", "helium_diff", "helium_control", "helium_proxy", "helium_node"})
    findings.check("installation_broken", state::sibling_program(program));
  std::set<int> versions;
  for (const int version : installed_pg_versions(cluster.config.pg_distrib_dir)) versions.insert(version);
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) versions.insert(timeline.pg_version);
  }
  if (versions.empty() && cluster.config.runs_role(state::NodeRole::kPageserver))
    findings.check("installation_broken", newest_pg_version(cluster.config.pg_distrib_dir));
  for (const int version : versions) {
    const Result<fs::path> bin = state::find_postgres(cluster, version);
    if (findings.check("installation_broken", bin))
      findings.ok(fmt::format("PostgreSQL {} is installed in '{}'", version, bin->string()));
  }
  if (const auto user = choose_postgres_user(); cluster.config.runs_role(state::NodeRole::kCompute) &&
                                                findings.check("installation_broken", user) && *user &&
                                                !cluster.config.isolation.enabled)
    findings.ok(fmt::format("endpoints run as user '{}'", (*user)->name));
  if (rlimit files{}; ::getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_max < kMinOpenFiles)
    findings.add("machine_notice",
                 fmt::format("the limit on open files is only {}. Raise it with 'ulimit -Hn'.", files.rlim_max));
}

void diagnose_limits(const state::Cluster& cluster, Findings& findings) {
  const state::ClusterConfig& config = cluster.config;
  const bool runs_endpoints =
      config.runs_role(state::NodeRole::kCompute) || config.runs_role(state::NodeRole::kControl);
  if (config.isolation.enabled && runs_endpoints &&
      findings.check("installation_broken", node::check_isolation_supported(config, cluster.dir())))
    findings.ok("each endpoint runs in its own sandbox");
  if (!config.compute_limits.enabled || !runs_endpoints ||
      !findings.check("installation_broken", node::check_limits_supported(config)))
    return;
  const Result<limits::MachineLoad> load = node::measure_own_machine(cluster);
  if (!findings.check("installation_broken", load)) return;
  findings.ok(fmt::format("endpoints may use {} of memory, of which {} is guaranteed to running endpoints",
                          format_size(load->capacity.memory_bytes),
                          format_size(wire::memory_of_units(load->guaranteed_units()))));
  if (wire::memory_of_units(load->guaranteed_units()) > load->capacity.memory_bytes)
    findings.add("machine_notice",
                 "the guarantees exceed compute-memory, so endpoints may use more than that until some of them stop");
  if (const auto missing = load->missing_for("", wire::kUnitsMin))
    findings.add("machine_notice",
                 fmt::format("no further endpoint can start on this machine, because it lacks {}", *missing));
  for (const limits::RunningGroup& group : load->groups) {
    if (group.usage.oom_kills > 0)
      findings.add(
          "machine_notice",
          fmt::format("endpoint {} has run out of memory. Raise its size, or lower work_mem.", group.endpoint));
  }
  std::error_code error;
  for (fs::directory_iterator it(cluster.endpoints_dir(), error), end; !error && it != end; it.increment(error)) {
    const std::string name = it->path().filename().string();
    if (process::running_pid(cluster.endpoint_files(name).pid_file) && !node::is_frozen(cluster, name) &&
        std::ranges::count(load->groups, name, &limits::RunningGroup::endpoint) == 0)
      findings.add("machine_notice",
                   fmt::format("endpoint {0} runs without limits. Run 'helium endpoint restart {0}'.", name));
  }
}

void diagnose_auth(const state::Cluster& cluster, Findings& findings) {
  if (!cluster.config.auth)
    return (void)findings.add(
        "machine_notice",
        "authentication is off, so every user of this machine has full access. Run 'helium auth enable'.");
  if (!cluster.config.runs_role(state::NodeRole::kControl)) {
    findings.ok("authentication is on");  // Only a control node has the keyring.
  } else if (const Result<auth::Keyring> keys = state::open_keys(cluster);
             findings.check("installation_broken", keys)) {
    if (keys->state().trust.keys.size() > 1)
      findings.add("unfinished_change", "a key rotation was interrupted. Run 'helium auth rotate' to finish it.");
    else
      findings.ok("authentication is on");
  }
  for (const fs::path& path :
       {cluster.dir(), state::keys_dir(cluster), cluster.config.pgpass ? state::pgpass_file() : ""}) {
    std::error_code stat_error;
    if ((fs::status(path, stat_error).permissions() & (fs::perms::group_all | fs::perms::others_all)) !=
            fs::perms::none &&
        !stat_error)
      findings.add("access_open", fmt::format("other users can access '{0}'. Run: chmod go-rwx '{0}'", path.string()));
  }
  for (const AuthProbe& probe : probe_authentication(cluster)) {
    if (probe.requires_auth == false)
      findings.add("access_open", probe.name + " accepts requests without a token. Restart it.");
  }
}

// The checks of the data run only on a control node.
void diagnose_cluster(state::Cluster& cluster, Findings& findings) {
  const bool is_control_node = cluster.config.runs_role(state::NodeRole::kControl);
  diagnose_limits(cluster, findings);
  // An older copy of control.db does not know all endpoints that exist.
  if (is_control_node) findings.check("installation_broken", control::import_endpoint_directories(cluster));
  diagnose_auth(cluster, findings);
  if (const auto store = cluster.object_store();
      store && !store->is_directory() && findings.check("store_unreachable", open_store(*store)))
    findings.ok("the object store is responding");
  if (is_control_node) {
    Findings collected = findings::collect(cluster, findings::observe(cluster), findings::Scope::kEverything);
    std::ranges::move(collected.list, std::back_inserter(findings.list));
    std::ranges::move(collected.passed, std::back_inserter(findings.passed));
    return;
  }
  findings::inspect_own_daemons(cluster, findings);
  findings::add_certificate_findings(findings::name_of_node(cluster.config, cluster.config.own_node),
                                     node::find_expiring_certificates(cluster), findings);
  findings::add_disk_findings(findings::name_of_node(cluster.config, cluster.config.own_node),
                              node::measure_disk(cluster), findings);
  if (findings.check("control_plane_down", check_contact_with_control(cluster)))
    findings.ok("the control plane gets this node's reports");
}

Status print_diagnosis(const Findings& findings) {
  if (api_options().as_json) return state::print_json({{"findings", findings.list}, {"passed", findings.passed}});
  for (const std::string& text : findings.passed) print_line("{}       {}", paint(Colour::kGreen, "ok"), text);
  print_findings(findings.list);
  return {};
}

Status run_doctor() {
  Findings findings;
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::locate());
  if (!cluster.exists())
    findings.add("machine_notice",
                 fmt::format("there is no cluster in '{}'. Run 'helium init' to create one.", cluster.display_path()));
  const bool is_loaded = cluster.exists() && findings.check("installation_broken", cluster.load());
  diagnose_machine(cluster, findings);
  if (is_loaded) diagnose_cluster(cluster, findings);
  findings.sort();
  HELIUM_TRY(print_diagnosis(findings));
  const auto problems = std::ranges::count_if(findings.list, &Finding::is_problem);
  if (problems == 0) return {};
  return fail(ErrorCode::kInvalid, fmt::format("found {} problem{}", problems, problems == 1 ? "" : "s"));
}

}  // namespace

void print_findings(const std::vector<Finding>& list) {
  for (const Finding& each : list)
    print_line("{}  {}{}\n         {} See {}", paint(each.is_problem() ? Colour::kRed : Colour::kYellow, each.severity),
               each.is_critical ? "critical: " : "", each.message, each.effect, each.runbook);
}

void add_doctor_command(CommandLine& line) {
  add_command(line, "doctor",
              "Check the machine and the cluster for problems, and print how to fix them. "
              "Exits with status 1 if it finds a problem.",
              run_doctor)
      .json_flag(api_options().as_json);
}

}  // namespace helium::cli
