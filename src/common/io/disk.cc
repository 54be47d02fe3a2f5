#include "common/io/disk.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <system_error>

#include "common/base/check.h"
#include "common/io/durable_file.h"

namespace helium {
namespace fs = std::filesystem;
namespace {

// Zeros are written in small chunks. The kernel caches the data of one write in a single folio, and every later small
// write and sync has to walk through that whole folio.
constexpr size_t kZeroChunk = 32 * 1024;

class RealFile : public WritableFile {
 public:
  RealFile(Fd fd, fs::path path) : fd_(std::move(fd)), path_(std::move(path)) {}

  Status append(ByteView bytes) override {
    HELIUM_TRY(with_path(pwrite_all(fd_, bytes, size_)));
    size_ += bytes.size();
    return {};
  }
  Status write_at(uint64_t offset, ByteView bytes) override { return with_path(pwrite_all(fd_, bytes, offset)); }
  Status sync() override {
    fsync_or_die(fd_, path_.string());
    return {};
  }

 private:
  Status with_path(Status status) const {
    if (!status) return fail(std::move(status).error().context(fmt::format("write '{}'", path_.string())));
    return status;
  }

  Fd fd_;
  fs::path path_;
  uint64_t size_ = 0;
};

class RealOpenFile : public OpenFile {
 public:
  RealOpenFile(Fd fd, fs::path path) : fd_(std::move(fd)), path_(std::move(path)) {}

  Status read_at(uint64_t offset, MutableByteView to) const override { return pread_exact(fd_, to, offset); }
  Status write_at(uint64_t offset, ByteView bytes) override { return pwrite_all(fd_, bytes, offset); }
  void sync() override { fdatasync_or_die(fd_, path_.string()); }
  uint64_t data_end() const override {
    for (off_t end = 0;;) {
      const off_t data = ::lseek(fd_.get(), end, SEEK_DATA);
      if (data < 0) return errno == ENXIO ? static_cast<uint64_t>(end) : UINT64_MAX;
      end = ::lseek(fd_.get(), data, SEEK_HOLE);
      if (end <= data) return UINT64_MAX;
    }
  }

 private:
  Fd fd_;
  fs::path path_;
};

class RealDisk : public Disk {
 public:
  Result<std::unique_ptr<WritableFile>> create_file(const fs::path& path) override {
    HELIUM_ASSIGN(Fd fd, helium::open_file(path, O_CREAT | O_TRUNC | O_WRONLY));
    return std::unique_ptr<WritableFile>(std::make_unique<RealFile>(std::move(fd), path));
  }
  Status rename(const fs::path& from, const fs::path& to) override {
    if (::rename(from.c_str(), to.c_str()) != 0)
      return fail_errno(fmt::format("could not rename '{}'", from.string()), errno);
    return {};
  }
  Status remove_file(const fs::path& path) override {
    if (::unlink(path.c_str()) != 0) return fail_errno(fmt::format("could not remove '{}'", path.string()), errno);
    return {};
  }
  Status make_dir(const fs::path& path) override {
    if (::mkdir(path.c_str(), 0755) != 0 && errno != EEXIST) {
      return fail_errno(fmt::format("could not create directory '{}'", path.string()), errno);
    }
    return {};
  }
  Status sync_dir(const fs::path& path) override { return helium::sync_dir(path); }
  bool read_if_cached(const fs::path& path, uint64_t offset, MutableByteView to) override {
    const Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    const iovec all{to.data(), to.size()};
    return file &&
           ::preadv2(file.get(), &all, 1, static_cast<off_t>(offset), RWF_NOWAIT) == static_cast<ssize_t>(to.size());
  }
  void drop_from_page_cache(const fs::path& path) override {
    if (const Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC)); file)
      ::posix_fadvise(file.get(), 0, 0, POSIX_FADV_DONTNEED);
  }
};

Result<fs::directory_iterator> entries_of(const fs::path& path) {
  std::error_code error;
  fs::directory_iterator entries(path, error);
  if (error) return fail_errno(fmt::format("could not list directory '{}'", path.string()), error.value());
  return entries;
}

}  // namespace

Status Disk::create_filled(const fs::path& path, std::span<const Piece> pieces, uint64_t size,
                           uint64_t allocated_bytes) {
  static const Bytes zeros(kZeroChunk);
  const auto fill = [&]() -> Status {
    HELIUM_ASSIGN(const Fd file, helium::open_file(path, O_CREAT | O_TRUNC | O_WRONLY));
    uint64_t at = 0;
    const auto zeros_up_to = [&](uint64_t end) -> Status {
      CHECK(at <= end);
      while (at < std::min(end, allocated_bytes)) {
        const ByteView part =
            ByteView(zeros).first(std::min<uint64_t>(kZeroChunk, std::min(end, allocated_bytes) - at));
        HELIUM_TRY(pwrite_all(file, part, at));
        at += part.size();
      }
      at = end;
      return {};
    };
    for (const Piece& piece : pieces) {
      HELIUM_TRY(zeros_up_to(piece.offset));
      HELIUM_TRY(pwrite_all(file, piece.bytes, at));
      at += piece.bytes.size();
    }
    HELIUM_TRY(zeros_up_to(size));
    if (::ftruncate(file.get(), static_cast<off_t>(size)) != 0) return fail_errno("could not set the file size", errno);
    fsync_or_die(file, path.string());
    return {};
  };
  if (Status filled = fill(); !filled) {
    ::unlink(path.c_str());
    return fail(std::move(filled).error().context(fmt::format("write '{}'", path.string())));
  }
  return {};
}

Result<std::unique_ptr<OpenFile>> Disk::open_file(const fs::path& path, Access access) {
  HELIUM_ASSIGN(Fd fd, helium::open_file(path, access == Access::kRead ? O_RDONLY : O_RDWR));
  return std::unique_ptr<OpenFile>(std::make_unique<RealOpenFile>(std::move(fd), path));
}

Status Disk::link(const fs::path& from, const fs::path& to) {
  if (::link(from.c_str(), to.c_str()) == 0) return {};
  HELIUM_ASSIGN(const Bytes content, read_all(from));
  const Piece all{0, content};
  return create_filled(to, {&all, 1}, content.size(), content.size());
}

Status Disk::remove_tree(const fs::path& path) {
  std::error_code error;
  fs::remove_all(path, error);
  if (error) return fail_errno(fmt::format("could not remove '{}'", path.string()), error.value());
  return {};
}

Status Disk::make_dirs(const fs::path& path) { return helium::make_dirs(path); }

Result<std::shared_ptr<void>> Disk::lock_file(const fs::path& path) {
  HELIUM_ASSIGN(Fd fd, helium::open_file(path, O_RDONLY));
  if (::flock(fd.get(), LOCK_EX | LOCK_NB) != 0) {
    return fail(ErrorCode::kExists, fmt::format("'{}' is locked by another process", path.string()));
  }
  return std::shared_ptr<void>(std::make_shared<Fd>(std::move(fd)));
}

uint64_t Disk::free_bytes(const fs::path& dir) {
  std::error_code error;
  // If fs::space() fails, it reports UINT64_MAX, which callers treat as unknown.
  return fs::space(dir, error).available;
}

bool Disk::exists(const fs::path& path) {
  std::error_code ignored;
  return fs::exists(path, ignored);
}

Status Disk::read(const fs::path& path, uint64_t offset, MutableByteView to) {
  HELIUM_ASSIGN(const Fd fd, helium::open_file(path, O_RDONLY));
  return pread_exact(fd, to, offset);
}

Result<Bytes> Disk::read_all(const fs::path& path) { return read_file(path); }

Result<std::vector<Disk::Entry>> Disk::list_dir(const fs::path& path) {
  HELIUM_ASSIGN(fs::directory_iterator entries, entries_of(path));
  std::error_code error;
  std::vector<Entry> found;
  for (; entries != fs::directory_iterator(); entries.increment(error)) {
    struct stat status{};
    if (::stat(entries->path().c_str(), &status) != 0 || !S_ISREG(status.st_mode)) continue;
    found.push_back({entries->path().filename().string(), static_cast<uint64_t>(status.st_size)});
  }
  if (error) return fail_errno(fmt::format("could not list directory '{}'", path.string()), error.value());
  return found;
}

Result<std::vector<std::string>> Disk::list_dirs(const fs::path& path) {
  HELIUM_ASSIGN(fs::directory_iterator entries, entries_of(path));
  std::error_code error;
  std::vector<std::string> found;
  for (; entries != fs::directory_iterator(); entries.increment(error)) {
    std::error_code ignored;
    if (entries->is_directory(ignored)) found.push_back(entries->path().filename().string());
  }
  if (error) return fail_errno(fmt::format("could not list directory '{}'", path.string()), error.value());
  return found;
}

Status Disk::replace_file(const fs::path& path, ByteView content) {
  fs::path temporary = path;
  temporary += ".tmp";
  const auto write = [&]() -> Status {
    HELIUM_ASSIGN(const std::unique_ptr<WritableFile> file, create_file(temporary));
    HELIUM_TRY(file->append(content));
    return file->sync();
  };
  if (Status written = write(); !written) {
    (void)remove_file(temporary);  // Free the disk space of the incomplete temporary file.
    return fail(std::move(written).error().context(fmt::format("replace '{}'", path.string())));
  }
  HELIUM_TRY(rename(temporary, path));
  return sync_dir(path.parent_path());
}

std::shared_ptr<Disk> real_disk() {
  static const auto disk = std::make_shared<RealDisk>();
  return disk;
}

}  // namespace helium
