// Checks whether the disk of the cluster directory works.

#pragma once

#include <filesystem>

#include "common/base/result.h"
#include "node/daemons/node_messages.h"
#include "common/state/cluster_dir.h"

namespace helium::node {

// Writes and syncs the file `disk_check` in the directory, and returns the I/O error if that fails. It overwrites one
// block in place, so a disk that is only full passes. It blocks for as long as the disk hangs. It is thread safe.
Status check_disk(const std::filesystem::path& dir);

// Returns the sizes of the file system of the cluster directory. It does not wait for the disk.
DiskReport measure_disk(const state::ClusterDir& cluster);

}  // namespace helium::node
