#include "compute/vfs/preload/fd_location.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "compute/vfs/preload/real.h"

namespace helium::vfs {
namespace {

constexpr char kRemoved[] = " (deleted)";
char g_data_directory[PATH_MAX];
char g_cache[PATH_MAX];

size_t kernel_path(int fd, char (&out)[PATH_MAX]) {
  char link[32];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  const int saved_errno = errno;
  const ssize_t size = REAL(readlink)(link, out, sizeof out - 1);
  errno = saved_errno;
  out[size > 0 ? size : 0] = 0;
  return size > 0 ? static_cast<size_t>(size) : 0;
}

// Returns `name` relative to `dir`, or null if it is not in that directory.
const char* path_relative_to(const char* name, const char* dir) {
  const size_t size = strlen(dir);
  if (size == 0 || strncmp(name, dir, size) != 0 || (name[size] != '/' && name[size] != 0)) return nullptr;
  return name[size] == 0 ? name + size : name + size + 1;
}

}  // namespace

void set_known_directories(const char* data_directory, int cache_fd) {
  if (strlen(data_directory) < sizeof g_data_directory) strcpy(g_data_directory, data_directory);
  kernel_path(cache_fd, g_cache);
}

FdName name_of_fd(int fd) {
  FdName found;
  char name[PATH_MAX];
  size_t size = kernel_path(fd, name);
  if (size == 0) return found;
  if (size >= sizeof kRemoved - 1 && strcmp(name + size - (sizeof kRemoved - 1), kRemoved) == 0) {
    found.removed = true;
    name[size - (sizeof kRemoved - 1)] = 0;
  }
  const char* relative_path = path_relative_to(name, g_cache);
  if (relative_path != nullptr) {
    found.location = FdLocation::kCache;
  } else if ((relative_path = path_relative_to(name, g_data_directory)) != nullptr) {
    found.location = FdLocation::kDataDirectory;
  } else {
    return found;
  }
  if (strlen(relative_path) < sizeof found.relative_path) strcpy(found.relative_path, relative_path);
  return found;
}

}  // namespace helium::vfs
