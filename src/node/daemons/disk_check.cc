#include "node/daemons/disk_check.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <string>

#include "common/io/durable_file.h"
#include "node/daemons/disk_reserve.h"

namespace helium::node {

Status check_disk(const std::filesystem::path& dir) {
  HELIUM_ASSIGN(const Fd file, open_file(dir / "disk_check", O_CREAT | O_WRONLY));
  HELIUM_TRY(pwrite_all(file, as_bytes(std::to_string(state::unix_millis())), 0));
  return ::fdatasync(file.get()) == 0 ? Status() : fail_errno("could not sync a file", errno);
}

DiskReport measure_disk(const state::ClusterDir& cluster) {
  const auto measure = [&](const std::filesystem::path& dir) {
    std::error_code error;
    const std::filesystem::space_info space = std::filesystem::space(dir, error);
    return error ? DiskReport() : DiskReport{space.available, space.capacity, disk_reserve_at(cluster, dir)};
  };
  // A safekeeper can have a disk of its own. The fullest disk is reported.
  const auto free_share = [](const DiskReport& disk) {
    return disk.total_bytes == 0 ? 1.0 : static_cast<double>(disk.free_bytes) / static_cast<double>(disk.total_bytes);
  };
  DiskReport fullest = measure(cluster.dir());
  for (const state::SafekeeperConfig& each : cluster.config.safekeepers)
    if (each.node == cluster.config.own_node && each.role != state::SafekeeperRole::kRetired)
      fullest = std::ranges::min(fullest, measure(cluster.safekeeper_files(each.id).dir), {}, free_share);
  return fullest;
}

}  // namespace helium::node
