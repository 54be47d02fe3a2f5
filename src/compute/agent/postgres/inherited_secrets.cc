#include "compute/agent/postgres/inherited_secrets.h"

#include <fmt/format.h>

#include "common/pg/secret_options.h"
#include "compute/agent/postgres/drop_in_use.h"
#include "compute/agent/server/catalog.h"

namespace helium::agent {
namespace {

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

Status clear_secrets_of_database(PgConnection& connection) {
  // Every other option of a user mapping is a secret, names a file that has one, or allows a login without one.
  HELIUM_TRY(overwrite_column(connection, "pg_user_mapping", "umoptions",
                              "(SELECT array_agg(o) FROM unnest(umoptions) o WHERE o ~ '^user(name)?=')"));
  HELIUM_TRY(remove_secret_options(connection, "pg_foreign_data_wrapper", "fdwoptions"));
  HELIUM_TRY(remove_secret_options(connection, "pg_foreign_server", "srvoptions"));
  HELIUM_TRY(remove_secret_options(connection, "pg_foreign_table", "ftoptions"));
  return overwrite_catalog(connection, "pg_statistic", kDeleteSecretStatistics);
}

}  // namespace

Status clear_inherited_secrets(const HostPort& postgres, PgConnection& main) {
  // An empty connection string would name the endpoint itself. The domain "invalid" never resolves (RFC 6761).
  HELIUM_TRY(overwrite_column(main, "pg_subscription", "subconninfo", "'host=removed.invalid'"));
  HELIUM_TRY(remove_secret_options(main, "pg_db_role_setting", "setconfig"));
  HELIUM_TRY(run_api_statement(main, "DELETE FROM pg_db_role_setting WHERE setconfig IS NULL"));
  return for_each_database(postgres, main, clear_secrets_of_database);
}

}  // namespace helium::agent
