#include "diff/merge/rows/staged_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <string_view>
#include <utility>

#include "diff/base/job.h"
#include "diff/base/quote.h"
#include "diff/merge/risks/data_moves.h"
#include "diff/merge/rows/enum_labels.h"
#include "diff/merge/rows/row_decision.h"

namespace helium::diff::merge {
namespace {

constexpr size_t kMaxBatchRows = 5000;
constexpr size_t kMaxBatchBytes = 32 << 20;
constexpr uint64_t kRowsPerProgressLine = 10'000;
constexpr std::string_view kNullField = "\\N";

std::unexpected<Error> malformed_row(const DiffTable& changes) {
  return fail(ErrorCode::kCorrupt,
              fmt::format("read the diff file: a row of {} is malformed", changes.relation().display_name()));
}

std::string hash_of_values(const TableLayout& layout, const std::vector<std::string_view>& fields) {
  uint64_t hash = 0;
  for (const Column& column : layout.columns)
    if (column.identifies_row) hash = hash * 31 + std::hash<std::string_view>()(fields[column.position]);
  return std::to_string(static_cast<int64_t>(hash));
}

int64_t& count_of(WriteCounts& counts, bool has_old_row, bool has_new_row) {
  return !has_old_row ? counts.inserted : has_new_row ? counts.updated : counts.deleted;
}

}  // namespace

bool StagedTable::differs_from_base(const Row& updated) const {
  std::vector<std::string> fields(changes_.columns.size());
  for (size_t i = 0; i < layout_.columns.size(); ++i)
    if (layout_.columns[i].role == ColumnRole::kValue)
      fields[layout_.columns[i].position] = encode_copy_field(updated.value(1 + i));
  return hash_of_values(layout_, {fields.begin(), fields.end()}) != updated.text(0);
}

StagedTable::StagedTable(Session& session, const DiffReader& diff, const DiffTable& changes, TableLayout layout)
    : session_(session),
      diff_(diff),
      changes_(changes),
      layout_(std::move(layout)),
      sql_(layout_, changes.id),
      outcome_{.schema = layout_.schema, .name = layout_.name},
      is_updated_(layout_.columns.size()) {
  for (size_t position = 0; position < changes_.columns.size(); ++position) {
    const bool is_in_target = std::ranges::any_of(layout_.columns, [&](const Column& column) {
      return column.role != ColumnRole::kTargetOnly && column.position == position;
    });
    const DiffColumn& column = changes_.columns[position];
    if ((!is_in_target && !column.is_generated) || layout_.replaced_columns.contains(column.name))
      dropped_positions_.push_back(position);
  }
}

// Passes the rows of the diff file without the differences of their text that the scripts make anyway.
Status StagedTable::read_changes(const RowFilter& filter,
                                 const std::function<Result<bool>(const RowChange&)>& visit) const {
  if (layout_.labels.empty() && layout_.padded_later.empty()) return diff_.read_rows(changes_.id, filter, visit);
  return diff_.read_rows(changes_.id, filter, [&](RowChange change) -> Result<bool> {
    const size_t count = changes_.columns.size();
    std::optional<Values> old =
        change.change == Change::kInsert ? Values(count) : decode_copy_line(change.old_line, count);
    std::optional<Values> now =
        change.change == Change::kDelete ? Values(count) : decode_copy_line(change.new_line, count);
    if (!old || !now) return malformed_row(changes_);
    for (const auto& [i, labels] : layout_.labels) {
      // The base's value of a new column is the one that ADD COLUMN gave it in the source.
      (*old)[i] = rename_labels((*old)[i], changes_.columns[i].old_name.empty() ? labels.second : labels.first);
      (*now)[i] = rename_labels((*now)[i], labels.second);
    }
    for (const size_t i : layout_.padded_later)
      if ((*old)[i] && (*now)[i] && without_padding(*(*old)[i]) == without_padding(*(*now)[i])) (*now)[i] = (*old)[i];
    const std::string old_line = encode_copy_line(*old), new_line = encode_copy_line(*now);
    change.old_line = old_line;
    change.new_line = new_line;
    return visit(change);
  });
}

Status StagedTable::stage() {
  HELIUM_TRY(session_.execute(sql_.create_stage()));
  HELIUM_TRY(session_.begin_copy(fmt::format("COPY {} FROM STDIN", sql_.stage())));
  const std::string message = "copying the changes of " + layout_.display_name();
  const uint64_t total = changes_.inserted + changes_.updated + changes_.deleted;
  uint64_t done = 0;
  std::string line;
  HELIUM_TRY(read_changes({}, [&](const RowChange& change) -> Result<bool> {
    if (done++ % kRowsPerProgressLine == 0) report_progress("stage", message, done - 1, total);
    HELIUM_TRY(stage_change(change, line));
    return true;
  }));
  HELIUM_TRY(session_.end_copy());

  bool has_converted = false;
  for (size_t i = 0; i < layout_.columns.size(); ++i) {
    if (layout_.columns[i].converted_from.empty() || changes_.updated + changes_.deleted == 0) continue;
    HELIUM_TRY(convert_column(i));
    has_converted = true;
  }
  if (has_converted) {
    HELIUM_ASSIGN(const uint64_t unchanged, session_.execute(sql_.delete_empty_updates()));
    outcome_.writes.updated -= static_cast<int64_t>(unchanged);
  }
  HELIUM_TRY(session_.execute(sql_.analyze_stage()));
  return remove_empty_pairs();
}

// Each change is decided alone. With a delete and an insert of one key, the insert would find its row in the target and
// write nothing, and the delete would then remove that row.
Status StagedTable::remove_empty_pairs() {
  if (!layout_.has_key || changes_.inserted == 0 || changes_.deleted == 0) return {};
  HELIUM_ASSIGN(const std::vector<Row> repeated, session_.query(sql_.find_repeated_key()));
  if (repeated.empty()) return {};
  HELIUM_ASSIGN(const Row removed, session_.query_one(sql_.delete_empty_pairs()));
  outcome_.writes.deleted -= removed.number(0);
  outcome_.writes.inserted -= removed.number(1);
  HELIUM_ASSIGN(const std::vector<Row> remaining, session_.query(sql_.find_repeated_key()));
  has_repeated_key_ = !remaining.empty();
  return {};
}

// The diff file has the rows in COPY's format, so this copies fields without decoding them.
Status StagedTable::stage_change(const RowChange& change, std::string& line) {
  const bool has_old = change.change != Change::kInsert, has_new = change.change != Change::kDelete;
  const auto old_fields = split_copy_line(has_old ? change.old_line : change.new_line, changes_.columns.size());
  const auto new_fields = has_old && has_new ? split_copy_line(change.new_line, changes_.columns.size()) : old_fields;
  if (!old_fields || !new_fields) return malformed_row(changes_);
  const bool is_update = has_old && has_new;
  longest_line_bytes_ = std::max(longest_line_bytes_, change.old_line.size() + change.new_line.size());
  for (const size_t position : dropped_positions_) {
    if (has_new && (*new_fields)[position] != (has_old ? (*old_fields)[position] : kNullField))
      values_of_dropped_columns_[changes_.columns[position].name] += static_cast<int64_t>(change.count);
  }

  line = std::to_string(change.id);
  const auto append = [&line](std::string_view field) { (line += '\t') += field; };
  append(is_update ? "u" : has_new ? "i" : "d");
  if (layout_.has_key) {
    append(has_old ? hash_of_values(layout_, *old_fields) : kNullField);
    append(has_new ? hash_of_values(layout_, *new_fields) : kNullField);
    append(change.is_replaced ? "t" : "f");
  } else {
    append(std::to_string(change.count));
  }
  bool has_effect = !is_update;
  for (size_t i = 0; i < layout_.columns.size(); ++i) {
    const Column& column = layout_.columns[i];
    if (column.role == ColumnRole::kTargetOnly) continue;
    const std::string_view old_field = (*old_fields)[column.position], new_field = (*new_fields)[column.position];
    if (column.role == ColumnRole::kKey) {
      append(new_field);
    } else if (!is_update) {
      append(has_old ? old_field : kNullField);
      append(has_new ? new_field : kNullField);
    } else if (column.role == ColumnRole::kNew || old_field != new_field) {
      append(column.role == ColumnRole::kNew ? "" : old_field);
      append(new_field);
      is_updated_[i] = has_effect = true;
    } else {
      append(kNullField);
      append(kNullField);
    }
  }
  has_replaced_rows_ |= change.is_replaced;
  if (!has_effect) {
    line[line.find('u')] = 'r';
    return change.is_replaced ? session_.copy_line(line) : Status();
  }
  count_of(outcome_.writes, has_old, has_new) += static_cast<int64_t>(change.count);
  return session_.copy_line(line);
}

// If the old values cannot be converted, as after ALTER COLUMN ... USING, they stay as they are. Then they differ from
// the target's values, and a row is a conflict unless the target already has the source's value.
Status StagedTable::convert_column(size_t column) {
  const auto convert = [&](bool uses_cast) -> Result<uint64_t> {
    if (!uses_cast) return session_.execute(sql_.convert_old_values(column, ""));
    // With the modifier -1, the name means the type without a limit on its length.
    HELIUM_ASSIGN(const Row type,
                  session_.query_one("SELECT format_type($1::regtype, -1)", {layout_.columns[column].converted_from}));
    return session_.execute(sql_.convert_old_values(column, type.text(0)));
  };
  for (const bool uses_cast : {true, false}) {
    HELIUM_TRY(session_.execute("SAVEPOINT convert"));
    const Result<uint64_t> converted = convert(uses_cast);
    if (!converted && converted.error().code != ErrorCode::kInvalid) return fail(converted.error());
    HELIUM_TRY(session_.execute(converted ? "RELEASE convert" : "ROLLBACK TO convert; RELEASE convert"));
    if (converted) break;
  }
  HELIUM_TRY(session_.execute(sql_.clear_unchanged(column)));
  return {};
}

std::optional<Lock> StagedTable::row_lock() {
  if (!layout_.has_key || outcome_.writes.updated + outcome_.writes.deleted == 0) return std::nullopt;
  return Lock{"rows of table " + layout_.display_name(), sql_.lock_rows(), &locked_rows_};
}

Status StagedTable::lock_again(int64_t expected_rows) {
  HELIUM_ASSIGN(const Row locked, session_.query_one(sql_.lock_rows()));
  if (locked.number(0) == expected_rows) return {};
  return fail(ErrorCode::kTimeout,
              fmt::format("lock rows of {}: another transaction changed them", layout_.display_name()));
}

Status StagedTable::decide(ConflictLog& log, std::vector<Problem>& problems) {
  report_progress("decide", "comparing with " + layout_.display_name() + " in the target");
  for (const auto& [column, count] : values_of_dropped_columns_)
    HELIUM_TRY(log.add_column_dropped_in_target(layout_, column, count, outcome_));
  if (!layout_.has_key) return decide_rows_without_key(log);
  if (has_repeated_key_) {
    problems.push_back({.kind = "other_key",
                        .message = fmt::format("the key of table {} has another type now, so the rows that the source "
                                               "changed cannot be paired with those of the base",
                                               layout_.display_name()),
                        .hint = "Pass the change of the type with --migration FILE, and add --with-rows.",
                        .object = layout_.display_name()});
    return {};
  }
  if (!layout_.has_unique_index) {
    // An empty table cannot have a key twice. A script may create the index after the rows are written.
    HELIUM_ASSIGN(const std::vector<Row> rows, session_.query(fmt::format("SELECT FROM {} LIMIT 1", sql_.target())));
    if (!rows.empty()) {
      problems.push_back({.kind = "other_key",
                          .message = fmt::format("table {} does not have the same key in the target as in the source",
                                                 layout_.display_name()),
                          .hint = "Give the table the same primary key on both branches.",
                          .object = layout_.display_name()});
      return {};
    }
  }
  if (has_replaced_rows_) HELIUM_TRY(session_.execute(fmt::format("DELETE FROM {} WHERE op = 'r'", sql_.stage())));
  HELIUM_TRY(decide_rows_with_key(log, problems));
  if (has_replaced_rows_) HELIUM_TRY(session_.query(sql_.lock_replaced_rows()));
  return {};
}

// The cursor does not see the changes that this function makes to the stage.
Status StagedTable::decide_rows_with_key(ConflictLog& log, std::vector<Problem>& problems) {
  const bool has_unlocked_keys = locked_rows_ < outcome_.writes.updated + outcome_.writes.deleted;
  HELIUM_TRY(session_.execute("DECLARE diverged NO SCROLL CURSOR FOR " +
                              sql_.select_diverged(is_updated_, outcome_.writes.deleted > 0)));
  // A row that was missing could not be locked, so the cursor must not see it either.
  if (has_unlocked_keys) HELIUM_TRY(lock_again(locked_rows_));
  const size_t batch_rows = std::clamp<size_t>(kMaxBatchBytes / longest_line_bytes_, 1, kMaxBatchRows);
  for (uint64_t done = 0;; done += batch_rows) {
    std::vector<std::string> replaced, replacements;
    HELIUM_TRY(session_.for_each_row(fmt::format("FETCH {} FROM diverged", batch_rows), {}, [&](Row& row) -> Status {
      HELIUM_ASSIGN(const RowVersions versions, read_diverged(row));
      HELIUM_ASSIGN(const RowVersion merged, decide_row(versions, log, problems));
      replaced.push_back(row.text(0));
      --count_of(outcome_.writes, versions.base.has_value(), versions.source.has_value());
      if (merged != versions.target) replacements.push_back(replacement_line(row.number(1), versions, merged));
      return {};
    }));
    if (!replaced.empty()) {
      HELIUM_TRY(session_.query(fmt::format("DELETE FROM {} WHERE ctid = ANY ($1::tid[])", sql_.stage()),
                                {array_text(replaced)}));
    }
    if (!replacements.empty()) {
      HELIUM_TRY(session_.begin_copy(fmt::format("COPY {} FROM STDIN", sql_.stage())));
      for (const std::string& line : replacements) HELIUM_TRY(session_.copy_line(line));
      HELIUM_TRY(session_.end_copy());
    }
    if (replaced.size() < batch_rows) break;
    report_progress("decide", "deciding the rows of " + layout_.display_name() + " that both sides changed", done);
  }
  HELIUM_TRY(session_.execute("CLOSE diverged"));
  return {};
}

Status StagedTable::lock_rows_without_key() {
  if (layout_.has_key || outcome_.writes.deleted == 0) return {};
  HELIUM_TRY(session_.execute(sql_.find_rows_to_delete()));
  HELIUM_ASSIGN(const Row missing, session_.query_one(sql_.count_missing_rows()));
  missing_rows_ = missing.number(0);
  if (missing_rows_ > 0) first_missing_id_ = missing.number(1);
  return lock_again(outcome_.writes.deleted - missing_rows_);
}

// Without a key, nothing tells whether the target deleted a missing row or changed it. If both sides changed it, the
// merge would leave two rows, so a person must decide.
Status StagedTable::decide_rows_without_key(ConflictLog& log) {
  if (missing_rows_ == 0) return {};
  HELIUM_ASSIGN(const RowVersions example, read_change(first_missing_id_));
  const TableConflict conflict{.kind = "missing_rows",
                               .count = missing_rows_,
                               .fingerprint = encode_copy_line(example.any()),
                               .example = example.base};
  HELIUM_ASSIGN(const std::optional<Resolution> resolution, log.add_conflict(layout_, conflict, outcome_));
  outcome_.writes.deleted -= conflict.count;
  if (resolution && resolution->choice == Choice::kTarget) outcome_.writes = {};
  return {};
}

Status StagedTable::read_new_values(const std::vector<size_t>& positions,
                                    const std::function<Status(Values)>& visit) const {
  return read_changes({}, [&](const RowChange& change) -> Result<bool> {
    if (change.change == Change::kDelete) return true;
    const std::optional<Values> fields = decode_copy_line(change.new_line, changes_.columns.size());
    if (!fields) return malformed_row(changes_);
    Values values;
    for (const size_t position : positions) values.push_back(fields->at(position));
    if (std::ranges::count(values, Value()) == 0) HELIUM_TRY(visit(std::move(values)));
    return true;
  });
}

Result<RowVersions> StagedTable::read_change(int64_t id) const {
  const auto decode = [this](std::string_view line) -> Result<RowVersion> {
    std::optional<Values> fields = decode_copy_line(line, changes_.columns.size());
    if (!fields) return malformed_row(changes_);
    Values row;
    for (const Column& column : layout_.columns) {
      row.push_back(column.role == ColumnRole::kTargetOnly ? Value() : std::move((*fields)[column.position]));
    }
    return RowVersion(std::move(row));
  };
  RowVersions row;
  HELIUM_TRY(read_changes({.after_id = id - 1, .limit = 1}, [&](const RowChange& change) -> Result<bool> {
    row.is_replaced = change.is_replaced || change.change == Change::kInsert;
    if (change.change != Change::kInsert) {
      HELIUM_ASSIGN(row.base, decode(change.old_line));
    }
    if (change.change != Change::kDelete) {
      HELIUM_ASSIGN(row.source, decode(change.new_line));
    }
    return false;
  }));
  if (!row.base && !row.source) return malformed_row(changes_);
  return row;
}

// Takes a row of RowSql::select_diverged().
Result<RowVersions> StagedTable::read_diverged(const Row& diverged) const {
  HELIUM_ASSIGN(RowVersions row, read_change(diverged.number(1)));
  if (diverged.boolean(2)) row.target.emplace();
  size_t converted = 3 + layout_.columns.size();
  for (size_t i = 0; i < layout_.columns.size(); ++i) {
    if (row.target) row.target->push_back(diverged.value(3 + i));
    if (layout_.columns[i].converted_from.empty()) continue;
    const Value old_value = diverged.value(converted++);
    const Value new_value = diverged.value(converted++);
    if (row.base && row.source && !old_value && !new_value) {
      (*row.base)[i] = (*row.source)[i];
      continue;
    }
    if (row.base) (*row.base)[i] = old_value;
    if (row.source) (*row.source)[i] = new_value;
  }
  for (size_t i = 0, next = converted; i < layout_.columns.size(); ++i) {
    if (!layout_.columns[i].has_computed_rule()) continue;
    if (const Value result = diverged.value(next++)) row.computed[i] = *result;
  }
  return row;
}

// Returns the row that the target should have. While a conflict is unresolved, that is the row that it has now.
Result<RowVersion> StagedTable::decide_row(const RowVersions& row, ConflictLog& log, std::vector<Problem>& problems) {
  const Verdict verdict = judge_row(layout_, row);
  std::optional<Resolution> resolution;
  if (verdict.is_conflict) {
    HELIUM_ASSIGN(resolution, log.add_conflict(layout_, row, verdict, outcome_));
    if (!resolution) return row.target;
  } else if (!verdict.kind.empty()) {
    HELIUM_TRY(log.add_equal_change(layout_, row, verdict, outcome_));
  }
  Result<RowVersion> merged = merge_row(layout_, row, verdict, resolution ? &*resolution : nullptr);
  if (merged) return merged;
  problems.push_back({.kind = "invalid_value",
                      .message = merged.error().message,
                      .hint = fmt::format("Correct the resolution of conflict {}.", conflict_id(layout_, row)),
                      .object = layout_.display_name()});
  return row.target;
}

// Returns a row for the stage that turns the target's row into `merged`, and counts it. The write only needs to know
// which columns change, so an empty string serves as the old value.
std::string StagedTable::replacement_line(int64_t id, const RowVersions& row, const RowVersion& merged) {
  const RowVersion& target = row.target;
  has_replaced_rows_ |= row.is_replaced;
  ++count_of(outcome_.writes, target.has_value(), merged.has_value());
  Values line = {std::to_string(id), !target ? "i" : merged ? "u" : "d", Value(), Value(), row.is_replaced ? "t" : "f"};
  for (size_t i = 0; i < layout_.columns.size(); ++i) {
    if (layout_.columns[i].role == ColumnRole::kKey) line.push_back((merged ? *merged : *target)[i]);
    if (!layout_.columns[i].is_written()) continue;
    const bool is_changed = merged && (!target || (*target)[i] != (*merged)[i]);
    line.push_back(is_changed ? Value("") : Value());
    line.push_back(is_changed ? (*merged)[i] : Value());
    if (is_changed && target) is_updated_[i] = true;
  }
  return encode_copy_line(line);
}

}  // namespace helium::diff::merge
