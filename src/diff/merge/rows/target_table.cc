#include "diff/merge/rows/target_table.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "diff/base/quote.h"
#include "diff/rows/table_filter.h"

namespace helium::diff::merge {
namespace {

constexpr const char* kReadTable = R"(
  SELECT c.oid, root.oid, c.relkind = 'p', nspname, root.relname
  FROM pg_class c JOIN pg_class root ON root.oid = coalesce(pg_partition_root(c.oid)::oid, c.oid)
  JOIN pg_namespace n ON n.oid = root.relnamespace WHERE c.oid = to_regclass($1) AND c.relkind IN ('r', 'p'))";

// The last column tells whether the default calls nextval(), which has OID 1574, or a function of a user.
constexpr const char* kReadColumns = R"(
  WITH RECURSIVE types (number, type, modifier) AS (
    SELECT attnum, atttypid, atttypmod FROM pg_attribute WHERE attrelid = $1::oid AND attnum > 0 AND NOT attisdropped
    UNION ALL
    SELECT number, typbasetype, typtypmod FROM types JOIN pg_type y ON y.oid = type AND typtype = 'd')
  SELECT attnum, attname, format_type(atttypid, atttypmod), format_type(type, modifier), type <> atttypid,
         attgenerated <> '', attidentity = 'a',
         type = ANY ('{int2, int4, int8, uuid, date, timestamp, timestamptz, bool, bytea, text, varchar}'::regtype[])
           AND NOT EXISTS (SELECT FROM pg_collation c WHERE c.oid = attcollation AND NOT collisdeterministic),
         typcategory,
         type <> 'uuid'::regtype AND EXISTS (SELECT FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum
           AND attgenerated = '' AND typcategory IN ('N', 'S') AND adbin::text ~ 'FUNCEXPR :funcid ([0-9]{5,}|1574) ')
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

// Returns true for a column such as updated_at. It changes together with a row's key, so it cannot help to recognize
// the row.
bool is_time_of_change(std::string name, const std::string& type) {
  for (char& letter : name) letter = static_cast<char>(std::tolower(static_cast<unsigned char>(letter)));
  return type.starts_with("timestamp") &&
         (name.contains("update") || name.contains("modif") || name.contains("change"));
}

Status read_key_operators(Session& session, TableLayout& table, size_t key_size) {
  HELIUM_ASSIGN(const UniqueIndexes indexes, read_unique_indexes(session, table.oid));
  for (Column& column : table.columns)
    column.identifies_row = column.role == ColumnRole::kValue && !is_time_of_change(column.name, column.storage_type);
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

// A rule for the table comes before one for all tables. A rule that does not suit the column's type does not apply.
Rule find_rule(const std::vector<ColumnRule>& rules, const Relation& table, const Relation& root,
               const std::string& column, const std::string& type_category) {
  Rule found = Rule::kNone;
  for (const ColumnRule& rule : rules) {
    if (rule.column != column) continue;
    const rows::TableFilter filter(rule.table);
    if (rule.table == "*" ? found == Rule::kNone : filter.selects(table) || filter.selects(root)) found = rule.rule;
  }
  const std::string_view categories = found == Rule::kSum ? "NT" : "NTDSEB";
  const bool is_computed = found == Rule::kSum || found == Rule::kGreatest;
  return is_computed && !categories.contains(type_category) ? Rule::kNone : found;
}

}  // namespace

Result<ColumnCounts> read_column_counts(Session& session) {
  HELIUM_ASSIGN(const std::vector<Row> rows,
                session.query("SELECT oid, relnatts FROM pg_class WHERE relkind IN ('r', 'p') AND oid >= 16384"));
  ColumnCounts counts;
  for (const Row& row : rows) counts[row.oid(0)] = row.number(1);
  return counts;
}

Result<UniqueIndexes> read_unique_indexes(Session& session, uint32_t table_oid) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kReadUniqueIndexes, {std::to_string(table_oid)}));
  UniqueIndexes indexes;
  for (const Row& row : rows) indexes[row.oid(0)][row.text(1)] = row.text(2);
  return indexes;
}

Result<uint32_t> find_relation(Session& session, const std::string& quoted_name) {
  HELIUM_ASSIGN(const Row row, session.query_one("SELECT to_regclass($1)::oid", {quoted_name}));
  return row.oid(0);
}

Result<std::optional<TableLayout>> read_layout(Session& session, const DiffTable& changes,
                                               const schema::TargetRelation& names, const LayoutContext& context) {
  const std::optional<ColumnCounts>& before_script = context.before_script;
  const std::string quoted = quote_qualified(names.schema, names.name);
  HELIUM_ASSIGN(const std::vector<Row> found, session.query(kReadTable, {quoted}));
  if (found.empty()) return std::optional<TableLayout>();
  HELIUM_TRY(session.execute("LOCK TABLE ONLY " + quoted + " IN ACCESS SHARE MODE"));
  TableLayout table{.oid = found[0].oid(0),
                    .root_oid = found[0].oid(1),
                    .schema = names.schema,
                    .name = names.name,
                    .is_partitioned = found[0].boolean(2),
                    .has_key = !changes.key.empty(),
                    .replaced_columns = names.replaced_columns};
  const bool is_created = before_script && !before_script->contains(table.oid);

  std::map<std::string, size_t> positions;  // by the name in the target
  for (size_t i = 0; i < changes.columns.size(); ++i) {
    const auto name = names.columns.find(changes.columns[i].name);
    if (name == names.columns.end()) continue;
    const schema::TargetColumn& column = name->second;
    positions[column.name] = i;
    if (!column.labels_of_base.names.empty() || !column.labels_of_source.names.empty())
      table.labels[i] = {column.labels_of_base, column.labels_of_source};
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
      const bool is_text = context.text_columns.contains(names.columns.at(source.name).id) && row.text(2) == "text";
      if (is_text && source.type.starts_with("numeric(")) table.padded_later.push_back(column.position);
      if (column.role == ColumnRole::kValue && !is_text) {
        if (base_type != row.text(2) || source.type != row.text(2)) column.converted_from = base_type;
        column.rule = find_rule(context.rules, {0, names.schema, names.name}, {0, found[0].text(3), found[0].text(4)},
                                column.name, row.text(8));
      }
      table.has_serial_key |= is_key && (source.has_sequence || row.boolean(9)) && !is_created;
    } else if (is_added) {
      continue;
    }
    if (!column.is_generated || column.role == ColumnRole::kKey) table.columns.push_back(std::move(column));
  }
  if (table.has_key) HELIUM_TRY(read_key_operators(session, table, changes.key.size()));
  return std::make_optional(std::move(table));
}

}  // namespace helium::diff::merge
