#include "compute/agent/postgres/inherited_secrets.h"

#include <chrono>
#include <thread>

#include <fmt/format.h>

#include "common/pg/secret_options.h"
#include "compute/agent/postgres/drop_in_use.h"
#include "compute/agent/server/catalog.h"

namespace helium::agent {
namespace {

constexpr std::chrono::milliseconds kHorizonPollInterval{10}, kHorizonCancelDelay{1000}, kHorizonTimeout{30'000};
constexpr int kCatalogRewriteAttempts = 5;

// This setting of cloud_admin exists from before the first update until after the last rewrite. An attempt that follows
// a crash sees no secrets in the rows, and learns from it that the files may still have some.
constexpr const char* kRewriteSetting = "helium.rewrites_catalogs";

// These two queries return a row if there is work to do. They test a catalog's size where they can, because a dropped
// object leaves its secrets in the file.
constexpr const char* kFindSharedSecrets = R"(
  SELECT WHERE pg_relation_size('pg_subscription', 'main') > 0 OR EXISTS (
    SELECT FROM pg_db_role_setting WHERE '{}=on' = ANY (setconfig) OR setconfig IS DISTINCT FROM {}))";
constexpr const char* kFindDatabaseSecrets = R"(
  SELECT WHERE pg_relation_size('pg_user_mapping', 'main') > 0 OR pg_relation_size('pg_foreign_server', 'main') > 0
    OR pg_relation_size('pg_foreign_data_wrapper', 'main') > 0 OR pg_relation_size('pg_foreign_table', 'main') > 0
    OR EXISTS (SELECT FROM {}))";

// ANALYZE copies values into pg_statistic. For a shared catalog, it does so in whichever database it runs in.
constexpr const char* kSecretStatistics = R"(
  pg_statistic WHERE stakind1 <> 0 AND (starelid, staattnum) IN (
    SELECT attrelid, attnum FROM pg_attribute
    WHERE attrelid = ANY ('{pg_authid, pg_subscription, pg_db_role_setting, pg_user_mapping, pg_foreign_server,
                            pg_foreign_data_wrapper, pg_foreign_table}'::regclass[])
      AND attname ~ '^(rolpassword|subconninfo|setconfig)$|options$'))";

// Lists what may still need the rows that were deleted before the transaction {0}. If {1} is true, it cancels the
// background work among that. The query's own snapshot counts too, because it reflects prepared transactions.
constexpr const char* kListHorizonHolders = R"(
  SELECT format('process %s (%s)', pid, backend_type), pid = pg_backend_pid() AS is_own,
         CASE WHEN {1} AND backend_type NOT IN ('client backend', 'walsender') THEN pg_cancel_backend(pid) END
  FROM pg_stat_get_activity(NULL) WHERE greatest(age(backend_xid), age(backend_xmin)) > age('{0}'::xid)
  UNION ALL SELECT 'replication slot ' || slot_name, false, false
  FROM pg_get_replication_slots() WHERE greatest(age(xmin), age(catalog_xmin)) > age('{0}'::xid)
  ORDER BY is_own)";

std::string clearing_failure(std::string_view reason) {
  return fmt::format("could not remove the parent's secrets from this branch, because {}", reason);
}

// Waits until VACUUM can remove all row versions that have been deleted so far.
Status wait_for_vacuum_horizon(PgConnection& connection) {
  HELIUM_ASSIGN(const auto deferral,
                run_api_statement(connection, "SELECT WHERE current_setting('vacuum_defer_cleanup_age', true) <> '0'"));
  if (!deferral.empty()) {
    return fail(ErrorCode::kExists, clearing_failure("vacuum_defer_cleanup_age is not 0"),
                "Set it to 0, and restart the endpoint.");
  }
  HELIUM_ASSIGN(const auto xid, run_api_statement(connection, "SELECT pg_snapshot_xmax(pg_current_snapshot())::xid"));
  const auto start = std::chrono::steady_clock::now();
  while (true) {
    const auto waited = std::chrono::steady_clock::now() - start;
    const std::string query = fmt::format(kListHorizonHolders, xid[0][0], waited >= kHorizonCancelDelay);
    HELIUM_ASSIGN(const auto holders, run_api_statement(connection, query));
    if (holders.empty()) return {};
    if (waited >= kHorizonTimeout) {
      return fail(ErrorCode::kUnavailable, clearing_failure(holders[0][0] + " still needs old row versions"),
                  "Restart the endpoint.");
    }
    std::this_thread::sleep_for(kHorizonPollInterval);
  }
}

// Rewrites `catalog` without any old row versions. It must wait before the rewrite, which would otherwise copy them to
// the new file and to the WAL.
Status rewrite_catalog(PgConnection& connection, const std::string& catalog) {
  // VACUUM FULL counts the old row versions that it copies in reltuples. A concurrent change also causes a difference.
  const std::string check = fmt::format(
      "SELECT FROM pg_class WHERE oid = '{0}'::regclass AND reltuples = (SELECT count(*)::real FROM {0})", catalog);
  for (int attempt = 0; attempt < kCatalogRewriteAttempts; ++attempt) {
    HELIUM_TRY(wait_for_vacuum_horizon(connection));
    HELIUM_TRY(run_api_statement(connection, "VACUUM FULL " + catalog));
    HELIUM_ASSIGN(const auto verified, run_api_statement(connection, check));
    if (!verified.empty()) return {};
  }
  return fail(ErrorCode::kUnavailable, clearing_failure(catalog + " still has old row versions"),
              "Restart the endpoint.");
}

// Runs an UPDATE or a DELETE on `catalog`, and then rewrites it.
Status overwrite_catalog(PgConnection& connection, const std::string& catalog, const std::string& statement) {
  HELIUM_ASSIGN(const auto size, run_api_statement(connection, fmt::format("SELECT pg_relation_size('{}')", catalog)));
  if (size[0][0] == "0") return {};
  HELIUM_TRY(run_api_statement(connection, statement));
  return rewrite_catalog(connection, catalog);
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

Status clear_shared_secrets(PgConnection& main) {
  // An empty connection string would name the endpoint itself. The domain "invalid" never resolves (RFC 6761).
  HELIUM_TRY(overwrite_column(main, "pg_subscription", "subconninfo", "'host=removed.invalid'"));
  HELIUM_TRY(remove_secret_options(main, "pg_db_role_setting", "setconfig"));
  HELIUM_TRY(run_api_statement(main, "DELETE FROM pg_db_role_setting WHERE setconfig IS NULL"));
  return {};
}

Status clear_secrets_of_database(PgConnection& connection) {
  // Every other option of a user mapping is a secret, names a file that has one, or allows a login without one.
  HELIUM_TRY(overwrite_column(connection, "pg_user_mapping", "umoptions",
                              "(SELECT array_agg(o) FROM unnest(umoptions) o WHERE o ~ '^user(name)?=')"));
  HELIUM_TRY(remove_secret_options(connection, "pg_foreign_data_wrapper", "fdwoptions"));
  HELIUM_TRY(remove_secret_options(connection, "pg_foreign_server", "srvoptions"));
  HELIUM_TRY(remove_secret_options(connection, "pg_foreign_table", "ftoptions"));
  // The statistics come last, when each ANALYZE that could have read a secret has ended.
  return overwrite_catalog(connection, "pg_statistic", fmt::format("DELETE FROM {}", kSecretStatistics));
}

}  // namespace

Status clear_inherited_secrets(const HostPort& postgres, PgConnection& main) {
  // A prepared transaction preserves old row versions, and a client could commit one that adds a secret.
  HELIUM_TRY(roll_back_prepared_transactions(postgres, main));
  // The lock waits for an ANALYZE that may have read the parent's password verifiers.
  HELIUM_TRY(run_api_statement(main, "BEGIN; LOCK pg_authid IN SHARE UPDATE EXCLUSIVE MODE; COMMIT"));

  bool has_begun = false;
  const auto begin_rewrites = [&]() -> Status {
    if (!has_begun)
      HELIUM_TRY(run_api_statement(main, fmt::format("ALTER ROLE cloud_admin SET {} = on", kRewriteSetting)));
    has_begun = true;
    return {};
  };
  const std::string query = fmt::format(kFindSharedSecrets, kRewriteSetting, pg::without_secret_options("setconfig"));
  HELIUM_ASSIGN(const auto shared_secrets, run_api_statement(main, query));
  if (!shared_secrets.empty()) {
    HELIUM_TRY(begin_rewrites());
    HELIUM_TRY(clear_shared_secrets(main));
  } else {
    HELIUM_TRY(rewrite_catalog(main, "pg_db_role_setting"));  // No query shows whether the parent has removed a secret.
  }
  // A role with REPLICATION could read the parent's verifiers in a base backup, or in page images in the WAL.
  HELIUM_TRY(rewrite_catalog(main, "pg_authid"));
  const auto clear_if_needed = [&](PgConnection& connection) -> Status {
    HELIUM_ASSIGN(const auto secrets,
                  run_api_statement(connection, fmt::format(kFindDatabaseSecrets, kSecretStatistics)));
    if (secrets.empty() && shared_secrets.empty()) return {};
    HELIUM_TRY(begin_rewrites());
    return clear_secrets_of_database(connection);
  };
  HELIUM_TRY(for_each_database(postgres, main, clear_if_needed));
  if (has_begun) HELIUM_TRY(run_api_statement(main, fmt::format("ALTER ROLE cloud_admin RESET {}", kRewriteSetting)));
  return {};
}

}  // namespace helium::agent
