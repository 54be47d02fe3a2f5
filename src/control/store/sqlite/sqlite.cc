#include "control/store/sqlite/sqlite.h"

#include <fmt/format.h>
#include <sqlite3.h>
#include <unistd.h>

#include <memory>
#include <utility>

#include "common/base/text/percent_encoding.h"
#include "common/base/threads/mutex.h"

namespace helium::state {
namespace {

constexpr int kPauseMicros = 500, kPauses = 60'000, kOpenAttempts = 2'000;

using Connection = std::unique_ptr<sqlite3, int (*)(sqlite3*)>;

// Unlike sqlite3_serialize(), this fails if a page cannot be read. `file` is for the message.
Result<Connection> copy_into_memory(sqlite3* source, const std::string& file) {
  sqlite3* opened = nullptr;
  int code = sqlite3_open_v2(":memory:", &opened, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, nullptr);
  Connection copy(opened, sqlite3_close);
  if (code == SQLITE_OK) {
    sqlite3_backup* const backup = sqlite3_backup_init(opened, "main", source, "main");
    code = backup != nullptr ? sqlite3_backup_step(backup, -1) : sqlite3_errcode(opened);
    sqlite3_backup_finish(backup);
  }
  if (code != SQLITE_DONE)
    return fail(ErrorCode::kIo, fmt::format("could not copy '{}': {}", file, sqlite3_errstr(code)));
  return copy;
}

}  // namespace

int64_t SqlRow::number() { return sqlite3_column_int64(statement_, next_++); }

std::string_view SqlRow::text() {
  sqlite3_value* value = sqlite3_column_value(statement_, next_++);
  const auto* begin = static_cast<const char*>(sqlite3_value_blob(value));
  return begin == nullptr ? std::string_view("") : std::string_view(begin, sqlite3_value_bytes(value));
}

// SQLite needs a WAL index (the -shm file) that all connections share. If the disk is too full to create it, a
// read-only connection can have its own in memory. That fails while any other connection tries to create the file, and
// a connection that has failed so makes all others fail until it is closed. So it lasts only while it makes a copy.
Status Sqlite::open(const std::filesystem::path& file, bool may_create) {
  // The connections of a process share one descriptor of the index, so one that opened meanwhile could never write.
  static Mutex opening;
  const MutexLock lock(opening);
  file_ = file;
  for (int attempt = 1;; ++attempt) {
    const Status opened = open_as(file_, SQLITE_OPEN_READWRITE | (may_create ? SQLITE_OPEN_CREATE : 0));
    if (opened) return may_create ? run("PRAGMA journal_mode = WAL") : opened;
    const bool lacks_index = sqlite3_extended_errcode(db_) == SQLITE_IOERR_SHMSIZE;
    if (opened.error().code == ErrorCode::kNoSpace && open_copy()) return {};
    close();
    if (!lacks_index || attempt == kOpenAttempts) return opened;
    usleep(kPauseMicros * (1 + attempt % 8));
  }
}

Status Sqlite::open_copy() {
  HELIUM_TRY(open_as("file:" + percent_encode(file_) + "?readonly_shm=1", SQLITE_OPEN_READONLY | SQLITE_OPEN_URI));
  HELIUM_ASSIGN(Connection copy, copy_into_memory(db_, file_));
  close();
  db_ = copy.release();
  is_copy_ = true;
  return run("PRAGMA query_only = ON");
}

Status Sqlite::open_as(const std::string& name, int flags) {
  close();
  if (sqlite3_open_v2(name.c_str(), &db_, flags | SQLITE_OPEN_NOMUTEX, nullptr) != SQLITE_OK) return fail(last_error());
  sqlite3_busy_handler(db_, [](void*, int count) -> int { return usleep(kPauseMicros), count < kPauses; }, nullptr);
  // CLI commands are short-lived, so they should neither run an SQLite checkpoint on close nor have to read a long WAL
  // on open. The hook therefore checkpoints whenever the WAL reaches kLogPages, and truncates it. A connection with
  // many commits (the daemon's) reuses the WAL file without truncating it, because overwriting a file is faster to sync
  // than growing it.
  sqlite3_db_config(db_, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
  sqlite3_wal_hook(
      db_,
      [](void* commits, sqlite3* db, const char*, int pages) {
        constexpr uint64_t kLogPages = 256, kMaxCommitsPerCommand = 16;
        const int mode = ++*static_cast<uint64_t*>(commits) > kMaxCommitsPerCommand ? SQLITE_CHECKPOINT_RESTART
                                                                                    : SQLITE_CHECKPOINT_TRUNCATE;
        if (static_cast<uint64_t>(pages) >= kLogPages) sqlite3_wal_checkpoint_v2(db, nullptr, mode, nullptr, nullptr);
        return SQLITE_OK;
      },
      &commits_);
  // The daemon has a connection for each thread, and a commit invalidates the caches of all the others anyway.
  HELIUM_TRY(run("PRAGMA cache_size = -256"));  // KiB.
  return run("PRAGMA synchronous = FULL");
}

bool Sqlite::can_write() const { return db_ != nullptr && !is_copy_ && sqlite3_db_readonly(db_, "main") == 0; }

void Sqlite::close() {
  for (const auto& [sql, statement] : std::exchange(prepared_, {})) sqlite3_finalize(statement);
  sqlite3_close(std::exchange(db_, nullptr));
  is_copy_ = false;
}

Error Sqlite::last_error() const {
  const int code = sqlite3_errcode(db_);
  if (code == SQLITE_FULL || sqlite3_extended_errcode(db_) == SQLITE_IOERR_SHMSIZE || code == SQLITE_READONLY)
    return {.code = ErrorCode::kNoSpace,
            .message = fmt::format("could not write '{}': the disk is full or read-only", file_),
            .hint = "Free some space on the disk."};
  const bool is_damaged = code == SQLITE_CORRUPT || code == SQLITE_NOTADB;
  return {is_damaged            ? ErrorCode::kCorrupt
          : code == SQLITE_BUSY ? ErrorCode::kTimeout
                                : ErrorCode::kIo,
          fmt::format("could not access '{}': {}", file_, sqlite3_errmsg(db_))};
}

Status Sqlite::run(const std::string& sql, const std::vector<SqlValue>& values,
                   const std::function<void(SqlRow)>& each_row) {
  sqlite3_stmt*& statement = prepared_[sql];
  if (statement == nullptr && sqlite3_prepare_v2(db_, sql.c_str(), -1, &statement, nullptr) != SQLITE_OK)
    return fail(last_error());
  for (int place = 1; const SqlValue& value : values) {
    const auto* text = std::get_if<std::string>(&value);
    if (text != nullptr)
      sqlite3_bind_text(statement, place++, text->data(), static_cast<int>(text->size()), SQLITE_STATIC);
    else
      sqlite3_bind_int64(statement, place++, std::get<int64_t>(value));
  }
  int code;
  while ((code = sqlite3_step(statement)) == SQLITE_ROW) {
    if (each_row) each_row(SqlRow(statement));
  }
  Status done = code == SQLITE_DONE ? Status() : fail(last_error());
  sqlite3_reset(statement);
  return done;
}

Result<Bytes> Sqlite::image() {
  HELIUM_ASSIGN(const Connection copy, copy_into_memory(db_, file_));
  sqlite3_int64 size = 0;
  const std::unique_ptr<unsigned char, void (*)(void*)> pages(sqlite3_serialize(copy.get(), "main", &size, 0),
                                                              sqlite3_free);
  if (!pages) return fail(ErrorCode::kIo, fmt::format("could not copy '{}': out of memory", file_));
  const auto* first = reinterpret_cast<const std::byte*>(pages.get());
  return Bytes(first, first + size);
}

Status Sqlite::transaction(bool writes, const std::function<Status()>& work) {
  HELIUM_TRY(run(writes ? "BEGIN IMMEDIATE" : "BEGIN"));
  Status done = work();
  if (done) done = run("COMMIT");
  if (!done) (void)run("ROLLBACK");  // This may fail, because some errors have already rolled back.
  return done;
}

}  // namespace helium::state
