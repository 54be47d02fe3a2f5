#include "compute/agent/postgres/shared_memory_dir.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>

namespace helium::agent {
namespace {

constexpr std::string_view kSegmentsPrefix = "/dev/shm/helium-segments-";

// Opens and locks the directory. Returns an invalid descriptor if it belongs to another user, is already locked, or was
// removed before the lock was taken.
Fd lock_segments(const std::string& path) {
  Fd dir(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  struct stat status{};
  if (!dir || ::fstat(dir.get(), &status) != 0 || status.st_uid != ::geteuid()) return {};
  if (::flock(dir.get(), LOCK_EX | LOCK_NB) != 0 || ::access(path.c_str(), F_OK) != 0) return {};
  return dir;
}

}  // namespace

SharedMemoryDir::SharedMemoryDir() {
  // Retry, because another agent's remove_orphans() may delete the new directory before it is locked here.
  for (int tries = 0; tries < 3 && !fd_; ++tries) {
    path_ = std::string(kSegmentsPrefix) + "XXXXXX";
    if (::mkdtemp(path_.data()) != nullptr) fd_ = lock_segments(path_);
  }
}

SharedMemoryDir::~SharedMemoryDir() {
  if (std::error_code ignored; fd_) std::filesystem::remove_all(path_, ignored);
}

void SharedMemoryDir::remove_orphans_if_low_on_space() {
  std::error_code error;
  const std::filesystem::space_info space = std::filesystem::space("/dev/shm", error);
  if (!error && space.available < space.capacity / 2) remove_orphans();
}

void SharedMemoryDir::remove_orphans() {
  std::error_code error, ignored;
  for (std::filesystem::directory_iterator entry("/dev/shm", error), end; !error && entry != end;
       entry.increment(error)) {
    if (!entry->path().native().starts_with(kSegmentsPrefix)) continue;
    if (const Fd locked = lock_segments(entry->path())) std::filesystem::remove_all(entry->path(), ignored);
  }
}

}  // namespace helium::agent
