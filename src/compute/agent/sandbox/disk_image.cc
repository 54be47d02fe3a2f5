#include "compute/agent/sandbox/disk_image.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
// These headers must be included after those of the C library.
#include <linux/fs.h>
#include <linux/loop.h>
#include <linux/major.h>

#include <cstring>

#include "common/base/log.h"
#include "common/base/quantity.h"
#include "common/io/durable_file.h"
#include "common/io/privileges.h"
#include "common/sandbox/bubblewrap.h"
#include "compute/agent/postgres/data_directory.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;

constexpr const char* kMountedImage = "cache/disk.img";
constexpr const char* kSavedImage = "kept_cache/disk.img";
constexpr const char* kUnloggedMarker = "kept_cache/has_unlogged_tables";

// Frees the blocks that are allocated but were never written. lseek() reports them as holes.
void free_unwritten_blocks(const Fd& file) {
  const off_t size = ::lseek(file.get(), 0, SEEK_END);
  for (off_t begin = 0, end = 0; end < size && (begin = ::lseek(file.get(), end, SEEK_HOLE)) >= 0 && begin < size;) {
    end = ::lseek(file.get(), begin, SEEK_DATA);
    if (end < 0 && errno != ENXIO) return;
    if (end < 0) end = size;
    ::fallocate(file.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, begin, end - begin);
  }
}

Status allocate_image(const Fd& file, uint64_t bytes, uint64_t reserve_bytes) {
  struct stat status{};
  if (::fstat(file.get(), &status) != 0) return fail_errno("stat the disk image", errno);
  std::error_code ignored;
  if (fs::space(".", ignored).available + status.st_blocks * uint64_t{512} >= bytes + reserve_bytes) {
    if (::fallocate(file.get(), 0, 0, static_cast<off_t>(bytes)) == 0) return {};
    if (errno != ENOSPC) return fail_errno("allocate the disk image", errno);
    free_unwritten_blocks(file);
  }
  return fail(ErrorCode::kNoSpace,
              fmt::format("the server lacks {} of free disk space for the endpoint", format_size(bytes)),
              "Free some space, suspend another endpoint, or lower the setting sandbox-disk.");
}

// Limits the I/O that a loop device has in flight to 1 MB. By default it is 160 MB, behind which the safekeepers' syncs
// for other tenants would wait in the queue of the machine's disk. Source: Linux, ABI/stable/sysfs-block.
Status limit_io_in_flight(int loop_number) {
  for (const auto& [name, value] : {std::pair{"nr_requests", "16\n"}, {"max_sectors_kb", "64\n"}}) {
    const std::string path = fmt::format("/sys/block/loop{}/queue/{}", loop_number, name);
    HELIUM_ASSIGN(const Fd file, open_file(path, O_WRONLY));
    if (read_text_file(path).value_or("") == value) continue;  // A device keeps its values, and a change is slow.
    if (::write(file.get(), value, std::strlen(value)) < 0) return fail_errno("write " + path, errno);
  }
  return {};
}

// The kernel frees the loop device when its last mount has gone, even if this process is killed.
// Returns kCorrupt if the file system is damaged. After any other error, the image is unchanged.
Status mount_image(const Fd& file, const fs::path& mount_point, unsigned long flags = 0) {
  HELIUM_ASSIGN(const Fd control, open_file("/dev/loop-control", O_RDWR));
  ::mkdir(mount_point.c_str(), 0700);
  for (int attempt = 0; attempt < 1000; ++attempt) {  // Another process may take the free device first.
    const int number = ::ioctl(control.get(), LOOP_CTL_GET_FREE);
    if (number < 0) break;
    // The /dev of a container lacks the devices that were added after its start.
    const std::string path = mount_point.string() + ".device";
    unsigned major_number = LOOP_MAJOR, minor_number = number;
    std::sscanf(read_text_file(fmt::format("/sys/block/loop{}/dev", number)).value_or("").c_str(), "%u:%u",
                &major_number, &minor_number);
    ::unlink(path.c_str());
    if (::mknod(path.c_str(), S_IFBLK | 0600, makedev(major_number, minor_number)) != 0) break;
    const Fd device(::open(path.c_str(), O_RDWR | O_CLOEXEC));
    loop_config config{.fd = static_cast<uint32_t>(file.get()), .block_size = 4096};
    config.info.lo_flags = LO_FLAGS_AUTOCLEAR | LO_FLAGS_DIRECT_IO;  // Without direct I/O, pages are cached twice.
    if (!device || ::ioctl(device.get(), LOOP_CONFIGURE, &config) != 0) {
      if (errno == EBUSY || errno == ENXIO) continue;
      break;
    }
    if (const Status limited = limit_io_in_flight(number); !limited)
      return fail(ErrorCode::kIo, limited.error().message, "Mount /sys writable.");
    if (::mount(path.c_str(), mount_point.c_str(), "ext4", flags | MS_NOSUID | MS_NODEV | MS_NOATIME,
                "nobarrier,noinit_itable,errors=remount-ro") == 0)
      return {};
    if (errno != EINVAL && errno != EUCLEAN && errno != EBADMSG) return fail_errno("mount the disk image", errno);
    return fail(ErrorCode::kCorrupt, fmt::format("could not mount the disk image: {}", std::strerror(errno)));
  }
  return fail_errno("set up a loop device", errno);
}

Status with_advice(Error error) {
  if (error.hint.empty())
    error.hint =
        "Try again. To start with empty unlogged tables instead, remove kept_cache from the endpoint's directory.";
  return fail(std::move(error));
}

// Returns true for a directory with a few regular files and nothing else.
bool is_plain_saved_cache(const fs::path& dir) {
  std::error_code error;
  if (!fs::is_directory(fs::symlink_status(dir, error))) return false;
  int count = 0;
  for (fs::directory_iterator it(dir, error), end; !error && it != end; it.increment(error)) {
    if (++count > 16 || !fs::is_regular_file(it->symlink_status(error))) return false;
  }
  return !error && count > 0;
}

}  // namespace

Status DiskImage::create(uint64_t bytes, uint64_t reserve_bytes) {
  ::unlink(kMountedImage);
  HELIUM_ASSIGN(file_, open_file(kMountedImage, O_CREAT | O_EXCL | O_RDWR, 0600));
  if (::ftruncate(file_.get(), static_cast<off_t>(bytes)) != 0) return fail_errno("create the disk image", errno);
  HELIUM_TRY(sandbox::run_tool("e2fsprogs", {"mke2fs", "-qF", "-text4", "-Tdefault", "-b4096", "-m0", "-i32768",
                                             "-O^has_journal,^resize_inode,sparse_super2",
                                             "-Enodiscard,lazy_itable_init=1,num_backup_sb=0", kMountedImage}));
  HELIUM_TRY(allocate_image(file_, bytes, reserve_bytes));
  return mount_image(file_, mount_point_);
}

// Carries the saved cache over from an image of another size.
Status DiskImage::copy_saved_cache() const {
  const fs::path old = mount_point_.string() + ".old";
  HELIUM_ASSIGN(const Fd file, open_file(kSavedImage, O_RDONLY));
  HELIUM_TRY(mount_image(file, old, MS_RDONLY));
  const Status copied = sandbox::run_tool("coreutils", {"cp", "--archive", old / kSavedCache, mount_point_});
  ::umount2(old.c_str(), MNT_DETACH);
  if (std::error_code ignored; !copied) fs::remove_all(mount_point_ / kSavedCache, ignored);
  return copied;
}

Status DiskImage::mount(uint64_t bytes, uint64_t reserve_bytes, uid_t owner) {
  std::error_code missing, ignored;
  Status reused;
  const auto must_keep_image = [&] {
    return !reused && reused.error().code != ErrorCode::kCorrupt && fs::exists(kUnloggedMarker, ignored);
  };
  if (fs::file_size(kSavedImage, missing) == bytes) {
    HELIUM_ASSIGN(file_, open_file(kSavedImage, O_RDWR));
    HELIUM_TRY(allocate_image(file_, bytes, reserve_bytes));
    if (::rename(kSavedImage, kMountedImage) != 0) return fail_errno("rename the disk image", errno);
    if ((reused = sync_dir(kSavedCache))) reused = mount_image(file_, mount_point_);
    if (must_keep_image()) {
      free_unwritten_blocks(file_);
      return ::rename(kMountedImage, kSavedImage) == 0 ? with_advice(reused.error())
                                                       : fail_errno("rename the disk image", errno);
    }
    if (!reused) HELIUM_TRY(create(bytes, reserve_bytes));
  } else {
    HELIUM_TRY(create(bytes, reserve_bytes));
    if (!missing) reused = copy_saved_cache();
    if (must_keep_image()) return with_advice(reused.error());
    if (::unlink(kSavedImage) == 0) HELIUM_TRY(sync_dir(kSavedCache));
  }
  if (!reused)
    log::warn("could not use the saved cache, so unlogged tables will be empty", {{"error", reused.error()}});
  fs::remove_all(kSavedCache, ignored);
  if (::chmod(mount_point_.c_str(), 0711) != 0) return fail_errno("set the permissions of the disk image", errno);
  return chown_tree(mount_point_, {"the sandbox", owner, owner});
}

Status DiskImage::save() {
  if (!is_plain_saved_cache(mount_point_ / kSavedCache)) return {};
  const bool has_unlogged_tables = ::unlink((mount_point_ / kNoUnloggedTablesFile).c_str()) != 0;
  std::error_code error;
  for (fs::directory_iterator it(mount_point_, error), end; !error && it != end; it.increment(error)) {
    if (it->path().filename() != kSavedCache) fs::remove_all(it->path(), error);
    if (error) break;
  }
  if (error) return fail_errno("empty the disk image", error.value());
  {
    HELIUM_ASSIGN(const Fd root, open_file(mount_point_, O_RDONLY | O_DIRECTORY));
    if (::syncfs(root.get()) != 0) return fail_errno("write the disk image", errno);
    fstrim_range everything{.len = UINT64_MAX};
    ::ioctl(root.get(), FITRIM, &everything);  // Gives the free blocks back to the machine.
  }
  // Remounting writes everything out, and fails if a file is still open for writing. Unmounting alone would do neither
  // while the sandbox's own mount is still in use, for example by a descriptor that waits in a socket.
  if (::mount(nullptr, mount_point_.c_str(), nullptr, MS_REMOUNT | MS_RDONLY, nullptr) != 0 ||
      ::umount2(mount_point_.c_str(), 0) != 0)
    return fail_errno("unmount the disk image", errno);
  free_unwritten_blocks(file_);
  if (::fsync(file_.get()) != 0) return fail_errno("sync the disk image", errno);
  HELIUM_TRY(make_dirs(kSavedCache));
  // The budget for saved caches reads this marker.
  if (has_unlogged_tables) HELIUM_TRY(open_file(kUnloggedMarker, O_CREAT | O_WRONLY));
  if (::rename(kMountedImage, kSavedImage) != 0) return fail_errno("rename the disk image", errno);
  return sync_dir(kSavedCache);
}

}  // namespace helium::agent
