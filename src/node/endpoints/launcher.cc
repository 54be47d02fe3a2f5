#include "node/endpoints/launcher.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <csignal>

#include "common/base/log.h"
#include "common/base/output.h"
#include "common/process/environment.h"
#include "common/wire/agent_heartbeat.h"
#include "node/daemons/disk_reserve.h"
#include "node/endpoints/freezer.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/isolation.h"
#include "node/endpoints/local_limits.h"
#include "node/endpoints/old_primaries.h"
#include "node/daemons/lease.h"

namespace helium::node {

namespace fs = std::filesystem;

bool Reservation::enter() const {
  if (cgroup_files.empty()) return true;
  // If the whole machine runs out of memory, the kernel then kills endpoints before storage. The write can fail only
  // if the inherited score is already higher.
  const Fd score(::open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC));
  [[maybe_unused]] const ssize_t written = ::write(score.get(), "500", 3);
  return limits::Cgroup::join(cgroup_files);
}

Result<Reservation> reserve_capacity(const state::ClusterDir& cluster, const state::Endpoint& endpoint) {
  {
    HELIUM_ASSIGN(const state::WorkLock freezer_lock, lock_freezer(cluster, endpoint.name));
    forget_earlier_pause(cluster, endpoint.name);
  }
  if (!cluster.config.compute_limits.enabled) return Reservation();
  const wire::ComputeUnits units = endpoint.units();
  HELIUM_ASSIGN(state::WorkLock lock, lock_capacity(cluster));
  HELIUM_ASSIGN(const limits::EndpointGroups groups, open_endpoint_groups(cluster));
  const Result<limits::Cgroup> group = groups.admit(endpoint.name, units);
  if (!group && group.error().code == ErrorCode::kUnavailable)
    return fail(no_capacity_error(group.error().message, units.min));
  if (!group) return fail(cgroup_error(group.error()));
  HELIUM_ASSIGN(std::vector<Fd> files, group->open_for_join());
  free_frozen_memory(cluster, groups, units.min);
  Reservation reservation{std::move(lock),
                          std::move(files),
                          {fmt::format("--min-cu={}", units.min), fmt::format("--max-cu={}", units.max),
                           "--memory-limit-file=" + group->memory_limit_file().string()}};
  if (const auto flag = pause_flag(cluster, endpoint, *group)) reservation.agent_flags.push_back(*flag);
  return reservation;
}

void free_space_for_launch(const state::ClusterDir& cluster, const state::Endpoint& endpoint) {
  constexpr uintmax_t kFreeBytesMin = 64 << 10;
  const fs::path dir = cluster.endpoint_files(endpoint.name).dir, saved_cache = dir / "kept_cache";
  std::error_code error;
  // Remove the cache and reserved space that a killed run left. The agent would do this, but it first needs space for a
  // pid file.
  if (fs::space(dir, error).available < kFreeBytesMin && !error) fs::remove_all(dir / "cache", error);
  if (fs::space(saved_cache, error).available >= kFreeBytesMin || error) return;
  fs::remove_all(saved_cache, error);
  if (!error)
    print_line("the disk is full: removed the saved cache of endpoint {}, so its unlogged tables start empty",
               endpoint.name);
}

Result<LaunchedCompute> spawn_agent(const state::ClusterDir& cluster, const state::Endpoint& endpoint, bool takes_over,
                                    const std::vector<std::string>& flags) {
  HELIUM_ASSIGN(const fs::path program, state::sibling_program(agent_program(endpoint)));
  const process::DaemonFiles files = cluster.endpoint_files(endpoint.name);
  LaunchedCompute launched;
  std::error_code error;
  launched.log_offset = fs::file_size(files.log_file, error);
  if (error) launched.log_offset = 0;
  for (const char* stale_file : {kTakeoverFile, kElectedFile, wire::kHeartbeatFile})
    fs::remove(files.dir / stale_file, error);
  // Agents that run as PostgreSQL's user reach each other's sockets through this directory.
  if (endpoint.http_port == 0 && ::geteuid() == 0) ::chmod(cluster.endpoints_dir().c_str(), 0711);
  std::vector<std::string> argv{program.string(), "--endpoint-dir", files.dir.string()};
  argv.insert(argv.end(), flags.begin(), flags.end());
  const uint64_t temp_limit =
      endpoint.temp_limit_bytes != 0 ? endpoint.temp_limit_bytes : cluster.config.temp_limit_bytes.value_or(0);
  argv.push_back(fmt::format("--temp-limit-bytes={}", temp_limit));
  argv.push_back(fmt::format("--disk-reserve-bytes={}", disk_reserve_at(cluster, files.dir)));
  argv.push_back("--endpoint-id=" + endpoint.id());
  if (needs_lease(cluster.config.nodes, cluster.config.own_node)) argv.push_back("--needs-lease");
  add_primary_lock(cluster, endpoint, argv);
  HELIUM_ASSIGN(const std::vector<std::string> isolation, sandbox_flags(cluster, endpoint));
  argv.insert(argv.end(), isolation.begin(), isolation.end());
  Fd cancel_pipe_read_end;
  if (takes_over) {
    argv.push_back("--take-over");
    int ends[2];
    if (::pipe2(ends, O_CLOEXEC) != 0) return fail_errno("create pipe", errno);
    cancel_pipe_read_end = Fd(ends[0]);
    launched.cancel_pipe = Fd(ends[1]);
  }
  HELIUM_ASSIGN(const Reservation reservation, reserve_capacity(cluster, endpoint));
  argv.insert(argv.end(), reservation.agent_flags.begin(), reservation.agent_flags.end());
  const auto enter_limits = [&] { return reservation.enter(); };
  HELIUM_ASSIGN(launched.pid,
                process::spawn_daemon(argv, files, cancel_pipe_read_end, &launched.ready_pipe, enter_limits));
  return launched;
}

Result<pid_t> spawn_transfer(const state::ClusterDir& cluster, wire::ComputeUnits units,
                             process::SpawnOptions options) {
  if (!options.environment) options.environment = process::restricted_environment();
  if (!cluster.config.compute_limits.enabled && !cluster.config.isolation.enabled) return process::spawn(options);
  const state::Endpoint job{.name = "job-" + hex(random_id_bytes()),
                            .api_settings = {.min_units = units.min, .max_units = units.max},
                            .is_point_in_time = true};
  HELIUM_ASSIGN(const Reservation reservation, reserve_capacity(cluster, job));
  if (cluster.config.isolation.enabled) options.argv.insert(options.argv.begin() + 1, "--sandbox");
  options.before_exec = [&] { return reservation.enter(); };
  return process::spawn(options);
}

}  // namespace helium::node
