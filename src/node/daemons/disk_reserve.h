// The disk reserve: free space that is kept for the safekeepers and the control plane.
//
// Computes stop growing when only the reserve is free, and a pageserver stops when half of it is free. The safekeepers
// leave the last 16 MB to control.db (safekeeper/wal/wal_storage.cc). Unit: bytes. Threads: any.

#pragma once

#include <algorithm>
#include <cstdint>
#include <filesystem>

#include "common/state/cluster_dir.h"

namespace helium::node {

constexpr uint64_t default_disk_reserve(uint64_t disk_bytes) { return std::min(disk_bytes / 5, uint64_t{1} << 30); }

// Returns the reserve of the file system that has `directory`, or that would have it once it is created. Returns 0 if
// neither control.db nor a safekeeper is on that file system.
uint64_t disk_reserve_at(const state::ClusterDir& cluster, std::filesystem::path directory);

}  // namespace helium::node
