// Finds the location of an open file from the name that the kernel reports for it (/proc/self/fd/N). The result does
// not depend on the spelling, link or descriptor through which the file was opened.
//
// Errors: A file whose name cannot be determined counts as kElsewhere.
// Cost: One system call.
// Threads: Thread-safe after the library's constructor has run.

#pragma once

#include <cstdint>

namespace helium::vfs {

enum class FdPlace : uint8_t { kElsewhere, kDataDirectory, kCache };

struct FdName {
  FdPlace place = FdPlace::kElsewhere;
  bool removed = false;  // The file has been unlinked.
  char below[1024] = {};  // The path relative to `place`. Empty for the directory itself.
};

// Records the two directories. The library's constructor calls it with the data directory's real path.
void learn_places(const char* data_directory, int cache_fd);

FdName name_of_fd(int fd);
inline bool is_elsewhere(int fd) { return name_of_fd(fd).place == FdPlace::kElsewhere; }

}  // namespace helium::vfs
