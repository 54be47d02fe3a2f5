#include "proxy/postgrest/catalog.h"

#include <fmt/format.h>

#include "common/base/text/fields.h"
#include "common/base/text/json.h"
#include "common/base/text/json_depth.h"

namespace helium::postgrest {
namespace {

// With this search path, PostgreSQL qualifies every name that it prints. The planner overestimates recursive queries,
// and would compile them.
constexpr const char* kCatalogSettings =
    "SELECT pg_catalog.set_config('search_path', 'pg_catalog', true), pg_catalog.set_config('jit', 'off', true)";

// The query has only the parts that the request needs, because planning takes most of its time. $1 is the schema, and
// $2 has the names of the tables and functions.
constexpr const char* kExposedSchema = "WITH RECURSIVE exposed AS (SELECT oid FROM pg_namespace WHERE nspname = $1)";

constexpr const char* kNamedFunctions = R"(,
  functions AS (
    SELECT p.*, r.typname, r.typtype, r.typoutput, r.typsend, coalesce(b.typrelid, r.typrelid) AS table_id
    FROM pg_proc p JOIN pg_type r ON r.oid = prorettype LEFT JOIN pg_type b ON b.oid = r.typbasetype
    WHERE pronamespace = (TABLE exposed) AND proname = ANY ($2::name[]) AND prokind = 'f'))";

constexpr const char* kNamedTables = R"(,
  tables AS (
    SELECT oid AS id, relname, relnamespace = (TABLE exposed) AND NOT relispartition AS is_exposed
    FROM pg_class
    WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND oid = ANY (ARRAY(
      SELECT oid FROM pg_class WHERE relname = ANY ($2::name[]) AND relnamespace = (TABLE exposed) {}))))";

// `below` has the named tables and all that their definitions read. `above` has the tables that refer to those, and the
// views of these tables, because each may be a join table. {} is false if only primary keys are needed.
constexpr const char* kRelatedTables = R"(,
  below (id) AS (
    SELECT id FROM tables
    UNION SELECT unnest(ARRAY(
      SELECT refobjid FROM pg_rewrite r JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid
      WHERE ev_class = below.id AND rulename = '_RETURN' AND refclassid = 'pg_class'::regclass)) FROM below),
  foreign_keys AS (
    SELECT oid, conrelid, confrelid FROM pg_constraint
    WHERE {} AND contype = 'f' AND conparentid = 0 AND (conrelid IN (TABLE below) OR confrelid IN (TABLE below))),
  above (id) AS (
    SELECT conrelid FROM foreign_keys WHERE confrelid IN (TABLE below)
    UNION SELECT unnest(ARRAY(
      SELECT ev_class FROM pg_depend JOIN pg_rewrite r ON classid = 'pg_rewrite'::regclass AND r.oid = objid
      WHERE refclassid = 'pg_class'::regclass AND refobjid = above.id AND rulename = '_RETURN')) FROM above),
  related (id) AS (TABLE below UNION TABLE above UNION SELECT confrelid FROM foreign_keys))";

constexpr const char* kTablesPart = R"(
  'tables', ARRAY(
    SELECT json_build_object(
      'id', id, 'name', relname, 'sql_name', id::regclass::text, 'is_exposed', is_exposed,
      'columns', ARRAY(
        SELECT json_build_object(
          'name', attname, 'type', format_type(atttypid, atttypmod), 'default', {},
          'output', (SELECT typoutput::text FROM pg_type WHERE oid = atttypid),
          'casts', CASE WHEN atttypid >= 16384 THEN (
            SELECT json_object_agg(CASE WHEN castsource = atttypid THEN 'to_' || casttarget::regtype
                                        ELSE 'from_' || castsource::regtype END, castfunc::regproc::text)
            FROM pg_cast
            WHERE atttypid IN (castsource, casttarget) AND castcontext = 'i' AND castmethod = 'f'
              AND (SELECT typtype FROM pg_type WHERE oid = atttypid) = 'd') END)
        FROM pg_attribute WHERE attrelid = id AND attnum > 0 AND NOT attisdropped ORDER BY attnum))
    FROM tables),
  'media_handlers', ARRAY(
    SELECT (SELECT json_build_object('function', aggfnoid::text, 'table_id', a.typrelid,
                                     'result', r.typname, 'send', r.typsend::text)
            FROM pg_proc p, pg_type r, pg_type a
            WHERE p.oid = aggfnoid AND pronamespace = (TABLE exposed) AND pronargs = 1
              AND r.oid = prorettype AND r.typtype = 'd' AND r.typname LIKE '%/%' AND a.oid = proargtypes[0]
              AND (a.oid = 'anyelement'::regtype OR a.typrelid IN (SELECT id FROM tables)))
    FROM pg_aggregate WHERE aggfnoid::oid >= 16384))";

constexpr const char* kColumnDefault = R"(
  CASE WHEN attgenerated <> '' THEN NULL
       WHEN attidentity <> '' THEN format('nextval(%L)', pg_get_serial_sequence(id::regclass::text, attname))
       ELSE coalesce((SELECT pg_get_expr(adbin, id) FROM pg_attrdef WHERE adrelid = id AND adnum = attnum),
                     (SELECT pg_get_expr(typdefaultbin, 0) FROM pg_type WHERE oid = atttypid)) END)";

constexpr const char* kFunctionsPart = R"(,
  'functions', ARRAY(
    SELECT json_build_object(
      'name', proname,
      'names', ARRAY(SELECT coalesce(proargnames[i], '')
                     FROM generate_series(1, coalesce(cardinality(proargmodes), pronargs)) i
                     WHERE coalesce(proargmodes[i], 'i') IN ('i', 'b', 'v') ORDER BY i),
      'types', ARRAY(SELECT (SELECT json_build_object(
                               'type', format_type(oid, -1),
                               'is_scalar', typtype IN ('b', 'e') AND typcategory IN ('B', 'D', 'E', 'N', 'S', 'T')
                                            OR oid = 'uuid'::regtype)
                             FROM pg_type WHERE oid = proargtypes[i])
                     FROM generate_series(0, pronargs - 1) i ORDER BY i),
      'required_count', pronargs - pronargdefaults, 'is_variadic', provariadic <> 0, 'is_volatile', provolatile = 'v',
      'returns_set', proretset, 'returns_one_row', NOT proretset OR prorows = 1,
      'returns_void', prorettype = 'void'::regtype,
      'returns_columns', typoutput = 'record_out'::regproc AND typtype <> 'p' OR proargmodes && '{o,b,t}',
      'table_id', table_id,
      'argument_table_id', (SELECT typrelid FROM pg_type WHERE oid = proargtypes[0] AND pronargs = 1),
      'result', CASE WHEN typtype = 'd' AND typname LIKE '%/%' THEN typname END, 'send', typsend::text,
      'settings', proconfig)
    FROM functions))";

// A view's stored query records the origin of each output in `resorigtbl` and `resorigcol` of a TargetEntry
// (primnodes.h and outfuncs.c). The outputs of the view itself are those at a depth of two braces, in their order.
// Braces in names and constants are escaped with a backslash.
constexpr const char* kKeysPart = R"(,
  'relations', ARRAY(
    SELECT json_build_object(
      'id', c.oid, 'name', relname, 'is_view', relkind IN ('v', 'm'),
      'is_exposed', relnamespace = (TABLE exposed) AND NOT relispartition,
      'origins', CASE WHEN relkind IN ('v', 'm') THEN ARRAY(
        SELECT json_build_object(
          'column', (SELECT attname FROM pg_attribute WHERE attrelid = c.oid AND attnum = number),
          'source_id', origin[1],
          'source_column', (SELECT attname FROM pg_attribute
                            WHERE attrelid = origin[1]::oid AND attnum = origin[2]::int2))
        FROM (SELECT origin, row_number() OVER (ORDER BY i) AS number
              FROM (SELECT i, regexp_match(left(part, 60), '^([0-9]+) :resorigcol (-?[0-9]+) :resjunk ') AS origin,
                           sum(length(replace(part, '}', '')) - length(replace(part, '{', '')))
                             OVER (ORDER BY i ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS depth
                    FROM pg_rewrite,
                         unnest(string_to_array(
                           replace(replace(replace(ev_action::text COLLATE "C", E'\\\\', ''), E'\\{', ''), E'\\}', ''),
                           ':resorigtbl ')) WITH ORDINALITY parts (part, i)
                    WHERE ev_class = c.oid AND rulename = '_RETURN') entries
              WHERE depth = 2 AND origin IS NOT NULL) outputs) END)
    FROM pg_class c WHERE c.oid = ANY (ARRAY(TABLE related)) AND relkind IN ('r', 'p', 'v', 'm', 'f')),
  'keys', ARRAY(
    SELECT json_build_object(
      'kind', contype, 'name', conname, 'table_id', conrelid, 'target_id', confrelid,
      'columns', ARRAY(SELECT (SELECT attname FROM pg_attribute WHERE attrelid = conrelid AND attnum = n)
                       FROM unnest(conkey) n),
      'target_columns', ARRAY(SELECT (SELECT attname FROM pg_attribute WHERE attrelid = confrelid AND attnum = n)
                              FROM unnest(confkey) n))
    FROM pg_constraint
    WHERE conrelid = ANY (ARRAY(TABLE related))
      AND (contype IN ('p', 'u') OR oid IN (SELECT oid FROM foreign_keys))))";

using nlohmann::json;

[[noreturn]] void reject_catalog() { reject(500, "PGRST002", "Could not read the database's schema"); }

// These functions treat a member that is missing or null as empty or false.
const json& member_of(const json& object, const char* name) {
  static const json kNull;
  const auto found = object.find(name);
  return found == object.end() ? kNull : *found;
}
std::string text_of(const json& value) {
  std::string text = value.is_null() ? "" : value.get<std::string>();
  if (text.size() > (64 << 10) || text.contains('\0')) reject_catalog();
  return text;
}
std::string text_of(const json& object, const char* name) { return text_of(member_of(object, name)); }
// Names are copied often, so a hostile server must not be able to send long ones.
std::string name_of(const json& value) {
  std::string name = text_of(value);
  if (name.size() > 256) reject_catalog();
  return name;
}
std::string name_of(const json& object, const char* name) { return name_of(member_of(object, name)); }
bool flag_of(const json& object, const char* name) { return member_of(object, name) == true; }
Names names_of(const json& object, const char* name) {
  constexpr size_t kNamesMax = 100;  // FUNC_MAX_ARGS in PostgreSQL's pg_config_manual.h. A key has fewer columns.
  Names names;
  for (const json& each : member_of(object, name)) names.push_back(name_of(each));
  if (names.size() > kNamesMax) reject_catalog();
  return names;
}

Table read_table(const json& in) {
  Table table{name_of(in, "id"), name_of(in, "name"), text_of(in, "sql_name"), flag_of(in, "is_exposed")};
  for (const json& each : member_of(in, "columns")) {
    const json& casts = member_of(each, "casts");
    table.columns.push_back({name_of(each, "name"), text_of(each, "type"), text_of(each, "output"),
                             text_of(each, "default"), text_of(casts, "to_json"), text_of(casts, "from_json"),
                             text_of(casts, "from_text")});
  }
  if (table.columns.size() > 1600) reject_catalog();
  return table;
}

Function read_function(const json& in) {
  Function function{.name = name_of(in, "name"),
                    .required_count = get_field<uint64_t>(in, "required_count"),
                    .is_variadic = flag_of(in, "is_variadic"),
                    .is_volatile = flag_of(in, "is_volatile"),
                    .returns_set = flag_of(in, "returns_set"),
                    .returns_columns = flag_of(in, "returns_columns"),
                    .returns_void = flag_of(in, "returns_void"),
                    .returns_one_row = flag_of(in, "returns_one_row"),
                    .table_id = name_of(in, "table_id"),
                    .argument_table_id = name_of(in, "argument_table_id"),
                    .result = {name_of(in, "result"), text_of(in, "send")}};
  for (const std::string& name : names_of(in, "names")) {
    const json& type = in.at("types").at(function.arguments.size());
    function.arguments.push_back({name, text_of(type, "type"), flag_of(type, "is_scalar")});
  }
  for (const json& each : member_of(in, "settings")) function.settings.push_back(text_of(each));
  return function;
}

Relation read_relation(const json& in) {
  Relation relation{name_of(in, "id"), name_of(in, "name"), flag_of(in, "is_view"), flag_of(in, "is_exposed")};
  for (const json& each : member_of(in, "origins")) {
    Relation::Origin origin{name_of(each, "column"), name_of(each, "source_id"), name_of(each, "source_column")};
    if (!origin.column.empty() && !origin.source_column.empty()) relation.origins.push_back(std::move(origin));
  }
  return relation;
}

Key read_key(const json& in) {
  Key key{name_of(in, "kind"),     name_of(in, "name"),      name_of(in, "table_id"),
          names_of(in, "columns"), name_of(in, "target_id"), names_of(in, "target_columns")};
  if (key.columns.empty() || (key.kind == "f" && key.columns.size() != key.target_columns.size())) reject_catalog();
  return key;
}

}  // namespace

const Column* Table::find_column(std::string_view column) const {
  for (const Column& each : columns) {
    if (each.name == column) return &each;
  }
  return nullptr;
}

std::vector<Statement> catalog_statements(const Request& request) {
  const Preferences& preferences = request.preferences;
  const bool needs_functions = request.embeds_tables || request.action == Request::Action::kCall;
  const bool needs_keys = request.embeds_tables || request.action == Request::Action::kPut ||
                          !preferences.resolution.empty() || preferences.representation == "headers-only";
  Statement query{kExposedSchema, {request.schema, array_literal(request.catalog_names)}};
  if (needs_functions) query.text += kNamedFunctions;
  query.text += fmt::format(kNamedTables, needs_functions ? "UNION ALL SELECT table_id FROM functions" : "");
  if (needs_keys) query.text += fmt::format(kRelatedTables, request.embeds_tables ? "true" : "false");
  query.text += " SELECT json_build_object(";
  query.text += fmt::format(kTablesPart, preferences.missing == "default" ? kColumnDefault : "NULL");
  if (needs_functions) query.text += kFunctionsPart;
  if (needs_keys) query.text += kKeysPart;
  if (!preferences.timezone.empty()) {
    query.text += ", 'knows_timezone', EXISTS (SELECT FROM pg_timezone_names WHERE name = $3)";
    query.parameters.push_back(preferences.timezone);
  }
  query.text += ")";
  return {{kCatalogSettings}, std::move(query)};
}

Catalog parse_catalog(std::string_view text) try {
  if (is_too_complex(text)) reject_catalog();
  const json in = parse_json(text);
  Catalog catalog{.knows_timezone = flag_of(in, "knows_timezone")};
  for (const json& each : in.at("tables")) catalog.tables.push_back(read_table(each));
  for (const json& each : member_of(in, "functions")) catalog.functions.push_back(read_function(each));
  for (const json& each : member_of(in, "relations")) catalog.relations.push_back(read_relation(each));
  for (const json& each : member_of(in, "keys")) catalog.keys.push_back(read_key(each));
  for (const json& each : member_of(in, "media_handlers")) {
    if (each.is_null()) continue;
    catalog.media_handlers.push_back(
        {text_of(each, "function"), name_of(each, "table_id"), {name_of(each, "result"), text_of(each, "send")}});
  }
  return catalog;
} catch (const json::exception&) {
  reject_catalog();
}

}  // namespace helium::postgrest
