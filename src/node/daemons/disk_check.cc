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
  std::error_code error;
  const std::filesystem::space_info space = std::filesystem::space(cluster.dir(), error);
  return error ? DiskReport() : DiskReport{space.available, space.capacity, disk_reserve_at(cluster, cluster.dir())};
}

}  // namespace helium::node
