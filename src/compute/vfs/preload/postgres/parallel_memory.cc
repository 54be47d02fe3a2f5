#include "compute/vfs/preload/postgres/parallel_memory.h"

#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

#include "compute/vfs/preload/full_disk.h"
#include "compute/vfs/preload/hook.h"
#include "compute/vfs/preload/postgres/symbols.h"
#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"

namespace helium::vfs {
namespace {

constexpr size_t kCheckIntervalBytes = 8 << 20;
// Smaller segments are never refused, so that statistics and small queries work while a large one holds the memory. A
// hash table doubles the size of its segments, so it has few of them.
constexpr uint64_t kSmallSegmentBytes = 4 << 20;
// This part of the limit is the allowance of each process. It covers what an idle session has allocated.
constexpr uint64_t kAllowanceDivisor = 32;
constexpr char kMarkPrefix[] = "process.";  // The pid follows.

bool (*g_in_parallel_mode)() = nullptr;  // Null unless the limit can be applied.
int g_new_segment_fd = -1;
bool g_is_marked = false;
thread_local size_t g_unchecked_bytes = 0;

// Returns 0 if there is no limit.
uint64_t memory_limit_bytes() {
  rlimit limit{};
  return getrlimit(RLIMIT_DATA, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY ? limit.rlim_cur : 0;
}

// Returns the private memory of a process beyond its allowance. Like RLIMIT_DATA, it counts untouched pages too.
uint64_t counted_private_bytes(const char* pid, uint64_t limit, uint64_t growth = 0) {
  char text[300];
  snprintf(text, sizeof text, "/proc/%s/statm", pid);
  const int fd = REAL(open)(text, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return 0;
  const ssize_t size = REAL(read)(fd, text, sizeof text - 1);
  REAL(close)(fd);
  text[size > 0 ? size : 0] = 0;
  unsigned long pages = 0;
  if (sscanf(text, "%*u %*u %*u %*u %*u %lu", &pages) != 1) return 0;
  const uint64_t bytes = pages * static_cast<uint64_t>(getpagesize()) + growth, allowance = limit / kAllowanceDivisor;
  return bytes > allowance ? bytes - allowance : 0;
}

uint64_t total_parallel_bytes(uint64_t limit) {
  const int fd = REAL(openat)(g_process.segments_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return 0;
  uint64_t total = 0;
  alignas(dirent64) char entries[4096];
  for (ssize_t size; (size = getdents64(fd, entries, sizeof entries)) > 0;) {
    for (ssize_t at = 0; at < size;) {
      const auto* const entry = reinterpret_cast<const dirent64*>(entries + at);
      at += entry->d_reclen;
      if (strncmp(entry->d_name, kMarkPrefix, sizeof kMarkPrefix - 1) == 0)
        total += counted_private_bytes(entry->d_name + sizeof kMarkPrefix - 1, limit);
      else if (struct stat file; REAL(fstatat)(fd, entry->d_name, &file, 0) == 0 && S_ISREG(file.st_mode))
        total += static_cast<uint64_t>(file.st_size);
    }
  }
  REAL(close)(fd);
  return total;
}

void set_parallel_mark(bool is_marked) {
  if (is_marked == g_is_marked) return;
  g_is_marked = is_marked;
  char name[32];
  snprintf(name, sizeof name, "%s%d", kMarkPrefix, getpid());
  if (!is_marked)
    REAL(unlinkat)(g_process.segments_fd, name, 0);
  else if (const int fd = REAL(openat)(g_process.segments_fd, name, O_CREAT | O_WRONLY | O_CLOEXEC, 0600); fd >= 0)
    REAL(close)(fd);
}

// `growth` is the part of the allocation that the process does not have yet.
[[gnu::noinline]] bool may_allocate_privately(uint64_t growth, const void* caller) {
  g_unchecked_bytes = 0;
  if (g_in_parallel_mode == nullptr || !g_in_parallel_mode()) return true;
  const uint64_t limit = memory_limit_bytes();
  if (limit == 0 || gettid() != getpid() || must_not_fail() || counted_private_bytes("self", limit, growth) == 0)
    return true;
  set_parallel_mark(true);
  // Other libraries may end the process if an allocation fails.
  return total_parallel_bytes(limit) + growth <= limit || !is_postgres_code(caller);
}

bool is_check_due(size_t growth) { return (g_unchecked_bytes += growth) >= kCheckIntervalBytes; }

}  // namespace

void limit_parallel_memory() {
  void (*register_callback)(void (*callback)(int event, void* argument), void* argument);
  if (g_process.segments_fd >= 0 && find_symbol(register_callback, "RegisterXactCallback") &&
      find_symbol(g_in_parallel_mode, "IsInParallelMode"))
    register_callback([](int, void*) { set_parallel_mark(false); }, nullptr);
}

void note_new_segment(int fd) { g_new_segment_fd = fd; }

bool may_allocate_segment(int fd, uint64_t bytes) {
  if (fd != g_new_segment_fd || g_in_parallel_mode == nullptr) return true;
  g_new_segment_fd = -1;
  const uint64_t limit = memory_limit_bytes();
  if (limit == 0) return true;
  // A leader may already hold much memory, and allocate no more.
  if (g_in_parallel_mode()) set_parallel_mark(true);
  // The size is set first, so that a process which checks at the same time counts this segment too.
  return bytes <= kSmallSegmentBytes || REAL(ftruncate)(fd, static_cast<off_t>(bytes)) != 0 ||
         total_parallel_bytes(limit) <= limit;
}

}  // namespace helium::vfs

using namespace helium::vfs;

// The original functions are not in real.h, because these hooks run before any constructor. The sum is checked after
// the allocation, so that a process which checks at the same time counts it too.
HOOK_AS(void*, malloc, (size_t size)) {
  static void* (*real_malloc)(size_t) = nullptr;
  if (real_malloc == nullptr) real_malloc = reinterpret_cast<decltype(real_malloc)>(dlsym(RTLD_NEXT, "malloc"));
  if (!is_check_due(size)) return real_malloc(size);
  void* const block = real_malloc(size);
  if (may_allocate_privately(0, __builtin_return_address(0))) return block;
  free(block);
  errno = ENOMEM;
  return nullptr;
}

HOOK_AS(void*, realloc, (void* block, size_t size)) {
  static void* (*real_realloc)(void*, size_t) = nullptr;
  if (real_realloc == nullptr) real_realloc = reinterpret_cast<decltype(real_realloc)>(dlsym(RTLD_NEXT, "realloc"));
  const size_t old_size = malloc_usable_size(block), growth = size > old_size ? size - old_size : 0;
  if (!is_check_due(growth) || may_allocate_privately(growth, __builtin_return_address(0)))
    return real_realloc(block, size);
  errno = ENOMEM;
  return nullptr;
}
