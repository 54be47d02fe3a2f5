#include "compute/transfer/copy/copy_schema.h"

#include <fmt/format.h>

#include <fstream>

#include "compute/agent/postgres/log_tail.h"
#include "compute/transfer/copy/copy_roles.h"
#include "compute/transfer/copy/masking_plan.h"
#include "compute/transfer/copy/restore_log.h"
#include "compute/transfer/copy/source_tables.h"
#include "compute/transfer/source_config.h"

namespace helium::transfer {
namespace {

// Returns statements for the target. {0} is kIsCopiedSchema, and {1} is kCreatorsRole.
constexpr const char* kCreateSchemas = R"(
  SELECT statement FROM (
    SELECT number, format(statement, nspname, pg_get_userbyid(nspowner))
    FROM pg_namespace n, unnest(ARRAY['CREATE SCHEMA IF NOT EXISTS %I', 'ALTER SCHEMA %I OWNER TO %I',
                                      'GRANT ALL ON SCHEMA %I TO {1}']) WITH ORDINALITY s (statement, number)
    WHERE {0} AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = n.tableoid AND deptype = 'e')
    UNION ALL SELECT 0, 'DROP SCHEMA public' WHERE to_regnamespace('public') IS NULL
    UNION ALL SELECT 0, format('GRANT ALL ON DATABASE %I TO {1}', current_database())) s (number, statement)
  ORDER BY number)";

// An extension comes after those that it requires, and so has more of them, counting the indirect ones.
// The last column is true if the extension protects one of its tables with row-level security.
constexpr const char* kListExtensions = R"(
  WITH RECURSIVE required (extension, other) AS (
    SELECT oid, oid FROM pg_extension
    UNION SELECT extension, refobjid FROM required JOIN pg_depend ON objid = other
    WHERE classid = 'pg_extension'::regclass AND refclassid = classid)
  SELECT extname, pg_get_userbyid(extowner),
         format('CREATE EXTENSION IF NOT EXISTS %I SCHEMA %s', extname, extnamespace::regnamespace),
         ' VERSION ' || quote_literal(extversion),
         EXISTS (SELECT FROM pg_depend JOIN pg_class c ON classid = c.tableoid AND objid = c.oid
                 WHERE refclassid = e.tableoid AND refobjid = e.oid AND deptype = 'e' AND relrowsecurity)
  FROM pg_extension e ORDER BY (SELECT count(*) FROM required WHERE extension = e.oid), oid)";

constexpr const char* kListSchemasOfExtension = R"(
  SELECT nspname FROM pg_namespace n JOIN pg_depend ON classid = n.tableoid AND objid = n.oid AND deptype = 'e'
  JOIN pg_extension e ON e.oid = refobjid WHERE extname = $1)";

// PostgreSQL has no ALTER EXTENSION ... OWNER TO. See extension_owners.cc.
constexpr const char* kSetExtensionOwner = R"(
  WITH changed AS (
    UPDATE pg_extension e SET extowner = r.oid FROM pg_authid r
    WHERE extname = $1 AND e.oid >= 16384 AND rolname = $2 AND rolname !~ '^(pg_|cloud_admin$)' RETURNING e.oid, extowner)
  INSERT INTO pg_shdepend (dbid, classid, objid, objsubid, refclassid, refobjid, deptype)
  SELECT d.oid, 'pg_extension'::regclass, changed.oid, 0, 'pg_authid'::regclass, extowner, 'o'
  FROM changed, pg_database d WHERE datname = current_database())";

// Repeats the grants that a compute adds to the scripts of extensions (compute/vfs/preload/postgres/
// trusted_extensions.cc).
constexpr const char* kGrantExtensionObjects = R"(
  SELECT format('GRANT USAGE ON FOREIGN DATA WRAPPER %I TO pg_database_owner WITH GRANT OPTION', fdwname)
  FROM pg_foreign_data_wrapper WHERE fdwname IN ('postgres_fdw', 'dblink_fdw')
  UNION ALL
  SELECT format('GRANT EXECUTE ON FUNCTION %s TO pg_database_owner', oid::regprocedure)
  FROM pg_proc WHERE proname = 'pg_stat_statements_reset'
  UNION ALL
  SELECT format('ALTER TEXT SEARCH DICTIONARY %s OWNER TO pg_database_owner', oid::regdictionary)
  FROM pg_ts_dict WHERE dictname = 'xsyn')";

// Records those grants as initial privileges, as a script does. pg_dump would list them otherwise.
constexpr const char* kRecordInitialPrivileges = R"(
  WITH granted (object, catalog, privileges) AS (
    SELECT oid, tableoid, fdwacl FROM pg_foreign_data_wrapper WHERE fdwname IN ('postgres_fdw', 'dblink_fdw')
    UNION ALL SELECT oid, tableoid, proacl FROM pg_proc WHERE proname = 'pg_stat_statements_reset'),
  updated AS (
    UPDATE pg_init_privs SET initprivs = privileges FROM granted WHERE objoid = object AND classoid = catalog
    RETURNING object)
  INSERT INTO pg_init_privs SELECT object, catalog, 0, 'e', privileges FROM granted WHERE object NOT IN (TABLE updated))";

// A role needs a wrapper's USAGE to become the owner of a foreign server. {0} is kCreatorsRole.
constexpr const char* kGrantWrappers =
    "SELECT format('GRANT USAGE ON FOREIGN DATA WRAPPER %I TO {0}', fdwname) FROM pg_foreign_data_wrapper";

}  // namespace

Status SchemaCopy::create_extensions(CopySession& source, CopySession& target) {
  HELIUM_ASSIGN(const std::vector<CopySession::Row> extensions, source.query(kListExtensions));
  for (const CopySession::Row& row : extensions) {
    const std::string &name = row[0], &owner = row[1], &create = row[2], &version = row[3];
    // The loader bypasses row-level security, so a tenant's function or rule could add a superuser's job to pg_cron.
    const bool has_protected_table = row[4] == "t";
    if (!has_protected_table && (target.query(create + version) || target.query(create))) {
      HELIUM_TRY(target.query(kSetExtensionOwner, {name, owner}));
      continue;
    }
    warnings_.push_back(fmt::format("Extension {} is missing in database {}, because {}.", name, database_,
                                    has_protected_table ? "a copy cannot enforce the row-level security of its tables"
                                                        : "it could not be created"));
    HELIUM_ASSIGN(const std::vector<CopySession::Row> schemas, source.query(kListSchemasOfExtension, {name}));
    for (const CopySession::Row& schema : schemas) excluded_schemas_.push_back(quote_identifier(schema[0]));
  }
  HELIUM_TRY(target.run_all_from(target, kGrantExtensionObjects));
  HELIUM_TRY(target.run(kRecordInitialPrivileges));
  return target.run_all_from(target, fmt::format(fmt::runtime(kGrantWrappers), kCreatorsRole));
}

Status SchemaCopy::create_tables(CopySession& source, CopySession& target) {
  HELIUM_TRY(target.run_all_from(source, fmt::format(fmt::runtime(kCreateSchemas), kIsCopiedSchema, kCreatorsRole)));
  HELIUM_TRY(create_extensions(source, target));
  HELIUM_TRY(dump());
  return restore("pre-data");
}

Status SchemaCopy::dump() {
  std::vector<std::string> arguments{"--format=custom",
                                     "--schema-only",
                                     "--no-subscriptions",
                                     "--no-security-labels",
                                     "-B",  // No large objects. The long option differs between versions.
                                     "--no-sync",
                                     "--role=pg_read_all_data",
                                     "--file=" + target_.path_of("dump"),
                                     "--dbname=" + source_.connection_string(database_)};
  for (const std::string& schema : excluded_schemas_) arguments.push_back("--exclude-schema=" + schema);
  HELIUM_ASSIGN(const bool is_dumped, target_.run_tool("pg_dump", std::move(arguments), source_dir_.get()));
  if (!is_dumped) {
    return fail(Error{.code = kCopyRefused,
                      .message = fmt::format("pg_dump could not read the schema of database '{}'", database_),
                      .detail = agent::last_lines(target_.path_of("pg_dump.log"), 5),
                      .hint = "Check that pg_dump --schema-only works on the source branch."});
  }
  HELIUM_ASSIGN(const bool is_listed, target_.run_tool("pg_restore", {"--list", "--file=" + target_.path_of("all"),
                                                                      target_.path_of("dump")}));
  std::ifstream all(target_.path_of("all"));
  std::ofstream selected(target_.path_of("selected"));
  for (std::string line; std::getline(all, line);) {
    if (is_restored_entry(line)) selected << line << '\n';
  }
  return is_listed && all.eof() && selected.flush() ? Status() : fail(ErrorCode::kIo, "could not list the dump");
}

Status SchemaCopy::restore(const std::string& section) {
  HELIUM_ASSIGN(
      const bool is_restored,
      target_.run_tool(
          "pg_restore",
          {"--verbose", "--no-tablespaces", "--section=" + section, "--use-list=" + target_.path_of("selected"),
           "--dbname=" + target_.address().connection_string(database_, kLoaderRole), target_.path_of("dump")}));
  if (is_restored) return {};
  const bool has_rows = section == "post-data";
  std::ifstream log(target_.path_of("pg_restore.log"));
  const RestoreErrors errors = read_restore_errors(log, has_rows);
  const std::string omitted = list_for_note(errors.omitted, 20);
  if (errors.failure.empty() && !errors.omitted.empty()) {
    warnings_.push_back(
        fmt::format("These objects of database {} need a superuser, and were not copied: {}.", database_, omitted));
    return {};
  }
  std::string hint = has_rows ? "If a masked column is involved, give it a rule whose values the object accepts."
                              : "Check that the schema can be dumped and restored by an ordinary role.";
  if (!omitted.empty()) hint += fmt::format(" These objects need a superuser, and were left out: {}.", omitted);
  return fail(
      kCopyRefused,
      fmt::format("{} in database '{}'", errors.failure.empty() ? "pg_restore failed" : errors.failure, database_),
      hint);
}

}  // namespace helium::transfer
