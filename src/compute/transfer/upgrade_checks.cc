#include "compute/transfer/upgrade_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "compute/transfer/source_config.h"
#include "compute/transfer/upgrade.h"
#include "common/base/output.h"

namespace helium::transfer {
namespace {

constexpr size_t kObjectsListed = 20;

constexpr const char* kClusterContent = R"(
  SELECT 'database', datname::text FROM pg_database WHERE datname <> 'template0' AND datconnlimit <> -2
  UNION ALL SELECT 'content', format('role %s #%s', rolname, encode(sha256(textsend(
    concat_ws(' ', oid, rolsuper, rolcanlogin, rolpassword))), 'hex')) FROM pg_authid WHERE rolname !~ '^pg_')";

constexpr const char* kOldClusterFacts = R"(
  UNION ALL SELECT 'install_user', rolname::text FROM pg_authid WHERE oid = 10
  UNION ALL SELECT unnest(ARRAY['encoding', 'collate', 'ctype']),
                   unnest(ARRAY[pg_encoding_to_char(encoding)::text, datcollate::text, datctype::text])
            FROM pg_database WHERE datname = 'template0'
  UNION ALL SELECT 'subscription', subname::text FROM pg_subscription)";

// Lists each stored column with the row types that its values contain, also within arrays, domains and ranges.
// A GiST index gives a multirange the type anyrange, so all types in the expressions of such an index count.
constexpr const char* kFindCompositeColumns = R"(
CREATE TEMP TABLE composite_columns AS
WITH RECURSIVE parts (table_oid, column_name, type_oid) AS (
  SELECT attrelid, attname, atttypid FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
  WHERE relkind IN ('r', 'm', 'i') AND relpersistence = 'p' AND atttypid >= 16384
  UNION SELECT attrelid, attname, ids[1]::oid FROM pg_attribute JOIN pg_index ON indexrelid = attrelid,
    regexp_matches(indexprs::text, 'type(?:id|Id)? ([0-9]+)', 'g') AS found (ids) WHERE atttypid = 'anyrange'::regtype
  UNION SELECT table_oid, column_name, part FROM parts JOIN pg_type t ON t.oid = type_oid, LATERAL (
    VALUES (typelem), (typbasetype)
    UNION ALL SELECT rngsubtype FROM pg_range WHERE t.oid IN (rngtypid, rngmultitypid)
    UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid) inner_types (part))
SELECT table_oid, column_name, typrelid FROM parts JOIN pg_type t ON t.oid = type_oid WHERE typrelid <> 0;

CREATE INDEX ON pg_temp.composite_columns (table_oid);

)";

// COPY reads one column, preferably of fixed width, so that it does not fetch TOAST values. It also reads composite
// values, because PostgreSQL rejects those whose version does not match the catalog.
constexpr const char* kCountRowsFunction = R"(
CREATE FUNCTION pg_temp.count_rows(relation oid) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
  copied bigint;
BEGIN
  EXECUTE format('COPY %s %s TO ''/dev/null''', relation::regclass,
                 (SELECT '(' || string_agg(quote_ident(attname), ', ') || ')' FROM (
                    SELECT attname, row_number() OVER (ORDER BY attlen < 0, attnum) AS preference FROM pg_attribute
                    WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped AND attgenerated = '') a
                  WHERE preference = 1
                     OR attname IN (SELECT column_name FROM pg_temp.composite_columns WHERE table_oid = relation)));
  GET DIAGNOSTICS copied = ROW_COUNT;
  RETURN copied;
END $$;

)";

// OIDs from 16384 on (FirstNormalObjectId) belong to objects that initdb did not create.
constexpr const char* kDatabaseContent = R"(
  SELECT kind, format('%s (database %s)%s', name, current_database(), state) FROM (
    SELECT 'content', format('table %s.%s', nspname, relname), ' #' || pg_temp.count_rows(c.oid)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind = 'r' AND relpersistence = 'p' AND c.oid >= 16384
    UNION ALL SELECT 'content', 'large objects', ' #' || pg_temp.count_rows('pg_largeobject'::regclass)
    UNION ALL SELECT 'unlogged', oid::regclass::text, '' FROM pg_class WHERE relpersistence = 'u' AND relkind IN ('r', 'S')
    UNION ALL SELECT DISTINCT 'versioned', format('%s.%I', table_oid::regclass, column_name), ''
              FROM pg_temp.composite_columns JOIN pg_attribute ON attrelid = typrelid WHERE attoptions::text ~ 'pg_attver='
    UNION ALL SELECT 'outdated', extname::text, '' FROM pg_extension JOIN pg_available_extensions ON name = extname
              WHERE extversion <> default_version
  ) found (kind, name, state)
  UNION SELECT 'extension', extname::text FROM pg_extension)";

// The function is declared directly, so that the check does not depend on the extensions of the database.
constexpr const char* kCheckIndexes = R"(
CREATE FUNCTION pg_temp.check_index(regclass) RETURNS void AS '$libdir/amcheck', 'bt_index_check' LANGUAGE C STRICT;

SELECT count(pg_temp.check_index(indexrelid)) FROM pg_index JOIN pg_class c ON c.oid = indexrelid
WHERE relam = 403 AND relkind = 'i' AND relpersistence = 'p' AND indisvalid AND indisready;

)";

constexpr const char* kStrictSession = "SET exit_on_error = on;\n\nSET search_path = pg_catalog;\n\n";

std::vector<std::string> findings_of(const Findings& findings, const std::string& kind) {
  const auto found = findings.find(kind);
  std::vector<std::string> names = found == findings.end() ? std::vector<std::string>() : found->second;
  std::ranges::sort(names);
  names.erase(std::unique(names.begin(), names.end()), names.end());
  return names;
}

// Runs `setup` and then `query`, in a transaction that is never committed.
Status examine(const PostgresLauncher& postgres, const std::string& database, const std::string& setup,
               const std::string& query, Findings& findings) {
  const Status done = add_findings(postgres, database, query, findings, kStrictSession + ("BEGIN;\n\n" + setup));
  if (done || done.error().code != ErrorCode::kInvalid) return done;
  return fail(kUpgradeRefused, fmt::format("could not check database '{}': {}", database, done.error().message),
              "Fix that on the branch, and run the upgrade again.");
}

}  // namespace

Result<Findings> examine_old_cluster(const PostgresLauncher& postgres, bool detaches_slots) {
  Findings findings;
  HELIUM_TRY(examine(postgres, "template0", "", std::string(kClusterContent) + kOldClusterFacts, findings));
  if (findings.contains("subscription")) {
    HELIUM_TRY(run_single_user(postgres, "template0",
                               fmt::format("{}UPDATE pg_subscription SET subenabled = false{};\n\n", kStrictSession,
                                           detaches_slots ? ", subslotname = NULL" : "")));
  }
  for (const std::string& database : findings_of(findings, "database"))
    HELIUM_TRY(examine(postgres, database, std::string(kFindCompositeColumns) + kCountRowsFunction, kDatabaseContent,
                       findings));
  return findings;
}

Status check_extensions_available(const PostgresLauncher& postgres, int pg_version, const Findings& old_cluster) {
  Findings offered;
  HELIUM_TRY(
      examine(postgres, "template1", "", "SELECT 'extension', name::text FROM pg_available_extensions", offered));
  std::vector<std::string> missing;
  std::ranges::set_difference(findings_of(old_cluster, "extension"), findings_of(offered, "extension"),
                              std::back_inserter(missing));
  if (missing.empty()) return {};
  return fail(kUpgradeRefused,
              fmt::format("PostgreSQL {} on this server lacks extensions that the branch uses: {}", pg_version,
                          list_for_note(missing, kObjectsListed)),
              "Drop them, or ask the server's operator to install them for that version.");
}

Result<std::vector<std::string>> verify_new_cluster(const PostgresLauncher& postgres, const Findings& old_cluster) {
  Findings findings;
  HELIUM_TRY(examine(postgres, "template0", "",
                     std::string(kClusterContent) +
                         " UNION ALL SELECT 'amcheck', '' FROM pg_available_extensions WHERE name = 'amcheck'",
                     findings));
  const bool has_amcheck = findings.contains("amcheck");
  const std::vector<std::string> databases = findings_of(findings, "database");
  for (const std::string& database : databases) {
    HELIUM_TRY(examine(postgres, database,
                       std::string(kFindCompositeColumns) + kCountRowsFunction + (has_amcheck ? kCheckIndexes : ""),
                       kDatabaseContent, findings));
  }
  std::vector<std::string> changed;
  std::ranges::set_difference(findings_of(old_cluster, "content"), findings_of(findings, "content"),
                              std::back_inserter(changed));
  for (std::string& each : changed) each.resize(each.rfind(" #"));
  if (!changed.empty()) {
    return fail(kUpgradeRefused,
                fmt::format("the upgraded copy differs from the branch in: {}", list_for_note(changed, kObjectsListed)),
                "Use pg_dump instead, and report this as a bug.");
  }

  print_to(stderr, "Collecting statistics for the planner ...\n");
  std::vector<std::string> warnings;
  for (const std::string& database : databases) {
    if (!run_single_user(postgres, database, kStrictSession + std::string("ANALYZE;\n\n")))
      warnings.push_back(fmt::format("ANALYZE failed in database '{}'. Run it there to see why.", database));
  }
  if (!has_amcheck) warnings.push_back("The indexes were not checked, because the new version lacks amcheck.");
  if (findings.contains("outdated")) {
    warnings.push_back(
        fmt::format("These extensions have a newer version, which ALTER EXTENSION ... UPDATE installs: {}",
                    list_for_note(findings["outdated"], kObjectsListed)));
  }
  return warnings;
}

}  // namespace helium::transfer
