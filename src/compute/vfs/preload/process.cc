#include "compute/vfs/preload/process.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "compute/vfs/preload/postgres/cancellation.h"
#include "compute/vfs/preload/fd_location.h"
#include "compute/vfs/preload/real.h"

namespace helium::vfs {

Process g_process;

namespace {

constexpr uint32_t kTickMicros = 50'000;
constexpr uint64_t kCancelAfterMicros = 200'000;
constexpr uint64_t kAgentCheckMicros = 500'000;

// Other names of the data directory. The library's constructor copies them from the environment, because PostgreSQL
// later overwrites the memory that environ points to.
constexpr int kAliases = 8;
char g_aliases[kAliases][PATH_MAX];
int g_alias_count = 0;

int g_slots_fd = -1;
// Returns whether this process's descriptor of the blocks file is open. Other code in the process may have closed it.
bool has_slots_fd() { return g_slots_fd >= 0 && g_process.fds[g_slots_fd].kind == FdKind::kSlots; }

struct PostgresSymbols {
  uint64_t (*insert_lsn)() = nullptr;
  const int* backend_type = nullptr;
  const char* (*describe_type)(int) = nullptr;
  const bool* is_under_postmaster = nullptr;
  const int* postmaster_pid = nullptr;
  const volatile sig_atomic_t* query_cancel_pending = nullptr;
  const volatile sig_atomic_t* proc_die_pending = nullptr;
  const volatile sig_atomic_t* transaction_timeout_pending = nullptr;  // Since PostgreSQL 17.
  const volatile sig_atomic_t* shutdown_request_pending = nullptr;
  const volatile uint32_t* crit_section_count = nullptr;
  const volatile uint32_t* interrupt_holdoff_count = nullptr;
  const volatile uint32_t* query_cancel_holdoff_count = nullptr;
  void (*process_interrupts)() = nullptr;
  bool (*lwlock_held_by_me)(void*) = nullptr;
  char* const* main_lwlocks = nullptr;
  void (*request_checkpoint)(int) = nullptr;
} g_postgres;

[[noreturn]] void exit_with_error(const char* what, const char* detail) {
  dprintf(2, "libhelium_vfs: %s: %s\n", what, detail);
  _exit(1);
}

bool try_acquire_process_slot() {
  ArenaHeader& header = g_process.arena.header();
  for (uint32_t index = 0; index < kProcessSlots; ++index) {
    ProcessSlot& slot = g_process.arena.slot(index);
    uint32_t owner = slot.pid.load(std::memory_order_relaxed);
    if (owner != 0 || !slot.pid.compare_exchange_strong(owner, g_process.pid)) continue;
    slot.start_ticks.store(own_identity().start_ticks);
    g_process.slot = index;
    uint32_t used = header.slots_used.load();
    while (used < index + 1 && !header.slots_used.compare_exchange_weak(used, index + 1)) {
    }
    return true;
  }
  return false;
}

void acquire_process_slot() {
  if (try_acquire_process_slot()) return;
  for (uint32_t index = 0; index < kProcessSlots; ++index) {
    ProcessSlot& slot = g_process.arena.slot(index);
    if (const ProcessIdentity owner = slot.owner(); owner.pid != 0 && has_exited(owner)) slot.release(owner.pid);
  }
  if (!try_acquire_process_slot()) exit_with_error("too many PostgreSQL processes", "lower max_connections");
}

// Returns whether the process `pid`, which holds a file's ResizeLock, has exited. Every live holder is either the agent
// or registered in one of the arena's process slots.
bool has_lock_owner_exited(uint32_t pid) {
  const ArenaHeader& header = g_process.arena.header();
  if (pid == header.agent_pid) return false;  // The agent's exit is detected separately, by check_alive().
  for (uint32_t index = 0; index < header.slots_used.load(); ++index) {
    if (const ProcessIdentity owner = g_process.arena.slot(index).owner(); owner.pid == pid && !has_exited(owner))
      return false;
  }
  return true;
}

// Returns true while PostgreSQL cleans up after a commit or an abort. It opens the files of dropped relations there,
// and an ERROR after the commit record is a PANIC.
bool is_ending_transaction() {
  static const auto has_begun = reinterpret_cast<bool (*)()>(dlsym(RTLD_DEFAULT, "IsTransactionOrTransactionBlock"));
  static const auto is_in_progress = reinterpret_cast<bool (*)()>(dlsym(RTLD_DEFAULT, "IsTransactionState"));
  return has_begun != nullptr && is_in_progress != nullptr && has_begun() && !is_in_progress();
}

void add_alias(const char* name, size_t size) {
  if (size == 0) return;
  if (g_alias_count == kAliases || size >= sizeof g_aliases[0])
    exit_with_error("the data directory has too many aliases, or this path is too long", name);
  memcpy(g_aliases[g_alias_count], name, size);
  g_aliases[g_alias_count++][size] = 0;
}

// Records the names of the data directory. Without them, every file would count as outside of it, and replication slots
// and ALTER SYSTEM settings would be lost.
void set_data_directory_names(const char* data_directory, const char* aliases) {
  struct stat dir;
  if (data_directory == nullptr || *data_directory != '/' || (REAL(stat)(data_directory, &dir) != 0 && errno == ENOENT))
    exit_with_error("HELIUM_VFS_PGDATA does not name the data directory", "start postgres through compute_ctl");
  add_alias(data_directory, strlen(data_directory));
  set_known_directories(data_directory, g_process.cache_fd);
  for (const char* at = aliases; at != nullptr && *at != 0;) {
    const char* end = strchrnul(at, ':');
    add_alias(at, static_cast<size_t>(end - at));
    at = *end == 0 ? end : end + 1;
  }
}

void load_postgres_symbols() {
  find_symbol(g_postgres.insert_lsn, "GetXLogInsertRecPtr");
  find_symbol(g_postgres.backend_type, "MyBackendType");
  find_symbol(g_postgres.describe_type, "GetBackendTypeDesc");
  find_symbol(g_postgres.is_under_postmaster, "IsUnderPostmaster");
  find_symbol(g_postgres.postmaster_pid, "PostmasterPid");
  find_symbol(g_postgres.query_cancel_pending, "QueryCancelPending");
  find_symbol(g_postgres.proc_die_pending, "ProcDiePending");
  find_symbol(g_postgres.transaction_timeout_pending, "TransactionTimeoutPending");
  find_symbol(g_postgres.shutdown_request_pending, "ShutdownRequestPending");
  find_symbol(g_postgres.crit_section_count, "CritSectionCount");
  find_symbol(g_postgres.interrupt_holdoff_count, "InterruptHoldoffCount");
  find_symbol(g_postgres.query_cancel_holdoff_count, "QueryCancelHoldoffCount");
  find_symbol(g_postgres.process_interrupts, "ProcessInterrupts");
  find_symbol(g_postgres.lwlock_held_by_me, "LWLockHeldByMe");
  find_symbol(g_postgres.main_lwlocks, "MainLWLockArray");
  find_symbol(g_postgres.request_checkpoint, "RequestCheckpoint");
  if (g_postgres.query_cancel_pending == nullptr || g_postgres.proc_die_pending == nullptr)
    g_postgres.crit_section_count = nullptr;
  // The file layer must know whether this process holds WALWriteLock. Without these symbols, a sync would not wait for
  // a partly copied WAL record, so a commit after that record would be acknowledged before it is durable
  // (docs/internals/file-layer.md, "WAL").
  if (g_postgres.insert_lsn != nullptr &&
      (g_postgres.lwlock_held_by_me == nullptr || g_postgres.main_lwlocks == nullptr))
    exit_with_error("could not find the PostgreSQL symbols that show who holds WALWriteLock",
                    "use a build that exports LWLockHeldByMe and MainLWLockArray");
}

// Verifies that the program's calls reach this library, by checking that each symbol resolves to it.
void verify_interception() {
  // The libc functions through which PostgreSQL 14 to 19 access files. Some are not used by every build: preadv is used
  // from 17 on, copy_file_range from 18 on, link until 15, and the names starting with __x only with an old libc.
  static constexpr const char* kNames[] = {"open",
                                           "close",
                                           "read",
                                           "pread",
                                           "preadv",
                                           "__read_chk",
                                           "write",
                                           "pwrite",
                                           "pwritev",
                                           "copy_file_range",
                                           "ftruncate",
                                           "truncate",
                                           "posix_fallocate",
                                           "fdatasync",
                                           "fsync",
                                           "sync_file_range",
                                           "posix_fadvise",
                                           "mmap",
                                           "stat",
                                           "lstat",
                                           "__xstat",
                                           "__lxstat",
                                           "access",
                                           "unlink",
                                           "rename",
                                           "link",
                                           "mkdir",
                                           "rmdir",
                                           "opendir",
                                           "readdir",
                                           "closedir",
                                           "fopen",
                                           "fork",
                                           "_exit",
                                           "lseek",
                                           "fstat",
                                           "__fxstat",
                                           "epoll_wait"};
  Dl_info own_library;
  dladdr(reinterpret_cast<void*>(&verify_interception), &own_library);
  for (const char* name : kNames) {
    Dl_info found;
    void* address = dlsym(RTLD_DEFAULT, name);
    if (address == nullptr || dladdr(address, &found) == 0 || found.dli_fbase != own_library.dli_fbase)
      exit_with_error("calls are not intercepted (load this library first in LD_PRELOAD)", name);
  }
  g_process.arena.header().interception_verified.store(1);
}

void die_with_parent(pid_t parent) {
  if (!g_process.arena.header().expect_parent) return;
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() != parent) die();  // The parent exited before prctl().
}

int environment_fd(const char* name) {
  const char* text = getenv(name);
  if (text == nullptr || *text < '0' || *text > '9') return -1;
  const int fd = atoi(text);
  if (REAL(fcntl)(fd, F_GETFD) < 0) exit_with_error("an inherited file descriptor is closed", name);
  REAL(fcntl)(fd, F_SETFD, FD_CLOEXEC);
  return fd;
}

// Waits for the agent, which starts PostgreSQL before it has written the data directory
// (compute/agent/postgres/postgres_process.h).
void wait_for_start_signal() {
  const int gate_fd = environment_fd("HELIUM_VFS_GATE_FD");
  if (gate_fd < 0) return;
  for (uint64_t opened = 0; REAL(read)(gate_fd, &opened, sizeof opened) < 0;)
    if (errno != EINTR) exit_with_error("could not wait for compute_ctl", strerror(errno));
  REAL(close)(gate_fd);
  unsetenv("HELIUM_VFS_GATE_FD");
}

__attribute__((constructor)) void start_process() {
  real::load_libc_functions();
  load_postgres_symbols();  // The hooks that restrict roles need them even without the cache.
  wait_for_start_signal();
  const int arena_fd = environment_fd("HELIUM_VFS_FD");
  if (arena_fd < 0) return;
  g_process.cache_fd = environment_fd("HELIUM_VFS_CACHE_FD");
  if (g_process.cache_fd < 0) exit_with_error("HELIUM_VFS_CACHE_FD is not set", "start postgres through compute_ctl");
  g_process.wakeup_fd = environment_fd("HELIUM_VFS_BELL_FD");
  if (g_process.wakeup_fd < 0 || g_process.wakeup_fd >= Process::kFds)
    exit_with_error("HELIUM_VFS_BELL_FD is not set", "use compute_ctl and libhelium_vfs.so from the same build");
  g_process.fds[g_process.wakeup_fd] = {FdKind::kWakeup};
  g_process.segments_fd = environment_fd("HELIUM_VFS_SEGMENTS_FD");
  set_data_directory_names(getenv("HELIUM_VFS_PGDATA"), getenv("HELIUM_VFS_PGDATA_ALIASES"));
  for (const char* name : {"HELIUM_VFS_FD", "HELIUM_VFS_BELL_FD", "HELIUM_VFS_CACHE_FD", "HELIUM_VFS_PGDATA",
                           "HELIUM_VFS_PGDATA_ALIASES", "HELIUM_VFS_SEGMENTS_FD", "LD_PRELOAD"})
    unsetenv(name);

  struct stat arena_stat;
  fstat(arena_fd, &arena_stat);
  void* base = REAL(mmap)(nullptr, static_cast<size_t>(arena_stat.st_size), PROT_READ | PROT_WRITE,
                          MAP_SHARED | MAP_NORESERVE, arena_fd, 0);
  if (base == MAP_FAILED) exit_with_error("could not map the cache's shared memory", strerror(errno));
  madvise(base, static_cast<size_t>(arena_stat.st_size), MADV_DONTDUMP);
  const auto& header = *static_cast<const ArenaHeader*>(base);
  if (header.magic != kArenaMagic || header.version != kArenaVersion)
    exit_with_error("the cache's shared memory has an incompatible version",
                    "use compute_ctl and libhelium_vfs.so from the same build");
  g_process.arena = Arena(base);
  REAL(close)(arena_fd);

  g_process.pid = static_cast<uint32_t>(getpid());
  verify_interception();
  acquire_process_slot();
  if (blocks_file_fd() < 0) exit_with_error("could not open the cache's blocks file", strerror(errno));
  die_with_parent(getppid());
  check_alive();
}

__attribute__((destructor)) void end_process() { release_process_slot(); }

// Returns `path` relative to `directory`, or null if it is not in that directory.
const char* path_relative_to(const char* path, const char* directory, size_t size) {
  if (strncmp(path, directory, size) != 0 || path[size] != '/') return nullptr;
  path += size;
  while (*path == '/') ++path;
  return path;
}

// Returns the relative part of /proc/self/fd/N/… or /proc/PID/fd/N/… if descriptor N is the working directory, or else
// null.
const char* path_relative_to_proc_fd(const char* path) {
  if (strncmp(path, "/proc/", 6) != 0) return nullptr;
  const char* p = path + 6;
  if (strncmp(p, "self", 4) == 0) {
    p += 4;
  } else {
    const char* digits = p;
    while (*p >= '0' && *p <= '9') ++p;
    if (p == digits) return nullptr;
  }
  if (strncmp(p, "/fd/", 4) != 0) return nullptr;
  p += 4;
  const char* digits = p;
  while (*p >= '0' && *p <= '9') ++p;
  char name[64];
  const size_t size = static_cast<size_t>(p - path);
  if (p == digits || *p != '/' || size >= sizeof name) return nullptr;
  memcpy(name, path, size);
  name[size] = 0;
  struct stat named, here;
  const int saved_errno = errno;
  const bool same = REAL(stat)(name, &named) == 0 && REAL(stat)(".", &here) == 0 && named.st_dev == here.st_dev &&
                    named.st_ino == here.st_ino;
  errno = saved_errno;
  return same ? path_relative_to(path, name, size) : nullptr;
}

}  // namespace

bool is_postgres_code(const void* address) {
  Dl_info here, postgres;
  return address != nullptr && dladdr(address, &here) != 0 &&
         dladdr(reinterpret_cast<const void*>(g_postgres.process_interrupts), &postgres) != 0 &&
         here.dli_fbase == postgres.dli_fbase;
}

void raise_pending_interrupt(const void* caller) {
  if (g_postgres.process_interrupts == nullptr || g_postgres.interrupt_holdoff_count == nullptr ||
      g_postgres.query_cancel_holdoff_count == nullptr || *g_postgres.interrupt_holdoff_count != 0 ||
      *g_postgres.query_cancel_holdoff_count != 0 || !is_postgres_code(caller))
    return;
  g_postgres.process_interrupts();
}

void die() {
  kill(getpid(), SIGKILL);
  for (;;) pause();
}

void check_alive() {
  check_fence();
  // Check that the agent is alive only every kAgentCheckMicros, because every commit calls this function and
  // has_exited() is slow.
  static uint64_t next_check = 0;
  const uint64_t now = now_micros();
  if (now < next_check) return;
  next_check = now + kAgentCheckMicros;
  const ArenaHeader& header = g_process.arena.header();
  if (has_exited({header.agent_pid, header.agent_start_ticks})) die();
}

MappedPath classify_path(const char* path) {
  if (path == nullptr) return {};
  if (*path != '/') return map_path(path);
  for (int i = 0; i < g_alias_count; ++i)
    if (const char* relative = path_relative_to(path, g_aliases[i], strlen(g_aliases[i]))) return map_path(relative);
  if (const char* relative = path_relative_to_proc_fd(path)) return map_path(relative);
  return {};
}

int resolve_relation(const EntryKey& file, Cancel cancel) {
  if (file.kind == EntryKind::kSlruFile) return 0;  // The agent registered all SLRU segments before PostgreSQL started.
  const Arena& arena = g_process.arena;
  const EntryKey key = relation_key(file.spcnode, file.dbnode, file.relnode);
  for (;;) {
    // The database is checked second, because the relation's entry is freed when the whole database has been listed,
    // which may happen between the two checks.
    if (arena.flags_of(key) & kFlagResolved) return 0;
    if (arena.is_database_known(file)) return 0;
    const EntryRef relation = arena.find_or_add(key);
    if (!relation) return ENOSPC;
    if (is_ending_transaction()) cancel = Cancel::kNever;
    if (const int error = send_request(MailKind::kResolve, relation, 0, cancel)) return error;
  }
}

int send_request(MailKind kind, EntryRef entry, uint32_t blkno, Cancel cancel, const void* caller) {
  ArenaHeader& header = g_process.arena.header();
  ProcessSlot& slot = g_process.arena.slot(g_process.slot);

  // A signal handler may post its own request while this one waits, or may abandon this one by never returning. So each
  // request gets a new number (its ticket) in slot.mail, which shows whether the mailbox still holds this request.
  MailWord posted;
  {
    SignalBlocker blocker;
    uint32_t raw = slot.mail.load(std::memory_order_acquire);
    const MailWord before{raw};
    const auto ticket = static_cast<uint16_t>(before.ticket() + 1);
    // Before overwriting the request's fields, set slot.mail to idle with the new ticket. If the agent is reading the
    // previous request's fields at this moment, it notices the change and discards them.
    while (!slot.mail.compare_exchange_weak(raw, MailWord::make(ticket, MailState::kIdle).raw)) {
    }
    slot.kind.store(static_cast<uint32_t>(kind), std::memory_order_relaxed);
    slot.entry.store(entry.index, std::memory_order_relaxed);
    slot.incarnation.store(entry.incarnation, std::memory_order_relaxed);
    slot.blkno.store(blkno, std::memory_order_relaxed);
    posted = MailWord::make(ticket, MailState::kPosted);
    slot.mail.store(posted.raw, std::memory_order_release);
    header.mail_bits[g_process.slot / 64].fetch_or(uint64_t{1} << (g_process.slot % 64));
    g_process.arena.notify_workers();
  }

  uint64_t started = 0;
  for (;;) {
    const MailWord current{slot.mail.load(std::memory_order_acquire)};
    // A signal handler replaced the request. The caller checks again and retries.
    if (current.ticket() != posted.ticket()) return 0;
    if (current.state() == MailState::kDone) return current.error();
    futex_wait(slot.mail, current.raw, kTickMicros);
    check_fence();
    if (slot.mail.load(std::memory_order_relaxed) != current.raw) continue;
    check_alive();
    if (cancel == Cancel::kAllowed && is_cancel_pending()) {
      if (started == 0) started = now_micros();
      // PostgreSQL 18 may try a whole batch of reads before it checks the result of the first.
      if (now_micros() - started >= kCancelAfterMicros || has_canceled_call()) {
        slot.mail.store(MailWord::make(posted.ticket(), MailState::kIdle).raw);  // Withdraw the request.
        raise_pending_interrupt(caller);
        report_failure_as_interrupt();
        return ECANCELED;
      }
    }
  }
}

void send_prefetch_hint(uint32_t entry, BlockRange blocks) {
  ArenaHeader& header = g_process.arena.header();
  auto& hint_slot = header.hints[header.hint_head.fetch_add(1, std::memory_order_relaxed) % ArenaHeader::kHints];
  uint64_t empty = 0;
  if (hint_slot.compare_exchange_strong(empty, uint64_t{entry} << 32 | blocks.packed()))
    g_process.arena.notify_workers();
}

bool is_cancel_pending() {
  if (g_postgres.crit_section_count == nullptr) return false;
  const auto is_set = [](const volatile sig_atomic_t* flag) { return flag != nullptr && *flag != 0; };
  const bool is_pending = is_set(g_postgres.query_cancel_pending) || is_set(g_postgres.proc_die_pending) ||
                          is_set(g_postgres.transaction_timeout_pending) ||
                          (is_set(g_postgres.shutdown_request_pending) && process_kind() == ProcessKind::kIoWorker);
  return is_pending && *g_postgres.crit_section_count <= critical_sections_of_aio();
}

// Identifies the backend type by its description, because the numbers differ between versions.
ProcessKind process_kind() {
  static int known_type = -1;
  static ProcessKind known = ProcessKind::kOther;
  if (g_postgres.backend_type == nullptr || g_postgres.describe_type == nullptr ||
      *g_postgres.backend_type == known_type)
    return known;
  known_type = *g_postgres.backend_type;
  const auto is = [](const char* name) { return strcmp(g_postgres.describe_type(known_type), name) == 0; };
  known = is("walwriter")           ? ProcessKind::kWalWriter
          : is("background writer") ? ProcessKind::kBackgroundWriter
          : is("checkpointer")      ? ProcessKind::kCheckpointer
          : is("startup")           ? ProcessKind::kStartup
          : is("archiver")          ? ProcessKind::kArchiver
          : is("io worker")         ? ProcessKind::kIoWorker
                                    : ProcessKind::kOther;
  return known;
}

int blocks_file_fd() {
  if (has_slots_fd()) [[likely]]
    return g_slots_fd;
  const int fd = REAL(openat)(g_process.cache_fd, kBlocksFileName, O_RDWR | O_CLOEXEC);
  if (fd >= Process::kFds) {
    REAL(close)(fd);
    errno = EMFILE;
    return -1;
  }
  if (fd >= 0) {
    g_process.fds[fd] = {FdKind::kSlots};
    REAL(fcntl)(fd, F_SETFL, O_NOATIME);
  }
  return g_slots_fd = fd;
}

uint64_t insert_position() { return g_postgres.insert_lsn != nullptr ? g_postgres.insert_lsn() : UINT64_MAX; }

bool holds_wal_write_lock() {
  // WALWriteLock is element 8 of MainLWLockArray (lwlocknames.txt or lwlocklist.h of PostgreSQL 14 to 19). Each element
  // takes LWLOCK_PADDED_SIZE bytes, which equals PG_CACHE_LINE_SIZE.
  constexpr size_t kWalWriteLock = 8, kPaddedSize = 128;
  return g_postgres.lwlock_held_by_me != nullptr && g_postgres.main_lwlocks != nullptr &&
         *g_postgres.main_lwlocks != nullptr &&
         g_postgres.lwlock_held_by_me(*g_postgres.main_lwlocks + kWalWriteLock * kPaddedSize);
}

void request_checkpoint() {
  constexpr int kImmediate = 4;  // CHECKPOINT_IMMEDIATE in xlog.h of 14 to 17, CHECKPOINT_FAST in 18
  // A server without a postmaster would run the checkpoint inside this call.
  if (g_postgres.request_checkpoint != nullptr && g_postgres.is_under_postmaster != nullptr &&
      *g_postgres.is_under_postmaster)
    g_postgres.request_checkpoint(kImmediate);
}

bool is_postmaster() {
  return g_postgres.is_under_postmaster != nullptr && !*g_postgres.is_under_postmaster &&
         g_postgres.postmaster_pid != nullptr && *g_postgres.postmaster_pid == static_cast<int>(g_process.pid);
}

uint64_t now_micros() {
  timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return static_cast<uint64_t>(now.tv_sec) * 1000000 + static_cast<uint64_t>(now.tv_nsec) / 1000;
}

void pause_briefly(int round) {
  if (round < 16) {
    sched_yield();
    return;
  }
  const timespec sleep_time{0, 50'000};
  nanosleep(&sleep_time, nullptr);
  if (round % 1000 == 999)
    check_alive();
  else
    check_fence();
}

ResizeLock::ResizeLock(Entry& entry) : entry_(entry) {
  sigset_t all;
  sigfillset(&all);
  for (int round = 0;; ++round) {
    pthread_sigmask(SIG_SETMASK, &all, &saved_mask_);
    uint32_t owner = 0;
    if (entry_.lock.compare_exchange_strong(owner, g_process.pid, std::memory_order_acquire)) return;
    pthread_sigmask(SIG_SETMASK, &saved_mask_, nullptr);
    // An owner that died with the lock may have left a change half done. PostgreSQL is about to be restarted anyway.
    if (round % 100 == 99 && has_lock_owner_exited(owner) && entry_.lock.load() == owner) die();
    pause_briefly(round);
  }
}

ResizeLock::~ResizeLock() {
  entry_.lock.store(0, std::memory_order_release);
  pthread_sigmask(SIG_SETMASK, &saved_mask_, nullptr);
}

void init_after_fork(pid_t parent) {
  g_process.pid = static_cast<uint32_t>(getpid());
  acquire_process_slot();
  if (has_slots_fd()) close(g_slots_fd);
  blocks_file_fd();
  die_with_parent(parent);
}

void release_process_slot() {
  if (!g_process.active() || g_process.pid != static_cast<uint32_t>(getpid())) return;
  g_process.arena.slot(g_process.slot).release(g_process.pid);
}

}  // namespace helium::vfs
