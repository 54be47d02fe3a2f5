#include "node/daemons/disk_reserve.h"

#include <sys/stat.h>

namespace helium::node {

uint64_t disk_reserve_at(const state::ClusterDir& cluster, std::filesystem::path directory) {
  struct stat here{};
  while (::stat(directory.c_str(), &here) != 0) {
    if (!directory.has_relative_path()) return 0;
    directory = directory.parent_path();
  }
  const auto is_here = [&](const std::filesystem::path& other) {
    struct stat there{};
    return ::stat(other.c_str(), &there) == 0 && there.st_dev == here.st_dev;
  };
  bool is_shared = is_here(cluster.dir());
  for (const state::SafekeeperConfig& each : cluster.config.safekeepers)
    is_shared |= is_here(cluster.safekeeper_files(each.id).dir);
  if (!is_shared) return 0;
  std::error_code error;
  const uint64_t disk_bytes = std::filesystem::space(directory, error).capacity;
  return cluster.config.disk_reserve_bytes.value_or(error ? 0 : default_disk_reserve(disk_bytes));
}

}  // namespace helium::node
