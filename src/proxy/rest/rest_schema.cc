#include "proxy/rest/rest_schema.h"

#include "common/base/text/json.h"

namespace helium::proxy {
namespace {

// $1 is the schema, $2 the table or function, and $3 is true if foreign keys are needed.
constexpr const char* kRestSchemaQuery = R"(
  WITH constraints AS NOT MATERIALIZED (
    SELECT c.*, t.relname,
           ARRAY(SELECT attname FROM unnest(conkey) WITH ORDINALITY k (n, i)
                 JOIN pg_attribute ON attrelid = conrelid AND attnum = n ORDER BY i) AS columns
    FROM pg_constraint c JOIN pg_class t ON t.oid = conrelid JOIN pg_namespace s ON s.oid = connamespace
    WHERE nspname = $1)
  SELECT json_build_object(
    'primary_key', coalesce((SELECT columns FROM constraints WHERE contype = 'p' AND relname = $2), '{}'),
    'foreign_keys', ARRAY(
      SELECT json_build_object(
        'name', conname, 'table', c.relname, 'target', t.relname, 'columns', columns,
        'target_columns', ARRAY(SELECT attname FROM unnest(confkey) WITH ORDINALITY k (n, i)
                                JOIN pg_attribute ON attrelid = confrelid AND attnum = n ORDER BY i),
        'is_unique', EXISTS (SELECT FROM pg_constraint u
                             WHERE u.conrelid = c.conrelid AND u.contype IN ('p', 'u') AND u.conkey <@ c.conkey),
        'is_in_primary_key', EXISTS (SELECT FROM pg_constraint p
                                     WHERE p.conrelid = c.conrelid AND p.contype = 'p' AND c.conkey <@ p.conkey))
      FROM constraints c JOIN pg_class t ON t.oid = confrelid AND t.relnamespace = connamespace
      WHERE $3 AND contype = 'f' AND conparentid = 0),
    'functions', ARRAY(
      SELECT json_build_object(
        'names', ARRAY(SELECT coalesce(proargnames[i], '')
                       FROM generate_series(1, coalesce(cardinality(proargmodes), pronargs)) i
                       WHERE coalesce(proargmodes[i], 'i') IN ('i', 'b', 'v') ORDER BY i),
        'types', ARRAY(SELECT format_type(proargtypes[i], -1) FROM generate_series(0, pronargs - 1) i ORDER BY i),
        'required', pronargs - pronargdefaults, 'is_variadic', provariadic <> 0, 'returns_set', proretset,
        'returns_rows', r.typtype = 'c' OR coalesce(proargmodes && '{o,b,t}', false),
        'returns_void', prorettype = 'void'::regtype,
        'table', coalesce((SELECT relname FROM pg_class WHERE oid = r.typrelid AND relnamespace = s.oid), ''))
      FROM pg_proc JOIN pg_namespace s ON s.oid = pronamespace JOIN pg_type r ON r.oid = prorettype
      WHERE nspname = $1 AND proname = $2 AND prokind = 'f')))";

}  // namespace

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(RestSchema::ForeignKey, name, table, target, columns, target_columns, is_unique,
                                   is_in_primary_key)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(RestSchema::Function, names, types, required, is_variadic, returns_set, returns_rows,
                                   returns_void, table)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(RestSchema, foreign_keys, primary_key, functions)

SqlStatement rest_schema_query(const RestRequest& request) {
  return {kRestSchemaQuery,
          {request.schema, request.selection.field.column, request.selection.embeds_tables() ? "t" : "f"}};
}

RestResult<RestSchema> parse_rest_schema(std::string_view json) {
  const RestError malformed{500, "PGRST002", "could not read the database's schema"};
  try {
    RestSchema schema = parse_json(json).get<RestSchema>();
    for (const RestSchema::ForeignKey& key : schema.foreign_keys) {
      if (key.columns.empty() || key.columns.size() != key.target_columns.size()) return std::unexpected(malformed);
    }
    for (const RestSchema::Function& function : schema.functions) {
      if (function.names.size() != function.types.size()) return std::unexpected(malformed);
    }
    return schema;
  } catch (const nlohmann::json::exception&) {
    return std::unexpected(malformed);
  }
}

}  // namespace helium::proxy
