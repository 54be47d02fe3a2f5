#include "pageserver/tenant/reserving_disk.h"

#include <fmt/format.h>

namespace helium::pageserver {
namespace {

// The free disk space is checked each time a file has grown by this many bytes.
constexpr uint64_t kUncheckedBytes = 256 << 10;

class ReservingFile : public WritableFile {
 public:
  ReservingFile(std::unique_ptr<WritableFile> file, std::filesystem::path path, std::shared_ptr<Disk> disk,
                uint64_t reserve_bytes)
      : file_(std::move(file)), path_(std::move(path)), disk_(std::move(disk)), reserve_bytes_(reserve_bytes) {}

  Status append(ByteView bytes) override {
    unchecked_bytes_ += bytes.size();
    if (unchecked_bytes_ > kUncheckedBytes) {
      if (disk_->free_bytes(path_.parent_path()) < reserve_bytes_ + bytes.size()) {
        return fail(ErrorCode::kNoSpace,
                    fmt::format("write '{}': the disk is full, except for {} MB that are reserved for "
                                "the safekeepers and the control plane",
                                path_.string(), reserve_bytes_ >> 20));
      }
      unchecked_bytes_ = 0;
    }
    return file_->append(bytes);
  }
  Status write_at(uint64_t offset, ByteView bytes) override { return file_->write_at(offset, bytes); }
  Status sync() override { return file_->sync(); }

 private:
  const std::unique_ptr<WritableFile> file_;
  const std::filesystem::path path_;
  const std::shared_ptr<Disk> disk_;
  const uint64_t reserve_bytes_;
  uint64_t unchecked_bytes_ = 0;
};

class ReservingDisk : public Disk {
 public:
  using Path = std::filesystem::path;
  ReservingDisk(std::shared_ptr<Disk> disk, uint64_t reserve_bytes)
      : disk_(std::move(disk)), reserve_bytes_(reserve_bytes) {}

  Result<std::unique_ptr<WritableFile>> create_file(const Path& path) override {
    HELIUM_ASSIGN(auto file, disk_->create_file(path));
    return std::unique_ptr<WritableFile>(std::make_unique<ReservingFile>(std::move(file), path, disk_, reserve_bytes_));
  }
  Status rename(const Path& from, const Path& to) override { return disk_->rename(from, to); }
  Status remove_file(const Path& path) override { return disk_->remove_file(path); }
  Status make_dir(const Path& path) override { return disk_->make_dir(path); }
  Status sync_dir(const Path& path) override { return disk_->sync_dir(path); }
  bool read_if_cached(const Path& path, uint64_t offset, MutableByteView to) override {
    return disk_->read_if_cached(path, offset, to);
  }
  void drop_from_page_cache(const Path& path) override { disk_->drop_from_page_cache(path); }

 private:
  const std::shared_ptr<Disk> disk_;
  const uint64_t reserve_bytes_;
};

}  // namespace

std::shared_ptr<Disk> reserving_disk(std::shared_ptr<Disk> disk, uint64_t reserve_bytes) {
  return std::make_shared<ReservingDisk>(std::move(disk), reserve_bytes);
}

}  // namespace helium::pageserver
