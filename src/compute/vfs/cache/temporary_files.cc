#include "compute/vfs/cache/temporary_files.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "compute/vfs/shared/temporary_path.h"

namespace helium::vfs {
namespace {

constexpr uint64_t kCreditBytesMax = uint64_t{64} << 20;

// Files and directories may disappear during the walk. Each directory has its own iterator, so an error ends only that
// directory's listing.
uint64_t temporary_bytes_below(const std::filesystem::path& directory, const std::string& name) {
  namespace fs = std::filesystem;
  uint64_t bytes = 0;
  std::error_code error, entry_error;
  for (fs::directory_iterator entry(directory, error), end; !error && entry != end; entry.increment(error)) {
    const std::string path = name + "/" + entry->path().filename().native();
    if (entry->is_symlink(entry_error)) continue;
    if (entry->is_directory(entry_error)) {
      bytes += temporary_bytes_below(entry->path(), path);
    } else if (is_temporary_path(path.c_str())) {
      const uint64_t size = entry->file_size(entry_error);
      if (!entry_error) bytes += size;
    }
  }
  return bytes;
}

}  // namespace

uint64_t TemporaryFiles::total_bytes() const {
  uint64_t bytes = 0;
  for (const std::filesystem::path& directory : directories_)
    bytes += temporary_bytes_below(directory, directory.filename());
  return bytes;
}

SpaceStatus TemporaryFiles::grant(uint64_t bytes) {
  const MutexLock lock(mutex_);
  std::atomic<int64_t>& credit = arena_.header().temporary_credit;
  if (credit.fetch_sub(static_cast<int64_t>(bytes)) >= static_cast<int64_t>(bytes))
    return SpaceStatus::kAvailable;  // Another process's request has renewed the credit meanwhile.
  const uint64_t used = total_bytes();
  const uint64_t limit =
      limit_bytes_ != 0 ? limit_bytes_
                        : default_temporary_limit(used + disk_space_.cache_bytes() + disk_space_.unreserved_bytes());
  if (used + bytes > limit) {
    if (const auto now = std::chrono::steady_clock::now(); now >= next_log_) {
      next_log_ = now + std::chrono::seconds(10);
      log::info("temporary files have reached the endpoint's limit", {{"bytes", used}, {"limit_bytes", limit}});
    }
    return SpaceStatus::kNone;
  }
  if (const SpaceStatus status = disk_space_.free_unreserved_space(bytes); status != SpaceStatus::kAvailable)
    return status;
  // Grant at most an eighth of the free disk space as credit, because other endpoints on this disk grant credit from
  // the same free space.
  credit.store(
      static_cast<int64_t>(std::min({limit - used - bytes, disk_space_.unreserved_bytes() / 8, kCreditBytesMax})));
  return SpaceStatus::kAvailable;
}

}  // namespace helium::vfs
