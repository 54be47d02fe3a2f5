#include "diff/merge/target_table.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "diff/base/quote.h"

namespace helium::diff::merge {
namespace {

constexpr const char* kReadTable = R"(
  SELECT oid, coalesce(pg_partition_root(oid)::oid, oid), relkind = 'p' FROM pg_class
  WHERE oid = to_regclass($1) AND relkind IN ('r', 'p'))";

constexpr const char* kReadColumns = R"(
  WITH RECURSIVE types (number, type, modifier) AS (
    SELECT attnum, atttypid, atttypmod FROM pg_attribute WHERE attrelid = $1::oid AND attnum > 0 AND NOT attisdropped
    UNION ALL
    SELECT number, typbasetype, typtypmod FROM types JOIN pg_type y ON y.oid = type AND typtype = 'd')
  SELECT attnum, attname, format_type(atttypid, atttypmod), format_type(type, modifier), type <> atttypid,
         attgenerated <> '', attidentity = 'a',
         type = ANY ('{int2, int4, int8, uuid, date, timestamp, timestamptz, bool, bytea, text, varchar}'::regtype[])
           AND NOT EXISTS (SELECT FROM pg_collation c WHERE c.oid = attcollation AND NOT collisdeterministic)
  FROM types JOIN pg_type y ON y.oid = type AND typtype <> 'd'
  JOIN pg_attribute ON attrelid = $1::oid AND attnum = number ORDER BY attnum)";

// Strategy 3 of a B-tree is equality. Other indexes, as for WITHOUT OVERLAPS, give no operator.
constexpr const char* kReadUniqueIndexes = R"(
  SELECT indexrelid, attname,
         (SELECT format('OPERATOR(%s.%s)', oprnamespace::regnamespace, oprname)
          FROM pg_opclass c JOIN pg_am m ON m.oid = opcmethod AND amname = 'btree'
          JOIN pg_amop ON amopfamily = opcfamily AND amoplefttype = opcintype AND amoprighttype = opcintype
                          AND amopstrategy = 3
          JOIN pg_operator o ON o.oid = amopopr WHERE c.oid = indclass[i])
  FROM pg_index CROSS JOIN generate_series(0, indnkeyatts - 1) i
  JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[i]
  WHERE indrelid = $1::oid AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL)";

Status read_key_operators(Session& session, TableLayout& table, size_t key_size) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kReadUniqueIndexes, {std::to_string(table.oid)}));
  std::map<uint32_t, std::map<std::string, std::string>> indexes;  // the operator of each column
  for (const Row& row : rows) indexes[row.oid(0)][row.text(1)] = row.text(2);
  for (const auto& [oid, operators] : indexes) {
    const auto is_indexed_key = [&operators = operators](const Column& column) {
      return column.role == ColumnRole::kKey && operators.contains(column.name);
    };
    if (operators.size() != key_size ||
        !std::cmp_equal(std::ranges::count_if(table.columns, is_indexed_key), key_size)) {
      continue;
    }
    table.has_unique_index = true;
    for (Column& column : table.columns) {
      if (column.role == ColumnRole::kKey) column.equality = operators.at(column.name);
    }
    break;
  }
  for (Column& column : table.columns) column.has_exact_equality &= !column.equality.empty();
  return {};
}

}  // namespace

Result<ColumnCounts> read_column_counts(Session& session) {
  HELIUM_ASSIGN(const std::vector<Row> rows,
                session.query("SELECT oid, relnatts FROM pg_class WHERE relkind IN ('r', 'p') AND oid >= 16384"));
  ColumnCounts counts;
  for (const Row& row : rows) counts[row.oid(0)] = row.number(1);
  return counts;
}

Result<uint32_t> find_relation(Session& session, const std::string& quoted_name) {
  HELIUM_ASSIGN(const Row row, session.query_one("SELECT to_regclass($1)::oid", {quoted_name}));
  return row.oid(0);
}

Result<std::optional<TableLayout>> read_layout(Session& session, const DiffTable& changes,
                                               const schema::TargetRelation& names,
                                               const std::optional<ColumnCounts>& before_script) {
  const std::string quoted = quote_qualified(names.schema, names.name);
  HELIUM_ASSIGN(const std::vector<Row> found, session.query(kReadTable, {quoted}));
  if (found.empty()) return std::optional<TableLayout>();
  HELIUM_TRY(session.execute("LOCK TABLE ONLY " + quoted + " IN ACCESS SHARE MODE"));
  TableLayout table{.oid = found[0].oid(0),
                    .root_oid = found[0].oid(1),
                    .schema = names.schema,
                    .name = names.name,
                    .is_partitioned = found[0].boolean(2),
                    .has_key = !changes.key.empty()};
  const bool is_created = before_script && !before_script->contains(table.oid);

  std::map<std::string, size_t> positions;  // by the name in the target
  for (size_t i = 0; i < changes.columns.size(); ++i) {
    const auto name = names.columns.find(changes.columns[i].name);
    if (name != names.columns.end()) positions[name->second] = i;
  }
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kReadColumns, {std::to_string(table.oid)}));
  for (const Row& row : rows) {
    Column column{.name = row.text(1),
                  .role = ColumnRole::kTargetOnly,
                  .storage_type = row.text(3),
                  .is_domain = row.boolean(4),
                  .is_generated = row.boolean(5),
                  .is_identity_always = row.boolean(6),
                  .has_exact_equality = row.boolean(7)};
    const bool is_added = before_script && !is_created && row.number(0) > before_script->at(table.oid);
    if (const auto position = positions.find(column.name); position != positions.end()) {
      const DiffColumn& source = changes.columns[column.position = position->second];
      const bool is_key = std::ranges::find(changes.key, column.position) != changes.key.end();
      column.role = is_key                                ? ColumnRole::kKey
                    : is_added && source.old_name.empty() ? ColumnRole::kNew
                                                          : ColumnRole::kValue;
      const std::string& base_type = source.old_type.empty() ? source.type : source.old_type;
      if (column.role == ColumnRole::kValue && (base_type != row.text(2) || source.type != row.text(2))) {
        column.converted_from = base_type;
      }
      table.has_serial_key |= is_key && source.has_sequence && !is_created;
    } else if (is_added) {
      continue;
    }
    if (!column.is_generated || column.role == ColumnRole::kKey) table.columns.push_back(std::move(column));
  }
  if (table.has_key) HELIUM_TRY(read_key_operators(session, table, changes.key.size()));
  return std::make_optional(std::move(table));
}

}  // namespace helium::diff::merge
