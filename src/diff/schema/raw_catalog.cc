#include "diff/schema/raw_catalog.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <string_view>

#include "common/base/text/json.h"
#include "common/pg/secret_options.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

constexpr const char* kListCatalogColumns = R"(
  SELECT relname, attname, format_type(atttypid, NULL) FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
  WHERE relnamespace = 11 AND relkind = 'r' AND NOT relisshared AND attnum > 0 AND NOT attisdropped
    AND relname NOT IN ('pg_enum', 'pg_largeobject_metadata', 'pg_user_mapping')
  ORDER BY relname, attnum)";

// These columns have statistics, positions, cached facts, or what `helium branch create --reserve-ids` changes.
constexpr std::string_view kIncidentalColumns =
    " oid relfilenode reltoastrelid relpages reltuples relallvisible relallfrozen relhasindex relnatts relchecks "
    "relhasrules relhastriggers relhassubclass relrewrite attnum attndims attcacheoff atthasmissing adnum objsubid "
    "typndims typdefault indcheckxmin conislocal coninhcount connoinherit seqmin seqmax ";
// Values of these types contain OIDs, column numbers or transaction ids.
constexpr std::string_view kIncidentalTypes = " oid[] oidvector smallint[] int2vector pg_node_tree xid anyarray ";

// The class, the OID and the column number of the object that a row describes, for the catalogs without a column oid.
const std::map<std::string, std::string> kAddressesOfRows = {
    {"pg_aggregate", "'pg_proc'::regclass, aggfnoid, 0"},
    {"pg_attribute", "'pg_class'::regclass, attrelid, attnum"},
    {"pg_description", "classoid, objoid, objsubid"},
    {"pg_foreign_table", "'pg_class'::regclass, ftrelid, 0"},
    {"pg_index", "'pg_class'::regclass, indexrelid, 0"},
    {"pg_partitioned_table", "'pg_class'::regclass, partrelid, 0"},
    {"pg_range", "'pg_type'::regclass, rngtypid, 0"},
    {"pg_seclabel", "classoid, objoid, objsubid"},
    {"pg_sequence", "'pg_class'::regclass, seqrelid, 0"}};

// The types of a view's columns follow from other objects, and the constraints that are left out get generated names.
const std::map<std::string, std::string> kConditionsOfRows = {
    {"pg_attribute", "attnum > 0 AND NOT attisdropped AND "
                     "attrelid IN (SELECT oid FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'p', 'f'))"},
    {"pg_constraint", "contype <> 'n' AND conparentid = 0"},
    {"pg_description", "classoid <> 'pg_largeobject'::regclass"}};

// Lists the privileges that others than the owner have in addition to the default ones, or lack.
std::string changed_privileges(std::string_view acl, std::string_view owner, std::string_view catalog) {
  const char kind = catalog == "pg_proc" ? 'f' : catalog == "pg_type" ? 'T' : catalog == "pg_database" ? 'd' : 'r';
  return fmt::format(
      R"(CASE WHEN {0} IS NOT NULL THEN ARRAY(
           SELECT concat_ws(' ', privilege_type, CASE WHEN is_grantable THEN 'with grant option' END, 'of',
                            coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'), 'from ' || nullif(grantor, {1})::regrole)
           FROM (SELECT * FROM aclexplode(nullif({0}, '{{}}')) UNION ALL SELECT * FROM aclexplode(acldefault('{2}', {1}))) p
           WHERE grantee <> {1} GROUP BY 1 HAVING count(*) = 1) END)",
      acl, owner, kind);
}

struct CatalogColumn {
  std::string name, type;
};

// Returns a query for the rows of one catalog, or an empty string if its rows do not describe single objects.
std::string query_for_catalog(const std::string& catalog, const std::vector<CatalogColumn>& columns) {
  const bool has_oid = std::ranges::find(columns, "oid", &CatalogColumn::name) != columns.end();
  if (!has_oid && !kAddressesOfRows.contains(catalog)) return "";
  std::string owner = catalog == "pg_attribute" ? "(SELECT relowner FROM pg_class WHERE oid = attrelid)" : "defaclrole";
  for (const CatalogColumn& column : columns)
    if (column.name.ends_with("owner")) owner = quote_identifier(column.name);

  std::vector<std::string> values;
  for (const auto& [name, type] : columns) {
    if (kIncidentalColumns.contains(" " + name + " ") || kIncidentalTypes.contains(" " + type + " ") ||
        name.ends_with("owner") || type == "name")
      continue;
    const std::string column = quote_identifier(name);
    // Only the OIDs of built-in objects are the same in all states.
    const std::string value = type == "oid"               ? fmt::format("least({}::bigint, 16384)", column)
                              : type == "text"            ? fmt::format("hashtextextended({} COLLATE \"C\", 0)", column)
                              : type == "aclitem[]"       ? changed_privileges(column, owner, catalog)
                              : name.ends_with("options") ? pg::without_secret_options(column)
                                                          : column;
    values.push_back(value + " AS " + column);
  }
  // 2200 is the schema public. PostgreSQL would not move this condition into the branches of the union, and would
  // convert all built-in objects to JSON first.
  return fmt::format("SELECT * FROM (SELECT {}, (SELECT to_jsonb(r) FROM (SELECT {}) r) FROM {} WHERE {}) "
                     "o (class, object, number, fields) WHERE object::oid >= 16384 OR object::oid = 2200",
                     has_oid ? "tableoid, oid, 0" : kAddressesOfRows.at(catalog), join(values),
                     quote_identifier(catalog),
                     kConditionsOfRows.contains(catalog) ? kConditionsOfRows.at(catalog) : "true");
}

// An internal object, such as a row type, follows from the object that owns it.
constexpr const char* kReadRawCatalog = R"(
  SELECT type, identity, fields FROM (
    SELECT * FROM ({rows}
      UNION ALL SELECT classid, objid, objsubid, jsonb_build_object('extension', ARRAY[extname])
                FROM pg_depend JOIN pg_extension e ON e.oid = refobjid AND e.tableoid = refclassid WHERE deptype = 'x'
      UNION ALL SELECT c.tableoid, c.oid, 0, '{{"invalid index": true}}' FROM pg_constraint c
                JOIN pg_index ON indexrelid = conindid WHERE contype <> 'f' AND NOT indisvalid
    ) r (class, object, number, fields)
    WHERE (object >= 16384 OR object = 2200) AND (class, object) NOT IN (
      SELECT classid, objid FROM pg_depend WHERE objid >= 16384 AND objsubid = 0 AND deptype = 'i')
    UNION ALL SELECT tableoid, oid, 0, jsonb_build_object('proacl', {function_privileges}) FROM pg_proc
              WHERE oid < 16384 AND proacl IS NOT NULL
    UNION ALL SELECT tableoid, oid, 0, jsonb_build_object('relacl', {table_privileges}) FROM pg_class
              WHERE oid < 16384 AND relacl IS NOT NULL
    OFFSET 0) o, pg_identify_object(class, object, number)
  WHERE identity !~ '(^| )(helium|pg_temp[_0-9]*|pg_toast[_a-z0-9]*)([.]|$)'
  UNION ALL
  SELECT 'user mapping', format('%I on server %I', usename, srvname), jsonb_build_object('name', true) FROM pg_user_mappings
  UNION ALL
  SELECT 'subscription', quote_ident(subname), jsonb_build_object('subpublications', subpublications)
  FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()
  UNION ALL
  SELECT 'the', 'database', jsonb_build_object('datacl', {database_privileges},
    'description', shobj_description(d.oid, 'pg_database'),
    'setconfig', ARRAY(SELECT concat_ws(' for ', unnest({settings}), nullif(setrole, 0)::regrole)
                       FROM pg_db_role_setting WHERE setdatabase = d.oid))
  FROM pg_database d WHERE datname = current_database())";

// Each element of an array is a field of its own, because the two sides may add different elements.
void add_fields(const nlohmann::json& row, Properties& fields) {
  for (const auto& [name, value] : row.items()) {
    if (value.is_array()) {
      for (const nlohmann::json& element : value) {
        const std::string text = element.is_string() ? element.get<std::string>() : element.dump();
        if (!text.starts_with("pg_attver=")) fields[name + " " + text] = "true";  // PostgreSQL 19 sets that itself.
      }
    } else if (!value.is_null() && value != false && value != 0 && value != -1 && value != "") {
      fields[name] = value.dump();
    }
  }
}

const Properties& fields_in(const RawCatalog& catalog, const RawCatalog::key_type& key) {
  static const Properties kAbsent;
  const auto found = catalog.find(key);
  return found == catalog.end() ? kAbsent : found->second;
}

bool has_name(std::string_view identity, const std::string& name) {
  constexpr std::string_view kSeparators = " .,()[]";
  for (size_t at = 0; (at = identity.find(name, at)) != identity.npos; ++at) {
    const size_t end = at + name.size();
    if ((at == 0 || kSeparators.contains(identity[at - 1])) &&
        (end == identity.size() || kSeparators.contains(identity[end])))
      return true;
  }
  return false;
}

bool is_of_table(const std::string& identity, const std::string& table) {
  return identity == table || identity.starts_with(table + ".") || identity.ends_with(" on " + table);
}

// Returns the first field of an object that is wrong in the result, or an empty string.
std::string find_wrong_field(const RawMerge& merge, const RawCatalog::key_type& key) {
  const Properties &base = fields_in(merge.base, key), &source = fields_in(merge.source, key),
                   &target = fields_in(merge.target, key), &result = fields_in(merge.result, key);
  if (result == source) return "";
  const bool is_selected =
      !merge.tables || std::ranges::any_of(*merge.tables, [&](auto& table) { return is_of_table(key.second, table); });
  for (const Properties* side : {&source, &base, &result}) {
    for (const auto& [name, ignored] : *side) {
      const auto value = [&](const Properties& fields) { return fields.contains(name) ? fields.at(name) : ""; };
      const bool must_be_as_in_source = value(source) != value(base) ? is_selected : value(target) == value(base);
      if (must_be_as_in_source && value(result) != value(source)) return name;
    }
  }
  return "";
}

}  // namespace

Result<RawCatalog> read_raw_catalog(Session& session) {
  HELIUM_ASSIGN(const std::vector<Row> columns, session.query(kListCatalogColumns));
  std::map<std::string, std::vector<CatalogColumn>> catalogs;
  for (const Row& row : columns) catalogs[row.text(0)].push_back({row.text(1), row.text(2)});
  std::vector<std::string> queries;
  for (const auto& [name, its_columns] : catalogs)
    if (std::string query = query_for_catalog(name, its_columns); !query.empty()) queries.push_back(std::move(query));
  HELIUM_ASSIGN(
      const std::vector<Row> rows,
      session.query(fmt::format(kReadRawCatalog, fmt::arg("rows", join(queries, "\nUNION ALL ")),
                                fmt::arg("function_privileges", changed_privileges("proacl", "proowner", "pg_proc")),
                                fmt::arg("table_privileges", changed_privileges("relacl", "relowner", "pg_class")),
                                fmt::arg("database_privileges", changed_privileges("datacl", "datdba", "pg_database")),
                                fmt::arg("settings", pg::without_secret_options("setconfig")))));
  RawCatalog catalog;
  for (const Row& row : rows) {
    const nlohmann::json fields = try_parse_json(row.text(2));
    if (fields.is_object()) add_fields(fields, catalog[{row.text(0), row.text(1)}]);
  }
  std::erase_if(catalog, [](const auto& entry) { return entry.second.empty(); });
  return catalog;
}

std::vector<Problem> check_raw_merge(const RawMerge& merge) {
  std::vector<Problem> problems;
  for (const RawCatalog* catalog : {&merge.source, &merge.base}) {
    for (const auto& [key, fields] : *catalog) {
      if (catalog == &merge.base && merge.source.contains(key)) continue;
      const std::string field = find_wrong_field(merge, key), object = key.first + " " + key.second;
      if (field.empty() || std::ranges::any_of(merge.renamed, [&](auto& name) { return has_name(key.second, name); }))
        continue;
      const bool has_object = merge.result.contains(key);
      problems.push_back(
          {object, has_object == merge.source.contains(key) || key.first == "the" || field.contains("acl ")
                       ? fmt::format("{} differs in \"{}\"", object, field)
                       : fmt::format("{} {}", object, has_object ? "still exists" : "is missing")});
    }
  }
  return problems;
}

nlohmann::json raw_catalog_json(const RawCatalog& catalog) {
  auto objects = nlohmann::json::array();
  for (const auto& [key, fields] : catalog) objects.push_back(nlohmann::json::array({key.first, key.second, fields}));
  return objects;
}

RawCatalog parse_raw_catalog(const nlohmann::json& json) {
  RawCatalog catalog;
  for (const nlohmann::json& object : json)
    catalog[{object.at(0).get<std::string>(), object.at(1).get<std::string>()}] = object.at(2).get<Properties>();
  return catalog;
}

}  // namespace helium::diff::schema
