#include "follower/logical/tables.h"

#include <fmt/format.h>

namespace helium::follower::logical {
namespace {

// {0} is kIsUserRelation, {1} kIsReadable, and {2} kHasIdentity.
constexpr const char* kDescribeTables = R"(
  WITH types AS (
    SELECT sum(hashtextextended(x, 0)) FROM (
      SELECT concat(oid, ' ', xmin) FROM pg_enum
      UNION ALL SELECT oid::text FROM pg_constraint WHERE contypid >= 16384
      UNION ALL SELECT concat(attnum, ' ', a.xmin) FROM pg_class r JOIN pg_attribute a ON attrelid = r.oid
                WHERE r.oid >= 16384 AND (relkind = 'c' OR EXISTS (
        SELECT FROM pg_type t JOIN pg_depend ON refclassid = t.tableoid AND refobjid IN (t.oid, typarray)
        WHERE t.oid = reltype AND deptype = 'n' AND classid <> 'pg_proc'::regclass))) _(x)),
  functions AS (
    SELECT sum(hashtextextended(concat(oid, prosrc, prosqlbody, proconfig, proisstrict), 0)) FROM pg_proc
    WHERE oid >= 16384 AND provolatile = 'i' AND probin IS NULL),
  tables AS MATERIALIZED (
    SELECT c.oid, format('%I.%I', nspname, relname) AS name,
      concat(relfilenode, ' ', (
        SELECT (TABLE functions) FROM pg_attribute JOIN pg_attrdef d ON (adrelid, adnum) = (attrelid, attnum)
        JOIN pg_depend ON (classid, objid, objsubid) IN ((d.tableoid, d.oid, 0), (c.tableoid, c.oid, attnum))
        WHERE attrelid = c.oid AND attgenerated = 's' AND refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass) LIMIT 1)) AS file,
      (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute
       WHERE attrelid = c.oid AND attgenerated = 's' AND NOT attisdropped) AS generated,
      hashtextextended(concat(relpartbound, a.version,
        ARRAY(SELECT oid FROM pg_constraint WHERE conrelid = c.oid AND contype <> 'f' ORDER BY 1),
        ARRAY(SELECT indexrelid FROM pg_index WHERE indrelid = c.oid AND indisunique ORDER BY 1)), 0) AS version,
      indexrelid || ' ' || a.key_version AS key_version,
      (SELECT r.oid FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid
       WHERE prrelid = c.oid AND pubname = $1 AND pubinsert AND pubupdate AND pubdelete) AS membership,
      {1} AS is_readable, pg_has_role(relowner, 'USAGE') AS is_owned, {2} AS has_identity, relpages, t.*, k.numbers, indclass
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    LEFT JOIN LATERAL (
      SELECT indexrelid, indclass, (indkey::int2[])[0:indnkeyatts - 1] AS numbers FROM pg_index
      WHERE indrelid = c.oid AND indisvalid AND indimmediate
        AND CASE relreplident WHEN 'i' THEN indisreplident ELSE indisprimary END
        AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum = ANY (indkey) AND attgenerated <> '')
    ) k ON true,
    LATERAL (
      SELECT sum(hash) AS version, sum(hash) FILTER (WHERE attnum = ANY (numbers)) AS key_version FROM pg_attribute,
        hashtextextended(concat(attnum, ' ', pg_attribute.xmin, CASE WHEN atttypid >= 16384 THEN (
          SELECT (TABLE types) FROM pg_type WHERE oid = atttypid AND (typtype <> 'b' OR typelem <> 0)) END), 0) hash
      WHERE attrelid = c.oid AND attnum > 0) a,
    LATERAL (
      SELECT string_agg(format('ALTER TABLE %I.%I DISABLE %s;', nspname, relname, what), '') AS disabling,
             string_agg(format('ALTER TABLE %I.%I ENABLE %s %s;', nspname, relname,
                               CASE mode WHEN 'A' THEN 'ALWAYS' ELSE 'REPLICA' END, what), '') AS enabling
      FROM (SELECT format('TRIGGER %I', tgname), tgenabled FROM pg_trigger WHERE tgrelid = c.oid AND (NOT tgisinternal OR tgconstrindid = 0)
            UNION ALL SELECT format('RULE %I', rulename), ev_enabled FROM pg_rewrite WHERE ev_class = c.oid) _(what, mode)
      WHERE mode IN ('A', 'R')) t
    WHERE relkind = 'r' AND {0} AND $2::oid IN (0, c.oid))
  SELECT t.oid, name, file, version, key_version, CASE WHEN is_readable AND has_identity THEN membership END,
    is_readable, is_owned, has_identity, relpages, disabling, enabling, attname, format_type(atttypid, atttypmod),
    (SELECT format_type(coalesce(nullif(typbasetype, 0), oid), -1) FROM pg_type WHERE oid = atttypid),
    (SELECT format('OPERATOR(%s.=)', CASE WHEN opcintype < 16384 THEN 11 ELSE opcnamespace END::regnamespace)
     FROM pg_opclass WHERE oid = indclass[array_position(numbers, attnum) - 1]),
    attidentity = 'a', generated
  FROM tables t LEFT JOIN pg_attribute ON attrelid = t.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
  ORDER BY t.oid, attnum)";
constexpr size_t kDescriptionFields = 18;

}  // namespace

const std::string kIsUserRelation = R"(
  c.oid >= 16384 AND c.relpersistence = 'p' AND c.relnamespace IS DISTINCT FROM to_regnamespace('helium')
  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e'))";

const std::string kIsReadable = R"((
  has_schema_privilege(c.relnamespace, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') AND NOT row_security_active(c.oid)))";

// Generated columns are not published, and PostgreSQL 18 then refuses them even in a full identity.
const std::string kHasIdentity = R"(
  CASE c.relreplident WHEN 'f' THEN current_setting('server_version_num')::int < 180000 OR NOT EXISTS (
    SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated <> '')
  ELSE EXISTS (
    SELECT FROM pg_index WHERE indrelid = c.oid AND indisvalid AND indimmediate
      AND CASE c.relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END
      AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum = ANY (indkey) AND attgenerated <> '')) END)";

std::string Table::column_list() const {
  std::string list;
  for (const Column& column : columns) add_item(list, quote_identifier(column.name));
  return list;
}

std::string Table::copy_in_statement() const {
  return "COPY " + name + (columns.empty() ? "" : " (" + column_list() + ")") + " FROM STDIN";
}

std::string Table::key_condition() const {
  std::string condition;
  for (size_t i = 0; i < key.size(); ++i) {
    const Column& column = columns[key[i]];
    add_item(
        condition,
        fmt::format("t.{0}::{1} {2} v.k{3}::{1}", quote_identifier(column.name), column.key_type, column.equals, i),
        " AND ");
  }
  return condition;
}

Result<std::string> describe_tables(Session& source, const std::string& publication, uint32_t oid) {
  HELIUM_ASSIGN(const std::vector<Row> rows,
                source.query(fmt::format(fmt::runtime(kDescribeTables), kIsUserRelation, kIsReadable, kHasIdentity),
                             {publication, std::to_string(oid)}));
  std::string description;
  for (const Row& row : rows) description += diff::encode_copy_line(row.values) + '\n';
  return description;
}

Tables parse_tables(std::string_view description) {
  Tables tables;
  for (size_t end; (end = description.find('\n')) != description.npos; description.remove_prefix(end + 1)) {
    const Row row{diff::decode_copy_line(description.substr(0, end), kDescriptionFields).value_or(diff::Values())};
    Table& table = tables[row.oid(0)];
    if (table.name.empty())
      table = {.oid = row.oid(0),
               .name = row.text(1),
               .file = row.text(2),
               .version = row.text(3),
               .key_version = row.text(4),
               .membership = row.text(5),
               .is_readable = row.boolean(6),
               .is_owned = row.boolean(7),
               .has_identity = row.boolean(8),
               .size_bytes = uint64_t{row.oid(9)} * 8192,
               .disable_triggers = row.text(10),
               .enable_triggers = row.text(11),
               .generated_columns = row.text(17)};
    if (row.is_null(12)) continue;
    if (!table.has_key() || !row.is_null(15)) table.key.push_back(table.columns.size());
    table.columns.push_back({row.text(12), row.text(13), row.text(14), row.text(15), row.boolean(16)});
  }
  return tables;
}

std::string schema_version_sql() {
  std::string rows = R"(
    SELECT concat(rolname, rolcanlogin, rolinherit, rolbypassrls, rolcreatedb, rolsuper) FROM pg_roles
    UNION ALL SELECT datdba::text FROM pg_database WHERE datname = current_database())";
  const auto add = [&](const char* catalog, const std::string& id, const std::string& condition) {
    rows += fmt::format(" UNION ALL SELECT concat({}, ' ', xmin) FROM pg_{} WHERE {}", id, catalog, condition);
  };
  for (const auto& [catalog, id] :
       std::initializer_list<std::pair<const char*, std::string>>{{"class", "oid"},
                                                                  {"attribute", "attrelid"},
                                                                  {"attrdef", "adrelid"},
                                                                  {"index", "indrelid"},
                                                                  {"inherits", "inhrelid"},
                                                                  {"sequence", "seqrelid"},
                                                                  {"trigger", "tgrelid"},
                                                                  {"rewrite", "ev_class"},
                                                                  {"policy", "polrelid"},
                                                                  {"statistic_ext", "stxrelid"},
                                                                  {"description", "objoid"}})
    add(catalog, id, id + " >= 16384 AND " + id + " NOT IN (TABLE temporary_relations)");
  for (const auto& [catalog, schema] :
       {std::pair("type", "typnamespace"), {"proc", "pronamespace"}, {"constraint", "connamespace"}})
    add(catalog, "oid", fmt::format("oid >= 16384 AND {} NOT IN (TABLE temporary_schemas)", schema));
  for (const char* catalog : {"enum", "extension", "default_acl", "publication", "publication_rel", "cast", "collation",
                              "operator", "ts_config", "ts_dict", "event_trigger"})
    add(catalog, "oid", "oid >= 16384");
  add("namespace", "oid", "nspname !~ '^pg_'");
  add("ts_config_map", "mapcfg", "mapcfg >= 16384");
  add("auth_members", "member", "true");
  add("depend", "objid",
      "classid = 'pg_class'::regclass AND objid >= 16384 AND objid NOT IN (TABLE temporary_relations)");
  return R"((
    WITH temporary_relations AS (SELECT oid FROM pg_class WHERE oid >= 16384 AND relpersistence = 't'),
         temporary_schemas AS (SELECT oid FROM pg_namespace WHERE nspname ~ '^pg_(toast_)?temp_')
    SELECT sum(hashtextextended(x, 0)) FROM ()" +
         rows + ") _(x))";
}

}  // namespace helium::follower::logical
