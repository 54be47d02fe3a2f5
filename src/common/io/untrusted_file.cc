#include "common/io/untrusted_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "common/io/durable_file.h"

namespace helium {
namespace {

// Checks that the opened `file` is a regular file and, when running as root, that it has no other hard link. Returns 0
// or an errno. EAGAIN means that `path` now refers to another file.
int check_untrusted(int directory, const char* path, int file) {
  struct stat opened{}, path_stat{};
  if (::fstat(file, &opened) != 0) return errno;
  if (!S_ISREG(opened.st_mode)) return ENXIO;
  if (::geteuid() != 0) return 0;
  // Also check that `path` still names the opened file and has a link count of 1. Otherwise an attacker could create a
  // hard link to one of root's files and remove it right after the open, so that fstat() reports a single link.
  if (::fstatat(directory, path, &path_stat, AT_SYMLINK_NOFOLLOW) != 0) return errno;
  if (path_stat.st_dev != opened.st_dev || path_stat.st_ino != opened.st_ino) return EAGAIN;
  return path_stat.st_nlink > 1 || opened.st_nlink > 1 ? EMLINK : 0;
}

}  // namespace

int open_untrusted(int directory, const char* path, int flags, int mode) {
  // The open is retried if `path` is replaced between the open and the checks. That can happen without an attack,
  // because Helium itself replaces files by renaming.
  constexpr int kAttempts = 10;
  int error = EAGAIN;
  for (int attempt = 0; attempt < kAttempts && error == EAGAIN; ++attempt) {
    const int file = ::openat(directory, path, (flags & ~O_TRUNC) | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY, mode);
    if (file < 0) return -1;
    error = check_untrusted(directory, path, file);
    if (error == 0 && (flags & O_TRUNC) != 0 && ::ftruncate(file, 0) != 0) error = errno;
    if (error == 0) return file;
    ::close(file);
  }
  errno = error;
  return -1;
}

Result<Fd> open_untrusted_file(const std::filesystem::path& path, int flags, int mode) {
  Fd file(open_untrusted(AT_FDCWD, path.c_str(), flags | O_CLOEXEC, mode));
  if (file) return file;
  const int error = errno;
  const std::string what = fmt::format("could not open '{}'", path.string());
  if (error == ENXIO) return fail(ErrorCode::kIo, what + ": it is not a regular file", "Remove it.");
  if (error == EMLINK)
    return fail(ErrorCode::kIo, what + ": it is a hard link", "Remove it, or replace it with a copy.");
  return fail_errno(what, error);
}

Result<std::string> read_untrusted_file(const Fd& file, size_t bytes_max) {
  struct stat status{};
  if (::fstat(file.get(), &status) != 0) return fail_errno("could not get the file size", errno);
  if (static_cast<uint64_t>(status.st_size) > bytes_max)
    return fail(ErrorCode::kInvalid, fmt::format("the file is larger than {} bytes", bytes_max));
  std::string text(static_cast<size_t>(status.st_size), '\0');
  HELIUM_TRY(pread_exact(file, std::as_writable_bytes(std::span(text)), 0));
  return text;
}

Result<std::string> read_untrusted_file(const std::filesystem::path& path, size_t bytes_max) {
  HELIUM_ASSIGN(const Fd file, open_untrusted_file(path, O_RDONLY));
  Result<std::string> text = read_untrusted_file(file, bytes_max);
  if (!text) return fail(std::move(text).error().context(fmt::format("read '{}'", path.string())));
  return text;
}

std::string read_file_tail(const Fd& file, size_t bytes_max, uint64_t from) {
  struct stat status{};
  if (::fstat(file.get(), &status) != 0 || static_cast<uint64_t>(status.st_size) <= from) return "";
  std::string text(std::min<uint64_t>(status.st_size - from, bytes_max), '\0');
  text.resize(std::max<ssize_t>(0, ::pread(file.get(), text.data(), text.size(), status.st_size - text.size())));
  return text;
}

}  // namespace helium
