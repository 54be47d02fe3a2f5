#include "compute/transfer/copy/source_tables.h"

#include <fmt/format.h>

#include <map>

namespace helium::transfer {
namespace {

// Each of the following queries begins with this one. {0} is kIsCopiedSchema. `members` lists each table with itself
// and its partitions.
constexpr const char* kWithTables = R"(
  WITH RECURSIVE configuration AS (
    SELECT id, filter FROM pg_extension, unnest(extconfig, extcondition) u (id, filter)),
  tables AS (
    SELECT c.oid, nspname, relname, relkind, relpersistence FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND NOT relispartition AND {0}
      AND (c.oid IN (SELECT id FROM configuration) OR
           c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e'))),
  members (root, oid) AS (
    SELECT oid, oid FROM tables
    UNION ALL
    SELECT root, inhrelid FROM members m JOIN pg_inherits ON inhparent = m.oid JOIN pg_class c ON c.oid = inhrelid
    WHERE relispartition))";

// Before PostgreSQL 18, a partitioned table can be declared unlogged, although its partitions are logged.
constexpr const char* kSelectTables = R"(
  SELECT t.oid, nspname, relname, relkind = 'r' AND relpersistence = 'u', id IS NOT NULL, filter
  FROM tables t LEFT JOIN configuration ON id = t.oid ORDER BY nspname, relname)";

// Only a copy needs the sizes. On a primary, reading one would wait for the table's lock.
constexpr const char* kSelectParts = R"(
  SELECT root, c.oid::regclass, CASE WHEN pg_is_in_recovery() THEN
           pg_relation_size(c.oid) + coalesce(pg_relation_size(nullif(reltoastrelid, 0)), 0) END
  FROM members JOIN pg_class c USING (oid) WHERE relkind = 'r' AND relpersistence = 'p' ORDER BY c.oid)";

constexpr const char* kSelectParents = R"(
  SELECT inhrelid, inhparent FROM pg_inherits
  WHERE inhrelid IN (SELECT oid FROM tables) AND inhparent IN (SELECT oid FROM tables) ORDER BY inhrelid, inhseqno)";

// `types` resolves each domain to its base type. An index depends on the columns that its expressions use, and a
// partitioned table's key columns depend on the table (partition.c). A constant of the type regclass (2205) names a
// sequence, and is not a value.
constexpr const char* kSelectColumns = R"(,
  types (oid, base, modifier, is_not_null) AS (
    SELECT oid, oid, -1, false FROM pg_type WHERE typtype <> 'd'
    UNION ALL
    SELECT d.oid, base, greatest(typtypmod, modifier), typnotnull OR is_not_null
    FROM pg_type d JOIN types ON types.oid = typbasetype WHERE typtype = 'd'),
  unique_columns AS (
    SELECT root, attname, bool_or(indisunique AND indnkeyatts = 1 AND indkey[0] = attnum AND indpred IS NULL) AS is_alone
    FROM members m JOIN pg_index ON indrelid = m.oid JOIN pg_attribute ON attrelid = m.oid AND attnum > 0
    WHERE (indisunique OR indisexclusion) AND (attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]) OR (
      indexprs IS NOT NULL AND EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass
                                       AND objid = indexrelid AND refobjid = m.oid AND refobjsubid = attnum)))
    GROUP BY root, attname),
  partition_keys AS (
    SELECT root, attname, bool_or(partstrat = 'l') AS is_list
    FROM members m JOIN pg_partitioned_table ON partrelid = m.oid JOIN pg_attribute ON attrelid = m.oid
    JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = m.oid AND objsubid = attnum AND refobjid = m.oid
    WHERE deptype = 'i' GROUP BY root, attname),
  with_constants AS (
    SELECT DISTINCT root, attname FROM members m JOIN pg_attribute ON attrelid = m.oid JOIN (
      SELECT conrelid, unnest(conkey), conbin::text FROM pg_constraint WHERE contype = 'c'
      UNION ALL SELECT adrelid, adnum, adbin::text FROM pg_attrdef) e (relation, number, tree)
    ON relation = m.oid AND number = attnum WHERE tree ~ '[{]CONST :consttype (?!2205 )')
  SELECT t.oid, a.attname, format_type(atttypid, atttypmod),
         CASE WHEN b.typcategory = 'S' THEN 'text' WHEN b.oid = 'uuid'::regtype THEN 'uuid'
              WHEN b.oid = ANY (ARRAY['int2', 'int4', 'int8', 'numeric', 'float4', 'float8']::regtype[]) THEN 'number' END,
         CASE WHEN b.oid IN ('varchar'::regtype, 'bpchar'::regtype) THEN greatest(atttypmod - 4, modifier - 4, 0) ELSE 0 END,
         u.root IS NOT NULL,
         b.typname = 'citext' OR attcollation IN (SELECT oid FROM pg_collation WHERE NOT collisdeterministic),
         b.oid = 'bpchar'::regtype, NOT (attnotnull OR is_not_null), is_alone, attgenerated <> '', k.root IS NOT NULL,
         CASE WHEN atthasdef OR attidentity <> '' THEN (
           SELECT s.oid::regclass FROM pg_class s WHERE relkind = 'S' AND s.oid IN (
             SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND refclassid = classid
               AND refobjid = t.oid AND refobjsubid = attnum
             UNION ALL
             SELECT refobjid FROM pg_attrdef d JOIN pg_depend ON classid = d.tableoid AND objid = d.oid
             WHERE adrelid = t.oid AND adnum = attnum) LIMIT 1) END,
         k.is_list, w.root IS NOT NULL
  FROM tables t JOIN pg_attribute a ON attrelid = t.oid AND attnum > 0 AND NOT attisdropped
  JOIN types ON types.oid = atttypid JOIN pg_type b ON b.oid = base
  LEFT JOIN unique_columns u ON u.root = t.oid AND u.attname = a.attname
  LEFT JOIN partition_keys k ON k.root = t.oid AND k.attname = a.attname
  LEFT JOIN with_constants w ON w.root = t.oid AND w.attname = a.attname
  ORDER BY t.oid, attnum)";

constexpr const char* kSelectForeignKeys = R"(
  SELECT k.oid, own.root, other.root, CASE c.relkind WHEN 'r' THEN 'ONLY ' ELSE '' END || confrelid::regclass,
         a.attname, r.attname, format('OPERATOR(%s.%s)', oprnamespace::regnamespace, oprname)
  FROM pg_constraint k JOIN members own ON own.oid = conrelid JOIN members other ON other.oid = confrelid
  JOIN pg_class c ON c.oid = confrelid
  CROSS JOIN unnest(conkey, confkey, conpfeqop) u (own_number, other_number, equality)
  JOIN pg_attribute a ON a.attrelid = conrelid AND a.attnum = own_number
  JOIN pg_attribute r ON r.attrelid = confrelid AND r.attnum = other_number
  JOIN pg_operator o ON o.oid = equality
  WHERE contype = 'f' AND conparentid = 0 ORDER BY k.oid)";

SourceColumn column_from_row(const CopySession::Row& row) {
  const auto is_true = [&](size_t index) { return row.at(index) == "t"; };
  return {.name = row[1],
          .type_name = row[2],
          .type = row[3] == "text"     ? ValueType::kText
                  : row[3] == "number" ? ValueType::kNumber
                  : row[3] == "uuid"   ? ValueType::kUuid
                                       : ValueType::kOther,
          .format = {std::stoul(row[4]), is_true(5), is_true(6), is_true(7)},
          .is_nullable = is_true(8),
          .is_unique_alone = is_true(9),
          .is_generated = is_true(10),
          .is_partition_key = is_true(11),
          .is_list_key = is_true(13),
          .has_constants = is_true(14),
          .sequence = row[12]};
}

}  // namespace

Result<std::vector<std::string>> list_copied_databases(CopySession& source) {
  // A connection limit of -2 marks a database whose DROP was interrupted.
  return source.list("SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2 "
                     "AND datname NOT IN ('template0', 'template1') ORDER BY oid");
}

Result<SourceDatabase> read_source_tables(CopySession& source, const std::string& name) {
  const std::string with_tables = fmt::format(fmt::runtime(kWithTables), kIsCopiedSchema);
  // On a primary, the queries must see the same tables.
  HELIUM_TRY(source.run("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY"));
  SourceDatabase database{name};
  std::map<std::string, size_t> index_by_oid;
  HELIUM_ASSIGN(std::vector<CopySession::Row> rows, source.query(with_tables + kSelectTables));
  for (const CopySession::Row& row : rows) {
    if (!index_by_oid.emplace(row[0], database.tables.size()).second) continue;
    database.tables.push_back({.schema = row[1], .name = row[2], .is_unlogged = row[3] == "t"});
    if (row[4] == "t") database.tables.back().extension_filter = row[5];
  }
  const auto table_of = [&](const std::string& oid) -> SourceTable& { return database.tables[index_by_oid.at(oid)]; };
  HELIUM_ASSIGN(rows, source.query(with_tables + kSelectColumns));
  for (const CopySession::Row& row : rows) table_of(row[0]).columns.push_back(column_from_row(row));
  HELIUM_ASSIGN(rows, source.query(with_tables + kSelectParts));
  for (const CopySession::Row& row : rows)
    table_of(row[0]).parts.push_back({row[1], std::strtoull(row[2].c_str(), nullptr, 10)});
  HELIUM_ASSIGN(rows, source.query(with_tables + kSelectParents));
  for (const CopySession::Row& row : rows) table_of(row[0]).parents.push_back(index_by_oid.at(row[1]));
  HELIUM_ASSIGN(rows, source.query(with_tables + kSelectForeignKeys));
  for (size_t i = 0; i < rows.size(); ++i) {
    const CopySession::Row& row = rows[i];
    if (i == 0 || row[0] != rows[i - 1][0])
      database.foreign_keys.push_back({index_by_oid.at(row[1]), index_by_oid.at(row[2]), row[3], {}});
    database.foreign_keys.back().pairs.push_back({row[4], row[5], row[6]});
  }
  HELIUM_TRY(source.run("COMMIT"));
  return database;
}

}  // namespace helium::transfer
