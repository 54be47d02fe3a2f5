#include "diff/merge/rows/conflict_log.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <set>
#include <utility>
#include <vector>

namespace helium::diff::merge {
namespace {

constexpr std::string_view kColumnDroppedInTarget = "column_dropped_in_target";

std::string id_of(const TableConflict& conflict, const std::string& table_name) {
  Values identity = {std::string(conflict.kind), table_name};
  if (!conflict.column.empty()) identity.emplace_back(conflict.column);
  return hash_values(identity, 32);
}

std::string version_of(const TableConflict& conflict) {
  return hash_values({conflict.column.empty() ? std::to_string(conflict.count) : "", conflict.fingerprint}, 16);
}

nlohmann::json column_names(const TableLayout& table, const std::vector<size_t>& positions) {
  nlohmann::json names = nlohmann::json::array();
  for (const size_t i : positions) names.push_back(table.columns[i].name);
  return names;
}

// Returns the fields that conflicts and equal changes share.
nlohmann::json describe_row(const TableLayout& table, const RowVersions& row, std::string_view kind) {
  std::set<std::string> truncated;
  const auto value_json = [&](const Column& column, const Value& value) -> nlohmann::json {
    if (!value) return nullptr;
    if (value->size() > ConflictLog::kMaxValueBytes) truncated.insert(column.name);
    return cut_text(*value, ConflictLog::kMaxValueBytes);
  };
  nlohmann::json entry = {{"schema", table.schema},
                          {"table", table.name},
                          {"kind", kind},
                          {"key", nlohmann::json::object()},
                          {"columns", nlohmann::json::array()}};
  for (size_t i = 0; i < table.columns.size(); ++i) {
    const Column& column = table.columns[i];
    entry["columns"].push_back(column.name);
    if (column.role == ColumnRole::kKey && (row.base || row.source)) {
      entry["key"][column.name] = value_json(column, row.any()[i]);
    }
  }
  for (const auto& [side, version] : {std::pair{"base", &row.base}, {"source", &row.source}, {"target", &row.target}}) {
    nlohmann::json& values = entry[side];
    if (!*version) continue;
    values = nlohmann::json::object();
    for (size_t i = 0; i < table.columns.size(); ++i) {
      const Column& column = table.columns[i];
      if (version != &row.target && column.role == ColumnRole::kTargetOnly) continue;
      values[column.name] = value_json(column, (**version)[i]);
    }
  }
  entry["truncated"] = truncated;
  return entry;
}

}  // namespace

Result<ConflictLog> ConflictLog::create(const MergeInput& input) {
  ConflictLog log(input);
  if (!input.reviewed_report_file.empty()) {
    HELIUM_ASSIGN(log.reviewed_, MergeReport::open(input.reviewed_report_file));
  }
  HELIUM_ASSIGN(log.writer_, MergeReportWriter::create(input.report_file));
  return log;
}

Result<std::optional<Resolution>> ConflictLog::add_conflict(const TableLayout& table, const RowVersions& row,
                                                            const Verdict& verdict, TableOutcome& counts) {
  nlohmann::json entry = describe_row(table, row, verdict.kind);
  entry["conflicting_columns"] = column_names(table, verdict.conflicting_columns);
  // Either choice loses an unrelated row, and the rows that referred to it then refer to the other one.
  const bool is_serial = verdict.kind == "serial_key";
  HELIUM_ASSIGN(std::optional<Resolution> resolution,
                resolve(std::move(entry), conflict_id(table, row), conflict_version(table, row), !is_serial, counts));
  if (is_serial && !resolution) has_serial_keys_ = true;
  return resolution;
}

Result<std::optional<Resolution>> ConflictLog::add_conflict(const TableLayout& table, const TableConflict& conflict,
                                                            TableOutcome& counts) {
  nlohmann::json entry = describe_row(table, {.base = conflict.example}, conflict.kind);
  entry["conflicting_columns"] = nlohmann::json::array();
  entry["count"] = conflict.count;
  entry["choices"] = conflict.only_choice ? nlohmann::json::array({to_string(*conflict.only_choice)})
                                          : nlohmann::json::array({"source", "target"});
  if (!conflict.column.empty()) entry["conflicting_columns"].push_back(conflict.column);
  return resolve(std::move(entry), id_of(conflict, table.display_name()), version_of(conflict), conflict.allows_default,
                 counts);
}

Status ConflictLog::add_column_dropped_in_target(const TableLayout& table, const std::string& column, int64_t count,
                                                 TableOutcome& counts) {
  TableConflict conflict{.kind = kColumnDroppedInTarget,
                         .count = count,
                         .column = column,
                         .allows_default = input_->default_choice == Choice::kTarget};
  if (const auto replaced = table.replaced_columns.find(column); replaced != table.replaced_columns.end()) {
    conflict.fingerprint = std::to_string(replaced->second);
  } else {
    conflict.only_choice = Choice::kTarget;
  }
  HELIUM_TRY(add_conflict(table, conflict, counts));
  return {};
}

bool ConflictLog::writes_to_new_column(const std::string& table_name, const std::string& column,
                                       int32_t new_number) const {
  const TableConflict conflict{
      .kind = kColumnDroppedInTarget, .fingerprint = std::to_string(new_number), .column = column};
  const auto given = input_->resolutions.find(id_of(conflict, table_name));
  return given != input_->resolutions.end() && given->second.version == version_of(conflict) &&
         given->second.choice == Choice::kSource;
}

Result<std::optional<Resolution>> ConflictLog::resolve(nlohmann::json entry, const std::string& id,
                                                       const std::string& version, bool allows_default,
                                                       TableOutcome& counts) {
  std::optional<Resolution> resolution;
  bool is_stale = false;
  if (const auto given = input_->resolutions.find(id); given != input_->resolutions.end()) {
    is_stale = given->second.version != version;
    if (!is_stale) resolution = given->second;
    if (resolution && input_->default_choice && allows_default) resolution->for_omitted = *input_->default_choice;
  } else if (input_->default_choice && allows_default) {
    resolution = Resolution{.choice = *input_->default_choice};
    if (reviewed_) {
      HELIUM_ASSIGN(const std::optional<nlohmann::json> reviewed, reviewed_->find_conflict(id));
      is_stale = reviewed && reviewed->value("version", "") != version;
      if (!reviewed || is_stale) resolution.reset();
    }
  }
  if (resolution && entry.contains("choices") &&
      !entry["choices"].get<std::set<std::string>>().contains(std::string(to_string(resolution->choice)))) {
    resolution.reset();
  }
  if (resolution && input_->resolutions.contains(id)) used_.insert(id);
  ++conflicts_;
  ++counts.conflicts;
  counts.unresolved += !resolution;
  unresolved_ += !resolution;
  entry["id"] = id;
  entry["version"] = version;
  entry["resolution"] = resolution ? nlohmann::json(to_string(resolution->choice)) : nlohmann::json();
  entry["stale"] = is_stale;
  HELIUM_TRY(writer_->add_conflict(counts.schema + "." + counts.name, id, resolution.has_value(), entry));
  return resolution;
}

std::vector<std::string> ConflictLog::unused_resolutions() const {
  std::vector<std::string> ids;
  for (const auto& [id, resolution] : input_->resolutions)
    if (!used_.contains(id)) ids.push_back(id);
  return ids;
}

Result<bool> ConflictLog::has_lost_resolution() const {
  for (const std::string& id : unused_resolutions())
    if (input_->resolutions.at(id).choice != Choice::kSource) return true;
  if (!reviewed_ || input_->default_choice != Choice::kTarget) return false;
  HELIUM_ASSIGN(const int64_t reviewed, reviewed_->count_conflicts());
  return conflicts_ < reviewed;  // Only a reviewed conflict can be resolved.
}

Status ConflictLog::add_equal_change(const TableLayout& table, const RowVersions& row, const Verdict& verdict,
                                     TableOutcome& counts) {
  if (++counts.equal > kMaxEqualChanges) return {};
  nlohmann::json entry = describe_row(table, row, verdict.kind);
  entry["equal_columns"] = column_names(table, verdict.equal_columns);
  return writer_->add_equal_change(table.display_name(), entry);
}

std::optional<Problem> ConflictLog::problem() const {
  if (unresolved_ == 0) return std::nullopt;
  Problem problem{
      .kind = "conflicts",
      .message = fmt::format("{} {} no resolution", unresolved_, unresolved_ == 1 ? "conflict has" : "conflicts have"),
      .hint = "Choose the source's or the target's version for each conflict."};
  if (has_serial_keys_) {
    problem.hint =
        "Both branches inserted rows with the same key from a sequence. To keep both, use UPDATE on either branch "
        "to give its row an unused key, and merge again. To discard one, resolve that conflict by its id. To avoid "
        "this, create branches with --reserve-ids.";
  }
  return problem;
}

}  // namespace helium::diff::merge
