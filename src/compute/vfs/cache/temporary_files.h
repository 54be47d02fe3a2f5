// Limits the total size of the temporary files of all processes of an endpoint. docs/operations/cache.md describes it
// for operators.
//
// The arena holds a credit in bytes. A process subtracts each write to a temporary file from it. When the credit is
// used up, the process sends a request to the agent, which measures the files and grants new credit or refuses.
// Removals are not counted, so a killed process cannot make the accounting wrong.
//
// Unit: Bytes.
// Threads: Thread-safe.

#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <vector>

#include "common/base/threads/mutex.h"
#include "compute/vfs/eviction/disk_space_manager.h"

namespace helium::vfs {

// Returns the limit to use if the operator has set none. `available` is the most that temporary files could take: their
// current size, the cache's size, and the free space beyond the disk reserve.
constexpr uint64_t default_temporary_limit(uint64_t available) { return available / 4; }

class TemporaryFiles {
 public:
  // `limit_bytes` 0 selects the default. All temporary files lie below `directories`.
  TemporaryFiles(Arena arena, DiskSpaceManager& disk_space, uint64_t limit_bytes,
                 std::vector<std::filesystem::path> directories)
      : arena_(arena), disk_space_(disk_space), limit_bytes_(limit_bytes), directories_(std::move(directories)) {}

  // Decides whether a temporary file may grow by `bytes`, and renews the credit if so. Lists the directories.
  SpaceStatus grant(uint64_t bytes);

 private:
  uint64_t total_bytes() const;

  const Arena arena_;
  DiskSpaceManager& disk_space_;
  const uint64_t limit_bytes_;
  const std::vector<std::filesystem::path> directories_;
  Mutex mutex_;  // Serializes grant().
  std::chrono::steady_clock::time_point next_log_ GUARDED_BY(mutex_);
};

}  // namespace helium::vfs
