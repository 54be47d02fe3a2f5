#include "diff/file/diff_file.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>

#include "common/base/ids.h"
#include "common/base/sha256.h"
#include "common/io/durable_file.h"
#include "common/base/text/json.h"

namespace helium::diff {
namespace {

constexpr int64_t kDiffApplicationId = 0x48654466;  // "HeDf", stored
constexpr int64_t kDiffFormatVersion = 1;           // stored

constexpr const char* kDiffFileTables = R"(
  CREATE TABLE documents (name TEXT PRIMARY KEY, json TEXT NOT NULL);
  CREATE TABLE tables (id INTEGER PRIMARY KEY, first_row INTEGER NOT NULL, end_row INTEGER NOT NULL);
  CREATE TABLE rows (id INTEGER PRIMARY KEY, change INTEGER NOT NULL, count INTEGER NOT NULL,
                     old_line BLOB NOT NULL, new_line BLOB NOT NULL))";

}  // namespace

std::string_view to_string(Change change) {
  return change == Change::kInsert ? "insert" : change == Change::kUpdate ? "update" : "delete";
}

Result<std::unique_ptr<DiffWriter>> DiffWriter::create(const std::filesystem::path& path, uint64_t max_bytes) {
  std::unique_ptr<DiffWriter> writer(new DiffWriter(path));
  std::remove(writer->temporary_path().c_str());
  HELIUM_ASSIGN(writer->database_, Database::create(writer->temporary_path(), max_bytes));
  HELIUM_TRY(writer->database_->execute(fmt::format("PRAGMA application_id = {}; PRAGMA user_version = {}; {}",
                                                    kDiffApplicationId, kDiffFormatVersion, kDiffFileTables)));
  HELIUM_ASSIGN(writer->insert_row_, writer->database_->prepare("INSERT INTO rows VALUES (?, ?, ?, ?, ?)"));
  return writer;
}

DiffWriter::~DiffWriter() { std::remove(temporary_path().c_str()); }

Status DiffWriter::put_document(std::string_view name, const nlohmann::json& document) {
  HELIUM_ASSIGN(Statement put,
                database_->prepare("INSERT OR REPLACE INTO documents VALUES (CAST(? AS TEXT), CAST(? AS TEXT))"));
  return put.run({name, document.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)});
}

Status DiffWriter::add_row(const RowChange& row) {
  HELIUM_TRY(insert_row_.run(
      {next_row_, static_cast<int64_t>(row.change), static_cast<int64_t>(row.count), row.old_line, row.new_line}));
  ++next_row_;
  switch (row.change) {
    case Change::kInsert: counts_.inserted += row.count; break;
    case Change::kUpdate: counts_.updated += row.count; break;
    case Change::kDelete: counts_.deleted += row.count; break;
  }
  return {};
}

Status DiffWriter::end_table(DiffTable table) {
  if (next_row_ == first_row_) return {};
  table.id = static_cast<int64_t>(summary_.tables.size()) + 1;
  table.inserted = counts_.inserted;
  table.updated = counts_.updated;
  table.deleted = counts_.deleted;
  HELIUM_TRY(
      database_->execute(fmt::format("INSERT INTO tables VALUES ({}, {}, {})", table.id, first_row_, next_row_)));
  summary_.tables.push_back(std::move(table));
  first_row_ = next_row_;
  counts_ = {};
  return {};
}

Status DiffWriter::discard_table() {
  next_row_ = first_row_;
  counts_ = {};
  return database_->execute(fmt::format("DELETE FROM rows WHERE id >= {}", first_row_));
}

Status DiffWriter::finish() {
  HELIUM_TRY(put_document("summary", to_json(summary_)));
  HELIUM_TRY(database_->execute("COMMIT"));
  insert_row_ = {};
  database_.reset();
  HELIUM_ASSIGN(const Fd file, open_file(temporary_path(), O_RDONLY));
  fsync_or_die(file, "the diff file");
  if (std::rename(temporary_path().c_str(), path_.c_str()) != 0) return fail_errno("rename the diff file", errno);
  return sync_dir(path_.has_parent_path() ? path_.parent_path() : ".");
}

Result<DiffReader> DiffReader::open_without_summary(const std::filesystem::path& path) {
  DiffReader reader;
  HELIUM_ASSIGN(reader.database_, Database::open_for_reading(path));
  HELIUM_ASSIGN(const int64_t application_id, reader.database_->query_number("PRAGMA application_id"));
  if (application_id != kDiffApplicationId) return fail(ErrorCode::kCorrupt, "open the diff: it is not a diff file");
  HELIUM_ASSIGN(const int64_t version, reader.database_->query_number("PRAGMA user_version"));
  if (version > kDiffFormatVersion) {
    return fail(ErrorCode::kUnsupportedVersion,
                fmt::format("open the diff: its format {} is newer than this release", version),
                "Create the diff again.");
  }
  return reader;
}

Result<DiffReader> DiffReader::open(const std::filesystem::path& path) {
  HELIUM_ASSIGN(DiffReader reader, open_without_summary(path));
  HELIUM_ASSIGN(const nlohmann::json summary, reader.document("summary"));
  HELIUM_ASSIGN(reader.summary_, parse_summary(summary));
  const Result<nlohmann::json> replaced = reader.document("replaced_rows");
  if (!replaced && replaced.error().code != ErrorCode::kNotFound) return fail(replaced.error());
  try {
    if (replaced) replaced->get_to(reader.replaced_rows_);
  } catch (const nlohmann::json::exception&) {
    return fail(ErrorCode::kCorrupt, "open the diff: its list of replaced rows is not valid");
  }
  return reader;
}

Result<nlohmann::json> DiffReader::document(std::string_view name) const {
  HELIUM_ASSIGN(Statement select, database_->prepare("SELECT json FROM documents WHERE name = CAST(? AS TEXT)"));
  HELIUM_TRY(select.bind({name}));
  HELIUM_ASSIGN(const bool is_found, select.step());
  if (!is_found) return fail(ErrorCode::kNotFound, fmt::format("read the diff: it has no document '{}'", name));
  nlohmann::json document = try_parse_json(select.text(0));
  if (document.is_discarded()) {
    return fail(ErrorCode::kCorrupt, fmt::format("read the diff: document '{}' is not JSON", name));
  }
  return Result<nlohmann::json>(std::in_place, std::move(document));
}

Result<std::string> DiffReader::digest() const {
  Sha256 hash;
  const auto add = [&hash](std::string_view text) {
    hash.add(as_bytes(std::to_string(text.size()) + ":")).add(as_bytes(text));
  };
  HELIUM_ASSIGN(nlohmann::json summary, document("summary"));
  summary.erase("statistics");
  add(summary.dump());
  HELIUM_ASSIGN(const nlohmann::json schema, document("schema"));
  add(schema.dump());
  add(document("raw_catalogs").value_or(nlohmann::json()).dump());
  for (const DiffTable& table : summary_.tables) {
    HELIUM_TRY(read_rows(table.id, {}, [&](const RowChange& row) -> Result<bool> {
      add(fmt::format("{} {} {}", table.id, to_string(row.change), row.count));
      add(row.old_line);
      add(row.new_line);
      return true;
    }));
  }
  return hex({reinterpret_cast<const uint8_t*>(hash.finish().data()), Sha256::kSize});
}

Status DiffReader::read_rows(int64_t table_id, const RowFilter& filter,
                             const std::function<Result<bool>(const RowChange&)>& visit) const {
  HELIUM_ASSIGN(Statement range, database_->prepare("SELECT first_row, end_row FROM tables WHERE id = ?"));
  HELIUM_TRY(range.bind({table_id}));
  HELIUM_ASSIGN(const bool is_found, range.step());
  if (!is_found) return fail(ErrorCode::kNotFound, fmt::format("read the diff: it has no table {}", table_id));
  const auto first_row = static_cast<uint64_t>(range.number(0)), end_row = static_cast<uint64_t>(range.number(1));
  const auto skipped_id = static_cast<int64_t>(first_row + std::min(filter.offset, end_row - first_row) - 1);

  HELIUM_ASSIGN(Statement rows, database_->prepare("SELECT change, count, old_line, new_line, id FROM rows "
                                                   "WHERE id > ?1 AND id < ?2 AND ?3 IN (0, change) ORDER BY id"));
  HELIUM_TRY(rows.bind({std::max(skipped_id, filter.after_id), static_cast<int64_t>(end_row),
                        filter.change ? static_cast<int64_t>(*filter.change) : 0}));
  for (uint64_t visited = 0; visited < filter.limit; ++visited) {
    HELIUM_ASSIGN(const bool has_row, rows.step());
    if (!has_row) break;
    if (rows.number(0) < 1 || rows.number(0) > 3 || rows.number(1) < 1) {
      return fail(ErrorCode::kCorrupt, fmt::format("read the diff: row {} is not valid", rows.number(4)));
    }
    const auto next_range = replaced_rows_.upper_bound(rows.number(4));
    const bool is_replaced = next_range != replaced_rows_.begin() && rows.number(4) < std::prev(next_range)->second;
    HELIUM_ASSIGN(const bool wants_more, visit({.change = static_cast<Change>(rows.number(0)),
                                                .count = static_cast<uint64_t>(rows.number(1)),
                                                .old_line = rows.text(2),
                                                .new_line = rows.text(3),
                                                .id = rows.number(4),
                                                .is_replaced = is_replaced}));
    if (!wants_more) break;
  }
  return {};
}

}  // namespace helium::diff
