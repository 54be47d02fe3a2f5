#include "common/base/log_file.h"

#include <fcntl.h>
#include <linux/falloc.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <vector>

namespace helium {
namespace {

std::string rotated_log_path(const std::string& path, int age) {
  return age == 0 ? path : path + "." + std::to_string(age);
}

// Deletes the oldest file and renames FILE.1 to FILE.2, and so on. Afterwards the name FILE.1 is unused.
void shift_rotated_logs(const std::string& path) {
  ::unlink(rotated_log_path(path, kLogFiles - 1).c_str());
  for (int age = kLogFiles - 2; age >= 1; --age)
    ::rename(rotated_log_path(path, age).c_str(), rotated_log_path(path, age + 1).c_str());
}

bool same_log_file(const struct stat& a, const struct stat& b) { return a.st_dev == b.st_dev && a.st_ino == b.st_ino; }

// Appends the byte range [from, to) of `in` to `out`.
bool copy_log_range(int in, int out, off_t from, off_t to) {
  std::vector<char> buffer(256 << 10);
  while (from < to) {
    const ssize_t bytes_read =
        ::pread(in, buffer.data(), std::min<size_t>(buffer.size(), static_cast<size_t>(to - from)), from);
    if (bytes_read <= 0) return false;
    for (ssize_t done = 0; done < bytes_read;) {
      const ssize_t bytes_written = ::write(out, buffer.data() + done, static_cast<size_t>(bytes_read - done));
      if (bytes_written <= 0) return false;
      done += bytes_written;
    }
    from += bytes_read;
  }
  return true;
}

}  // namespace

bool rotate_own_log(const std::string& path, uint64_t bytes_max) {
  struct stat stderr_stat{}, path_stat{}, stdout_stat{};
  if (::fstat(STDERR_FILENO, &stderr_stat) != 0 || !S_ISREG(stderr_stat.st_mode) ||
      static_cast<uint64_t>(stderr_stat.st_size) < bytes_max)
    return false;
  // Do not rotate if `path` is no longer the file behind this process's stderr, because another program is then
  // rotating the log.
  if (::stat(path.c_str(), &path_stat) != 0 || !same_log_file(stderr_stat, path_stat)) return false;
  const std::string next = path + ".new";
  ::unlink(next.c_str());  // Never reuse an existing file, which another user may have replaced with a link.
  const int fd = ::open(next.c_str(), O_CREAT | O_EXCL | O_WRONLY | O_APPEND | O_CLOEXEC, stderr_stat.st_mode & 0777);
  if (fd < 0) return false;
  shift_rotated_logs(path);
  const bool renamed =
      ::rename(path.c_str(), rotated_log_path(path, 1).c_str()) == 0 && ::rename(next.c_str(), path.c_str()) == 0;
  if (renamed) {
    const bool stdout_too = ::fstat(STDOUT_FILENO, &stdout_stat) == 0 && same_log_file(stderr_stat, stdout_stat);
    ::dup2(fd, STDERR_FILENO);
    if (stdout_too) ::dup2(fd, STDOUT_FILENO);
  }
  ::close(fd);
  return renamed;
}

bool rotate_shared_log(const std::string& path, uint64_t bytes_max) {
  const int log = ::open(path.c_str(), O_RDWR | O_CLOEXEC);
  struct stat status{};
  if (log < 0 || ::fstat(log, &status) != 0 || static_cast<uint64_t>(status.st_size) < bytes_max) {
    if (log >= 0) ::close(log);
    return false;
  }
  // Compute how many bytes to move from the beginning of the log to the rotated file. FALLOC_FL_COLLAPSE_RANGE can
  // remove only a whole number of file system blocks, and cannot remove the entire file.
  const off_t block = status.st_blksize > 0 ? status.st_blksize : 4096;
  const off_t prefix_bytes = (status.st_size - 1) / block * block;
  ::unlink(rotated_log_path(path, kLogFiles - 1).c_str());  // On a full disk, this frees space for the copy.
  const std::string copy = path + ".new";
  const int to = ::open(copy.c_str(), O_CREAT | O_TRUNC | O_WRONLY | O_APPEND | O_CLOEXEC, status.st_mode & 0777);
  bool moved = to >= 0 && copy_log_range(log, to, 0, prefix_bytes);
  if (moved && ::fallocate(log, FALLOC_FL_COLLAPSE_RANGE, 0, prefix_bytes) != 0) {
    off_t copied = prefix_bytes;
    for (int round = 0; moved && round < 1000 && ::fstat(log, &status) == 0 && copied < status.st_size; ++round) {
      moved = copy_log_range(log, to, copied, status.st_size);
      copied = status.st_size;
    }
    moved = moved && ::ftruncate(log, 0) == 0;
  }
  if (moved) {
    shift_rotated_logs(path);
    moved = ::rename(copy.c_str(), rotated_log_path(path, 1).c_str()) == 0;
  } else {
    ::unlink(copy.c_str());
  }
  if (to >= 0) ::close(to);
  ::close(log);
  return moved;
}

}  // namespace helium
