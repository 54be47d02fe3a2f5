// Finds the location of an open file from the name that the kernel reports for it (/proc/self/fd/N). The result does
// not depend on the spelling, link or descriptor through which the file was opened.
//
// Errors: A file whose name cannot be determined counts as kElsewhere.
// Cost: One system call.
// Threads: Thread-safe after the library's constructor has run.

#pragma once

#include <cstdint>

namespace helium::vfs {

enum class FdLocation : uint8_t { kElsewhere, kDataDirectory, kCache };

struct FdName {
  FdLocation location = FdLocation::kElsewhere;
  bool removed = false;           // The file has been unlinked.
  char relative_path[1024] = {};  // The path relative to `location`. Empty for the directory itself.
};

// Records the paths of the data directory and the cache directory, with which name_of_fd() compares file names. The
// library's constructor calls it with the data directory's real path.
void set_known_directories(const char* data_directory, int cache_fd);

FdName name_of_fd(int fd);
inline bool is_outside_data_dirs(int fd) { return name_of_fd(fd).location == FdLocation::kElsewhere; }

}  // namespace helium::vfs
