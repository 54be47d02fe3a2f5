#include "compute/agent/postgres/inherited_secrets.h"

#include <fmt/format.h>

#include "common/base/threads/for_each.h"
#include "common/base/threads/mutex.h"
#include "common/pg/secret_options.h"
#include "compute/agent/postgres/drop_in_use.h"
#include "compute/agent/server/catalog.h"

namespace helium::agent {
namespace {

// The first client waits for this work, and most projects have three databases.
constexpr size_t kSecretClearingSessions = 3;

// ANALYZE copies values into pg_statistic. For a shared catalog, it does so in whichever database it runs in.
constexpr const char* kDeleteSecretStatistics = R"(
  DELETE FROM pg_statistic WHERE stakind1 <> 0 AND (starelid, staattnum) IN (
    SELECT attrelid, attnum FROM pg_attribute
    WHERE attrelid = ANY ('{pg_authid, pg_subscription, pg_db_role_setting, pg_user_mapping, pg_foreign_server,
                            pg_foreign_data_wrapper, pg_foreign_table}'::regclass[])
      AND attname ~ '^(rolpassword|subconninfo|setconfig)$|options$'))";

// Runs an UPDATE or a DELETE on `catalog`. If that changes a row, it then rewrites the catalog, because a superuser
// could read the old row version from its file.
Status overwrite_catalog(PgConnection& connection, const std::string& catalog, const std::string& statement) {
  HELIUM_ASSIGN(const auto changed, run_api_statement(connection, statement + " RETURNING true"));
  if (!changed.empty()) HELIUM_TRY(run_api_statement(connection, "VACUUM FULL " + catalog));
  return {};
}

// `value` is an SQL expression.
Status overwrite_column(PgConnection& connection, const std::string& catalog, const std::string& column,
                        const std::string& value) {
  return overwrite_catalog(connection, catalog,
                           fmt::format("UPDATE {0} SET {1} = {2} WHERE {1} IS NOT NULL AND {1} IS DISTINCT FROM {2}",
                                       catalog, column, value));
}

Status remove_secret_options(PgConnection& connection, const std::string& catalog, const std::string& column) {
  return overwrite_column(connection, catalog, column, pg::without_secret_options(column));
}

Status clear_secrets_of_foreign_data(PgConnection& connection) {
  // Planning the statements takes a new session several milliseconds. Without a wrapper, the other catalogs are empty.
  HELIUM_ASSIGN(const auto wrappers, run_api_statement(connection, "SELECT FROM pg_foreign_data_wrapper"));
  if (wrappers.empty()) return {};
  // Every other option of a user mapping is a secret, names a file that has one, or allows a login without one.
  HELIUM_TRY(overwrite_column(connection, "pg_user_mapping", "umoptions",
                              "(SELECT array_agg(o) FROM unnest(umoptions) o WHERE o ~ '^user(name)?=')"));
  HELIUM_TRY(remove_secret_options(connection, "pg_foreign_data_wrapper", "fdwoptions"));
  HELIUM_TRY(remove_secret_options(connection, "pg_foreign_server", "srvoptions"));
  return remove_secret_options(connection, "pg_foreign_table", "ftoptions");
}

Status clear_secrets_of_database(PgConnection& connection) {
  HELIUM_TRY(clear_secrets_of_foreign_data(connection));
  return overwrite_catalog(connection, "pg_statistic", kDeleteSecretStatistics);
}

// Visits the same databases as for_each_database(), but side by side, and without a second session beside `main`.
Status clear_secrets_of_all_databases(const HostPort& postgres, PgConnection& main) {
  HELIUM_ASSIGN(const auto databases,
                run_api_statement(main, "SELECT oid, datname, datallowconn, datname = current_database() "
                                        "FROM pg_database WHERE datname <> 'template0' AND datconnlimit <> -2"));
  Mutex main_mutex;  // Serializes the use of `main`.
  return for_each_concurrently(databases.size(), kSecretClearingSessions, [&](size_t index) -> Status {
    const std::vector<std::string>& row = databases[index];
    const bool allows_connections = row[2] == "t", is_own = row[3] == "t";
    if (allows_connections && !is_own) {
      HELIUM_ASSIGN(PgConnection connection, connect_without_logging(postgres, row[1]));
      return clear_secrets_of_database(connection);
    }
    const MutexLock lock(main_mutex);
    if (is_own) return clear_secrets_of_database(main);
    HELIUM_ASSIGN(PgConnection connection, connect_to_database(postgres, main, row[0]));
    return clear_secrets_of_database(connection);
  });
}

}  // namespace

Status clear_inherited_secrets(const HostPort& postgres, PgConnection& main) {
  // An empty connection string would name the endpoint itself. The domain "invalid" never resolves (RFC 6761).
  HELIUM_TRY(overwrite_column(main, "pg_subscription", "subconninfo", "'host=removed.invalid'"));
  HELIUM_TRY(remove_secret_options(main, "pg_db_role_setting", "setconfig"));
  HELIUM_TRY(run_api_statement(main, "DELETE FROM pg_db_role_setting WHERE setconfig IS NULL"));
  return clear_secrets_of_all_databases(postgres, main);
}

}  // namespace helium::agent
