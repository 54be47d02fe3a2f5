#include "compute/vfs/preload/fd_place.h"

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

size_t kernel_name(int fd, char (&out)[PATH_MAX]) {
  char link[32];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  const int saved = errno;
  const ssize_t size = REAL(readlink)(link, out, sizeof out - 1);
  errno = saved;
  out[size > 0 ? size : 0] = 0;
  return size > 0 ? static_cast<size_t>(size) : 0;
}

// Returns `name` relative to `folder`, or null if it is not in that directory.
const char* below_folder(const char* name, const char* folder) {
  const size_t size = strlen(folder);
  if (size == 0 || strncmp(name, folder, size) != 0 || (name[size] != '/' && name[size] != 0)) return nullptr;
  return name[size] == 0 ? name + size : name + size + 1;
}

}  // namespace

void learn_places(const char* data_directory, int cache_fd) {
  if (strlen(data_directory) < sizeof g_data_directory) strcpy(g_data_directory, data_directory);
  kernel_name(cache_fd, g_cache);
}

FdName name_of_fd(int fd) {
  FdName found;
  char name[PATH_MAX];
  size_t size = kernel_name(fd, name);
  if (size == 0) return found;
  if (size >= sizeof kRemoved - 1 && strcmp(name + size - (sizeof kRemoved - 1), kRemoved) == 0) {
    found.removed = true;
    name[size - (sizeof kRemoved - 1)] = 0;
  }
  const char* below = below_folder(name, g_cache);
  if (below != nullptr) {
    found.place = FdPlace::kCache;
  } else if ((below = below_folder(name, g_data_directory)) != nullptr) {
    found.place = FdPlace::kDataDirectory;
  } else {
    return found;
  }
  if (strlen(below) < sizeof found.below) strcpy(found.below, below);
  return found;
}

}  // namespace helium::vfs
