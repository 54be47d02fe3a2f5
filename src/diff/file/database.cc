#include "diff/file/database.h"

#include <fmt/format.h>
#include <sqlite3.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>

namespace helium::diff {
namespace {

constexpr uint64_t kDatabasePageBytes = 16384;

std::unexpected<Error> sqlite_error(sqlite3* db) {
  ErrorCode code = ErrorCode::kIo;
  switch (sqlite3_errcode(db)) {
    case SQLITE_INTERRUPT: return fail(ErrorCode::kCanceled, "the job was canceled");
    case SQLITE_FULL: code = ErrorCode::kNoSpace; break;
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB: code = ErrorCode::kCorrupt; break;
    case SQLITE_CANTOPEN: code = sqlite3_system_errno(db) == ENOENT ? ErrorCode::kNotFound : ErrorCode::kIo; break;
    default: break;
  }
  return fail(code, fmt::format("use a file of the diff: {}", sqlite3_errmsg(db)));
}

}  // namespace

void Statement::Finalize::operator()(sqlite3_stmt* statement) const { sqlite3_finalize(statement); }

Status Statement::bind(std::initializer_list<Parameter> parameters) {
  sqlite3_stmt* const statement = statement_.get();
  sqlite3_reset(statement);
  int position = 0;
  for (const Parameter& parameter : parameters) {
    const auto* text = std::get_if<std::string_view>(&parameter);
    // SQLite would bind a null pointer as NULL, so empty text needs a pointer of its own.
    const int code = text == nullptr ? sqlite3_bind_int64(statement, ++position, std::get<int64_t>(parameter))
                                     : sqlite3_bind_blob64(statement, ++position, text->empty() ? "" : text->data(),
                                                           text->size(), SQLITE_STATIC);
    if (code != SQLITE_OK) return sqlite_error(sqlite3_db_handle(statement));
  }
  return {};
}

Result<bool> Statement::step() {
  const int code = sqlite3_step(statement_.get());
  if (code != SQLITE_ROW && code != SQLITE_DONE) return sqlite_error(sqlite3_db_handle(statement_.get()));
  return code == SQLITE_ROW;
}

Status Statement::run(std::initializer_list<Parameter> parameters) {
  HELIUM_TRY(bind(parameters));
  HELIUM_TRY(step());
  return {};
}

int64_t Statement::number(int column) const { return sqlite3_column_int64(statement_.get(), column); }

std::string_view Statement::text(int column) const {
  const auto* data = static_cast<const char*>(sqlite3_column_blob(statement_.get(), column));
  if (data == nullptr) return {};
  return {data, static_cast<size_t>(sqlite3_column_bytes(statement_.get(), column))};
}

Result<std::unique_ptr<Database>> Database::open(const std::filesystem::path& path, int flags) {
  std::unique_ptr<Database> database(new Database);
  if (sqlite3_open_v2(path.c_str(), &database->db_, flags | SQLITE_OPEN_NOMUTEX, nullptr) != SQLITE_OK) {
    return sqlite_error(database->db_);
  }
  return database;
}

Result<std::unique_ptr<Database>> Database::open_for_reading(const std::filesystem::path& path) {
  HELIUM_ASSIGN(auto database, open(path, SQLITE_OPEN_READONLY));
  HELIUM_TRY(database->execute("PRAGMA trusted_schema = OFF"));
  return database;
}

Result<std::unique_ptr<Database>> Database::create(const std::filesystem::path& path, uint64_t max_bytes) {
  HELIUM_ASSIGN(auto database, open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  // The cache size, in KiB, also limits the memory of a sort.
  HELIUM_TRY(database->execute(fmt::format(
      "PRAGMA page_size = {}; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -16384; "
      "PRAGMA temp_store = FILE; PRAGMA secure_delete = OFF",
      kDatabasePageBytes)));
  if (max_bytes != 0) {
    const uint64_t pages = std::clamp<uint64_t>(max_bytes / kDatabasePageBytes, 1, INT32_MAX);
    HELIUM_TRY(database->execute(fmt::format("PRAGMA max_page_count = {}", pages)));
  }
  HELIUM_TRY(database->execute("BEGIN"));
  return database;
}

Database::~Database() { sqlite3_close_v2(db_); }

void Database::cancel_when(bool (*is_canceled)()) {
  const auto check = [](void* function) -> int { return reinterpret_cast<bool (*)()>(function)(); };
  sqlite3_progress_handler(db_, 10000, check, reinterpret_cast<void*>(is_canceled));
}

Status Database::execute(const std::string& sql) {
  if (sqlite3_exec(db_, sql.c_str(), nullptr, nullptr, nullptr) != SQLITE_OK) return sqlite_error(db_);
  return {};
}

Result<Statement> Database::prepare(const std::string& sql) {
  sqlite3_stmt* prepared = nullptr;
  if (sqlite3_prepare_v2(db_, sql.c_str(), -1, &prepared, nullptr) != SQLITE_OK) return sqlite_error(db_);
  Statement statement;
  statement.statement_.reset(prepared);
  return statement;
}

Result<int64_t> Database::query_number(const std::string& sql) {
  HELIUM_ASSIGN(Statement statement, prepare(sql));
  HELIUM_ASSIGN(const bool has_row, statement.step());
  return has_row ? statement.number(0) : 0;
}

void use_relative_database_paths() {
  static sqlite3_vfs vfs = *sqlite3_vfs_find(nullptr);
  vfs.zName = "relative";
  vfs.xFullPathname = [](sqlite3_vfs*, const char* name, int size, char* full_name) {
    return std::snprintf(full_name, size, "%s", name) < size ? SQLITE_OK : SQLITE_CANTOPEN;
  };
  sqlite3_vfs_register(&vfs, 1);
}

}  // namespace helium::diff
