#include "node/endpoints/launch_markers.h"

#include <unistd.h>

#include <fstream>

#include "common/io/durable_file.h"
#include "common/io/entry_names.h"

namespace helium::node {
namespace {

std::filesystem::path launch_markers_dir(const state::ClusterDir& cluster) {
  return cluster.dir() / "run" / "launches";
}

}  // namespace

void add_launch_marker(const state::ClusterDir& cluster, const std::string& name) {
  const std::filesystem::path marker = launch_markers_dir(cluster) / name;
  if (::access(marker.c_str(), F_OK) != 0 && make_dirs(marker.parent_path())) std::ofstream(marker).close();
}

void remove_launch_marker(const state::ClusterDir& cluster, const std::string& name) {
  // A launch locks the pid file first, and adds the marker afterwards. So one of the two sides notices the other.
  if (::unlink((launch_markers_dir(cluster) / name).c_str()) == 0 &&
      process::running_pid(cluster.endpoint_files(name).pid_file))
    add_launch_marker(cluster, name);
}

std::vector<std::string> list_launch_markers(const state::ClusterDir& cluster) {
  const std::set<std::string> names = entry_names(launch_markers_dir(cluster));
  return {names.begin(), names.end()};
}

}  // namespace helium::node
