#include "diff/schema/catalog_queries.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <string_view>
#include <vector>

#include "common/pg/secret_options.h"
#include "diff/schema/other_statements.h"

namespace helium::diff::schema {
namespace {

// One branch of the UNION. Each member is SQL, and `from` gives the object's catalog row the alias x.
struct Branch {
  std::string from;
  std::string where = "true";
  std::string kind;
  std::string name;
  std::string parent = "NULL";
  std::string link = "NULL";
  std::string owner = "NULL";  // It is not a property of a column or of default privileges.
  std::string acl = "NULL";
  std::string default_acl = "NULL";
  std::string options = "NULL";  // an array of "name=value"
  std::string properties = {};   // These three are arguments of jsonb_build_object().
  std::string fingerprints = {};
  std::string details = {};
  std::string number = "0";
  // These identify the object as pg_depend and pg_description do.
  std::string catalog = "x.tableoid";
  std::string oid = "x.oid";
  std::string subid = "0";
};

std::string sql_of(const Branch& b) {
  return fmt::format(
      "SELECT ({})::oid, ({})::oid, ({})::int, ({})::text, ({})::int, ({})::text, ({})::text, ({})::text, ({})::oid, "
      "({})::aclitem[], ({})::aclitem[], ({})::text[], jsonb_build_object({}), jsonb_build_object({}), "
      "jsonb_build_object({}) FROM {} WHERE {}",
      b.catalog, b.oid, b.subid, b.kind, b.number, b.parent, b.name, b.link, b.owner, b.acl, b.default_acl, b.options,
      b.properties, b.fingerprints, b.details, b.from, b.where);
}

// 16384 is FirstNormalObjectId. The condition lets an index scan skip the built-in objects.
constexpr char kIsUserObject[] = "x.oid >= 16384 AND (x.tableoid, x.oid) NOT IN (SELECT * FROM extension_members)";

std::string user_objects(std::string_view condition) { return fmt::format("{} AND {}", kIsUserObject, condition); }
// 11 is the OID of pg_catalog, and 0 means no schema.
std::string schema_address(std::string_view oid) {
  return fmt::format("'pg_namespace:' || nullif(nullif({}, 11), 0)", oid);
}
std::string hash_of(std::string_view columns) { return fmt::format("hashtextextended(ROW({})::text, 0)", columns); }
// Removes the start of a definition, which has the object's own name.
std::string without_prefix(std::string_view text, std::string_view format_arguments) {
  return fmt::format("substr({}, length(format({})) + 1)", text, format_arguments);
}
std::string tablespace_of(std::string_view relation) {
  return fmt::format("(SELECT quote_ident(spcname) FROM pg_tablespace WHERE oid = {}.reltablespace)", relation);
}
std::string collation_unless(std::string_view collation, std::string_view usual) {
  return fmt::format("nullif(nullif({}, {}), 0)::regcollation::text", collation, usual);
}
// The detail lists the address of each one (matching.h).
std::string dropped_columns_of(std::string_view relation) {
  return fmt::format("'dropped columns', (SELECT string_agg(attrelid || ':' || attnum, ' ') FROM pg_attribute "
                     "WHERE attrelid = {} AND attnum > 0 AND attisdropped)",
                     relation);
}
std::string enabled_state(std::string_view column) {
  return fmt::format("CASE {} WHEN 'D' THEN 'disabled' WHEN 'R' THEN 'replica' WHEN 'A' THEN 'always' END", column);
}

void add_types(std::vector<Branch>& all) {
  all.push_back({.from = "pg_namespace x",
                 .where = "(x.oid >= 16384 OR x.oid = 2200) AND x.nspname !~ '^pg_' AND x.nspname <> 'helium'",
                 .kind = "'schema'",
                 .name = "nspname",
                 .owner = "nspowner",
                 .acl = "nspacl",
                 .default_acl = "acldefault('n', nspowner)",
                 .details = "'of extension', (x.tableoid, x.oid) IN (SELECT * FROM extension_members)"});
  all.push_back({.from = "pg_extension x",
                 .where = "x.oid >= 16384",
                 .kind = "'extension'",
                 .name = "extname",
                 .parent = schema_address("extnamespace"),
                 .properties = "'version', extversion"});
  all.push_back(
      {.from = "pg_type x",
       .where = user_objects("(typtype IN ('e', 'd') OR typrelid IN (SELECT oid FROM relations WHERE relkind = 'c'))"),
       .kind = "CASE typtype WHEN 'e' THEN 'enum' WHEN 'd' THEN 'domain' ELSE 'type' END",
       .name = "typname",
       .parent = schema_address("typnamespace"),
       .owner = "typowner",
       .acl = "typacl",
       .default_acl = "acldefault('T', typowner)",
       .properties = fmt::format(
           "'type', format_type(nullif(typbasetype, 0), typtypmod), 'not null', typnotnull, "
           "'default', pg_get_expr(typdefaultbin, 0), 'collation', {}",
           collation_unless("typcollation", "(SELECT typcollation FROM pg_type WHERE oid = x.typbasetype)")),
       .fingerprints = fmt::format("'type', {}, 'default', {}, 'collation', typcollation",
                                   hash_of("typbasetype, typtypmod"), hash_of("typdefaultbin")),
       .details = dropped_columns_of("x.typrelid")});
  all.push_back({.from = "pg_enum x",
                 .kind = "'enum value'",
                 .name = "enumlabel",
                 .parent = "'pg_type:' || enumtypid",
                 .number = "rank() OVER (PARTITION BY enumtypid ORDER BY enumsortorder)"});
}

void add_relations(std::vector<Branch>& all) {
  all.push_back(
      {.from = "relations x",
       .where = "relkind IN ('r', 'p', 'v', 'm')",
       .kind = "CASE relkind WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' ELSE 'table' END",
       .name = "relname",
       .parent = schema_address("relnamespace"),
       .link = "(SELECT 'pg_class:' || inhparent FROM pg_inherits WHERE inhrelid = x.oid AND x.relispartition)",
       .owner = "relowner",
       .acl = "relacl",
       .default_acl = "acldefault('r', relowner)",
       .options =
           "reloptions || ARRAY(SELECT 'toast.' || unnest(reloptions) FROM pg_class WHERE oid = x.reltoastrelid)",
       .properties = R"(
         'definition', CASE WHEN relkind IN ('v', 'm') THEN rtrim(pg_get_viewdef(x.oid), ';') END,
         'unlogged', relpersistence = 'u',
         'access method', (SELECT quote_ident(amname) FROM pg_am WHERE oid = x.relam AND amname <> 'heap'),
         'partition key', CASE WHEN relkind = 'p' THEN pg_get_partkeydef(x.oid) END,
         'partition bound', pg_get_expr(relpartbound, x.oid),
         'inherits', (SELECT string_agg(inhparent::regclass::text, ', ' ORDER BY inhseqno) FROM pg_inherits
                      WHERE inhrelid = x.oid AND NOT x.relispartition),
         'of type', format_type(nullif(reloftype, 0), NULL),
         'row security', relrowsecurity, 'force row security', relforcerowsecurity,
         'replica identity', CASE WHEN relkind = 'v' THEN NULL WHEN relreplident = 'f' THEN 'FULL'
                                  WHEN relreplident = 'n' THEN 'NOTHING' END,
         'tablespace', )" +
                     tablespace_of("x"),
       .fingerprints = fmt::format(
           R"('definition', (SELECT {} FROM pg_rewrite WHERE ev_class = x.oid AND rulename = '_RETURN'),
              'partition key', (SELECT {} FROM pg_partitioned_table WHERE partrelid = x.oid),
              'partition bound', {}, 'of type', reloftype,
              'inherits', (SELECT string_agg(inhparent::text, ',' ORDER BY inhseqno) FROM pg_inherits
                           WHERE inhrelid = x.oid))",
           hash_of("ev_action"), hash_of("partstrat, partattrs, partclass, partcollation, partexprs"),
           hash_of("relpartbound")),
       .details = R"('file', relfilenode, 'populated', relkind = 'm' AND relispopulated,
                     'index identity', relreplident = 'i', )" +
                  dropped_columns_of("x.oid")});
  all.push_back({.from = R"(relations r JOIN pg_attribute x ON attrelid = r.oid AND attnum > 0 AND NOT attisdropped
                  JOIN pg_type t ON t.oid = atttypid
                  LEFT JOIN pg_attrdef g ON attgenerated <> '' AND adrelid = r.oid AND adnum = attnum
                  LEFT JOIN pg_constraint n ON conrelid = r.oid AND contype = 'n' AND conkey[1] = attnum)",
                 .where = "relkind IN ('r', 'p', 'v', 'm', 'c')",
                 .kind = "'column'",
                 .name = "attname",
                 .parent = "CASE relkind WHEN 'c' THEN 'pg_type:' || reltype ELSE 'pg_class:' || r.oid END",
                 .owner = "relowner",
                 .acl = "attacl",
                 // PostgreSQL 19 sets pg_attver itself, to a value that differs between branches.
                 .options = "ARRAY(SELECT o FROM unnest(attoptions) o WHERE NOT starts_with(o, 'pg_attver='))",
                 .properties = R"(
         'type', format_type(atttypid, atttypmod), 'not null', attnotnull,
         'not null name', CASE WHEN coninhcount = 0 THEN conname END,
         'not null options', nullif(concat(CASE WHEN connoinherit THEN ' NO INHERIT' END,
                                           CASE WHEN NOT convalidated THEN ' NOT VALID' END), ''),
         'generated', pg_get_expr(adbin, adrelid), 'virtual', attgenerated = 'v',
         'statistics', nullif(attstattarget, -1),
         'storage', CASE nullif(attstorage, typstorage) WHEN 'p' THEN 'PLAIN' WHEN 'e' THEN 'EXTERNAL'
                    WHEN 'm' THEN 'MAIN' WHEN 'x' THEN 'EXTENDED' END,
         'compression', CASE attcompression WHEN 'p' THEN 'pglz' WHEN 'l' THEN 'lz4' END,
         'collation', )" + collation_unless("attcollation", "typcollation"),
                 .fingerprints =
                     fmt::format("'type', atttypid || ':' || atttypmod, 'collation', attcollation, 'generated', {}",
                                 hash_of("adbin")),
                 .details = R"('missing', CASE WHEN atthasmissing THEN array_to_string(attmissingval, '') END,
                     'inherited', attinhcount > 0, 'only inherited', NOT attislocal, 'xmin', x.xmin::text,
                     'not null name', conname, 'category', typcategory,
                     'type storage', CASE typstorage WHEN 'p' THEN 'PLAIN' WHEN 'e' THEN 'EXTERNAL'
                                     WHEN 'm' THEN 'MAIN' ELSE 'EXTENDED' END)",
                 .number = "attnum",
                 .catalog = "r.tableoid",
                 .oid = "r.oid",
                 .subid = "attnum"});
  all.push_back({.from = "pg_attrdef x JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum",
                 .where = "attgenerated = '' AND adrelid IN (SELECT oid FROM relations)",
                 .kind = "'default'",
                 .name = "''",
                 .parent = "concat('pg_class:', adrelid, ':', adnum)",
                 .properties = "'definition', pg_get_expr(adbin, adrelid)",
                 .fingerprints = "'definition', " + hash_of("adbin")});
  all.push_back({.from = R"(relations x JOIN pg_sequence ON seqrelid = x.oid
                   LEFT JOIN pg_depend d ON classid = x.tableoid AND objid = x.oid AND refclassid = x.tableoid
                                            AND deptype IN ('a', 'i')
                   LEFT JOIN pg_attribute ON deptype = 'i' AND attrelid = refobjid AND attnum = refobjsubid)",
                 .kind = "'sequence'",
                 .name = "relname",
                 .parent = schema_address("relnamespace"),
                 .link = "'pg_class:' || refobjid || ':' || refobjsubid",
                 .owner = "relowner",
                 .acl = "relacl",
                 .default_acl = "acldefault('s', relowner)",
                 .properties = R"('type', format_type(seqtypid, NULL), 'start', seqstart, 'increment', seqincrement,
                   'minimum', seqmin, 'maximum', seqmax, 'cache', seqcache, 'cycle', seqcycle,
                   'unlogged', relpersistence = 'u',
                   'identity', CASE attidentity WHEN 'a' THEN 'ALWAYS' WHEN 'd' THEN 'BY DEFAULT' END)"});
}

// In the queries for indexes and constraints, i is the row of pg_index, and c is the index's row of pg_class.
void add_indexes(std::vector<Branch>& all) {
  const std::string link = "(SELECT 'pg_class:' || inhparent FROM pg_inherits WHERE inhrelid = c.oid)";
  const std::string properties = R"('clustered', indisclustered, 'replica identity', indisreplident,
    'column statistics', (SELECT string_agg(attnum || ' SET STATISTICS ' || attstattarget, ',' ORDER BY attnum)
                          FROM pg_attribute WHERE attrelid = c.oid AND attstattarget >= 0 AND indexprs IS NOT NULL),
    'tablespace', )" + tablespace_of("c");
  const std::string details = R"('unique', indisunique OR indisexclusion,
    'plain', c.relkind = 'i' AND NOT c.relispartition AND indexprs IS NULL AND indpred IS NULL)";
  const std::string index_columns =
      "c.relam, indnkeyatts, indisunique, indkey, indcollation, indclass, indoption, indexprs, indpred";
  all.push_back(
      {.from = "relations x JOIN pg_index i ON indrelid = x.oid JOIN pg_class c ON c.oid = indexrelid",
       .where = R"(NOT EXISTS (SELECT FROM pg_constraint WHERE conrelid = x.oid AND conindid = c.oid
                                                              AND contype IN ('p', 'u', 'x')))",
       .kind = "'index'",
       .name = "c.relname",
       .parent = "'pg_class:' || x.oid",
       .link = link,
       .properties = fmt::format(
           "'definition', {}, 'unique', indisunique, 'invalid', NOT indisvalid, {}",
           without_prefix("pg_get_indexdef(c.oid)",
                          "'CREATE %sINDEX %I ON %s%s ', CASE WHEN indisunique THEN 'UNIQUE ' END, c.relname, "
                          "CASE c.relkind WHEN 'I' THEN 'ONLY ' END, x.oid::regclass"),
           properties),
       .fingerprints = "'definition', " + hash_of(index_columns + ", c.reloptions"),
       .details = details,
       .oid = "c.oid"});
  // A check or a foreign key that a table only inherits is left out, because it follows the one of the parent.
  all.push_back(
      {.from = R"(pg_constraint x LEFT JOIN pg_index i ON contype IN ('p', 'u', 'x') AND indexrelid = conindid
                  LEFT JOIN pg_class c ON c.oid = indexrelid)",
       .where =
           R"(x.oid >= 16384 AND contype NOT IN ('t', 'n') AND (c.oid IS NOT NULL OR conislocal AND conparentid = 0)
                   AND (conrelid = 0 OR conrelid IN (SELECT oid FROM relations)))",
       .kind = "'constraint'",
       .name = "conname",
       .parent = "CASE conrelid WHEN 0 THEN 'pg_type:' || contypid ELSE 'pg_class:' || conrelid END",
       .link = fmt::format("coalesce('pg_class:' || nullif(confrelid, 0), {})", link),
       .options = "CASE WHEN contype <> 'x' THEN c.reloptions END",
       .properties = R"('definition', regexp_replace(pg_get_constraintdef(x.oid), ' NOT VALID$', ''),
                        'not valid', NOT convalidated AND pg_get_constraintdef(x.oid) LIKE '% NOT VALID',
                        'index comment', (SELECT description FROM pg_description
                                          WHERE objoid = c.oid AND classoid = c.tableoid AND objsubid = 0), )" +
                     properties,
       .fingerprints = "'definition', " + hash_of("to_jsonb(x) - '{conname,connamespace,convalidated,conislocal,"
                                                  "coninhcount,conparentid,conindid}'::text[], "
                                                  "CASE contype WHEN 'x' THEN c.reloptions END, " +
                                                  index_columns),
       .details = R"('type', contype, 'no inherit', connoinherit,
                     'column numbers', CASE contype WHEN 'f' THEN array_to_string(conkey || confkey, ' ') END, )" +
                  details});
}

void add_code(std::vector<Branch>& all) {
  all.push_back(
      {.from = "pg_proc x",
       .where = user_objects("prokind <> 'a' AND (x.tableoid, x.oid) NOT IN (SELECT * FROM internal_objects)"),
       .kind = "CASE prokind WHEN 'p' THEN 'procedure' ELSE 'function' END",
       .name = "proname",
       .parent = schema_address("pronamespace"),
       .owner = "proowner",
       .acl = "proacl",
       .default_acl = "acldefault('f', proowner)",
       .properties = "'definition', " + without_prefix("rtrim(pg_get_functiondef(x.oid), E'\\n')",
                                                       "'CREATE OR REPLACE %s %s.%I', CASE prokind WHEN 'p' THEN "
                                                       "'PROCEDURE' ELSE 'FUNCTION' END, pronamespace::regnamespace, "
                                                       "proname"),
       .fingerprints = "'definition', " + hash_of("to_jsonb(x) - '{proname,pronamespace,proowner,proacl}'::text[]"),
       .details = R"('signature', oidvectortypes(proargtypes),
                     'interface', concat(prokind, pg_get_function_arguments(x.oid), ':', pg_get_function_result(x.oid)))"});
  all.push_back({.from = "pg_trigger x",
                 .where = "NOT tgisinternal AND tgparentid = 0 AND tgrelid IN (SELECT oid FROM relations)",
                 .kind = "'trigger'",
                 .name = "tgname",
                 .parent = "'pg_class:' || tgrelid",
                 .properties = fmt::format("'definition', {}, 'constraint', tgconstraint <> 0, 'enabled', {}",
                                           without_prefix("pg_get_triggerdef(x.oid)",
                                                          "'CREATE %sTRIGGER %I ', CASE WHEN tgconstraint <> 0 THEN "
                                                          "'CONSTRAINT ' END, tgname"),
                                           enabled_state("tgenabled")),
                 .fingerprints = "'definition', " + hash_of("to_jsonb(x) - '{tgname,tgenabled}'::text[]")});
  all.push_back(
      {.from = "pg_rewrite x",
       .where = "x.oid >= 16384 AND rulename <> '_RETURN'",
       .kind = "'rule'",
       .name = "rulename",
       .parent = "'pg_class:' || ev_class",
       .properties = fmt::format("'definition', {}, 'enabled', {}",
                                 without_prefix("rtrim(pg_get_ruledef(x.oid), ';')", "'CREATE RULE %I ', rulename"),
                                 enabled_state("ev_enabled")),
       .fingerprints = "'definition', " + hash_of("ev_type, is_instead, ev_qual, ev_action")});
  all.push_back({.from = "pg_policy x",
                 .kind = "'policy'",
                 .name = "polname",
                 .parent = "'pg_class:' || polrelid",
                 .properties = R"('definition', concat(CASE WHEN NOT polpermissive THEN 'AS RESTRICTIVE ' END, 'FOR ',
                   CASE polcmd WHEN 'r' THEN 'SELECT' WHEN 'a' THEN 'INSERT' WHEN 'w' THEN 'UPDATE'
                               WHEN 'd' THEN 'DELETE' ELSE 'ALL' END, ' TO ',
                   (SELECT string_agg(CASE r WHEN 0 THEN 'PUBLIC' ELSE r::regrole::text END, ', ')
                    FROM unnest(polroles) r),
                   ' USING (' || pg_get_expr(polqual, polrelid) || ')',
                   ' WITH CHECK (' || pg_get_expr(polwithcheck, polrelid) || ')'))",
                 .fingerprints =
                     "'definition', " + hash_of("polcmd, polpermissive, polroles::regrole[], polqual, polwithcheck")});
  all.push_back({.from = "pg_statistic_ext x",
                 .where = user_objects("stxrelid IN (SELECT oid FROM relations)"),
                 .kind = "'statistics object'",
                 .name = "stxname",
                 .parent = schema_address("stxnamespace"),
                 .owner = "stxowner",
                 .properties = "'statistics', nullif(stxstattarget, -1), 'definition', " +
                               without_prefix("pg_get_statisticsobjdef(x.oid)",
                                              "'CREATE STATISTICS %s.%I ', stxnamespace::regnamespace, stxname"),
                 .fingerprints = "'definition', " + hash_of("stxrelid, stxkeys, stxkind, stxexprs")});
}

void add_publications_and_privileges(std::vector<Branch>& all, int major_version) {
  // to_jsonb() reads the columns that only newer versions have.
  all.push_back({.from = "pg_publication x",
                 .kind = "'publication'",
                 .name = "pubname",
                 .owner = "pubowner",
                 .properties = R"('all tables', puballtables, 'all sequences', to_jsonb(x)->'puballsequences',
                   'parameters', concat('publish = ''', concat_ws(', ', CASE WHEN pubinsert THEN 'insert' END,
                     CASE WHEN pubupdate THEN 'update' END, CASE WHEN pubdelete THEN 'delete' END,
                     CASE WHEN pubtruncate THEN 'truncate' END), ''', publish_via_partition_root = ', pubviaroot::text,
                     ', publish_generated_columns = ' ||
                       CASE to_jsonb(x)->>'pubgencols' WHEN 's' THEN 'stored' WHEN 'n' THEN 'none' END))"});
  Branch table{.from = "pg_publication_rel x",
               .kind = "'publication member'",
               .name = "''",
               .parent = "'pg_publication:' || prpubid",
               .link = "'pg_class:' || prrelid"};
  if (major_version >= 15) {
    table.properties = R"('excluded', to_jsonb(x)->'prexcept', 'definition', nullif(concat(
      (SELECT ' (' || string_agg(quote_ident(attname), ', ' ORDER BY attnum) || ')' FROM pg_attribute
       WHERE attrelid = prrelid AND attnum = ANY (prattrs)), ' WHERE (' || pg_get_expr(prqual, prrelid) || ')'), ''))";
    table.fingerprints = "'definition', " + hash_of("prattrs, prqual");
    all.push_back({.from = "pg_publication_namespace x",
                   .kind = "'publication member'",
                   .name = "''",
                   .parent = "'pg_publication:' || pnpubid",
                   .link = schema_address("pnnspid")});
  }
  all.push_back(table);
  const std::string objects = R"(CASE defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES'
    WHEN 'f' THEN 'FUNCTIONS' WHEN 'T' THEN 'TYPES' WHEN 'n' THEN 'SCHEMAS' ELSE 'LARGE OBJECTS' END)";
  all.push_back({.from = "pg_default_acl x",
                 .kind = "'default privileges'",
                 .name = fmt::format("concat('of ', defaclrole::regrole, ' on ', lower({}))", objects),
                 .parent = schema_address("defaclnamespace"),
                 .owner = "defaclrole",
                 .acl = "defaclacl",
                 .default_acl = R"(CASE defaclnamespace WHEN 0 THEN
                   acldefault(CASE defaclobjtype WHEN 'S' THEN 's' ELSE defaclobjtype END, defaclrole) END)",
                 .details = "'role', defaclrole::regrole::text, 'objects', " + objects});
}

// The definition of any other object is its catalog row. The OIDs of user objects are left out of it, because they
// differ between branches. The object's dependencies stand in for them.
void add_other_objects(std::vector<Branch>& all) {
  struct Source {
    std::string catalog, where = "true", row = "to_jsonb(x)", statement = "NULL";
  };
  const auto without_secrets = [](const std::string& column) {
    return fmt::format("to_jsonb(x) || jsonb_build_object('{}', {})", column, pg::without_secret_options(column));
  };
  const Source sources[] = {
      {"pg_am"},
      {.catalog = "pg_cast", .statement = kCreateCast},
      {.catalog = "pg_collation", .statement = kCreateCollation},
      {"pg_conversion"},
      {"pg_event_trigger"},
      {"pg_foreign_data_wrapper", "true", without_secrets("fdwoptions")},
      {"pg_foreign_server", "true", without_secrets("srvoptions")},
      {"pg_language"},
      {"pg_opclass"},
      {.catalog = "pg_operator", .statement = kCreateOperator},
      {"pg_transform"},
      {.catalog = "pg_ts_dict", .statement = kCreateDictionary},
      {"pg_ts_parser"},
      {"pg_ts_template"},
      {"pg_opfamily", "true", R"(to_jsonb(x) || jsonb_build_object(
         'operators', ARRAY(SELECT amopstrategy || ' ' || amopopr::regoperator FROM pg_amop
                            WHERE amopfamily = x.oid ORDER BY 1),
         'functions', ARRAY(SELECT amprocnum || ' ' || amproc::regprocedure FROM pg_amproc
                            WHERE amprocfamily = x.oid ORDER BY 1)))"},
      {"pg_ts_config", "true", R"(to_jsonb(x) || jsonb_build_object('mappings',
         ARRAY(SELECT maptokentype || ' ' || mapdict::regdictionary FROM pg_ts_config_map
               WHERE mapcfg = x.oid ORDER BY maptokentype, mapseqno)))",
       kCreateSearchConfiguration},
      {"pg_proc", "prokind = 'a'",
       "to_jsonb(x) - 'proargtypes' || (SELECT to_jsonb(a) - 'aggfnoid' FROM pg_aggregate a WHERE aggfnoid = x.oid)",
       kCreateAggregate},
      {"pg_type", "typtype NOT IN ('c', 'd', 'e')",
       "to_jsonb(x) || coalesce((SELECT to_jsonb(r) FROM pg_range r WHERE rngtypid = x.oid), '{}')", kCreateRange},
      {"pg_class", "relkind NOT IN ('r', 'p', 'v', 'm', 'c', 'S', 'i', 'I', 't')",
       R"(jsonb_build_object(
         'relowner', relowner, 'privileges', relacl, 'partition bound', pg_get_expr(relpartbound, x.oid),
         'options', (SELECT )" +
           pg::without_secret_options("ftoptions") + R"( FROM pg_foreign_table WHERE ftrelid = x.oid),
         'columns', ARRAY(SELECT concat_ws(' ', attname, format_type(atttypid, atttypmod), attfdwoptions,
                                           CASE WHEN attnotnull THEN 'NOT NULL' END, attacl,
                                           (SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef
                                            WHERE adrelid = attrelid AND adnum = attnum)) FROM pg_attribute
                          WHERE attrelid = x.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum)))"},
  };
  std::vector<std::string> rows;
  for (const Source& source : sources)
    rows.push_back(
        fmt::format("SELECT x.tableoid, x.oid, {} AS fields, ({})::text AS statement FROM {} x WHERE {} AND {}",
                    source.row, source.statement, source.catalog, kIsUserObject, source.where));
  all.push_back(
      {.from = fmt::format("({}) x, pg_identify_object(x.tableoid, x.oid, 0) i", fmt::join(rows, " UNION ALL ")),
       .where = "(x.tableoid, x.oid) NOT IN (SELECT * FROM internal_objects)",
       .kind = "'other'",
       .name = R"(CASE WHEN starts_with(i.identity, i.schema || '.') THEN substr(i.identity, length(i.schema) + 2)
                       ELSE i.identity END)",
       .parent = schema_address("(SELECT oid FROM pg_namespace WHERE quote_ident(nspname) = i.schema)"),
       .owner = "(SELECT value FROM jsonb_each_text(fields) WHERE key LIKE '%owner')",
       .properties = R"('definition', (SELECT string_agg(key || ' = ' || value, E'\n' ORDER BY key)
         FROM jsonb_each(fields) WHERE key !~ '(^oid|name|namespace|owner|version)$' AND value <> 'null'
           AND NOT (jsonb_typeof(value) = 'string' AND key !~ 'val$' AND value::text ~ '^"[0-9]{5,}"$')))",
       .details = R"('type', i.type, 'statement', statement,
                     'own name', (SELECT value FROM jsonb_each_text(fields) WHERE key LIKE '%name'))"});
}

// Privileges are listed for each grantee, where they differ from PostgreSQL's defaults. A star is the grant option.
// The owner of an extension's schema is left out, like those of its other members. A restricted key's branch changes
// it.
constexpr char kObjectsQuery[] = R"(
WITH extension_members AS MATERIALIZED (SELECT classid, objid FROM pg_depend WHERE objid >= 16384 AND deptype = 'e'),
internal_objects AS MATERIALIZED (SELECT classid, objid FROM pg_depend WHERE objid >= 16384 AND deptype = 'i'),
relations AS MATERIALIZED (
  SELECT x.tableoid, x.* FROM pg_class x WHERE {user} AND relkind NOT IN ('i', 'I', 't') AND relpersistence <> 't')
SELECT concat_ws(':', catalog::regclass, o.oid, nullif(subid, 0)), kind, o.oid, number, parent, name, link,
  properties || jsonb_build_object(
      'owner', CASE WHEN kind NOT IN ('column', 'default privileges') AND NOT details @> '{{"of extension": true}}'
                    THEN owner::regrole::text END,
      'comment', (SELECT description FROM pg_description
                  WHERE objoid = o.oid AND classoid = catalog AND objsubid = subid AND kind <> 'extension'))
    || coalesce((SELECT jsonb_object_agg('option ' || option_name, option_value) FROM pg_options_to_table(options)),
                '{{}}')
    || coalesce((SELECT jsonb_object_agg('grant ' || CASE grantee WHEN 0 THEN 'PUBLIC' WHEN owner THEN 'OWNER'
                                                     ELSE grantee::regrole::text END, granted)
         FROM (SELECT grantee, coalesce(string_agg(DISTINCT privilege, ',') FILTER (WHERE is_granted), '') AS granted,
                      coalesce(string_agg(DISTINCT privilege, ',') FILTER (WHERE NOT is_granted), '') AS usual
               FROM (SELECT grantee, concat(privilege_type, CASE WHEN is_grantable THEN '*' END) AS privilege,
                            true AS is_granted FROM aclexplode(nullif(acl, '{{}}'))
                     UNION ALL SELECT grantee, privilege_type, false FROM aclexplode(default_acl)) p
               WHERE acl IS NOT NULL GROUP BY grantee) g WHERE granted <> usual), '{{}}'),
  fingerprints, details
FROM ({branches}) o(catalog, oid, subid, kind, number, parent, name, link, owner, acl, default_acl, options, properties,
                    fingerprints, details))";

}  // namespace

std::string objects_query(int major_version, const std::set<std::string>& kinds) {
  std::vector<Branch> all;
  add_types(all);
  add_relations(all);
  add_indexes(all);
  add_code(all);
  add_publications_and_privileges(all, major_version);
  add_other_objects(all);
  std::vector<std::string> branches;
  for (const Branch& branch : all) {
    const auto is_returned = [&](const std::string& kind) { return branch.kind.contains("'" + kind + "'"); };
    if (kinds.empty() || std::ranges::any_of(kinds, is_returned)) branches.push_back(sql_of(branch));
  }
  return fmt::format(kObjectsQuery, fmt::arg("user", kIsUserObject),
                     fmt::arg("branches", fmt::format("{}", fmt::join(branches, "\nUNION ALL "))));
}

const char kDependenciesQuery[] = R"(
SELECT concat_ws(':', classid::regclass, objid, nullif(objsubid, 0)),
       concat_ws(':', refclassid::regclass, refobjid, nullif(refobjsubid, 0)), deptype
FROM pg_depend WHERE objid >= 16384 AND refobjid >= 16384 AND deptype IN ('n', 'a', 'i', 'e')
                     AND refclassid <> 'pg_namespace'::regclass)";

std::string presence_query() {
  return R"(
SELECT EXISTS (SELECT FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()),
       EXISTS (SELECT FROM pg_user_mappings), EXISTS (SELECT FROM pg_seclabel),
       EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
               WHERE nspname = 'helium' AND relname = 'reserved_ids' AND relkind = 'r' AND NOT relrowsecurity
                 AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')),
       (SELECT hashtextextended(nullif(concat(datacl, shobj_description(d.oid, 'pg_database'),
          (SELECT string_agg(concat(setrole::regrole, settings), '' ORDER BY setrole)
           FROM pg_db_role_setting, LATERAL )" +
         pg::without_secret_options("setconfig") + R"( s (settings)
           WHERE setdatabase = d.oid AND settings IS NOT NULL)), ''), 0)
        FROM pg_database d WHERE datname = current_database()),
       (SELECT hashtextextended(string_agg(change, '' ORDER BY change), 0)
        FROM pg_depend JOIN pg_extension e ON e.oid = refobjid, LATERAL (
          SELECT xmin, concat(proname, proacl) FROM pg_proc WHERE tableoid = classid AND oid = objid
          UNION ALL SELECT xmin, concat(relname, relacl, relnatts, relrowsecurity) FROM pg_class
                    WHERE tableoid = classid AND oid = objid
          UNION ALL SELECT xmin, concat(nspname, nspowner) FROM pg_namespace WHERE tableoid = classid AND oid = objid
          UNION ALL SELECT xmin, pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid = objid
          UNION ALL SELECT xmin, pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = objid AND NOT tgisinternal
          UNION ALL SELECT xmin, concat(polname, polroles, polqual, polwithcheck) FROM pg_policy WHERE polrelid = objid
        ) c(writer, change) WHERE objid >= 16384 AND deptype = 'e' AND writer <> e.xmin),
       (SELECT oid FROM pg_database WHERE datname = current_database()))";
}

}  // namespace helium::diff::schema
