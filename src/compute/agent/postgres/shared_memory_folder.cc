#include "compute/agent/postgres/shared_memory_folder.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>

namespace helium::compute {
namespace {

constexpr std::string_view kSegmentsPrefix = "/dev/shm/helium-segments-";

// Opens and locks the directory. Returns an invalid descriptor if it belongs to another user, is already locked, or was
// removed before the lock was taken.
Fd lock_segments(const std::string& path) {
  Fd folder(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  struct stat status {};
  if (!folder || ::fstat(folder.get(), &status) != 0 || status.st_uid != ::geteuid()) return {};
  if (::flock(folder.get(), LOCK_EX | LOCK_NB) != 0 || ::access(path.c_str(), F_OK) != 0) return {};
  return folder;
}

}  // namespace

SharedMemoryFolder::SharedMemoryFolder() {
  for (int tries = 0; tries < 3 && !fd_; ++tries) {  // Another agent may remove it as an orphan before it is locked.
    path_ = std::string(kSegmentsPrefix) + "XXXXXX";
    if (::mkdtemp(path_.data()) != nullptr) fd_ = lock_segments(path_);
  }
}

SharedMemoryFolder::~SharedMemoryFolder() {
  if (std::error_code ignored; fd_) std::filesystem::remove_all(path_, ignored);
}

void SharedMemoryFolder::make_room() {
  std::error_code error;
  const std::filesystem::space_info room = std::filesystem::space("/dev/shm", error);
  if (!error && room.available < room.capacity / 2) remove_orphans();
}

void SharedMemoryFolder::remove_orphans() {
  std::error_code error, ignored;
  for (std::filesystem::directory_iterator entry("/dev/shm", error), end; !error && entry != end; entry.increment(error)) {
    if (!entry->path().native().starts_with(kSegmentsPrefix)) continue;
    if (const Fd locked = lock_segments(entry->path())) std::filesystem::remove_all(entry->path(), ignored);
  }
}

}  // namespace helium::compute
