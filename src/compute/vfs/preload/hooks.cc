// The replacements for the libc functions that PostgreSQL uses. Each one decides by path or descriptor whether the file
// layer handles the call, and passes all other calls to libc. extension_hooks.cc has the functions that PostgreSQL
// itself does not use.

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/close_range.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "compute/vfs/preload/auxiliary.h"
#include "compute/vfs/preload/postgres/file_access.h"
#include "compute/vfs/preload/postgres/trusted_extensions.h"
#include "compute/vfs/preload/blocks.h"
#include "compute/vfs/preload/postgres/cancellation.h"
#include "compute/vfs/preload/postgres/backend_tasks.h"
#include "compute/vfs/preload/fd_location.h"
#include "compute/vfs/preload/files.h"
#include "compute/vfs/preload/hook.h"
#include "compute/vfs/preload/postgres/new_files.h"
#include "compute/vfs/preload/postgres/old_wal.h"
#include "compute/vfs/preload/postgres/parallel_memory.h"
#include "compute/vfs/preload/resolved_path.h"
#include "compute/vfs/preload/read_only.h"
#include "compute/vfs/preload/real.h"
#include "compute/vfs/preload/postgres/shutdown.h"
#include "compute/vfs/preload/full_disk.h"
#include "compute/vfs/preload/postgres/system_settings.h"
#include "compute/vfs/preload/wal.h"

using namespace helium::vfs;

namespace {

bool active() {
  if (!g_process.active()) return false;
  check_fence();
  return true;
}

// Returns true between vfork and exec. The child then has its own descriptors but shares the parent's memory, so it
// must not change the descriptor table.
bool is_vfork_child() { return static_cast<uint32_t>(getpid()) != g_process.pid; }

int open_any(int directory, const char* name, int flags, mode_t mode) {
  if (flags & O_CREAT) reject_if_primary_only(name);
  save_slots_at_shutdown(name, flags);
  if (directory == AT_FDCWD || (name != nullptr && *name == '/')) {
    const ResolvedPath resolved(name);
    if (resolved.is_file()) return open_blocks(resolved.path, flags, mode);
    // A read-only WAL descriptor is not tracked, because fclose() may close it without going through the hooks.
    if (resolved.is_wal() && (flags & O_ACCMODE) != O_RDONLY) return open_wal(name, resolved.path, flags, mode);
    if (const int error = resolved.is(PathKind::kWalFile) ? await_wal_to_read(name, resolved.path) : 0)
      return fail_with_errno(error);
    return write_plain(-1, 0, [&] { return open_plain(AT_FDCWD, resolved.name, flags, mode); });
  }
  return open_plain(directory, name, flags, mode);
}

mode_t mode_argument(int flags, va_list args) {
  return (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE ? static_cast<mode_t>(va_arg(args, int)) : 0;
}

uint64_t bytes_of(const iovec* iov, int count) {
  uint64_t bytes = 0;
  for (int i = 0; i < count; ++i) bytes += iov[i].iov_len;
  return bytes;
}

// Implements read() and similar calls as positioned I/O at the file's current position.
template <typename Transfer>
ssize_t at_position(int fd, Transfer transfer) {
  const off_t position = REAL(lseek)(fd, 0, SEEK_CUR);
  if (position < 0) return -1;
  const ssize_t transferred = transfer(position);
  if (transferred > 0) REAL(lseek)(fd, position + transferred, SEEK_SET);
  return transferred;
}

// Records that `to` is a duplicate of `from`. A duplicate of a block file is closed on exec, because another program
// would see an empty file.
int copy_tracking(int from, int to) {
  if (to < 0 || !g_process.active()) return to;
  if (g_process.is_block_fd(from)) REAL(fcntl)(to, F_SETFD, FD_CLOEXEC);
  if (is_vfork_child()) return to;
  if (to < Process::kFds) {
    g_process.fds[to] =
        static_cast<unsigned>(from) < static_cast<unsigned>(Process::kFds) ? g_process.fds[from] : OpenFile{};
  } else if (g_process.is_tracked(from)) {
    REAL(close)(to);
    return fail_with_errno(EMFILE);
  }
  return to;
}

void untrack_range(unsigned first, unsigned last) {
  if (!g_process.active() || is_vfork_child()) return;
  for (unsigned fd = first; fd <= last && fd < static_cast<unsigned>(Process::kFds); ++fd) g_process.fds[fd] = {};
}

// Opens a file. If the wait was canceled, raises PostgreSQL's pending interrupt where possible, because PostgreSQL
// would otherwise report a misleading error about the file.
int open_or_raise_interrupt(const char* path, int flags, mode_t mode, const void* caller) {
  const int fd = open_any(AT_FDCWD, path, flags, mode);
  if (fd >= 0 || errno != ECANCELED || (flags & O_CREAT) != 0) return fd;
  raise_pending_interrupt(caller);
  return fail_with_errno(ECANCELED);
}

}  // namespace

// --- Open, close, dup ---

HOOK_AS(int, open, (const char* path, int flags, ...)) {
  va_list args;
  va_start(args, flags);
  const mode_t mode = mode_argument(flags, args);
  va_end(args);
  return open_or_raise_interrupt(path, flags, mode, __builtin_return_address(0));
}
HOOK_ALIAS(open64, open)

HOOK_AS(int, __open_2, (const char* path, int flags)) {
  return open_or_raise_interrupt(path, flags, 0, __builtin_return_address(0));
}
HOOK_ALIAS(__open64_2, __open_2)

HOOK_AS(int, openat, (int directory, const char* path, int flags, ...)) {
  va_list args;
  va_start(args, flags);
  const mode_t mode = mode_argument(flags, args);
  va_end(args);
  return open_any(directory, path, flags, mode);
}
HOOK_ALIAS(openat64, openat)
HOOK_AS(int, __openat_2, (int directory, const char* path, int flags)) { return open_any(directory, path, flags, 0); }
HOOK_ALIAS(__openat64_2, __openat_2)

HOOK_AS(int, creat, (const char* path, mode_t mode)) {
  return open_any(AT_FDCWD, path, O_WRONLY | O_CREAT | O_TRUNC, mode);
}
HOOK_ALIAS(creat64, creat)

HOOK_AS(int, close, (int fd)) {
  if (g_process.active() && (g_process.is_tracked(fd) || g_process.is_temporary_fd(fd)) && !is_vfork_child())
    g_process.fds[fd] = {};
  return REAL(close)(fd);
}
HOOK_AS(int, close_range, (unsigned first, unsigned last, int flags)) {
  const auto result = static_cast<int>(REAL(syscall)(SYS_close_range, first, last, flags));
  if (result == 0 && (static_cast<unsigned>(flags) & CLOSE_RANGE_CLOEXEC) == 0) untrack_range(first, last);
  return result;
}
HOOK_AS(void, closefrom, (int first)) { helium_close_range(first < 0 ? 0 : static_cast<unsigned>(first), UINT_MAX, 0); }

HOOK_AS(int, dup, (int fd)) { return copy_tracking(fd, REAL(dup)(fd)); }
HOOK_AS(int, dup2, (int fd, int to)) { return fd == to ? REAL(dup2)(fd, to) : copy_tracking(fd, REAL(dup2)(fd, to)); }
HOOK_AS(int, dup3, (int fd, int to, int flags)) { return copy_tracking(fd, REAL(dup3)(fd, to, flags)); }
HOOK_AS(int, fcntl, (int fd, int command, ...)) {
  va_list args;
  va_start(args, command);
  void* argument = va_arg(args, void*);
  va_end(args);
  if (command == F_SETFD && g_process.is_block_fd(fd)) argument = reinterpret_cast<void*>(intptr_t{FD_CLOEXEC});
  const int result = REAL(fcntl)(fd, command, argument);
  return command == F_DUPFD || command == F_DUPFD_CLOEXEC ? copy_tracking(fd, result) : result;
}
HOOK_ALIAS(fcntl64, fcntl)

// --- Reading ---

HOOK_AS(ssize_t, pread, (int fd, void* buffer, size_t size, off_t offset)) {
  if (!g_process.is_block_fd(fd)) return REAL(pread)(fd, buffer, size, offset);
  check_fence();
  const iovec iov{buffer, size};
  return read_blocks(fd, &iov, 1, offset, __builtin_return_address(0));
}
HOOK_ALIAS(pread64, pread)
HOOK_AS(ssize_t, __pread_chk, (int fd, void* buffer, size_t size, off_t offset, size_t)) {
  return helium_pread(fd, buffer, size, offset);
}
HOOK_ALIAS(__pread64_chk, __pread_chk)

HOOK_AS(ssize_t, preadv, (int fd, const iovec* iov, int count, off_t offset)) {
  if (!g_process.is_block_fd(fd)) return REAL(preadv)(fd, iov, count, offset);
  check_fence();
  return read_blocks(fd, iov, count, offset, __builtin_return_address(0));
}
HOOK_ALIAS(preadv64, preadv)

HOOK_AS(ssize_t, read, (int fd, void* buffer, size_t size)) {
  if (!g_process.is_block_fd(fd)) return REAL(read)(fd, buffer, size);
  check_fence();
  const iovec iov{buffer, size};
  return at_position(fd, [&](off_t position) { return read_blocks(fd, &iov, 1, position); });
}
HOOK_AS(ssize_t, __read_chk, (int fd, void* buffer, size_t size, size_t)) { return helium_read(fd, buffer, size); }

HOOK_AS(ssize_t, readv, (int fd, const iovec* iov, int count)) {
  if (!g_process.is_block_fd(fd)) return REAL(readv)(fd, iov, count);
  check_fence();
  return at_position(fd, [&](off_t position) { return read_blocks(fd, iov, count, position); });
}

// --- Writing ---

HOOK_AS(ssize_t, pwritev, (int fd, const iovec* iov, int count, off_t offset)) {
  if (!may_write(fd, offset, bytes_of(iov, count))) return -1;
  if (!g_process.is_tracked(fd))
    return write_plain(fd, bytes_of(iov, count), [&] { return REAL(pwritev)(fd, iov, count, offset); });
  check_fence();
  return g_process.is_block_fd(fd) ? write_blocks(fd, iov, count, offset) : write_wal(fd, iov, count, offset);
}
HOOK_ALIAS(pwritev64, pwritev)

HOOK_AS(ssize_t, pwrite, (int fd, const void* buffer, size_t size, off_t offset)) {
  if (!may_write(fd, offset, size)) return -1;
  if (!g_process.is_tracked(fd)) return write_plain(fd, size, [&] { return REAL(pwrite)(fd, buffer, size, offset); });
  check_fence();
  const iovec iov{const_cast<void*>(buffer), size};
  return g_process.is_block_fd(fd) ? write_blocks(fd, &iov, 1, offset) : write_wal(fd, &iov, 1, offset);
}
HOOK_ALIAS(pwrite64, pwrite)

HOOK_AS(ssize_t, writev, (int fd, const iovec* iov, int count)) {
  if (!may_write(fd, -1, bytes_of(iov, count))) return -1;
  if (!g_process.is_tracked(fd)) return write_plain(fd, 0, [&] { return REAL(writev)(fd, iov, count); });
  check_fence();
  if (!g_process.is_block_fd(fd)) return write_wal(fd, iov, count, -1);
  return at_position(fd, [&](off_t position) { return write_blocks(fd, iov, count, position); });
}

HOOK_AS(ssize_t, write, (int fd, const void* buffer, size_t size)) {
  if (!may_write(fd, -1, size)) return -1;
  if (fd == STDERR_FILENO && truncate_log_message(buffer, size)) return static_cast<ssize_t>(size);
  if (!g_process.is_tracked(fd)) return write_plain_at_position(fd, buffer, size);
  const iovec iov{const_cast<void*>(buffer), size};
  return helium_writev(fd, &iov, 1);
}

// If either descriptor is tracked, the data is copied through memory instead of inside the kernel.
HOOK_AS(ssize_t, copy_file_range, (int in, off_t* in_offset, int out, off_t* out_offset, size_t size, unsigned flags)) {
  if (!g_process.active() || (!g_process.is_tracked(in) && !g_process.is_tracked(out)))
    return REAL(syscall)(SYS_copy_file_range, in, in_offset, out, out_offset, size, flags);
  char buffer[8 * kBlockSize];
  if (size > sizeof buffer) size = sizeof buffer;
  const ssize_t bytes_read =
      in_offset != nullptr ? helium_pread(in, buffer, size, *in_offset) : helium_read(in, buffer, size);
  if (bytes_read <= 0) return bytes_read;
  const ssize_t written = out_offset != nullptr
                              ? helium_pwrite(out, buffer, static_cast<size_t>(bytes_read), *out_offset)
                              : helium_write(out, buffer, static_cast<size_t>(bytes_read));
  const ssize_t transferred = written < 0 ? 0 : written;
  if (in_offset != nullptr)
    *in_offset += transferred;
  else if (transferred < bytes_read)
    REAL(lseek)(in, transferred - bytes_read, SEEK_CUR);
  if (out_offset != nullptr) *out_offset += transferred;
  return written;
}

HOOK_AS(ssize_t, sendfile, (int out, int in, off_t* offset, size_t size)) {
  if (!g_process.active() || (!g_process.is_tracked(in) && !g_process.is_tracked(out)))
    return REAL(syscall)(SYS_sendfile, out, in, offset, size);
  return helium_copy_file_range(in, offset, out, nullptr, size, 0);
}
HOOK_ALIAS(sendfile64, sendfile)

// --- Size ---

// A block file appears to have no holes, regardless of which blocks are cached.
HOOK_AS(off_t, lseek, (int fd, off_t offset, int whence)) {
  if (!g_process.is_block_fd(fd) || (whence != SEEK_END && whence != SEEK_DATA && whence != SEEK_HOLE))
    return REAL(lseek)(fd, offset, whence);
  const off_t size = g_process.arena.size(g_process.file(fd).ref());
  if (whence == SEEK_END) return REAL(lseek)(fd, size + offset, SEEK_SET);
  if (offset < 0 || offset >= size) return fail_with_errno(ENXIO);
  return REAL(lseek)(fd, whence == SEEK_DATA ? offset : size, SEEK_SET);
}
HOOK_ALIAS(lseek64, lseek)

HOOK_AS(int, fstat, (int fd, struct stat* result)) {
  if (REAL(fstat)(fd, result) != 0) return -1;
  if (g_process.is_block_fd(fd)) fill_stat_size(g_process.file(fd).ref(), *result);
  return 0;
}
HOOK_ALIAS(fstat64, fstat)
HOOK_AS(int, __fxstat, (int, int fd, struct stat* result)) { return helium_fstat(fd, result); }
HOOK_ALIAS(__fxstat64, __fxstat)

HOOK_AS(int, ftruncate, (int fd, off_t length)) {
  if (!g_process.is_block_fd(fd)) return REAL(ftruncate)(fd, length);
  check_fence();
  return truncate_blocks(fd, length);
}
HOOK_ALIAS(ftruncate64, ftruncate)

HOOK_AS(int, truncate, (const char* name, off_t length)) {
  if (!active()) return REAL(truncate)(name, length);
  // PostgreSQL truncates the files of a dropped relation after the commit, where a cancel must not stop it.
  const ResolvedPath resolved(name);
  const int fd = resolved.is_file() ? open_blocks(resolved.path, O_WRONLY, 0, Cancel::kNever)
                                    // open_any() also detects a block file under another name, such as a link.
                                    : open_any(AT_FDCWD, name, O_WRONLY | O_CLOEXEC, 0);
  if (fd < 0) return -1;
  const int result = helium_ftruncate(fd, length);
  const int saved_errno = errno;
  helium_close(fd);
  errno = saved_errno;
  return result;
}
HOOK_ALIAS(truncate64, truncate)

HOOK_AS(int, posix_fallocate, (int fd, off_t offset, off_t length)) {
  if (!may_write(fd, offset, static_cast<uint64_t>(length))) return ENOSPC;
  if (!g_process.is_block_fd(fd))
    return may_allocate_segment(fd, static_cast<uint64_t>(length)) ? REAL(posix_fallocate)(fd, offset, length) : ENOMEM;
  check_fence();
  return allocate_blocks(fd, offset, length);
}
HOOK_ALIAS(posix_fallocate64, posix_fallocate)

HOOK_AS(int, fallocate, (int fd, int mode, off_t offset, off_t length)) {
  if (!may_write(fd, offset, static_cast<uint64_t>(length))) return -1;
  if (!g_process.is_block_fd(fd)) return REAL(fallocate)(fd, mode, offset, length);
  check_fence();
  if (mode != 0) return fail_with_errno(EOPNOTSUPP);
  const int error = allocate_blocks(fd, offset, length);
  return error == 0 ? 0 : fail_with_errno(error);
}
HOOK_ALIAS(fallocate64, fallocate)

// --- Durability ---
//
// A sync of WAL waits for the safekeeper quorum, and auxiliary files are made durable through WAL. Other files in the
// data directory are a cache and are not synced. Files elsewhere (a server-side base backup, an extension's own files)
// are synced by the kernel as usual.

HOOK_AS(int, fdatasync, (int fd)) {
  if (!active()) return REAL(fdatasync)(fd);
  if (g_process.is_wal_fd(fd)) return sync_wal(fd);
  return !g_process.is_tracked(fd) && is_outside_data_dirs(fd) ? REAL(fdatasync)(fd) : 0;
}
HOOK_AS(int, fsync, (int fd)) {
  if (!active()) return REAL(fsync)(fd);
  if (g_process.is_wal_fd(fd)) return sync_wal(fd);
  if (g_process.is_tracked(fd)) return 0;
  if (is_outside_data_dirs(fd)) return REAL(fsync)(fd);
  int result = 0;
  return sync_system_settings(fd, result) ? result : sync_auxiliary(fd);
}
HOOK_AS(int, sync_file_range, (int fd, off_t offset, off_t length, unsigned flags)) {
  if (active() && (g_process.is_tracked(fd) || !is_outside_data_dirs(fd))) return 0;
  return static_cast<int>(REAL(syscall)(SYS_sync_file_range, fd, offset, length, flags));
}
HOOK_AS(int, syncfs, (int fd)) {
  if (active() && (g_process.is_tracked(fd) || !is_outside_data_dirs(fd))) return 0;
  return static_cast<int>(REAL(syscall)(SYS_syncfs, fd));
}
// sync() is not intercepted, because it does not refer to a file.

HOOK_AS(int, posix_fadvise, (int fd, off_t offset, off_t length, int advice)) {
  if (!g_process.is_block_fd(fd)) return REAL(posix_fadvise)(fd, offset, length, advice);
  check_fence();
  if (advice == POSIX_FADV_WILLNEED) advise_blocks(fd, offset, length);
  return 0;
}
HOOK_ALIAS(posix_fadvise64, posix_fadvise)

HOOK_AS(void*, mmap, (void* address, size_t size, int protection, int flags, int fd, off_t offset)) {
  if (g_process.is_block_fd(fd)) {
    errno = ENODEV;  // The file on disk is empty, so a mapping of it would not show the blocks' contents.
    return MAP_FAILED;
  }
  return REAL(mmap)(address, size, protection, flags, fd, offset);
}
HOOK_ALIAS(mmap64, mmap)

// --- Names ---

HOOK_AS(int, stat, (const char* name, struct stat* result)) {
  const ResolvedPath resolved(name);
  if (resolved.is_file()) return stat_blocks(resolved.path, result);
  if (resolved.new_version_dir() != nullptr) return fail_with_errno(ENOENT);
  if (const int error = resolved.is(PathKind::kWalFile) ? await_wal_to_archive(resolved.path) : 0)
    return fail_with_errno(error);
  const size_t growth = extension_script_growth(name);
  const int status = REAL(stat)(resolved.name, result);
  if (status == 0) result->st_size += static_cast<off_t>(growth);
  return status;
}
HOOK_ALIAS(stat64, stat)
HOOK_AS(int, lstat, (const char* name, struct stat* result)) {
  const ResolvedPath resolved(name);
  return resolved.is_file() ? stat_blocks(resolved.path, result) : REAL(lstat)(resolved.name, result);
}
HOOK_ALIAS(lstat64, lstat)
HOOK_AS(int, __xstat, (int, const char* name, struct stat* result)) { return helium_stat(name, result); }
HOOK_ALIAS(__xstat64, __xstat)
HOOK_AS(int, __lxstat, (int, const char* name, struct stat* result)) { return helium_lstat(name, result); }
HOOK_ALIAS(__lxstat64, __lxstat)

HOOK_AS(int, fstatat, (int directory, const char* name, struct stat* result, int flags)) {
  if (directory == AT_FDCWD || (name != nullptr && *name == '/')) {
    const ResolvedPath resolved(name);
    return resolved.is_file() ? stat_blocks(resolved.path, result)
                              : REAL(fstatat)(directory, resolved.name, result, flags);
  }
  if (g_process.is_block_fd(directory) && (flags & AT_EMPTY_PATH)) return helium_fstat(directory, result);
  return REAL(fstatat)(directory, name, result, flags);
}
HOOK_ALIAS(fstatat64, fstatat)
HOOK_AS(int, __fxstatat, (int, int directory, const char* name, struct stat* result, int flags)) {
  return helium_fstatat(directory, name, result, flags);
}
HOOK_ALIAS(__fxstatat64, __fxstatat)

HOOK_AS(int, access, (const char* name, int mode)) {
  const ResolvedPath resolved(name);
  if (!resolved.is_file()) return REAL(access)(resolved.name, mode);
  const int result = access_blocks(resolved.path, mode);
  if (result != 0) note_unused_file_name(resolved.path, __builtin_return_address(0));
  return result;
}
HOOK_AS(int, faccessat, (int directory, const char* name, int mode, int flags)) {
  if (directory == AT_FDCWD || (name != nullptr && *name == '/')) {
    const ResolvedPath resolved(name);
    return resolved.is_file() ? access_blocks(resolved.path, mode)
                              : REAL(faccessat)(directory, resolved.name, mode, flags);
  }
  return REAL(faccessat)(directory, name, mode, flags);
}

namespace {
int unlink_path(const ResolvedPath& resolved) {
  if (resolved.is_file()) return unlink_blocks(resolved.path);
  if (resolved.is(PathKind::kTablespaceLink)) return unlink_tablespace(resolved.name, resolved.path);
  const int result = REAL(unlink)(resolved.name);
  if (result == 0 && g_process.active()) on_unlinked(resolved.name);
  return result;
}
int rmdir_path(const ResolvedPath& resolved) {
  if (resolved.is_database()) return remove_database(resolved.name, resolved.path);
  if (resolved.is(PathKind::kTablespaceLink)) return remove_tablespace_dir(resolved.name, resolved.path);
  return REAL(rmdir)(resolved.name);
}
}  // namespace

HOOK_AS(int, unlink, (const char* name)) { return unlink_path(ResolvedPath(name)); }
HOOK_AS(int, remove, (const char* name)) {
  const ResolvedPath resolved(name);
  if (resolved.is_database()) return remove_database(resolved.name, resolved.path);
  if (unlink_path(resolved) == 0) return 0;
  return errno == EISDIR ? rmdir_path(resolved) : -1;
}
HOOK_AS(int, unlinkat, (int directory, const char* name, int flags)) {
  if (directory == AT_FDCWD || (name != nullptr && *name == '/')) {
    const ResolvedPath resolved(name);
    return flags & AT_REMOVEDIR ? rmdir_path(resolved) : unlink_path(resolved);
  }
  return REAL(unlinkat)(directory, name, flags);
}

// PostgreSQL never renames or links block files. An attempt fails with EXDEV, as if they were on another file system.
HOOK_AS(int, rename, (const char* from, const char* to)) {
  const ResolvedPath source(from), target(to);
  if (source.is_file() || target.is_file()) return fail_with_errno(EXDEV);
  const int result = REAL(rename)(source.name, target.name);
  if (result == 0 && g_process.active()) on_renamed(source.name);
  return result;
}
HOOK_AS(int, renameat, (int from_directory, const char* from, int to_directory, const char* to)) {
  if ((from_directory == AT_FDCWD && ResolvedPath(from).is_file()) ||
      (to_directory == AT_FDCWD && ResolvedPath(to).is_file()))
    return fail_with_errno(EXDEV);
  return REAL(renameat)(from_directory, from, to_directory, to);
}
HOOK_AS(int, link, (const char* from, const char* to)) {
  const ResolvedPath source(from), target(to);
  if (source.is_file() || target.is_file()) return fail_with_errno(EXDEV);
  return REAL(link)(source.name, target.name);
}
HOOK_AS(int, chmod, (const char* name, mode_t mode)) {
  const ResolvedPath resolved(name);
  if (resolved.is_file()) return 0;  // Files in the cache belong to the agent.
  // CREATE TABLESPACE calls chmod() on LOCATION, which also checks that the directory exists. Helium stores nothing
  // there, so the hook reports success without changing the directory. During replay it does not even check that the
  // directory exists, because LOCATION is a path on the primary's machine.
  if (resolved.is_absolute() && process_kind() == ProcessKind::kStartup) return 0;
  struct stat dir;
  if (resolved.is_absolute() && REAL(stat)(resolved.name, &dir) == 0 && S_ISDIR(dir.st_mode)) return 0;
  return REAL(chmod)(resolved.name, mode);
}

// PostgreSQL creates a tablespace as a link from pg_tblspc to its location. The hook makes the link point into the
// cache directory instead.
HOOK_AS(int, symlink, (const char* target, const char* name)) {
  const ResolvedPath resolved(name);
  if (resolved.is(PathKind::kTablespaceLink)) return link_tablespace(target, resolved.name, resolved.path);
  return REAL(symlink)(target, resolved.name);
}
namespace {
ssize_t read_link(const char* name, char* buffer, size_t size) {
  const ResolvedPath resolved(name);
  if (resolved.is(PathKind::kTablespaceLink)) return read_tablespace_link(resolved.name, resolved.path, buffer, size);
  return REAL(readlink)(resolved.name, buffer, size);
}
}  // namespace
HOOK_AS(ssize_t, readlink, (const char* name, char* buffer, size_t size)) { return read_link(name, buffer, size); }
HOOK_AS(ssize_t, __readlink_chk, (const char* name, char* buffer, size_t size, size_t)) {
  return read_link(name, buffer, size);
}
HOOK_AS(int, mkdir, (const char* name, mode_t mode)) {
  const ResolvedPath resolved(name);
  if (resolved.is_database()) return make_database(resolved.name, resolved.path, mode);
  if (const char* dir = resolved.new_version_dir()) return remember_version_dir(dir);
  return REAL(mkdir)(resolved.name, mode);
}
HOOK_AS(int, rmdir, (const char* name)) { return rmdir_path(ResolvedPath(name)); }

HOOK_AS(DIR*, opendir, (const char* name)) {
  check_may_back_up(name);
  const ResolvedPath resolved(name);
  if (resolved.is(PathKind::kRelDir)) return open_merged(resolved.name, resolved.path);
  if (resolved.is(PathKind::kSlruDir)) return open_slru_dir(resolved.path);
  return REAL(opendir)(resolved.name);
}
HOOK_AS(dirent*, readdir, (DIR * stream)) { return read_merged(stream); }
HOOK_ALIAS(readdir64, readdir)
HOOK_AS(int, closedir, (DIR * stream)) { return close_merged(stream); }
HOOK_AS(void, rewinddir, (DIR * stream)) { rewind_merged(stream); }

// --- Processes ---

HOOK_AS(int, epoll_wait, (int set, epoll_event* events, int max_events, int timeout)) {
  if (!g_process.active()) return REAL(epoll_wait)(set, events, max_events, timeout);
  run_backend_tasks();
  return epoll_wait_or_finish_exit(set, events, max_events, timeout);
}

HOOK_AS(pid_t, fork, ()) {
  if (!active()) return REAL(fork)();
  const pid_t parent = getpid();
  const pid_t child = REAL(fork)();
  if (child == 0) init_after_fork(parent);
  return child;
}
HOOK_ALIAS(_Fork, fork)

// PostgreSQL's children request SIGPWR when the postmaster dies (PostmasterDeathSignalInit). That would replace the
// SIGKILL that this library has requested, and a process that waits for a lock would survive.
HOOK_AS(int, prctl, (int option, ...)) {
  va_list list;
  va_start(list, option);
  unsigned long arguments[4];
  for (unsigned long& argument : arguments) argument = va_arg(list, unsigned long);
  va_end(list);
  if (option == PR_SET_PDEATHSIG && g_process.active() && g_process.arena.header().expect_parent)
    arguments[0] = SIGKILL;
  return REAL(prctl)(option, arguments[0], arguments[1], arguments[2], arguments[3]);
}

HOOK_AS(void, _exit, (int status)) {
  release_process_slot();
  REAL(syscall)(SYS_exit_group, status);
  __builtin_unreachable();
}
HOOK_ALIAS(_Exit, _exit)
