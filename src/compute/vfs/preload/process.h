// The file layer's state in one PostgreSQL process: its view of the arena, its mailbox and its open files.
//
// Ownership: There is one global instance. The library's constructor initializes it, and fork copies it (the child
// takes its own process slot). In a process without HELIUM_VFS_FD, active() is false and every call on a file goes
// straight to libc. The hooks that restrict ordinary roles still apply there.
// Errors: Errors are errno values. If the agent dies or sets the arena's `fence` flag, the process kills itself with
// SIGKILL.
// Threads: PostgreSQL processes have one thread. If there are several, their requests only slow each other down.
// Signals: Wherever the process waits, it holds nothing, so a signal handler may run and need not return. SignalBlocker
// blocks signals in the short sections where something is held.

#pragma once

#include <signal.h>
#include <sys/types.h>

#include <cstdint>

#include "compute/vfs/preload/postgres/symbols.h"
#include "compute/vfs/shared/arena.h"

namespace helium::vfs {

enum class FdKind : uint8_t { kNone = 0, kBlocks = 1, kWal = 2, kWalTemp = 3, kSlots = 4, kWakeup = 5 };
struct OpenFile {
  FdKind kind = FdKind::kNone;
  // If `kind` is kBlocks, the index of the file's arena entry. If it is kWal, the low 32 bits of the WAL segment
  // number.
  uint32_t entry = 0;
  // If `kind` is kBlocks, the entry's incarnation (which changes when the file is removed) at the time of open(). If it
  // is kWal, the high 32 bits of the WAL segment number.
  uint32_t incarnation = 0;
  // If `kind` is kBlocks, whether the caller opened the file for writing. The kernel's descriptor is always read-only.
  bool is_writable = false;
  // If `kind` is kNone, whether this is one of PostgreSQL's temporary files and is open for writing.
  bool is_temporary = false;
  EntryRef ref() const { return {entry, incarnation}; }
};

enum class Cancel : uint8_t { kNever, kAllowed };

struct Process {
  static constexpr int kFds = 1 << 16;

  Arena arena;
  uint32_t slot = 0;
  int cache_fd = -1;
  int wakeup_fd = -1;    // The eventfd that wakes the agent's WAL loop.
  int segments_fd = -1;  // The directory for dynamic shared memory, if there is one.
  uint32_t pid = 0;
  OpenFile fds[kFds];

  bool active() const { return static_cast<bool>(arena); }
  OpenFile& file(int fd) { return fds[fd]; }
  bool is_tracked(int fd) const {
    return static_cast<unsigned>(fd) < static_cast<unsigned>(kFds) && fds[fd].kind != FdKind::kNone;
  }
  bool is_block_fd(int fd) const {
    return static_cast<unsigned>(fd) < static_cast<unsigned>(kFds) && fds[fd].kind == FdKind::kBlocks;
  }
  bool is_temporary_fd(int fd) const {
    return static_cast<unsigned>(fd) < static_cast<unsigned>(kFds) && fds[fd].is_temporary;
  }
  bool is_wal_fd(int fd) const {
    return static_cast<unsigned>(fd) < static_cast<unsigned>(kFds) && fds[fd].kind == FdKind::kWal;
  }
};
extern Process g_process;

// Returns whether the code at `address` belongs to the PostgreSQL executable, as opposed to a library.
bool is_postgres_code(const void* address);
// Lets PostgreSQL process its pending interrupt, which ends the query with its own error (57014, 57P01). Returns if
// that is not safe now: if `caller` is in another library, whose frames must not be skipped, or if interrupts are held
// off, as they are under a lock.
void raise_pending_interrupt(const void* caller);

// die() kills this process. check_fence() calls it if the agent has set the arena's `fence` flag, which orders all
// processes to stop. Every call into the file layer begins with check_fence().
[[noreturn]] void die();
inline void check_fence() {
  if (g_process.arena.header().fence.load(std::memory_order_relaxed) != 0) [[unlikely]]
    die();
}
// Like check_fence(), but also kills the process if the agent has exited. Every wait loop calls it periodically.
void check_alive();

// Classifies a path. A relative path starts at the data directory, which is always PostgreSQL's working directory. An
// absolute path is matched against the known names of the data directory. Returns kPlain for all paths that the file
// layer does not manage.
MappedPath classify_path(const char* path);

// Makes the agent look up all forks of `file`'s relation in storage, unless it already has. Returns 0 or an errno.
int resolve_relation(const EntryKey& file, Cancel cancel);
// Sends a request to the agent and waits for the response. Returns 0 or an errno. The entry may have been reused by
// then, so the caller must check it again.
//
// If `cancel` allows it, a query cancel or termination ends the wait with ECANCELED. If `caller` is not null,
// PostgreSQL may instead raise its own ERROR from inside this call. `caller` must be a return address at which that is
// safe: PostgreSQL is reading a block, nothing is held, and a read error would unwind the same way.
int send_request(MailKind kind, EntryRef entry, uint32_t blkno, Cancel cancel, const void* caller = nullptr);
// Sends a prefetch hint to the agent. The hint is dropped if the ring buffer for hints in the arena is full.
void send_prefetch_hint(uint32_t entry, BlockRange blocks);

// Returns PostgreSQL's WAL insert position, in any process, or UINT64_MAX if the program does not export it.
uint64_t insert_position();
// Returns whether this process holds WALWriteLock, and so is the only one that may write WAL now.
bool holds_wal_write_lock();
// Requests a checkpoint without waiting for it. Call it only after writing WAL, where PostgreSQL itself also requests
// checkpoints.
void request_checkpoint();
// Returns true in the postmaster, which lists directories only to clean up temporary files.
bool is_postmaster();

// The kinds of PostgreSQL process that the file layer treats specially.
enum class ProcessKind : uint8_t {
  kOther,
  kWalWriter,
  kBackgroundWriter,
  kCheckpointer,
  kStartup,
  kArchiver,
  kIoWorker
};
ProcessKind process_kind();
// Returns whether a query cancel or termination is pending and an ERROR is allowed here.
bool is_cancel_pending();
// Returns this process's descriptor of cache/blocks, or -1 with errno. Each process has its own, because the kernel
// tracks readahead per open file.
int blocks_file_fd();

uint64_t now_micros();  // Monotonic clock.
// Pauses briefly while waiting for another process to finish a system call.
void pause_briefly(int round);

// Blocks all signals until the end of the scope.
class SignalBlocker {
 public:
  SignalBlocker() {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &saved_mask_);
  }
  ~SignalBlocker() { pthread_sigmask(SIG_SETMASK, &saved_mask_, nullptr); }
  SignalBlocker(const SignalBlocker&) = delete;
  SignalBlocker& operator=(const SignalBlocker&) = delete;

 private:
  sigset_t saved_mask_;
};

// Locks a file against concurrent creation, truncation and removal. Signals are blocked while the lock is held, but not
// while waiting for it.
class ResizeLock {
 public:
  explicit ResizeLock(Entry& entry);
  ~ResizeLock();
  ResizeLock(const ResizeLock&) = delete;
  ResizeLock& operator=(const ResizeLock&) = delete;

 private:
  Entry& entry_;
  sigset_t saved_mask_;
};

// Initializes the state of the child after fork().
void init_after_fork(pid_t parent);
// Releases the process slot at exit.
void release_process_slot();

}  // namespace helium::vfs
