// Pointers to the original libc functions that this library replaces. They are looked up once, by the library's
// constructor or by the first call if that comes earlier.
//
// Threads: Thread-safe after the constructor has run.

#pragma once

#include <aio.h>
#include <dirent.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/shm.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

// clang-format off
#define HELIUM_REAL_FUNCTIONS(X)                                                                                       \
  X(open) X(openat) X(close) X(read) X(write) X(pread) X(pwrite) X(preadv) X(pwritev) X(readv) X(writev) X(lseek)      \
  X(ftruncate) X(truncate) X(posix_fallocate) X(fallocate) X(posix_fadvise) X(fsync) X(fdatasync) X(stat) X(lstat)     \
  X(fstatat) X(access) X(faccessat) X(unlink) X(unlinkat) X(rename) X(link) X(symlink) X(mkdir) X(rmdir) X(opendir)    \
  X(readdir) X(closedir) X(rewinddir) X(dup) X(dup2) X(dup3) X(fcntl) X(fork) X(mmap) X(readlink) X(fopen) X(chmod)    \
  X(renameat) X(prctl) X(syscall) X(ioctl) X(fdopen) X(freopen) X(fstat) X(statx) X(epoll_wait) X(shmget)              \
  X(shm_open) X(shm_unlink) X(vdprintf) X(aio_read) X(aio_write) X(aio_fsync) X(lio_listio)                            \
  X(posix_spawn_file_actions_adddup2) X(sendmsg)
// clang-format on

namespace helium::vfs::real {

#define X(name) extern decltype(&::name) name##_ptr;
HELIUM_REAL_FUNCTIONS(X)
#undef X

// Looks up all functions. Aborts the process if one is missing.
void load_libc_functions();

}  // namespace helium::vfs::real

// Calls the original function, for example REAL(open)(path, flags).
#define REAL(name)                                                                                    \
  (::helium::vfs::real::name##_ptr != nullptr ? void(0) : ::helium::vfs::real::load_libc_functions(), \
   ::helium::vfs::real::name##_ptr)
