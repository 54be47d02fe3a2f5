// The report file of a merge: an SQLite database with its conflicts, and with the rows that both sides changed equally.
// Each entry is a JSON object, which docs/internals/merge.md describes. The file never changes once it is written.
//
// A writer or a reader belongs to one thread at a time. Errors: kNotFound, kNoSpace, kCorrupt, and otherwise kIo.

#pragma once

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/result.h"
#include "diff/file/database.h"

namespace helium::diff {

class MergeReportWriter {
 public:
  // Starts to write PATH.tmp, which finish() renames to `path` and which the destructor otherwise removes.
  static Result<std::unique_ptr<MergeReportWriter>> create(const std::filesystem::path& path);
  ~MergeReportWriter();

  // `table` is "schema.name".
  Status add_conflict(std::string_view table, std::string_view id, bool is_resolved, const nlohmann::json& entry);
  Status add_equal_change(std::string_view table, const nlohmann::json& entry);
  Status finish();

 private:
  explicit MergeReportWriter(std::filesystem::path path) : path_(std::move(path)) {}
  std::filesystem::path temporary_path() const { return path_.string() + ".tmp"; }

  const std::filesystem::path path_;
  std::unique_ptr<Database> database_;
  Statement insert_conflict_;
  Statement insert_equal_change_;
};

struct ReportQuery {
  int64_t after = 0;  // ReportPage::next of the previous page
  size_t limit = 100;
  std::string table;  // "schema.name", or empty for all tables
  bool only_unresolved = false;
};

struct ReportPage {
  nlohmann::json items = nlohmann::json::array();
  std::optional<int64_t> next;  // It is absent on the last page.
};

class MergeReport {
 public:
  // A page ends before the entry that would make it larger than this, but it has at least one entry.
  static constexpr size_t kMaxPageBytes = 4 << 20;

  static Result<MergeReport> open(const std::filesystem::path& path);

  // The entries are ordered by table and key.
  Result<ReportPage> conflicts(const ReportQuery& query) const;
  Result<ReportPage> equal_changes(const ReportQuery& query) const;
  Result<std::optional<nlohmann::json>> find_conflict(std::string_view id) const;
  Result<int64_t> count_conflicts() const;

 private:
  Result<ReportPage> read_page(std::string_view from, const ReportQuery& query) const;

  std::unique_ptr<Database> database_;
};

}  // namespace helium::diff
