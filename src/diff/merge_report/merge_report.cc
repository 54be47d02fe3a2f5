#include "diff/merge_report/merge_report.h"

#include <fmt/format.h>

#include <system_error>
#include <utility>
#include "common/base/text/json.h"

namespace helium::diff {
namespace {

std::string entry_text(const nlohmann::json& entry) {
  return entry.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

Result<nlohmann::json> parse_entry(std::string_view text) {
  nlohmann::json entry = try_parse_json(text);
  if (!entry.is_object()) return fail(ErrorCode::kCorrupt, "read the merge report: an entry is not a JSON object");
  return entry;
}

}  // namespace

Result<std::unique_ptr<MergeReportWriter>> MergeReportWriter::create(const std::filesystem::path& path) {
  std::unique_ptr<MergeReportWriter> writer(new MergeReportWriter(path));
  std::error_code ignored;
  std::filesystem::remove(writer->temporary_path(), ignored);
  HELIUM_ASSIGN(writer->database_, Database::create(writer->temporary_path()));
  HELIUM_TRY(writer->database_->execute(
      "CREATE TABLE conflicts (number INTEGER PRIMARY KEY, table_name, id, is_resolved, entry);"
      "CREATE TABLE equal_changes (number INTEGER PRIMARY KEY, table_name, entry)"));
  HELIUM_ASSIGN(writer->insert_conflict_,
                writer->database_->prepare("INSERT INTO conflicts VALUES (NULL, ?, ?, ?, ?)"));
  HELIUM_ASSIGN(writer->insert_equal_change_,
                writer->database_->prepare("INSERT INTO equal_changes VALUES (NULL, ?, ?)"));
  return writer;
}

MergeReportWriter::~MergeReportWriter() {
  std::error_code ignored;
  std::filesystem::remove(temporary_path(), ignored);
}

Status MergeReportWriter::add_conflict(std::string_view table, std::string_view id, bool is_resolved,
                                       const nlohmann::json& entry) {
  const std::string text = entry_text(entry);
  return insert_conflict_.run({table, id, int64_t{is_resolved}, std::string_view(text)});
}

Status MergeReportWriter::add_equal_change(std::string_view table, const nlohmann::json& entry) {
  const std::string text = entry_text(entry);
  return insert_equal_change_.run({table, std::string_view(text)});
}

Status MergeReportWriter::finish() {
  HELIUM_TRY(database_->execute("CREATE INDEX by_id ON conflicts (id); CREATE INDEX by_table ON conflicts (table_name);"
                                "CREATE INDEX unresolved ON conflicts (number) WHERE is_resolved = 0; COMMIT"));
  std::error_code error;
  std::filesystem::rename(temporary_path(), path_, error);
  if (error) return fail_errno("rename the merge report", error.value());
  return {};
}

Result<MergeReport> MergeReport::open(const std::filesystem::path& path) {
  MergeReport report;
  HELIUM_ASSIGN(report.database_, Database::open_for_reading(path));
  return report;
}

Result<ReportPage> MergeReport::conflicts(const ReportQuery& query) const {
  return read_page(query.only_unresolved ? "conflicts WHERE is_resolved = 0 AND" : "conflicts WHERE", query);
}

Result<ReportPage> MergeReport::equal_changes(const ReportQuery& query) const {
  return read_page("equal_changes WHERE", query);
}

Result<std::optional<nlohmann::json>> MergeReport::find_conflict(std::string_view id) const {
  HELIUM_ASSIGN(Statement statement, database_->prepare("SELECT entry FROM conflicts WHERE id = ?"));
  HELIUM_TRY(statement.bind({id}));
  HELIUM_ASSIGN(const bool is_found, statement.step());
  if (!is_found) return std::optional<nlohmann::json>();
  HELIUM_ASSIGN(nlohmann::json entry, parse_entry(statement.text(0)));
  return std::make_optional(std::move(entry));
}

Result<int64_t> MergeReport::count_conflicts() const {
  HELIUM_ASSIGN(Statement statement, database_->prepare("SELECT count(*) FROM conflicts"));
  HELIUM_TRY(statement.step());
  return statement.number(0);
}

Result<ReportPage> MergeReport::read_page(std::string_view from, const ReportQuery& query) const {
  HELIUM_ASSIGN(Statement statement,
                database_->prepare(fmt::format("SELECT number, entry FROM {} number > ? {} ORDER BY number", from,
                                               query.table.empty() ? "" : "AND table_name = ?")));
  HELIUM_TRY(query.table.empty() ? statement.bind({query.after})
                                 : statement.bind({query.after, std::string_view(query.table)}));
  ReportPage page;
  size_t bytes = 0;
  int64_t last = query.after;
  while (true) {
    HELIUM_ASSIGN(const bool has_row, statement.step());
    if (!has_row) return page;
    bytes += statement.text(1).size();
    if (!page.items.empty() && (page.items.size() >= query.limit || bytes > kMaxPageBytes)) break;
    HELIUM_ASSIGN(nlohmann::json entry, parse_entry(statement.text(1)));
    page.items.push_back(std::move(entry));
    last = statement.number(0);
  }
  page.next = last;
  return page;
}

}  // namespace helium::diff
