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

FolderWatch::FolderWatch(std::string folder)
    : folder_(std::move(folder)), descriptor_(::open(folder_.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC)) {}

FolderWatch::~FolderWatch() {
  if (descriptor_ >= 0) ::close(descriptor_);
}

bool FolderWatch::is_gone() const {
  struct stat then {};
  struct stat now {};
  if (descriptor_ < 0 || ::fstat(descriptor_, &then) != 0) return false;
  if (then.st_nlink == 0) return true;
  // Other errors indicate missing permissions or a disk error.
  if (::stat(folder_.c_str(), &now) != 0) return errno == ENOENT || errno == ENOTDIR;
  return now.st_dev != then.st_dev || now.st_ino != then.st_ino;
}

int wait_for_stop(const FolderWatch& folder, std::chrono::milliseconds timeout) {
  if (folder.is_gone()) {
    log::error("exiting because the daemon's directory was deleted or replaced", {{"folder", folder.folder()}});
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

int wait_for_stop(const FolderWatch& folder) {
  while (true) {
    if (const int number = wait_for_stop(folder, std::chrono::seconds(1)); number != 0) return number;
  }
}

}  // namespace helium
