#include "common/state/work_lock.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <cerrno>
#include <cstring>
#include <optional>
#include <set>
#include <thread>

#include "common/base/sha256.h"
#include "common/base/threads/backoff.h"
#include "common/base/threads/blocking_check.h"
#include "common/io/durable_file.h"
#include "common/state/notice.h"
#include <sys/file.h>

namespace helium::state {
namespace {

constexpr const char* kWorkLocksFile = "work_locks";

thread_local std::set<off_t> offsets_locked_by_thread;

off_t offset_of_lock(const std::string& name) {
  const Sha256::Digest digest = Sha256().add(as_bytes(name)).finish();
  uint64_t bits = 0;
  std::memcpy(&bits, digest.data(), sizeof(bits));
  return static_cast<off_t>(bits >> 2);
}

struct flock one_byte_lock(short type, off_t offset) {
  struct flock lock{};
  lock.l_type = type;
  lock.l_whence = SEEK_SET;
  lock.l_start = offset;
  lock.l_len = 1;
  return lock;
}

}  // namespace

Result<WorkLock> WorkLock::acquire(const ClusterDir& cluster, const std::string& name, Timeout timeout, Mode mode) {
  if (timeout > Timeout(0)) check_may_block("waited for another lock");
  const off_t offset = offset_of_lock(name);
  if (offsets_locked_by_thread.contains(offset)) return WorkLock(Fd(), offset);
  HELIUM_ASSIGN(Fd file, open_file(cluster.dir() / kWorkLocksFile, O_CREAT | O_RDWR));
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  constexpr Backoff kBackoff{Timeout(1), Timeout(10)};
  std::optional<WaitNotice> notice;
  struct flock lock = one_byte_lock(mode == Mode::kShared ? F_RDLCK : F_WRLCK, offset);
  for (Timeout pause = kBackoff.first; ::fcntl(file.get(), F_OFD_SETLK, &lock) != 0; pause = kBackoff.next(pause)) {
    if (errno != EAGAIN && errno != EACCES && errno != EINTR) return fail_errno("lock " + name, errno);
    if (std::chrono::steady_clock::now() >= deadline)
      return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for other work on {}", name),
                  "Try again when the other command or request has finished.");
    if (!notice) notice.emplace("other work on " + name);
    std::this_thread::sleep_for(pause);
  }
  offsets_locked_by_thread.insert(offset);
  return WorkLock(std::move(file), offset);
}

bool WorkLock::is_held(const ClusterDir& cluster, const std::string& name) {
  const Result<Fd> file = open_file(cluster.dir() / kWorkLocksFile, O_RDONLY);
  struct flock lock = one_byte_lock(F_WRLCK, offset_of_lock(name));
  return file && ::fcntl(file->get(), F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

WorkLock::~WorkLock() {
  if (!file_) return;
  offsets_locked_by_thread.erase(offset_);
  // Closing the file is not enough, because a child that another thread has forked shares it until its exec.
  struct flock lock = one_byte_lock(F_UNLCK, offset_);
  ::fcntl(file_.get(), F_OFD_SETLK, &lock);
}

Result<WorkLock> lock_daemons(const ClusterDir& cluster, Timeout timeout) {
  return WorkLock::acquire(cluster, "the daemons", timeout);
}

Result<WorkLock> lock_launches(const ClusterDir& cluster, WorkLock::Mode mode) {
  return WorkLock::acquire(cluster, "the computes", kWorkLockTimeout, mode);
}

Result<WorkLock> lock_placement(const ClusterDir& cluster, const ShardId& shard) {
  return WorkLock::acquire(cluster, "tenant " + to_string(shard));
}

Result<WorkLock> lock_timeline_list(const ClusterDir& cluster, const TenantId& tenant, WorkLock::Mode mode) {
  return WorkLock::acquire(cluster, "the timelines of tenant " + to_string(tenant), kWorkLockTimeout, mode);
}

Result<WorkLock> lock_timeline(const ClusterDir& cluster, const TimelineId& timeline, Timeout timeout) {
  return WorkLock::acquire(cluster, "timeline " + to_string(timeline), timeout);
}

Result<bool> try_lock_file(const Fd& file, const std::string& name, std::chrono::nanoseconds timeout) {
  for (const auto begin = std::chrono::steady_clock::now(); ::flock(file.get(), LOCK_EX | LOCK_NB) != 0;) {
    if (errno != EWOULDBLOCK && errno != EINTR) return fail_errno(fmt::format("lock '{}'", name), errno);
    const auto waited = std::chrono::steady_clock::now() - begin;
    if (waited >= timeout) return false;
    ::usleep(waited < std::chrono::seconds(1) ? 500 : 5000);
  }
  return true;
}

}  // namespace helium::state
