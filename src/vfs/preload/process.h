// One PostgreSQL process as the file layer sees it: its view of the arena, its mailbox, its open files.
//
// Ownership: one global, made by the library's constructor, copied by fork (the child takes its own slot).
//   Inert (active() false) in a process without HELIUM_VFS_FD: every call goes straight to libc.
// Errors: errno values; a lost agent or a raised fence ends the process with SIGKILL.
// Threads: PostgreSQL processes have one. With several, requests of two threads only slow each other down.
// Signals: handlers may run, and leave for ever, wherever the process waits: nothing is held there.
//   HeldSignals brackets the short sections where something is.

#pragma once

#include <dlfcn.h>
#include <signal.h>
#include <sys/types.h>

#include <cstdint>

#include "vfs/arena.h"

namespace helium::vfs {

enum class FdKind : uint8_t { kNone = 0, kBlocks = 1, kWal = 2, kWalTemp = 3, kSlots = 4, kBell = 5 };
struct OpenFile {
  FdKind kind = FdKind::kNone;
  uint32_t entry = 0;  // kBlocks: the file. kWal: the segment's number
  uint32_t life = 0;   // kBlocks: of the file when it was opened
  bool is_writable = false;  // kBlocks: underneath, none is
  bool is_temporary = false;  // kNone: a temporary file that is open for writing
  EntryRef ref() const { return {entry, life}; }
};

enum class Cancel : uint8_t { kNever, kAllowed };

struct Process {
  static constexpr int kFds = 1 << 16;

  Arena arena;
  uint32_t slot = 0;
  int cache_fd = -1;
  int bell_fd = -1;  // of the agent's WAL loop
  int segments_fd = -1;  // the folder for dynamic shared memory, if there is one
  uint32_t pid = 0;
  OpenFile fds[kFds];

  bool active() const { return static_cast<bool>(arena); }
  OpenFile& file(int fd) { return fds[fd]; }
  bool tracked(int fd) const {
    return static_cast<unsigned>(fd) < static_cast<unsigned>(kFds) && fds[fd].kind != FdKind::kNone;
  }
  bool has_blocks(int fd) const {
    return static_cast<unsigned>(fd) < static_cast<unsigned>(kFds) && fds[fd].kind == FdKind::kBlocks;
  }
  bool has_temporary(int fd) const {
    return static_cast<unsigned>(fd) < static_cast<unsigned>(kFds) && fds[fd].is_temporary;
  }
  bool has_wal(int fd) const {
    return static_cast<unsigned>(fd) < static_cast<unsigned>(kFds) && fds[fd].kind == FdKind::kWal;
  }
};
extern Process g_process;

// Whether this code is PostgreSQL's own, and not a library's.
bool is_of_postgres(const void* address);
// PostgreSQL ends the query with its own words (57014, 57P01), if it may at this moment. Comes back if not. Never from within
// another library's frames, and where a lock is held: there PostgreSQL would do nothing, or only half of it.
void leave_by_interrupt(const void* caller);

// A function or variable of PostgreSQL; null where the program has none.
template <typename T>
void symbol(T& target, const char* name) {
  target = reinterpret_cast<T>(dlsym(RTLD_DEFAULT, name));
}

// Ends the process if the fence is up. Every call into the file layer begins with it.
[[noreturn]] void die();
inline void check_fence() {
  if (g_process.arena.header().fence.load(std::memory_order_relaxed) != 0) [[unlikely]]
    die();
}
// Also ends the process when the agent is gone. For waits, once per tick.
void check_alive();

// Where a path leads: relative ones are taken from the data directory (PostgreSQL never leaves it), absolute
// ones are recognized by the directory's names. kPlain for everything that is not ours.
MappedPath map(const char* path);

// Makes every fork of the relation that `file` belongs to known. 0, or an errno.
int resolve(const EntryKey& file, Cancel cancel);
// Asks the agent and waits for the answer: 0, or an errno. ECANCELED: somebody wants the query out, and it may.
// `caller`: a place in PostgreSQL's own program that may be left by its ERROR here (it reads a block, nothing is held, and
// its own error would leave it in the same way); null: there is none. Then PostgreSQL itself says why the query ends.
// The entry may stand for something else by then: look again.
int ask(MailKind kind, EntryRef entry, uint32_t blkno, Cancel cancel, const void* caller = nullptr);
// Advice, lost when nobody has time.
void hint(uint32_t entry, BlockRange blocks);

// PostgreSQL's insert position, whatever the process; UINT64_MAX where it is not to be had.
uint64_t insert_position();
// True in the one process that may write WAL now (it holds WALWriteLock).
bool holds_wal_write_lock();
// Asks PostgreSQL for a checkpoint, and does not wait for it. Where it asks by itself: as who has written WAL.
void ask_for_checkpoint();
// True in a postmaster: it lists directories only to clean up temporary files.
bool is_postmaster();

// Processes that the file layer has to tell from others.
enum class ProcessKind : uint8_t {
  kOther, kWalWriter, kBackgroundWriter, kCheckpointer, kStartup, kArchiver, kIoWorker
};
ProcessKind process_kind();
// Somebody wants this query (or process) out, and an ERROR here is allowed.
bool is_wanted_out();
// This process's own descriptor of cache/blocks: the kernel reads ahead by descriptor. -1 with errno if it is not to be had.
int slots_fd();

uint64_t now_micros();  // monotonic
// A short pause in a wait for another process's system call.
void pause_briefly(int round);

class HeldSignals {
 public:
  HeldSignals() {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before_);
  }
  ~HeldSignals() { pthread_sigmask(SIG_SETMASK, &before_, nullptr); }
  HeldSignals(const HeldSignals&) = delete;
  HeldSignals& operator=(const HeldSignals&) = delete;

 private:
  sigset_t before_;
};

// The right to change a file's shape (create, truncate, remove), with signals held. Waits with signals open.
class ShapeLock {
 public:
  explicit ShapeLock(Entry& entry);
  ~ShapeLock();
  ShapeLock(const ShapeLock&) = delete;
  ShapeLock& operator=(const ShapeLock&) = delete;

 private:
  Entry& entry_;
  sigset_t before_;
};

// After fork() in the child.
void become_child(pid_t parent);
// Gives the slot back; at exit.
void leave();

}  // namespace helium::vfs
