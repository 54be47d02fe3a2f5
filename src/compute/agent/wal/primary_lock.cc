#include "compute/agent/wal/primary_lock.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <cerrno>
#include <thread>
#include <vector>

#include "common/base/log.h"
#include "common/io/process_tree.h"
#include "common/wire/term_limits.h"
#include "compute/agent/sandbox/gateway_client.h"

namespace helium::agent {
namespace {

// How long an old primary may take to stop its own PostgreSQL before the new primary kills it. A healthy agent learns
// within this time that another compute has won an election.
constexpr std::chrono::milliseconds kOldPrimaryGrace{250};
constexpr std::chrono::milliseconds kOldPrimaryKillTimeout{30'000};

struct TermOwner {
  uint64_t term = 0;
  pid_t pid = 0;  // The process that has locked `term`, or 0 if that process is in another PID namespace.
};

struct flock lock_on_terms(short type, uint64_t begin, uint64_t end) {
  struct flock lock{};
  lock.l_type = type;
  lock.l_whence = SEEK_SET;
  lock.l_start = static_cast<off_t>(begin);
  lock.l_len = static_cast<off_t>(end - begin);
  return lock;
}

// Returns the other processes that hold terms in [begin, end). F_GETLK reports one arbitrary holder per call.
std::vector<TermOwner> term_owners(int fd, uint64_t begin, uint64_t end) {
  struct flock lock = lock_on_terms(F_WRLCK, begin, end);
  if (begin >= end || ::fcntl(fd, F_GETLK, &lock) != 0 || lock.l_type == F_UNLCK) return {};
  const uint64_t term = std::max(static_cast<uint64_t>(lock.l_start), begin);
  std::vector<TermOwner> owners = term_owners(fd, begin, term);
  owners.push_back({term, lock.l_pid});
  // An agent locks exactly one byte, so a longer lock belongs to some other program. The search ends there.
  if (lock.l_len != 1) return owners;
  for (const TermOwner& later : term_owners(fd, term + 1, end)) owners.push_back(later);
  return owners;
}

// An agent in a sandbox sees no other processes, so its supervisor holds the lock.
Status delegate_to_supervisor(const std::string& action) {
  HELIUM_TRY(call_gateway("lock " + action, 2 * kOldPrimaryKillTimeout));
  return {};
}

}  // namespace

Status PrimaryLock::acquire(uint64_t term) {
  if (is_sandboxed()) return delegate_to_supervisor(std::to_string(term_ = term));
  if (fd_ < 0) return {};
  const struct flock lock = lock_on_terms(F_RDLCK, term, term + 1);
  if (::fcntl(fd_, F_SETLK, &lock) != 0) return fail_errno("lock the timeline's primary lock file", errno);
  term_ = term;
  return {};
}

Status PrimaryLock::kill_older_primaries() const {
  if (term_ == 0) return {};
  if (is_sandboxed()) return delegate_to_supervisor("kill_older");
  const auto grace_end = std::chrono::steady_clock::now() + kOldPrimaryGrace;
  while (!term_owners(fd_, 0, term_ + 1).empty() && std::chrono::steady_clock::now() < grace_end)
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  for (const TermOwner& older : term_owners(fd_, 0, term_ + 1)) {
    if (older.pid <= 0 || living_descendants(older.pid).empty()) continue;
    log::info("killing the PostgreSQL of an older primary", {{"term", older.term}, {"agent_pid", older.pid}});
    if (kill_descendants(older.pid, kOldPrimaryKillTimeout)) continue;
    return fail(ErrorCode::kTimeout,
                fmt::format("could not kill the previous primary of this branch (process {}), "
                            "which would serve stale rows",
                            older.pid),
                "Kill that process and its children, then start the endpoint again.");
  }
  if (term_owners(fd_, term_ + 1, wire::kTermMax + 1).empty()) return {};
  return fail(ErrorCode::kFenced, "another compute on this machine took the timeline over");
}

void PrimaryLock::release() {
  if (term_ == 0) return;
  const struct flock lock = lock_on_terms(F_UNLCK, term_, term_ + 1);
  if (is_sandboxed())
    (void)delegate_to_supervisor("release");
  else
    ::fcntl(fd_, F_SETLK, &lock);
  term_ = 0;
}

}  // namespace helium::agent
