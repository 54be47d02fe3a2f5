#include "node/endpoints/isolation.h"

#include <fmt/format.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include <csignal>

#include "common/base/quantity.h"
#include "common/sandbox/addresses.h"
#include "common/wire/proxy_link.h"
#include "node/daemons/disk_reserve.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/local_limits.h"
#include "node/endpoints/sandbox_addresses.h"

namespace helium::node {
namespace {

// PostgreSQL's WAL and a useful cache need this much.
constexpr uint64_t kSandboxDiskBytesMin = 512 << 20;

// See compute/agent/sandbox/disk_image.h for these files of an endpoint's directory.
constexpr const char* kMountedDiskFile = "cache/disk.img";
constexpr const char* kSavedDiskFile = "kept_cache/disk.img";
constexpr const char* kUnloggedTablesFile = "kept_cache/has_unlogged_tables";

struct DiskFile {
  uint64_t bytes = 0, allocated_bytes = 0;
};

DiskFile measure_disk_file(const std::filesystem::path& path) {
  struct stat status{};
  if (::stat(path.c_str(), &status) != 0) return {};
  return {static_cast<uint64_t>(status.st_size), static_cast<uint64_t>(status.st_blocks) * 512};
}

// A disk does not shrink while that could lose unlogged tables, or leave too little space beside them.
uint64_t choose_disk_bytes(const state::ClusterDir& cluster, const std::filesystem::path& dir, double max_units) {
  const auto megabytes =
      static_cast<uint64_t>(static_cast<double>(cluster.config.isolation.disk_bytes >> 20) * max_units);
  const uint64_t bytes = std::max(megabytes << 20, kSandboxDiskBytesMin);
  const DiskFile saved = measure_disk_file(dir / kSavedDiskFile);
  std::error_code ignored;
  const bool may_shrink =
      saved.allocated_bytes <= bytes / 2 || !std::filesystem::exists(dir / kUnloggedTablesFile, ignored);
  return may_shrink ? bytes : std::max(bytes, saved.bytes);
}

// Stops frozen endpoints, the oldest first, until the endpoint's disk fits. Stops none if the start would fail anyway.
Status make_space_for_disk(const state::ClusterDir& cluster, const state::Endpoint& endpoint, uint64_t bytes,
                           double min_units) {
  const std::filesystem::path dir = cluster.endpoint_files(endpoint.name).dir;
  const DiskFile saved = measure_disk_file(dir / kSavedDiskFile);
  const uint64_t reused_bytes =
      (saved.bytes == bytes ? saved.allocated_bytes : 0) + measure_disk_file(dir / kMountedDiskFile).allocated_bytes;
  const auto fits = [&](uint64_t freed_bytes = 0) {
    std::error_code error;
    const uint64_t free_bytes = std::filesystem::space(dir, error).available;
    return error || free_bytes + reused_bytes + freed_bytes >= bytes + disk_reserve_at(cluster, dir);
  };
  if (fits()) return {};
  HELIUM_ASSIGN(const limits::MachineLoad load, measure_own_machine(cluster));
  if (const auto missing = load.missing_for(endpoint.name, min_units))
    return fail(no_capacity_error(*missing, min_units));
  std::vector<FrozenRecord> records = list_frozen(cluster);
  uint64_t frozen_bytes = 0;
  for (const FrozenRecord& each : records)
    frozen_bytes += measure_disk_file(cluster.endpoint_files(each.name).dir / kMountedDiskFile).allocated_bytes;
  if (!fits(frozen_bytes)) records.clear();
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(10);
  for (; !records.empty() && !fits() && std::chrono::steady_clock::now() < deadline; records.pop_back()) {
    const std::string& name = records.back().name;
    if (const auto lock = lock_freezer(cluster, name, Timeout(0)); lock && is_frozen(cluster, name))
      signal_agent(cluster, name, SIGTERM);
    process::wait_until_stopped(cluster.endpoint_files(name).pid_file, std::chrono::seconds(5));
  }
  if (fits()) return {};
  return fail(ErrorCode::kNoSpace,
              fmt::format("the server lacks {} of free disk space for the endpoint", format_size(bytes)),
              "Free some space, suspend another endpoint, or lower the setting sandbox-disk.");
}

}  // namespace

Status check_isolation_settings(const state::ClusterConfig& config) {
  if (!config.isolation.enabled || (config.auth && config.compute_limits.enabled)) return {};
  return fail(ErrorCode::kInvalid, "a cluster that isolates tenants needs authentication and compute limits");
}

Status check_isolation_supported(const state::ClusterConfig& config, std::filesystem::path dir) {
  if (!config.isolation.enabled) return {};
  HELIUM_TRY(check_isolation_settings(config));
  HELIUM_ASSIGN(const std::filesystem::path program, state::sibling_program("compute_ctl"));
  std::error_code ignored;
  while (dir.has_relative_path() && !std::filesystem::exists(dir, ignored)) dir = dir.parent_path();
  std::string trial = dir / ".sandbox-trial-XXXXXX";
  if (::mkdtemp(trial.data()) == nullptr) return fail_errno(fmt::format("create directory '{}'", trial), errno);
  const auto result = process::run_program({program, "--check-sandbox", "--endpoint-dir", trial}, "");
  std::filesystem::remove_all(trial, ignored);
  HELIUM_TRY(result);
  if (result->status == 0) return {};
  std::string reason = result->error.substr(0, result->error.find_last_not_of(".\n") + 1);
  if (constexpr std::string_view kPrefix = "compute_ctl: "; reason.starts_with(kPrefix))
    reason.erase(0, kPrefix.size());
  return fail(ErrorCode::kInvalid, "this machine cannot isolate tenants: " + reason);
}

Result<std::vector<std::string>> sandbox_flags(const state::ClusterDir& cluster, const state::Endpoint& endpoint) {
  if (!cluster.config.isolation.enabled) return std::vector<std::string>();
  HELIUM_TRY(check_isolation_settings(cluster.config));
  // The agent works there as root, so it must find nothing that a tenant may have left.
  const std::filesystem::path dir = cluster.endpoint_files(endpoint.name).dir;
  if (struct stat status; ::lstat(dir.c_str(), &status) == 0 && status.st_uid != 0)
    return fail(ErrorCode::kInvalid, fmt::format("'{}' was used without a sandbox", dir.string()),
                "Delete that directory.");
  HELIUM_TRY(publish_sandbox_addresses(cluster));
  const wire::ComputeUnits units = endpoint.units();
  const uint64_t disk_bytes = choose_disk_bytes(cluster, dir, units.max);
  HELIUM_TRY(make_space_for_disk(cluster, endpoint, disk_bytes, units.min));
  return std::vector{fmt::format("--sandbox-disk-bytes={}", disk_bytes),
                     "--sandbox-addresses=" + (cluster.dir() / sandbox::kAddressesFile).string()};
}

void unmount_sandbox(const std::filesystem::path& endpoint_dir) {
  ::umount2((endpoint_dir / wire::kSocketDir).c_str(), MNT_DETACH | UMOUNT_NOFOLLOW);
}

}  // namespace helium::node
