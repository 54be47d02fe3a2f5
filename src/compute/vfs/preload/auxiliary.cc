#include "compute/vfs/preload/auxiliary.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "common/pg/files/auxiliary_file.h"
#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"

namespace helium::vfs {
namespace {

using pg::AuxiliaryKind;

constexpr uint8_t kRmgrLogicalMessage = 21;
constexpr uint8_t kMarkUnimportant = 0x02;  // XLOG_MARK_UNIMPORTANT: the record does not trigger a checkpoint.
constexpr uint32_t kInProduction = 6;       // DB_IN_PRODUCTION, a value of the state field in pg_control.
constexpr off_t kControlStateAt = 16;
constexpr size_t kPathSize = 4096;

struct WalFunctions {
  void (*begin_insert)();
  void (*register_data)(const void*, uint32_t);
  void (*set_record_flags)(uint8_t);
  uint64_t (*insert)(uint8_t, uint8_t);
  void (*flush)(uint64_t);
  const bool* am_walsender;
  bool is_complete;

  bool load() {
    return find_symbol(begin_insert, "XLogBeginInsert") && find_symbol(register_data, "XLogRegisterData") &&
           find_symbol(set_record_flags, "XLogSetRecordFlags") && find_symbol(insert, "XLogInsert") &&
           find_symbol(flush, "XLogFlush") && find_symbol(am_walsender, "am_walsender");
  }
};

// Reads up to `size` bytes at `offset` from a file in the data directory, which is PostgreSQL's working directory.
size_t read_at(const char* name, off_t offset, char* buffer, size_t size) {
  const int fd = REAL(open)(name, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return 0;
  const ssize_t bytes_read = REAL(pread)(fd, buffer, size, offset);
  REAL(close)(fd);
  return bytes_read < 0 ? 0 : static_cast<size_t>(bytes_read);
}

bool in_production() {
  uint32_t state = 0;
  return read_at("global/pg_control", kControlStateAt, reinterpret_cast<char*>(&state), sizeof state) == sizeof state &&
         state == kInProduction;
}

// Inserts the record and returns its end.
uint64_t insert(const pg::AuxiliaryMessage& message) {
  const pg::AuxiliaryHeader head = pg::auxiliary_header(message);
  pg::AuxiliaryKey key;
  memcpy(key.data(), g_process.arena.header().auxiliary_key, key.size());
  const Sha256::Digest mac = pg::auxiliary_hmac(key, head.view(), message.content);
  constexpr size_t kPrefixSize = pg::kAuxiliaryPrefix.size() + 1;
  const auto record_head = pg::logical_message_header(kPrefixSize, head.size + message.content.size() + mac.size());
  // kAuxiliaryPrefix refers to a string literal, so the view may safely include the terminating zero byte.
  const ByteView prefix = as_bytes(std::string_view(pg::kAuxiliaryPrefix.data(), kPrefixSize));
  return insert_logical_message({record_head, prefix, head.view(), message.content, mac});
}

bool same_file(int fd, const char* name) {
  struct stat opened, named;
  return fstat(fd, &opened) == 0 && REAL(stat)(name, &named) == 0 && opened.st_dev == named.st_dev &&
         opened.st_ino == named.st_ino;
}

// The path of the auxiliary file that a sync applies to, or empty if there is none. A replication slot is synced
// through its directory, and other files directly.
struct SyncedFile {
  char path[pg::kAuxiliaryPathMax] = {};
};
SyncedFile synced_file_of(int fd) {
  SyncedFile synced;
  char link[64], target[kPathSize];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  const ssize_t size = REAL(readlink)(link, target, sizeof target - 1);
  if (size <= 0) return synced;
  target[size] = 0;
  for (const char* dir : {"/pg_replslot/", "/pg_logical/"}) {
    const char* last = nullptr;
    for (const char* at = target; (at = strstr(at, dir)) != nullptr; ++at) last = at;
    if (last == nullptr || strlen(last) + 8 >= sizeof synced.path) continue;
    const bool slot = strcmp(dir, "/pg_replslot/") == 0;
    if (!same_file(fd, last + 1)) continue;
    snprintf(synced.path, sizeof synced.path, "%s%s", last + 1, slot ? "/state" : "");
    const AuxiliaryKind kind = pg::auxiliary_kind(synced.path);
    if (kind != AuxiliaryKind::kNone && (kind == AuxiliaryKind::kSlot) == slot) return synced;
    synced.path[0] = 0;
  }
  return synced;
}

int fail_with(int error) {
  errno = error;
  return -1;
}

int log_file_contents(const char* path, int fd) {
  struct stat file;
  if (fstat(fd, &file) != 0) return -1;
  if (pg::is_auxiliary_mark(file.st_mtim, file.st_size)) return 0;
  if (static_cast<uint64_t>(file.st_size) > pg::auxiliary_size_max(pg::auxiliary_kind(path))) return fail_with(EFBIG);
  const auto size = static_cast<size_t>(file.st_size);
  void* content = nullptr;
  if (size > 0) {
    content = REAL(mmap)(nullptr, size, PROT_READ, MAP_PRIVATE | MAP_POPULATE, fd, 0);
    if (content == MAP_FAILED) return -1;
  }
  uint64_t end = 0;
  pg::visit_auxiliary_messages(path, {static_cast<const std::byte*>(content), size},
                               [&](const pg::AuxiliaryMessage& message) { end = insert(message); });
  if (content != nullptr) munmap(content, size);
  postgres_symbols<WalFunctions>().flush(end);
  const timespec times[2] = {{0, UTIME_OMIT}, pg::auxiliary_mark(file.st_size)};
  // Set the file's mtime to a special value, which means that these contents are already in WAL. A failure is harmless,
  // because the next sync then only writes them to WAL again.
  futimens(fd, times);
  return 0;
}

}  // namespace

bool postmaster_is_stopping() {
  char text[1024];
  const size_t size = read_at("postmaster.pid", 0, text, sizeof text - 1);
  text[size] = 0;
  return strstr(text, "\nstopping") != nullptr;
}

// A walsender may outlive the backends and run until the shutdown checkpoint, after which no record may be inserted.
bool may_write_wal() {
  if (!g_process.active() || g_process.arena.header().auxiliary_ready.load() == 0 || is_postmaster()) return false;
  const WalFunctions& wal = postgres_symbols<WalFunctions>();
  return wal.is_complete && in_production() && !(*wal.am_walsender && postmaster_is_stopping());
}

uint64_t insert_logical_message(std::initializer_list<ByteView> main_data) {
  const WalFunctions& wal = postgres_symbols<WalFunctions>();
  wal.begin_insert();
  for (const ByteView part : main_data)
    if (!part.empty()) wal.register_data(part.data(), static_cast<uint32_t>(part.size()));
  wal.set_record_flags(kMarkUnimportant);
  return wal.insert(kRmgrLogicalMessage, 0);
}

void flush_wal(uint64_t lsn) { postgres_symbols<WalFunctions>().flush(lsn); }

int sync_auxiliary(int fd) {
  const int saved_errno = errno;
  const SyncedFile synced = synced_file_of(fd);
  if (synced.path[0] == 0 || !may_write_wal()) {
    errno = saved_errno;
    return 0;
  }
  const int file = REAL(open)(synced.path, O_RDONLY | O_CLOEXEC);
  if (file < 0) {
    // The directory of a slot that is being created has no state file yet.
    if (errno != ENOENT) return -1;
    errno = saved_errno;
    return 0;
  }
  const int result = log_file_contents(synced.path, file);
  const int error = errno;
  REAL(close)(file);
  errno = result == 0 ? saved_errno : error;
  return result;
}

// PostgreSQL drops a replication slot by renaming its directory.
void on_renamed(const char* from) {
  if (strncmp(from, "pg_replslot/", 12) != 0) return;
  char path[pg::kAuxiliaryPathMax];
  const int size = snprintf(path, sizeof path, "%s/state", from);
  if (size <= 0 || static_cast<size_t>(size) >= sizeof path || pg::auxiliary_kind(path) != AuxiliaryKind::kSlot) return;
  const int saved_errno = errno;
  if (may_write_wal()) postgres_symbols<WalFunctions>().flush(insert({path, true, {}}));
  errno = saved_errno;
}

// Writes the removal of a logical decoding snapshot or rewrite mapping file to WAL. The record is not flushed. If it is
// lost, the file reappears at the next start, and a checkpoint removes it again.
void on_unlinked(const char* name) {
  if (strncmp(name, "pg_logical/", 11) != 0 || pg::auxiliary_kind(name) == AuxiliaryKind::kNone) return;
  const int saved_errno = errno;
  if (may_write_wal()) insert({name, true, {}});
  errno = saved_errno;
}

}  // namespace helium::vfs
