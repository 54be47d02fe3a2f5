#include "diff/schema/script/repair_checks.h"

#include <fmt/format.h>
#include "diff/base/quote.h"
#include "diff/schema/schema_diff.h"
#include "diff/schema/sql_text.h"
#include "diff/schema/catalog_queries.h"

namespace helium::diff::schema {
namespace {

constexpr std::string_view kWritesOfTransaction =
    "(SELECT sum(n_tup_ins + n_tup_upd + n_tup_del) FROM pg_stat_xact_user_tables)";

// {0} is objects_query(), {1} has the names of the objects, and {2} has a row for each. If `keys` is NULL, all
// properties are compared. Their values get the form that read_catalog() gives them.
constexpr const char* kFindRedefinedObject = R"(WITH actual AS MATERIALIZED (SELECT * FROM ({0}
  ) o (address, kind, oid, number, parent, name, link, properties, fingerprints, details) WHERE name = ANY ({1}))
  SELECT e.description FROM (VALUES
    {2}
  ) e (description, kind, parent, name, signature, keys, properties) WHERE NOT EXISTS (
    SELECT FROM actual a WHERE (a.kind, concat(a.parent), a.name, concat(a.details->>'signature'))
                             = (e.kind, e.parent, e.name, e.signature)
      AND jsonb_object(e.properties::text[]) = (
        SELECT coalesce(jsonb_object_agg(key, CASE value WHEN 'true' THEN 'yes' ELSE value #>> '{{}}' END), '{{}}')
        FROM jsonb_each(a.properties)
        WHERE value NOT IN ('null', 'false') AND (e.keys IS NULL OR key = ANY (e.keys::text[])))))";

// {} is an array of schemas. A superuser counts as a member of every role.
constexpr const char* kAddSafeSchemas = R"( DECLARE n record; path text := 'pg_catalog'; BEGIN
  FOR n IN SELECT oid, nspowner FROM pg_namespace WHERE oid IN (SELECT to_regnamespace(unnest({}::text[])))
           ORDER BY nspname LOOP
    IF EXISTS (SELECT FROM pg_roles r WHERE NOT pg_has_role(r.oid, current_user, 'MEMBER') AND (
        rolname !~ '^pg_' AND (has_schema_privilege(r.oid, n.oid, 'CREATE') OR pg_has_role(r.oid, n.nspowner, 'MEMBER'))
        OR r.oid IN (SELECT proowner FROM pg_proc WHERE pronamespace = n.oid
                     UNION SELECT oprowner FROM pg_operator WHERE oprnamespace = n.oid))) THEN
      RAISE WARNING 'schema % is not on the search path, because other roles can define functions in it',
        n.oid::regnamespace USING HINT = 'This matters only if the script fails to find a function or an operator.';
    ELSE
      path := concat(path, ', ', n.oid::regnamespace);
    END IF;
  END LOOP;
  PERFORM set_config('search_path', path || ', pg_temp', true);
END )";

// {} is the name of a table. A trigger that a partition inherits follows the one of its parent.
constexpr const char* kFindEnabledTrigger = R"(SELECT name FROM (
    SELECT tgname, tgrelid, tgenabled FROM pg_trigger WHERE NOT tgisinternal AND tgparentid = 0
    UNION ALL SELECT rulename, ev_class, ev_enabled FROM pg_rewrite) t (name, relation, state)
  WHERE state IN ('O', 'A') AND relation IN (SELECT {0}::regclass UNION SELECT relid FROM pg_partition_tree({0})))";

std::string do_block(const std::string& body) {
  std::string tag = "$check$";
  for (int number = 1; body.contains(tag); ++number) tag = fmt::format("$check{}$", number);
  return "DO " + tag + body + tag + ";\n";
}

// Returns SQL for the address (catalog_queries.h) of a parent. It uses names, because the server may have other OIDs.
std::string address_by_name(const Catalog& catalog, ObjectId id) {
  if (id == kNone) return "''";
  const Object& object = catalog[id];
  const std::string name = quote_literal(catalog.full_name(id));
  switch (object.kind) {
    case Kind::kSchema: return fmt::format("'pg_namespace:' || to_regnamespace({})::oid", name);
    case Kind::kEnum:
    case Kind::kDomain:
    case Kind::kComposite: return fmt::format("'pg_type:' || to_regtype({})::oid", name);
    case Kind::kPublication:
      return fmt::format("(SELECT 'pg_publication:' || oid FROM pg_publication WHERE pubname = {})",
                         quote_literal(object.name));
    case Kind::kColumn:
      return fmt::format("(SELECT concat('pg_class:', attrelid, ':', attnum) FROM pg_attribute "
                         "WHERE attrelid = to_regclass({}) AND attname = {})",
                         quote_literal(catalog.full_name(object.parent)), quote_literal(object.name));
    default: return fmt::format("'pg_class:' || to_regclass({})::oid", name);
  }
}

// Returns a statement that raises `message` if the query has a row. The row's only value is the error's detail.
std::string fail_if_found(const std::string& query, const std::string& message) {
  const std::string body =
      fmt::format(" DECLARE helium_detail text := (\n  {} LIMIT 1);\nBEGIN IF helium_detail IS NOT NULL THEN\n"
                  "  RAISE USING MESSAGE = {}, DETAIL = helium_detail;\nEND IF; END ",
                  query, quote_literal(message));
  return do_block(body);
}

}  // namespace

std::string lock_repaired_tables(const Comparison& comparison, const RowPlan& plan) {
  const Catalog& a = comparison.a;
  std::set<ObjectId> tables = plan.written_tables;
  for (ObjectId id = 0; id < a.size(); ++id) {
    const bool is_dropped = comparison.matching.to_b[id] == kNone;
    if (a[id].kind == Kind::kTable && is_dropped) tables.insert(id);
    if (is_table_column(a, id) && (is_dropped || comparison.differs(id, "type"))) tables.insert(a[id].parent);
  }
  std::string sql = "SET LOCAL lock_timeout = '10s';\n";
  for (const ObjectId id : tables) sql += "LOCK TABLE " + a.full_name(id) + " IN EXCLUSIVE MODE;\n";
  return sql;
}

std::string check_definitions(const Catalog& original, const Comparison& comparison, const Migration& migration) {
  std::set<std::string> kinds;
  std::vector<std::string> names, rows;
  for (ObjectId id = 0; id < original.size(); ++id) {
    const Object& object = original[id];
    if (object.kind == Kind::kOther) continue;  // Its definition is a catalog row, which differs between servers.
    const bool remains = comparison.matching.to_b[id] != kNone, is_replaced = remains && migration.is_dropped[id];
    const std::vector<std::string> keys =
        remains ? comparison.changed_properties(id) : std::vector<std::string>{"definition", "type"};
    if (keys.empty() && !is_replaced) continue;
    std::vector<std::string> properties;
    for (const auto& [key, value] : object.properties)
      if (is_replaced || std::ranges::count(keys, key) > 0) properties.insert(properties.end(), {key, value});
    kinds.emplace(to_string(object.kind));
    names.push_back(object.name);
    rows.push_back(fmt::format(
        "({}, '{}', {}, {}, {}, {}, {})", quote_literal(original.describe(id)), to_string(object.kind),
        address_by_name(original, object.parent), quote_literal(object.name), quote_literal(object.detail("signature")),
        is_replaced ? "NULL" : quote_literal(array_text(keys)), quote_literal(array_text(properties))));
  }
  if (rows.empty()) return "";
  return fail_if_found(fmt::format(kFindRedefinedObject, objects_query(original.major_version, kinds),
                                   quote_literal(array_text(names)), join(rows, ",\n    ")),
                       "the definition of an object that this script alters has changed since");
}

std::string add_safe_schemas_to_path(const std::set<std::string>& schemas) {
  return do_block(fmt::format(kAddSafeSchemas,
                              quote_literal(array_text(std::vector<std::string>(schemas.begin(), schemas.end())))));
}

std::string check_no_triggers(const Catalog& a, const RowPlan& plan) {
  std::string sql;
  for (const ObjectId id : plan.written_tables) {
    if (plan.written_tables.contains(a[id].link)) continue;  // The check of the partitioned table covers it.
    sql += fail_if_found(fmt::format(kFindEnabledTrigger, quote_literal(a.full_name(id))),
                         "table " + a.full_name(id) + " has a trigger or a rule that was created or enabled since");
  }
  return sql;
}

std::string check_repaired_tables(const Comparison& comparison, const std::vector<TableWork>& tables) {
  const Catalog& a = comparison.a;
  const CatalogIndex index(a);
  std::map<ObjectId, uint64_t> deleted_rows;
  std::string sql;
  for (const TableWork& work : tables) {
    if (work.a == kNone) continue;
    deleted_rows[work.a] = work.table->deleted;
    std::vector<std::string> names;
    for (const ObjectId column : index.parts_of(work.a, Kind::kColumn)) names.push_back(a[column].name);
    sql += fail_if_found(fmt::format("SELECT attname FROM pg_attribute WHERE attrelid = {}::regclass AND attnum > 0\n"
                                     "  AND NOT attisdropped AND attname <> ALL ({})",
                                     quote_literal(a.full_name(work.a)), quote_literal(array_text(names))),
                         "table " + a.full_name(work.a) + " has a column that this script does not know");
  }
  for (ObjectId id = 0; id < a.size(); ++id) {
    if (a[id].kind != Kind::kTable || a[id].link != kNone || comparison.matching.to_b[id] != kNone) continue;
    sql += fail_if_found(fmt::format("SELECT count(*) || ' rows instead of {0}' FROM {1}{2} HAVING count(*) <> {0}",
                                     deleted_rows[id], a[id].has("partition key") ? "" : "ONLY ", a.full_name(id)),
                         "table " + a.full_name(id) + " would be dropped, but its rows have changed");
  }
  // A diff does not have the values of such a column, so it cannot tell the old ones from later ones.
  for (const ObjectId id : dropped_columns(comparison)) {
    sql += fail_if_found(
        fmt::format(
            "SELECT 'Remove this check from the script if you do not need them.'\n  FROM {} t WHERE num_nulls(t.{}) = 0",
            a.full_name(a[id].parent), identifier(a[id].name)),
        fmt::format("column {} of {} would be dropped, but it has values", a[id].name, a.full_name(a[id].parent)));
  }
  return sql;
}

std::string check_conversions(const Comparison& comparison) {
  const auto& [a, b, matching] = comparison;
  std::string sql;
  for (ObjectId id = 0; id < a.size(); ++id) {
    if (!is_table_column(a, id) || matching.to_b[id] == kNone || !comparison.differs(id, "type")) continue;
    const std::string& type = b[matching.to_b[id]].get("type");
    if (type.contains('.')) continue;  // A type of the user may not exist before the script has created it.
    const std::string text = text_of_column("t." + identifier(a[id].name));
    sql += fail_if_found(
        fmt::format("SELECT {0} FROM {1} t\n  WHERE {0} <> concat({0}::{2})", text, a.full_name(a[id].parent), type),
        fmt::format("a later value in column {} of {} would change with the type {}", a[id].name,
                    a.full_name(a[id].parent), type));
  }
  return sql;
}

std::string begin_counting_writes() {
  return fmt::format("DO $$ BEGIN PERFORM set_config('repair.writes', {}::text, true); END $$;\n",
                     kWritesOfTransaction);
}

std::string check_write_count(uint64_t rows) {
  return fail_if_found(
      fmt::format("SELECT n || ' rows were written instead of {0}. The count needs track_counts.'\n"
                  "  FROM (SELECT {1}\n    - current_setting('repair.writes')::numeric) writes (n) WHERE n <> {0}",
                  rows, kWritesOfTransaction),
      "a foreign key or a trigger would change other rows that refer to the deleted or updated ones");
}

RowChecks::RowChecks(const TableWork& work, std::string& out) : work_(work), table_(*work.table), out_(out) {
  for (size_t i = 0; i < table_.columns.size(); ++i)
    if (!table_.b || !table_.columns[i].old_name.empty()) positions_.push_back(i);
}

void RowChecks::expect(const Values& old_row, uint64_t count) {
  constexpr size_t kCheckBytesMax = 1 << 20;
  std::vector<std::string> values;
  for (const size_t position : positions_) values.push_back(text_of_old_value(work_, position, old_row[position]));
  rows_ += fmt::format(",\n    ({}, {}, ARRAY[{}]::text[])", ++row_count_, count, join(values));
  if (rows_.size() >= kCheckBytesMax) flush();
}

void RowChecks::flush() {
  if (rows_.empty()) return;
  std::vector<std::string> fields;
  std::string key;  // This condition lets PostgreSQL use the index.
  for (const size_t position : positions_) {
    const DiffColumn& column = table_.columns[position];
    const std::string name = "t." + identifier(old_name_of(column));
    fields.push_back(text_of_column(name));
    if (std::ranges::count(table_.key, position) > 0)
      key += fmt::format("{} = v.fields[{}]::{} AND ", name, fields.size(), old_type_of(column));
  }
  const std::string name = identifier(table_.a->schema) + "." + identifier(table_.a->name);
  out_ += fail_if_found(
      fmt::format("SELECT 'Expected: ' || left(v.fields::text, 500) FROM (VALUES{}\n"
                  "  ) v (id, copies, fields) LEFT JOIN {}{} t ON {}v.fields = ARRAY[\n    {}]::text[]\n"
                  "  GROUP BY v.id, v.copies, v.fields HAVING count(t.ctid) < v.copies",
                  rows_.substr(1), table_.is_partitioned ? "" : "ONLY ", name, key, join(fields, ",\n    ")),
      "a row of " + name + " has changed since, or was deleted");
  rows_.clear();
}

}  // namespace helium::diff::schema
