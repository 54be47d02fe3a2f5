// A test program that accesses files as PostgreSQL does, without knowing about the file layer. A test runs it with
// libhelium_vfs.so loaded, sends one command per line, and receives one line in response:
//
//   open PATH r|rw|create|excl|trunc   returns the fd, or -errno
//   read FD BLKNO [COUNT]              returns the byte count and the first byte of each block ("8192 97")
//   write FD BLKNO BYTE [COUNT]        returns the number of bytes written
//   part FD OFFSET BYTE SIZE           writes part of a block
//   next FD SIZE                       read() at the file's position; returns the byte count and the first byte
//   put FD BYTE SIZE                   write() at the file's position
//   allocate FD BLOCKS                 posix_fallocate from offset 0
//   critical N                         sets the nesting depth of critical sections
//   size FD | stat PATH | access PATH | unlink PATH | truncate FD BLOCKS | cut PATH BLOCKS | close FD
//   sync FD | ls PATH | mkdir PATH | rmdir PATH | symlink TARGET PATH | readlink PATH | chmod PATH | map FD
//   copy FROM TO | slurp PATH | advise FD BLKNO
//   lsn N                              sets the WAL insert position
//   be KIND                            sets the backend type; "walwriter" and "background writer" sleep when idle
//   running N… | prepared N            sets the transactions that a sample finds
//   truncating N                       sets the number of transactions that delay the end of a checkpoint
//   replay BEGUN DONE                  enters recovery, with these replay positions
//   page FD BLKNO PATH                 writes the first 8 kB of the file PATH as a block
//   torn FD BLKNO                      writes a block from a buffer whose end is inaccessible
//   sizes FD PATH                      returns the size according to fstat, statx and the end of a stream
//   storm PATH BLOCKS FIRST STEP SECONDS   see storm(); returns the number of errors
//   churn DIR FIRST COUNT BLOCKS       creates, writes, reads and removes files in turn; returns the number of errors
//   databases FIRST COUNT              creates and removes databases with one file each; returns the number of errors
//   late DIR FIRST COUNT SECONDS       keeps using descriptors of the files of "churn"; returns the number of errors
//   speed FD COUNT                     returns the CPU nanoseconds per read of block 0
//   fsync PATH | rename FROM TO | append PATH TEXT   for plain files
//   checkpoints                        returns the number of checkpoints requested since the last such command
//   walsender 0|1                      sets am_walsender
//   wal                                returns "flushed N" and, in hex, the records inserted since the last "wal"
//   walpage FD LSN BYTE                writes a page from the WAL buffers
//   copied BYTE                        changes the last byte of that page, only in the buffers
//   walword OFFSET VALUE               changes four bytes of that page, only in the buffers
//   lock 0|1                           releases or takes WALWriteLock
//   cancel PENDING CRITICAL HOLDOFF    sets QueryCancelPending, CritSectionCount and InterruptHoldoffCount
//   way NAME FD PATH                   reads the first block in one of the ways of access_methods.h
//   write2 FD BLKNO BYTE FLAGS         pwritev2
//   syncall FD                         returns the results of fsync, fdatasync, sync_file_range and syncfs
//   event NAME                         reports this wait event of class IO from now on
//   traced OPERATION FD                makes one call between two SIGUSR1s, for a test that single-steps it
//   forked COMMAND…                    runs the command in a child process
//
// The program also provides stand-ins for the PostgreSQL symbols that the library looks up.

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "compute/vfs/testing/access_methods.h"

namespace {
uint64_t g_insert_lsn = 100;
uint64_t g_flushed = 0;
int g_checkpoints = 0, g_truncating = 0;
std::string g_record;
std::string g_wal;
constexpr size_t kBlock = 8192;
constexpr size_t kMost = 256 * kBlock;
char g_buffer[kMost];
char g_wal_page[kBlock];
constexpr uint64_t kWalSegment = 16u << 20;
bool g_holds_wal_write_lock = false;
sigjmp_buf g_error;
std::string g_kind = "client backend";
struct VirtualXid {
  int backend;
  uint32_t number;
};
std::vector<VirtualXid> g_running;
std::string g_wait_event_name;
uint32_t g_prepared = 0, g_wait_event = 0;
uint64_t g_replay_begun = 0, g_replayed = 0;
char g_lwlocks[64 * 128];
}  // namespace

extern "C" {
__attribute__((visibility("default"))) uint64_t GetXLogInsertRecPtr() { return g_insert_lsn; }
__attribute__((visibility("default"))) uint64_t GetXLogReplayRecPtr(uint32_t*) { return g_replayed; }
__attribute__((visibility("default"))) bool RecoveryInProgress() { return g_replayed != 0; }

#pragma GCC visibility push(default)
int MyBackendType = 0;
uint32_t* my_wait_event_info = &g_wait_event;
const char* pgstat_get_wait_event(uint32_t) { return g_wait_event_name.c_str(); }
const char* GetBackendTypeDesc(int) { return g_kind.c_str(); }
uint64_t GetWalRcvFlushRecPtr(uint64_t*, uint32_t*) { return g_replay_begun; }
uint32_t GetOldestActiveTransactionId() { return 700; }
uint32_t TwoPhaseGetXidByVirtualXID(uint64_t both, bool*) { return both >> 32 == g_prepared; }
void* GetCurrentVirtualXIDs(uint32_t, bool, bool, int, int* count) {
  *count = static_cast<int>(g_running.size());
  return memcpy(malloc(sizeof(VirtualXid) * (g_running.size() + 1)), g_running.data(),
                sizeof(VirtualXid) * g_running.size());
}
void* GetVirtualXIDsDelayingChkpt(int* count, int) { return *count = g_truncating, malloc(1); }
void pfree(void* memory) { free(memory); }
#pragma GCC visibility pop

// Stand-ins for PostgreSQL's interrupt handling. ProcessInterrupts() simulates an ERROR by aborting the current test
// command.
__attribute__((visibility("default"))) volatile sig_atomic_t QueryCancelPending = 0, ProcDiePending = 0;
__attribute__((visibility("default"))) volatile uint32_t CritSectionCount = 0, InterruptHoldoffCount = 0,
                                                         QueryCancelHoldoffCount = 0;
__attribute__((visibility("default"))) void ProcessInterrupts() { siglongjmp(g_error, 1); }

// The only lock that is ever held is WALWriteLock. It is number 8, and each lock takes 128 bytes.
__attribute__((visibility("default"))) char* MainLWLockArray = g_lwlocks;
__attribute__((visibility("default"))) bool LWLockHeldByMe(void* lock) {
  return lock == g_lwlocks + 8 * 128 && g_holds_wal_write_lock;
}

// Stand-ins for PostgreSQL's WAL insertion functions. They only save each record's data for the test to inspect, and
// advance the insert LSN by one per record.
__attribute__((visibility("default"))) bool am_walsender = false;
__attribute__((visibility("default"))) void XLogBeginInsert() { g_record.clear(); }
__attribute__((visibility("default"))) void XLogRegisterData(const char* data, uint32_t size) {
  g_record.append(data, size);
}
__attribute__((visibility("default"))) void XLogSetRecordFlags(uint8_t) {}
__attribute__((visibility("default"))) uint64_t XLogInsert(uint8_t rmgr, uint8_t) {
  static const char kDigits[] = "0123456789abcdef";
  g_wal += " " + std::to_string(rmgr) + ":";
  for (const char c : g_record) {
    g_wal += kDigits[static_cast<unsigned char>(c) >> 4];
    g_wal += kDigits[static_cast<unsigned char>(c) & 15];
  }
  return ++g_insert_lsn;
}
__attribute__((visibility("default"))) void XLogFlush(uint64_t lsn) { g_flushed = lsn; }

__attribute__((visibility("default"))) bool IsUnderPostmaster = true;
// Counts only requests for an immediate checkpoint that do not wait for it.
__attribute__((visibility("default"))) void RequestCheckpoint(int flags) { g_checkpoints += flags == 4; }
}

namespace {

long or_errno(long result) { return result < 0 ? -errno : result; }

int open_flags(const std::string& word) {
  if (word == "r") return O_RDONLY;
  if (word == "create") return O_RDWR | O_CREAT;
  if (word == "excl") return O_RDWR | O_CREAT | O_EXCL;
  if (word == "trunc") return O_RDWR | O_CREAT | O_TRUNC;
  return O_RDWR;
}

std::string list(const std::string& path) {
  DIR* stream = opendir(path.c_str());
  if (stream == nullptr) return std::to_string(-errno);
  std::vector<std::string> names;
  while (const dirent* item = readdir(stream))
    if (item->d_name[0] != '.') names.push_back(item->d_name);
  closedir(stream);
  std::sort(names.begin(), names.end());
  std::string all;
  for (const std::string& name : names) all += (all.empty() ? "" : " ") + name;
  return all;
}

double now() {
  timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return static_cast<double>(t.tv_sec) + static_cast<double>(t.tv_nsec) * 1e-9;
}

// A stress test that writes and reads every `step`-th block, starting at block `first`. Each write fills the block with
// the current WAL insert LSN as a version number, and updates storage's copy of the file first. Each read checks that
// the whole block holds the version that was written last.
int storm(const std::string& path, uint32_t blocks, uint32_t first, uint32_t step, double seconds) {
  const int fd = open(path.c_str(), O_RDWR), storage = open(("../remote/" + path).c_str(), O_RDWR);
  if (fd < 0 || storage < 0) return 1000000 + errno;
  std::vector<uint64_t> versions(blocks, 0);
  uint64_t block[kBlock / 8];
  int errors = 0;
  unsigned seed = first * 7919 + 1;
  const double end = now() + seconds;
  while (now() < end) {
    const uint32_t blkno = first + step * (static_cast<uint32_t>(rand_r(&seed)) % ((blocks - first + step - 1) / step));
    const off_t offset = static_cast<off_t>(blkno) * static_cast<off_t>(kBlock);
    if (rand_r(&seed) % 3 == 0) {
      g_insert_lsn += 8;
      versions[blkno] = g_insert_lsn;
      std::fill(std::begin(block), std::end(block), g_insert_lsn);
      for (const int to : {storage, fd}) errors += pwrite(to, block, kBlock, offset) != static_cast<ssize_t>(kBlock);
    } else {
      if (pread(fd, block, kBlock, offset) != static_cast<ssize_t>(kBlock)) ++errors;
      for (const uint64_t word : block)
        if (word != versions[blkno]) {
          ++errors;
          break;
        }
    }
  }
  close(fd);
  return errors;
}

// Returns the byte with which the blocks of file `number` are filled. Before the first write they hold zeros.
char byte_of(uint32_t number) { return static_cast<char>(number % 251 + 1); }
std::string numbered(const std::string& dir, uint32_t number) { return dir + "/" + std::to_string(number); }

// Repeatedly creates and removes files, as CREATE and DROP do.
int churn(const std::string& dir, uint32_t first, uint32_t count, uint32_t blocks) {
  int errors = 0;
  const auto expect = [&errors](bool is_right) { errors += !is_right; };
  const off_t last = static_cast<off_t>(blocks - 1) * static_cast<off_t>(kBlock);
  for (uint32_t number = first; number < first + count; ++number) {
    const std::string path = numbered(dir, number);
    const int fd = open(path.c_str(), O_RDWR | O_CREAT | O_EXCL, 0600);
    expect(fd >= 0);
    memset(g_buffer, byte_of(number), kBlock);
    for (const off_t offset : {off_t{0}, last})
      expect(pwrite(fd, g_buffer, kBlock, offset) == static_cast<ssize_t>(kBlock));
    for (const off_t offset : {off_t{0}, last}) {
      g_buffer[0] = 0;
      expect(pread(fd, g_buffer, kBlock, offset) == static_cast<ssize_t>(kBlock) && g_buffer[0] == byte_of(number));
    }
    close(fd);
    expect(unlink(path.c_str()) == 0);
    expect(access(path.c_str(), F_OK) != 0 && errno == ENOENT);
  }
  return errors;
}

int make_databases(uint32_t first, uint32_t count) {
  int errors = 0;
  for (uint32_t number = first; number < first + count; ++number) {
    const std::string dir = numbered("base", number);
    errors += mkdir(dir.c_str(), 0700) != 0;
    errors += churn(dir, 1, 1, 1);
    errors += rmdir(dir.c_str()) != 0;
  }
  return errors;
}

// Opens files that churn() creates, and keeps using them after they are removed and their entries are reused.
int late(const std::string& dir, uint32_t first, uint32_t count, double seconds) {
  struct OpenedFile {
    int fd = -1;
    uint32_t number = 0;
  } opened_files[8];
  int errors = 0;
  unsigned seed = first;
  for (const double end = now() + seconds; now() < end;) {
    OpenedFile& one = opened_files[rand_r(&seed) % std::size(opened_files)];
    if (one.fd < 0 || rand_r(&seed) % 64 == 0) {
      if (one.fd >= 0) close(one.fd);
      // Open whichever file exists at this moment.
      const std::string names = list(dir);
      const uint32_t number = static_cast<uint32_t>(atol(names.c_str()));
      one = {number >= first && number < first + count ? open(numbered(dir, number).c_str(), O_RDWR) : -1, number};
      continue;
    }
    if (rand_r(&seed) % 2 == 0) {
      memset(g_buffer, byte_of(one.number), kBlock);
      errors += pwrite(one.fd, g_buffer, kBlock, 0) != static_cast<ssize_t>(kBlock);
    } else {
      const ssize_t got = pread(one.fd, g_buffer, kBlock, 0);
      errors += got > 0 ? g_buffer[0] != 0 && g_buffer[0] != byte_of(one.number) : got < 0 && errno != EIO;
    }
  }
  for (const OpenedFile& one : opened_files)
    if (one.fd >= 0) close(one.fd);
  return errors;
}

// Makes one call between two SIGUSR1s, which show the tracing test where to single-step. The test suppresses both
// signals.
long traced(const std::string& operation, int fd) {
  constexpr off_t kOtherChunk = 100 * kBlock;
  const std::pair<std::string, long (*)(int)> calls[] = {
      {"create", [](int) -> long { return open("base/5/901", O_RDWR | O_CREAT | O_EXCL, 0600); }},
      {"resolve", [](int) -> long { return open("base/5/300", O_RDWR); }},
      {"read", [](int file) -> long { return pread(file, g_buffer, kBlock, 0); }},
      {"overwrite", [](int file) -> long { return pwrite(file, g_buffer, kBlock, 0); }},
      {"extend", [](int file) -> long { return pwrite(file, g_buffer, kBlock, kOtherChunk); }},
      {"truncate", [](int file) -> long { return ftruncate(file, 0); }},
      {"unlink", [](int) -> long { return unlink("base/5/900"); }}};
  for (const auto& [name, call] : calls) {
    if (name != operation) continue;
    raise(SIGUSR1);
    const long result = or_errno(call(fd));
    raise(SIGUSR1);
    return result;
  }
  return -EINVAL;
}

std::string run(std::istringstream& in) {
  std::string verb, path, word;
  long fd = 0, blkno = 0, byte = 0, count = 1;
  in >> verb;
  if (verb == "open") {
    in >> path >> word;
    return std::to_string(or_errno(open(path.c_str(), open_flags(word), 0600)));
  }
  if (verb == "read") {
    in >> fd >> blkno;
    if (!(in >> count)) count = 1;
    const long got = or_errno(
        pread(static_cast<int>(fd), g_buffer, static_cast<size_t>(count) * kBlock, blkno * static_cast<long>(kBlock)));
    std::string response = std::to_string(got);
    for (long i = 0; i * static_cast<long>(kBlock) < got; ++i)
      response += " " + std::to_string(static_cast<unsigned char>(g_buffer[i * static_cast<long>(kBlock)]));
    return response;
  }
  if (verb == "write") {
    in >> fd >> blkno >> byte;
    if (!(in >> count)) count = 1;
    memset(g_buffer, static_cast<int>(byte), static_cast<size_t>(count) * kBlock);
    return std::to_string(or_errno(pwrite(static_cast<int>(fd), g_buffer, static_cast<size_t>(count) * kBlock,
                                          blkno * static_cast<long>(kBlock))));
  }
  if (verb == "part") {
    in >> fd >> blkno >> byte >> count;
    memset(g_buffer, static_cast<int>(byte), static_cast<size_t>(count));
    return std::to_string(or_errno(pwrite(static_cast<int>(fd), g_buffer, static_cast<size_t>(count), blkno)));
  }
  if (verb == "next") {
    in >> fd >> count;
    const long got = or_errno(read(static_cast<int>(fd), g_buffer, static_cast<size_t>(count)));
    return std::to_string(got) + (got > 0 ? " " + std::to_string(static_cast<unsigned char>(g_buffer[0])) : "");
  }
  if (verb == "put") {
    in >> fd >> byte >> count;
    memset(g_buffer, static_cast<int>(byte), static_cast<size_t>(count));
    return std::to_string(or_errno(write(static_cast<int>(fd), g_buffer, static_cast<size_t>(count))));
  }
  if (verb == "be") return std::getline(in >> std::ws, g_kind), ++MyBackendType, "0";
  if (verb == "event") return in >> g_wait_event_name, g_wait_event = 0x0A000000, "0";
  if (verb == "traced") return in >> word >> fd, std::to_string(traced(word, static_cast<int>(fd)));
  if (verb == "truncating") return in >> g_truncating, "0";
  if (verb == "prepared") return in >> g_prepared, "0";
  if (verb == "replay") return in >> g_replay_begun >> g_replayed, "0";
  if (verb == "running") {
    for (g_running.clear(); in >> count;) g_running.push_back({3, static_cast<uint32_t>(count)});
    return "0";
  }
  if (verb == "page") {
    in >> fd >> blkno >> path;
    const int from = open(path.c_str(), O_RDONLY);
    const ssize_t got = read(from, g_buffer, kBlock);
    close(from);
    return std::to_string(
        or_errno(got < 0 ? got : pwrite(static_cast<int>(fd), g_buffer, kBlock, blkno * static_cast<long>(kBlock))));
  }
  if (verb == "torn") {
    in >> fd >> blkno;
    constexpr size_t kMapped = 64 << 10, kThere = 64;
    char* end =
        static_cast<char*>(mmap(nullptr, 2 * kMapped, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)) +
        kMapped;
    mprotect(end, kMapped, PROT_NONE);
    return std::to_string(or_errno(
        pwrite(static_cast<int>(fd), memset(end - kThere, 9, kThere), kBlock, blkno * static_cast<long>(kBlock))));
  }
  if (verb == "sizes") {
    in >> fd >> path;
    struct stat plain;
    struct statx extended;
    FILE* stream = fopen(path.c_str(), "r");
    if (fstat(static_cast<int>(fd), &plain) != 0 || statx(AT_FDCWD, path.c_str(), 0, STATX_SIZE, &extended) != 0 ||
        stream == nullptr || fseek(stream, 0, SEEK_END) != 0)
      return std::to_string(-errno);
    return std::to_string(plain.st_size) + " " + std::to_string(extended.stx_size) + " " +
           std::to_string(ftell(stream));
  }
  if (verb == "checkpoints") return std::to_string(std::exchange(g_checkpoints, 0));
  if (verb == "allocate")
    return in >> fd >> count,
           std::to_string(-posix_fallocate(static_cast<int>(fd), 0, count * static_cast<long>(kBlock)));
  if (verb == "critical") {
    in >> count;
    CritSectionCount = static_cast<uint32_t>(count);
    return "0";
  }
  if (verb == "size") return in >> fd, std::to_string(or_errno(lseek(static_cast<int>(fd), 0, SEEK_END)));
  if (verb == "stat") {
    in >> path;
    struct stat result;
    return std::to_string(stat(path.c_str(), &result) != 0 ? -errno : static_cast<long>(result.st_size));
  }
  if (verb == "access") return in >> path, std::to_string(or_errno(access(path.c_str(), F_OK)));
  if (verb == "unlink") return in >> path, std::to_string(or_errno(unlink(path.c_str())));
  if (verb == "truncate")
    return in >> fd >> count,
           std::to_string(or_errno(ftruncate(static_cast<int>(fd), count * static_cast<long>(kBlock))));
  if (verb == "cut")
    return in >> path >> count, std::to_string(or_errno(truncate(path.c_str(), count * static_cast<long>(kBlock))));
  if (verb == "close") return in >> fd, std::to_string(or_errno(close(static_cast<int>(fd))));
  if (verb == "sync") return in >> fd, std::to_string(or_errno(fdatasync(static_cast<int>(fd))));
  if (verb == "fsync") {
    in >> path;
    fd = open(path.c_str(), O_RDONLY);
    if (fd < 0) return std::to_string(-errno);
    const long result = or_errno(fsync(static_cast<int>(fd)));
    close(static_cast<int>(fd));
    return std::to_string(result);
  }
  if (verb == "rename") return in >> word >> path, std::to_string(or_errno(rename(word.c_str(), path.c_str())));
  if (verb == "append") {
    in >> path >> word;
    fd = open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND, 0600);
    const long result = or_errno(write(static_cast<int>(fd), word.data(), word.size()));
    close(static_cast<int>(fd));
    return std::to_string(result);
  }
  if (verb == "walpage") {
    uint64_t lsn = 0;
    in >> fd >> lsn >> byte;
    memset(g_wal_page, static_cast<int>(byte), kBlock);
    memcpy(g_wal_page + 8, &lsn, sizeof lsn);
    return std::to_string(
        or_errno(pwrite(static_cast<int>(fd), g_wal_page, kBlock, static_cast<off_t>(lsn % kWalSegment))));
  }
  if (verb == "copied") return in >> byte, g_wal_page[kBlock - 1] = static_cast<char>(byte), "0";
  if (verb == "walword") {
    uint32_t value = 0;
    in >> count >> value;
    return memcpy(g_wal_page + count, &value, sizeof value), "0";
  }
  if (verb == "lock") return in >> byte, g_holds_wal_write_lock = byte != 0, "0";
  if (verb == "cancel") {
    in >> byte >> blkno >> count;
    QueryCancelPending = static_cast<sig_atomic_t>(byte);
    CritSectionCount = static_cast<uint32_t>(blkno);
    InterruptHoldoffCount = static_cast<uint32_t>(count);
    return "0";
  }
  if (verb == "way") return in >> word >> fd >> path, helium::vfs::testing::read_by(word, static_cast<int>(fd), path);
  if (verb == "write2") {
    in >> fd >> blkno >> byte >> count;
    memset(g_buffer, static_cast<int>(byte), kBlock);
    const iovec iov{g_buffer, kBlock};
    return std::to_string(
        or_errno(pwritev2(static_cast<int>(fd), &iov, 1, blkno * static_cast<long>(kBlock), static_cast<int>(count))));
  }
  if (verb == "syncall") {
    in >> fd;
    const int file = static_cast<int>(fd);
    return std::to_string(or_errno(fsync(file))) + " " + std::to_string(or_errno(fdatasync(file))) + " " +
           std::to_string(or_errno(sync_file_range(file, 0, 0, SYNC_FILE_RANGE_WRITE))) + " " +
           std::to_string(or_errno(syncfs(file)));
  }
  if (verb == "walsender") return in >> byte, am_walsender = byte != 0, "0";
  if (verb == "wal") {
    const std::string response = "flushed " + std::to_string(g_flushed) + g_wal;
    g_wal.clear();
    return response;
  }
  if (verb == "ls") return in >> path, list(path);
  if (verb == "mkdir") return in >> path, std::to_string(or_errno(mkdir(path.c_str(), 0700)));
  if (verb == "rmdir") return in >> path, std::to_string(or_errno(rmdir(path.c_str())));
  if (verb == "symlink") return in >> word >> path, std::to_string(or_errno(symlink(word.c_str(), path.c_str())));
  if (verb == "chmod") return in >> path, std::to_string(or_errno(chmod(path.c_str(), 0700)));
  if (verb == "readlink") {
    in >> path;
    const ssize_t size = readlink(path.c_str(), g_buffer, 4096);
    return size < 0 ? std::to_string(-errno) : std::string(g_buffer, static_cast<size_t>(size));
  }
  if (verb == "map") {
    in >> fd;
    return std::to_string(mmap(nullptr, kBlock, PROT_READ, MAP_SHARED, static_cast<int>(fd), 0) == MAP_FAILED ? -errno
                                                                                                              : 0);
  }
  if (verb == "copy") {
    in >> fd >> blkno;
    long sum = 0;
    for (;;) {
      const long got = copy_file_range(static_cast<int>(fd), nullptr, static_cast<int>(blkno), nullptr, 1 << 20, 0);
      if (got < 0) return std::to_string(-errno);
      if (got == 0) return std::to_string(sum);
      sum += got;
    }
  }
  if (verb == "slurp") {
    in >> path;
    FILE* file = fopen(path.c_str(), "r");
    if (file == nullptr) return std::to_string(-errno);
    const size_t got = fread(g_buffer, 1, kMost, file);
    fclose(file);
    return std::to_string(got) + " " + std::to_string(static_cast<unsigned char>(g_buffer[0]));
  }
  if (verb == "advise")
    return in >> fd >> blkno, std::to_string(posix_fadvise(static_cast<int>(fd), blkno * static_cast<long>(kBlock),
                                                           kBlock, POSIX_FADV_WILLNEED));
  if (verb == "lsn") return in >> g_insert_lsn, "0";
  if (verb == "storm") {
    uint32_t blocks, first, step;
    double seconds;
    in >> path >> blocks >> first >> step >> seconds;
    return std::to_string(storm(path, blocks, first, step, seconds));
  }
  if (verb == "databases") {
    uint32_t first, number;
    in >> first >> number;
    return std::to_string(make_databases(first, number));
  }
  if (verb == "churn" || verb == "late") {
    uint32_t first, number;
    double last;  // The last argument: a number of blocks for "churn", or a duration in seconds for "late".
    in >> path >> first >> number >> last;
    return std::to_string(verb == "churn" ? churn(path, first, number, static_cast<uint32_t>(last))
                                          : late(path, first, number, last));
  }
  if (verb == "traced-reads") {
    in >> fd >> count;
    raise(SIGUSR1);
    for (long i = 0; i < count; ++i)
      if (pread(static_cast<int>(fd), g_buffer, kBlock, 0) < 0) return "-1";
    raise(SIGUSR1);
    return "0";
  }
  if (verb == "forked") {
    fflush(stdout);
    int result[2];
    if (pipe(result) != 0) return "-1";
    const pid_t child = fork();
    if (child == 0) {
      const std::string response = run(in);
      if (write(result[1], response.data(), response.size()) < 0) _exit(1);
      _exit(0);
    }
    close(result[1]);
    char response[512];
    const ssize_t got = read(result[0], response, sizeof response);
    close(result[0]);
    int status = 0;
    waitpid(child, &status, 0);
    if (WIFSIGNALED(status)) return "signal " + std::to_string(WTERMSIG(status));
    return std::string(response, got > 0 ? static_cast<size_t>(got) : 0);
  }
  return "what?";
}

// Sleeps in epoll_wait, as PostgreSQL's background processes do.
void wait_for_command() {
  if (g_kind != "walwriter" && g_kind != "background writer") return;
  epoll_event event{EPOLLIN, {}};
  const int set = epoll_create1(0);
  epoll_ctl(set, EPOLL_CTL_ADD, 0, &event);
  while (epoll_wait(set, &event, 1, 2) <= 0) {
  }
  close(set);
}

}  // namespace

int main() {
  char line[4096];
  while (fgets(line, sizeof line, stdin) != nullptr) {
    std::istringstream in(line);
    if (sigsetjmp(g_error, 1) != 0)
      printf("interrupted\n");
    else
      printf("%s\n", run(in).c_str());
    fflush(stdout);
    wait_for_command();
  }
  return 0;
}
