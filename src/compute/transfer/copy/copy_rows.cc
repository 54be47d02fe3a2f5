#include "compute/transfer/copy/copy_rows.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "compute/transfer/copy/row_shuffle.h"
#include "compute/transfer/copy/source_tables.h"
#include "compute/transfer/source_config.h"

namespace helium::transfer {
namespace {

constexpr size_t kBatchBytes = 8 << 20;

// Lists the ordinary roles that may read the table $1. Row security restricts its owner least, so that one comes first.
// Where the owners are superusers, the list has pg::kReaderRole.
constexpr const char* kListReaders = R"(
  SELECT rolname FROM pg_authid r, pg_class c
  WHERE c.oid = $1::regclass AND rolcanlogin AND has_table_privilege(r.oid, c.oid, 'SELECT')
    AND has_schema_privilege(r.oid, relnamespace, 'USAGE') AND has_database_privilege(r.oid, current_database(), 'CONNECT')
    AND NOT EXISTS (SELECT FROM pg_authid p WHERE pg_has_role(r.oid, p.oid, 'MEMBER') AND (
      p.rolsuper OR p.rolname ~ '^pg_(read|write|execute)_server_' OR
      (p.rolcreaterole AND current_setting('server_version_num')::int < 160000)))
  ORDER BY rolbypassrls DESC, pg_has_role(r.oid, relowner, 'USAGE') DESC, r.oid LIMIT 5)";

// {0} is kIsCopiedSchema.
constexpr const char* kListRelations = R"(
  SELECT c.oid::regclass FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind = '{1}' AND relpersistence = 'p' AND relispopulated AND {0} ORDER BY c.oid)";

// Moves the sequence $1 past the largest value of column {0} in table {1}.
constexpr const char* kAdvanceSequence = R"(
  SELECT pg_catalog.setval(seqrelid::regclass, least(largest, seqmax)::int8)
  FROM pg_catalog.pg_sequence, (SELECT pg_catalog.max({0}::numeric) FROM {1}) t (largest)
  WHERE seqrelid = pg_catalog.to_regclass($1) AND seqincrement > 0
    AND largest >= coalesce(pg_catalog.pg_sequence_last_value(seqrelid), seqstart))";

std::string qualified_name(const SourceTable& table) {
  return quote_identifier(table.schema) + "." + quote_identifier(table.name);
}

// Returns " (a, b)", or an empty string for a table without columns.
std::string column_list(const std::vector<const SourceColumn*>& columns) {
  std::string list;
  for (const SourceColumn* column : columns) list += (list.empty() ? " (" : ", ") + quote_identifier(column->name);
  return list.empty() ? "" : list + ")";
}

bool has_expression(const SourceColumn& column) { return column.mask && column.mask->kind == MaskKind::kExpression; }

bool needs_query(const SourceTable& table) {
  return std::ranges::any_of(table.columns, has_expression) || !table.extension_filter.value_or("").empty();
}

// Describes an error by its SQLSTATE alone, because its message may quote a value.
std::string describe_sqlstate(const std::string& code) {
  static const std::map<std::string, const char*> kMeanings{
      {"22001", "a value is too long"},
      {"22003", "a number is out of range"},
      {"22007", "a value is not a valid date or time"},
      {"22012", "division by zero"},
      {"22P02", "a value is not valid for its type"},
      {"23502", "a value is NULL"},
      {"23514", "a row violates a check constraint or fits no partition"},
      {"42501", "permission denied"},
      {"42883", "a function does not exist"},
      {"53100", "the disk is full"},
      {"P0001", "a function has raised an exception"}};
  const auto found = kMeanings.find(code);
  return fmt::format("{} (SQLSTATE {})", found != kMeanings.end() ? found->second : "an error occurred", code);
}

}  // namespace

std::string RowCopy::select_sql(const SourceTable& table, const SourceTable::Part& part,
                                const std::vector<const SourceColumn*>& columns) const {
  std::string values;
  for (const SourceColumn* column : columns)
    values += (values.empty() ? "" : ", ") + value_sql(database_, table, *column);
  return fmt::format("SELECT {} FROM ONLY {} {} {}\n", values, part.sql_name, quote_identifier(table.name),
                     table.extension_filter.value_or(""));
}

Result<CopySession*> RowCopy::choose_reader(const SourceTable& table, const SourceTable::Part& part,
                                            const RowMasker& masker) {
  if (!needs_query(table)) return &admin_;
  HELIUM_ASSIGN(const std::vector<CopySession::Row> roles, admin_.query(kListReaders, {part.sql_name}));
  const auto is_accepted = [&](const std::vector<const SourceColumn*>& columns) {
    return reader_->query(fmt::format("SELECT FROM ({}) t LIMIT 0", select_sql(table, part, columns))).has_value();
  };
  for (const CopySession::Row& role : roles) {
    if (!reader_ || reader_role_ != role[0]) {
      ServerAddress server = source_;
      server.hides_secrets = true;  // An expression could otherwise write them into the copy.
      Result<CopySession> session = CopySession::open(server, database_.name, role[0]);
      if (!session) continue;
      reader_ = std::move(*session);
      reader_role_ = role[0];
    }
    if (is_accepted(masker.read_columns())) return &*reader_;
    if (reader_->failure().code == "42501") continue;  // Another role may have the privilege.
    for (const SourceColumn* column : masker.read_columns()) {
      if (!has_expression(*column) || is_accepted({column})) continue;
      // The query has read no row. These classes of errors are about its text.
      const SqlFailure& failure = reader_->failure();
      const bool is_about_text = failure.code.starts_with("42") || failure.code == "3F000" || failure.code == "0A000";
      return fail(kCopyRefused,
                  fmt::format("the expression for {} is not valid: {}", database_.label(table, *column),
                              is_about_text ? failure.message : describe_sqlstate(failure.code)),
                  "Correct the rule. A function that is not built in needs its schema's name.");
    }
  }
  return fail(kCopyRefused,
              fmt::format("no ordinary role can read all rows of {}.{}.{} and evaluate its expressions", database_.name,
                          table.schema, table.name),
              "Expressions never run as a superuser. Give a role with LOGIN the rights that they need and exempt it "
              "from row security, or use other kinds of rules.");
}

Status RowCopy::check_expressions() {
  for (const SourceTable& table : database_.tables) {
    if (table.is_copied && !table.parts.empty())
      HELIUM_TRY(choose_reader(table, table.parts.front(), RowMasker(table, hash_)));
  }
  return {};
}

// Finds the expression that fails by evaluating each one alone.
Error RowCopy::explain_read_error(CopySession& reader, const SourceTable& table, const SourceTable::Part& part) const {
  const std::string reason = describe_sqlstate(reader.failure().code);
  for (const SourceColumn& column : table.columns) {
    if (!has_expression(column) ||
        reader.copy_out(fmt::format("COPY ({}) TO STDOUT", select_sql(table, part, {&column})),
                        [](std::string_view) { return Status(); }))
      continue;
    return {.code = kCopyRefused,
            .message = fmt::format("the expression for {} has failed: {}", database_.label(table, column), reason),
            .hint = "Run it on the source branch to see the value on which it fails."};
  }
  return {kCopyRefused, fmt::format("could not read {}.{}.{}: {}", database_.name, table.schema, table.name, reason)};
}

Error RowCopy::explain_load_error(const SqlFailure& failure, const SourceTable& table) const {
  std::vector<std::string> named, masked;
  for (const SourceColumn& column : table.columns) {
    if (column.name == failure.column || failure.context.contains(fmt::format(", column {}: ", column.name)))
      named.push_back(database_.label(table, column));
    if (column.is_masked()) masked.push_back(database_.label(table, column));
  }
  const std::string columns = list_for_note(named.empty() ? masked : named, 10);
  return {.code = kCopyRefused,
          .message = fmt::format(
              "could not load {}: {}{}",
              columns.empty() ? fmt::format("{}.{}.{}", database_.name, table.schema, table.name) : columns,
              describe_sqlstate(failure.code), failure.constraint.empty() ? "" : ", constraint " + failure.constraint),
          .hint = "Choose a rule whose values fit the column's type and constraints."};
}

Status RowCopy::read_part(const SourceTable& table, const SourceTable::Part& part, const RowMasker& masker,
                          const std::function<Status(std::string_view)>& consume) {
  HELIUM_ASSIGN(CopySession * reader, choose_reader(table, part, masker));
  const std::string read = reader == &admin_ ? part.sql_name + column_list(masker.read_columns())
                                             : "(" + select_sql(table, part, masker.read_columns()) + ")";
  std::string row;
  const Status copied = reader->copy_out("COPY " + read + " TO STDOUT", [&](std::string_view line) -> Status {
    row.clear();
    if (masker.append(line, row)) return consume(row);
    return fail(kCopyRefused, fmt::format("an expression for {}.{}.{} returns more than one column", database_.name,
                                          table.schema, table.name));
  });
  if (!copied && copied.error().code == ErrorCode::kInternal) return fail(explain_read_error(*reader, table, part));
  return copied;
}

// The rows of all partitions are shuffled together and go to the root table, because a masked key can belong to
// another partition.
Result<uint64_t> RowCopy::copy_table(const SourceTable& table, CopySession& loader, const std::string& temp_dir,
                                     CopyProgress& progress) {
  const RowMasker masker(table, hash_);
  const std::string message = fmt::format("Copying {}: {}.{}", database_.name, table.schema, table.name);
  uint64_t end = progress.done, unreported_bytes = 0, rows = 0;
  for (const SourceTable::Part& part : table.parts) end += part.bytes;
  // Reading a row and loading it each count for half of its size.
  const auto count_progress = [&](std::string_view row) {
    if ((unreported_bytes += row.size()) < kBatchBytes) return;
    progress.done = std::min(end, progress.done + std::exchange(unreported_bytes, 0) / 2);
    progress.report(message);
  };
  progress.report(message);
  RowShuffle shuffle(temp_dir);
  for (const SourceTable::Part& part : table.parts) {
    HELIUM_TRY(read_part(table, part, masker, [&](std::string_view row) {
      ++rows;
      count_progress(row);
      return shuffle.add(row);
    }));
  }

  const std::string load =
      fmt::format("COPY {}{} FROM STDIN", qualified_name(table), column_list(masker.loaded_columns()));
  std::string batch;
  const auto load_batch = [&]() -> Status {
    const Status loaded = batch.empty() ? Status() : loader.copy_in(load, batch);
    batch.clear();
    if (loaded || loaded.error().code == ErrorCode::kClosed) return loaded;
    return fail(explain_load_error(loader.failure(), table));
  };
  HELIUM_TRY(shuffle.finish([&](std::string_view row) {
    count_progress(row);
    batch += row;
    return batch.size() < kBatchBytes ? Status() : load_batch();
  }));
  HELIUM_TRY(load_batch());
  progress.done = end;
  return rows;
}

// The position of a sequence is a value of the column that it fills. So the sequence of a masked column is not copied,
// but continues after the largest masked value.
Status RowCopy::copy_sequences(CopySession& loader) {
  std::set<std::string> masked;
  for (const SourceTable& table : database_.tables) {
    for (const SourceColumn& column : table.columns) {
      if (column.is_masked() && !column.sequence.empty()) masked.insert(column.sequence);
    }
  }
  HELIUM_ASSIGN(const std::vector<std::string> sequences,
                admin_.list(fmt::format(fmt::runtime(kListRelations), kIsCopiedSchema, 'S')));
  for (const std::string& sequence : sequences) {
    if (masked.contains(sequence)) continue;
    HELIUM_ASSIGN(const auto position, admin_.query("SELECT last_value, is_called FROM " + sequence));
    HELIUM_TRY(loader.query("SELECT pg_catalog.setval(pg_catalog.to_regclass($1), $2, $3)",
                            {sequence, position.at(0).at(0), position[0].at(1)}));
  }
  for (const SourceTable& table : database_.tables) {
    for (const SourceColumn& column : table.columns) {
      if (!table.is_copied || column.type != ValueType::kNumber || !masked.contains(column.sequence)) continue;
      const std::string sql =
          fmt::format(fmt::runtime(kAdvanceSequence), quote_identifier(column.name), qualified_name(table));
      if (!loader.query(sql, {column.sequence})) {
        return fail(kCopyRefused, fmt::format("could not set the sequence of {}: {}", database_.label(table, column),
                                              describe_sqlstate(loader.failure().code)));
      }
    }
  }
  return {};
}

Result<uint64_t> RowCopy::copy_tables(CopySession& loader, const std::string& temp_dir, CopyProgress& progress) {
  uint64_t rows = 0;
  for (const SourceTable& table : database_.tables) {
    if (!table.is_copied) continue;
    HELIUM_ASSIGN(const uint64_t copied, copy_table(table, loader, temp_dir, progress));
    rows += copied;
  }
  HELIUM_TRY(copy_sequences(loader));
  return rows;
}

Status refresh_and_analyze(CopySession& source, CopySession& loader, const std::string& database,
                           std::vector<std::string>& warnings) {
  HELIUM_TRY(loader.run("SET row_security = on"));  // A view's query runs as the view's owner.
  const auto analyze = [&](const std::string& relation) {
    if (loader.run("VACUUM (FREEZE, ANALYZE) " + relation)) return;
    warnings.push_back(
        fmt::format("ANALYZE has failed in database {}: {}.", database, describe_sqlstate(loader.failure().code)));
  };
  analyze("");
  HELIUM_ASSIGN(std::vector<std::string> views,
                source.list(fmt::format(fmt::runtime(kListRelations), kIsCopiedSchema, 'm')));
  // A view fails until the views that it reads are populated, so repeat while some succeed.
  const auto refresh = [&](const std::string& view) {
    if (!loader.run("REFRESH MATERIALIZED VIEW " + view)) return false;
    analyze(view);
    return true;
  };
  while (std::erase_if(views, refresh) > 0) continue;
  if (!views.empty())
    warnings.push_back(fmt::format("These materialized views of database {} could not be refreshed, and are empty: {}.",
                                   database, list_for_note(views, 20)));
  return loader.run("SELECT");  // Fails if the session has ended.
}

}  // namespace helium::transfer
