#include "common/io/durable_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>

namespace helium {
namespace {

[[noreturn]] void abort_on_sync_failure(std::string_view what, int error) {
  std::fprintf(stderr, "could not fsync %.*s (%s): aborting, because written data may have been lost\n",
               static_cast<int>(what.size()), what.data(), std::strerror(error));
  std::abort();
}

}  // namespace

Result<Fd> open_file(const std::filesystem::path& path, int flags, int mode) {
  int fd;
  do {
    fd = ::open(path.c_str(), flags | O_CLOEXEC, mode);
  } while (fd < 0 && errno == EINTR);
  if (fd < 0) return fail_errno(fmt::format("could not open '{}'", path.string()), errno);
  return Fd(fd);
}

Status pread_exact(const Fd& file, MutableByteView bytes, uint64_t offset) {
  size_t bytes_read = 0;
  while (bytes_read < bytes.size()) {
    const ssize_t n = ::pread(file.get(), bytes.data() + bytes_read, bytes.size() - bytes_read,
                              static_cast<off_t>(offset + bytes_read));
    if (n < 0) {
      if (errno == EINTR) continue;
      return fail_errno(fmt::format("could not read {} bytes at offset {}", bytes.size(), offset), errno);
    }
    if (n == 0) {
      return fail(ErrorCode::kTruncated, fmt::format("could not read {} bytes at offset {}: the file ends at {}",
                                                     bytes.size(), offset, offset + bytes_read));
    }
    bytes_read += static_cast<size_t>(n);
  }
  return {};
}

Status pwrite_all(const Fd& file, ByteView bytes, uint64_t offset) {
  size_t bytes_written = 0;
  while (bytes_written < bytes.size()) {
    const ssize_t n = ::pwrite(file.get(), bytes.data() + bytes_written, bytes.size() - bytes_written,
                               static_cast<off_t>(offset + bytes_written));
    if (n < 0) {
      if (errno == EINTR) continue;
      return fail_errno(fmt::format("could not write {} bytes at offset {}", bytes.size(), offset), errno);
    }
    bytes_written += static_cast<size_t>(n);
  }
  return {};
}

void fdatasync_or_die(const Fd& file, std::string_view what) {
  if (::fdatasync(file.get()) != 0) abort_on_sync_failure(what, errno);
}

void fsync_or_die(const Fd& file, std::string_view what) {
  if (::fsync(file.get()) != 0) abort_on_sync_failure(what, errno);
}

Status sync_dir(const std::filesystem::path& dir) {
  HELIUM_ASSIGN(const Fd fd, open_file(dir.empty() ? "." : dir, O_RDONLY | O_DIRECTORY));
  fsync_or_die(fd, dir.string());
  return {};
}

Status write_durable(const std::filesystem::path& path, ByteView content) {
  std::filesystem::path temporary = path;
  temporary += ".tmp";
  {
    ::unlink(temporary.c_str());  // Never reuse an existing file, which another user may have replaced with a link.
    HELIUM_ASSIGN(const Fd file, open_file(temporary, O_CREAT | O_EXCL | O_WRONLY));
    if (Status written = pwrite_all(file, content, 0); !written) {
      ::unlink(temporary.c_str());
      return fail(std::move(written).error().context(fmt::format("write '{}'", path.string())));
    }
    fsync_or_die(file, temporary.string());
  }
  if (::rename(temporary.c_str(), path.c_str()) != 0) {
    return fail_errno(fmt::format("could not rename '{}' into place", temporary.string()), errno);
  }
  return sync_dir(path.parent_path());
}

Result<Bytes> read_file(const std::filesystem::path& path) {
  HELIUM_ASSIGN(const Fd file, open_file(path, O_RDONLY));
  Bytes content;
  size_t bytes_read = 0;
  while (true) {
    if (content.size() == bytes_read) content.resize(bytes_read + 4096 + bytes_read / 2);
    const ssize_t n = ::read(file.get(), content.data() + bytes_read, content.size() - bytes_read);
    if (n < 0) {
      if (errno == EINTR) continue;
      return fail_errno(fmt::format("could not read '{}'", path.string()), errno);
    }
    if (n == 0) break;
    bytes_read += static_cast<size_t>(n);
  }
  content.resize(bytes_read);
  return content;
}

Result<std::string> read_text_file(const std::filesystem::path& path) {
  HELIUM_ASSIGN(Bytes bytes, read_file(path));
  return std::string(as_text(bytes));
}

Status make_dirs(const std::filesystem::path& dir) {
  std::error_code ignored;  // Ignored, because mkdir() below reports the problem.
  if (dir.empty() || dir == "/" || std::filesystem::is_directory(dir, ignored)) return {};
  const std::filesystem::path parent = dir.parent_path();
  HELIUM_TRY(make_dirs(parent));
  if (::mkdir(dir.c_str(), 0755) != 0 && errno != EEXIST) {
    return fail_errno(fmt::format("could not create directory '{}'", dir.string()), errno);
  }
  return sync_dir(parent);
}

}  // namespace helium
