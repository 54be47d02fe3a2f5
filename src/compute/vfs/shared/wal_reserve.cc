#include "compute/vfs/shared/wal_reserve.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace helium::vfs {
namespace {

constexpr const char* kReserveName = "wal_reserve";
// The smallest amount to release. ext4 commits its journal before it reuses freed blocks, which takes longer than many
// writes.
constexpr uint64_t kReserveStep = 64 << 10;

// Uses raw system calls, because inside PostgreSQL the file layer intercepts open() and related functions.
class LockedReserve {
 public:
  LockedReserve(int cache_dir_fd, int flags)
      : fd_(static_cast<int>(syscall(SYS_openat, cache_dir_fd, kReserveName, flags | O_CLOEXEC, 0600))) {
    while (fd_ >= 0 && flock(fd_, LOCK_EX) != 0 && errno == EINTR) {
    }
  }
  ~LockedReserve() {
    if (fd_ >= 0) syscall(SYS_close, fd_);
  }
  LockedReserve(const LockedReserve&) = delete;
  LockedReserve& operator=(const LockedReserve&) = delete;

  int fd() const { return fd_; }
  uint64_t size() const {
    struct stat info;
    return fd_ >= 0 && fstat(fd_, &info) == 0 ? static_cast<uint64_t>(info.st_size) : 0;
  }
  bool truncate(uint64_t size) const { return syscall(SYS_ftruncate, fd_, static_cast<off_t>(size)) == 0; }
  bool extend(uint64_t from, uint64_t to) const {
    return syscall(SYS_fallocate, fd_, 0, static_cast<off_t>(from), static_cast<off_t>(to - from)) == 0;
  }

 private:
  int fd_;
};

// Allocates space by writing zeros, for file systems without fallocate().
bool write_zeros(int fd, uint64_t from, uint64_t to) {
  static const char zeros[64 << 10] = {};
  while (from < to) {
    const size_t chunk_bytes = to - from < sizeof zeros ? static_cast<size_t>(to - from) : sizeof zeros;
    const long written = syscall(SYS_pwrite64, fd, zeros, chunk_bytes, static_cast<off_t>(from));
    if (written <= 0) return false;
    from += static_cast<uint64_t>(written);
  }
  return true;
}

}  // namespace

bool is_disk_full(int error) { return error == ENOSPC || error == EDQUOT; }

bool release_wal_reserve(int cache_dir_fd, uint64_t bytes) {
  const int saved_errno = errno;
  bool released = false;
  {
    const LockedReserve reserve(cache_dir_fd, O_RDWR);
    const uint64_t size = reserve.size();
    const uint64_t amount = (bytes / kReserveStep + 1) * kReserveStep;
    released = size > 0 && reserve.truncate(size > amount ? size - amount : 0);
  }
  errno = saved_errno;
  return released;
}

int64_t restore_wal_reserve(int cache_dir_fd, uint64_t target_bytes) {
  const LockedReserve reserve(cache_dir_fd, O_RDWR | O_CREAT);
  struct statvfs disk;
  if (reserve.fd() < 0 || fstatvfs(reserve.fd(), &disk) != 0) return -1;
  const uint64_t size = reserve.size();
  if (size >= target_bytes) return static_cast<int64_t>(size);
  const uint64_t missing = target_bytes - size;
  const uint64_t free = uint64_t{disk.f_bavail} * disk.f_frsize;
  // A quota may allow less than the free space that the file system reports.
  for (uint64_t amount = missing <= free ? missing : free / kReserveStep * kReserveStep; amount != 0;
       amount = amount / 2 / kReserveStep * kReserveStep) {
    if (reserve.extend(size, size + amount)) return static_cast<int64_t>(size + amount);
    const bool no_fallocate = errno == EOPNOTSUPP || errno == ENOSYS;
    if (no_fallocate && write_zeros(reserve.fd(), size, size + amount)) return static_cast<int64_t>(size + amount);
    const int error = errno;
    reserve.truncate(size);  // Part of the range may have been allocated.
    errno = error;
    if (!is_disk_full(error)) return -1;
  }
  return static_cast<int64_t>(size);
}

uint64_t wal_reserve_size(int cache_dir_fd) {
  struct stat info;
  return fstatat(cache_dir_fd, kReserveName, &info, 0) == 0 ? static_cast<uint64_t>(info.st_size) : 0;
}

}  // namespace helium::vfs
