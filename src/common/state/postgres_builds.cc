#include "common/state/postgres_builds.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>

#include <algorithm>
#include <cerrno>

#include "common/base/crc32c.h"
#include "common/base/pg_version.h"
#include "common/io/durable_file.h"
#include "common/io/pg_distribution.h"

namespace helium::state {
namespace {

namespace fs = std::filesystem;

bool has_version(const TenantConfig& tenant, int pg_version) {
  return std::ranges::any_of(tenant.timelines, [&](const auto& each) { return each.pg_version == pg_version; });
}

// helium_node does not know the tenants, so it keeps every record.
bool is_in_use(const ClusterDir& cluster, int pg_version) {
  return !cluster.knows_tenants() ||
         std::ranges::any_of(cluster.config.tenants, [&](const auto& each) { return has_version(each, pg_version); });
}

// Adds the cluster to the users of a downloaded build. This is best effort, because the build may be read-only.
void register_as_user(const ClusterDir& cluster, const fs::path& bin_dir) {
  const fs::path users_dir = bin_dir.parent_path() / kBuildUsersDir;
  const std::string dir = cluster.dir().string();
  const fs::path file = users_dir / fmt::format("{}-{:08x}", cluster.config.cluster_id, crc32c(as_bytes(dir)));
  if (std::error_code ignored; fs::is_directory(users_dir, ignored) && !fs::exists(file, ignored))
    (void)write_durable(file, as_bytes(dir));
}

}  // namespace

fs::path postgres_records_dir(const ClusterDir& cluster) { return cluster.dir() / "postgresql"; }

std::vector<const TenantConfig*> tenants_of_version(const ClusterConfig& config, int pg_version) {
  std::vector<const TenantConfig*> tenants;
  for (const TenantConfig& tenant : config.tenants) {
    if (has_version(tenant, pg_version)) tenants.push_back(&tenant);
  }
  return tenants;
}

Result<fs::path> find_postgres(const ClusterDir& cluster, int pg_version) {
  return find_pg_bin_dir(cluster.config.pg_distrib_dir, pg_version,
                         is_in_use(cluster, pg_version) ? postgres_records_dir(cluster) : fs::path());
}

Result<fs::path> select_postgres(const ClusterDir& cluster, int pg_version) {
  const Result<fs::path> found = find_postgres(cluster, pg_version);
  const std::optional<fs::path> recorded = recorded_pg_bin_dir(postgres_records_dir(cluster), pg_version);
  if (!found) {
    if (std::error_code ignored; recorded && !is_in_use(cluster, pg_version))
      fs::remove(postgres_records_dir(cluster) / std::to_string(pg_version), ignored);
    return found;
  }
  if (recorded == *found) {
    register_as_user(cluster, *found);
    return found;
  }
  // A full disk must not keep existing endpoints from starting, even if the record is missing.
  if (Status stored = record_postgres(cluster, pg_version, *found); !stored && !is_in_use(cluster, pg_version))
    return fail(std::move(stored).error());
  return found;
}

void select_all_postgres(const ClusterDir& cluster) {
  for (int version = kOldestPgVersion; version <= kNewestPgVersion; ++version) (void)select_postgres(cluster, version);
}

Status record_postgres(const ClusterDir& cluster, int pg_version, const fs::path& bin_dir) {
  const fs::path dir = postgres_records_dir(cluster);
  HELIUM_TRY(make_dirs(dir));
  // The lock serializes the writers, which share a temporary file.
  HELIUM_ASSIGN(const Fd lock, open_file(dir, O_RDONLY | O_DIRECTORY));
  while (::flock(lock.get(), LOCK_EX) != 0) {
    if (errno != EINTR) return fail_errno(fmt::format("lock '{}'", dir.string()), errno);
  }
  register_as_user(cluster, bin_dir);
  const Status written = write_durable(dir / std::to_string(pg_version), as_bytes(bin_dir.string() + "\n"));
  ::flock(lock.get(), LOCK_UN);  // A child that another thread has just forked shares the descriptor.
  return written;
}

}  // namespace helium::state
