#include "common/base/daemon.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>

#include "common/base/log.h"
#include "common/base/root_hooks.h"

namespace helium {
namespace {

sigset_t stop_signals() {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, SIGTERM);
  sigaddset(&set, SIGINT);
  sigaddset(&set, SIGQUIT);
  return set;
}

}  // namespace

void block_stop_signals() {
  const sigset_t set = stop_signals();
  pthread_sigmask(SIG_BLOCK, &set, nullptr);
  signal(SIGPIPE, SIG_IGN);
}

void raise_descriptor_limit() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur == limit.rlim_max) return;
  limit.rlim_cur = limit.rlim_max;
  setrlimit(RLIMIT_NOFILE, &limit);
}

DirWatch::DirWatch(std::string dir)
    : dir_(std::move(dir)), descriptor_(::open(dir_.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC)) {}

DirWatch::~DirWatch() {
  if (descriptor_ >= 0) ::close(descriptor_);
}

bool DirWatch::was_removed() const {
  struct stat opened{};
  struct stat current{};
  if (descriptor_ < 0 || ::fstat(descriptor_, &opened) != 0) return false;
  if (opened.st_nlink == 0) return true;
  // Only ENOENT and ENOTDIR mean that the directory is gone. Any other stat() error, such as missing permissions or a
  // disk error, does not count as a removal.
  if ((stat_as_root != nullptr ? stat_as_root : ::stat)(dir_.c_str(), &current) != 0)
    return errno == ENOENT || errno == ENOTDIR;
  return current.st_dev != opened.st_dev || current.st_ino != opened.st_ino;
}

int wait_for_stop(const DirWatch& dir, std::chrono::milliseconds timeout) {
  if (dir.was_removed()) {
    log::error("exiting because the daemon's directory was deleted or replaced", {{"folder", dir.dir()}});
    std::_Exit(EXIT_FAILURE);
  }
  return wait_for_stop(timeout);
}

int wait_for_stop(std::chrono::milliseconds timeout) {
  const sigset_t set = stop_signals();
  const timespec spec{timeout.count() / 1000, timeout.count() % 1000 * 1000000};
  const int number = sigtimedwait(&set, nullptr, &spec);
  return number > 0 ? number : 0;
}

int wait_for_stop(const DirWatch& dir) {
  while (true) {
    if (const int number = wait_for_stop(dir, std::chrono::seconds(1)); number != 0) return number;
  }
}

}  // namespace helium
