// DiskImage is the disk of one endpoint in a sandbox: an ext4 file system in a file, which limits bytes and inodes.
//
// All blocks of the file are allocated while it is mounted. If they were not, a full disk of the machine would silently
// lose writes to the cache, and PostgreSQL could later read old pages. The file system has no journal, so an image is
// used again only if save() has unmounted it.
//
// The working directory must be the endpoint's, and the caller must have a mount namespace of its own. Errors are
// kNoSpace, kCorrupt and kIo. The class is not thread safe. Source: loop(4).

#pragma once

#include <sys/types.h>

#include <cstdint>
#include <filesystem>

#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium::agent {

// The agent creates this file on its disk if the cache that it has saved may be removed without a loss of data.
inline constexpr const char* kNoUnloggedTablesFile = "no_unlogged_tables";

class DiskImage {
 public:
  explicit DiskImage(std::filesystem::path mount_point) : mount_point_(std::move(mount_point)) {}

  // Mounts the saved image or a new one, and gives it to `owner`. It contains at most the agent's saved cache. Fails
  // unless `reserve_bytes` stay free on the machine's disk.
  Status mount(uint64_t bytes, uint64_t reserve_bytes, uid_t owner);
  // Keeps the image for the next start if it has a saved cache. No process of the sandbox may be left.
  Status save();

 private:
  Status create(uint64_t bytes, uint64_t reserve_bytes);
  Status copy_saved_cache() const;

  const std::filesystem::path mount_point_;
  Fd file_;
};

}  // namespace helium::agent
