#include "follower/base/inspection.h"

#include <locale.h>
#include <algorithm>
#include <sstream>
#include <fmt/format.h>
#include "common/base/quantity.h"

namespace helium::follower {
namespace {

using enum wire::ProblemLevel;

constexpr const char* kHealthQuery = R"(
SELECT pg_is_in_recovery(), current_setting('data_checksums'), current_setting('synchronous_standby_names'), setting,
  slot_name, slot_name IS NOT NULL AND (wal_status = 'lost' OR restart_lsn IS NULL),
  greatest(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - restart_lsn, 0),
  EXISTS (SELECT FROM pg_stat_wal_receiver)
FROM pg_settings LEFT JOIN pg_replication_slots ON slot_name = '{}' WHERE name = 'max_slot_wal_keep_size')";

// All collations of one provider report the version of its library. The locales C and POSIX do not depend on one.
constexpr const char* kDatabaseQuery = R"sql(
WITH d AS (SELECT *, coalesce(to_jsonb(d) ->> 'datlocprovider', 'c') AS provider FROM pg_database d WHERE datname = current_database()),
used (provider, locale) AS (
  SELECT provider, datcollate::text FROM d UNION SELECT collprovider::text, collcollate::text FROM pg_collation
  WHERE oid IN (SELECT unnest(indcollation) FROM pg_index UNION SELECT unnest(partcollation) FROM pg_partitioned_table))
SELECT 'extension', extname::text FROM pg_extension
UNION SELECT 'locale', unnest(ARRAY[datcollate::text, datctype::text]) FROM d
UNION SELECT 'locale', locale FROM used WHERE provider = 'c'
UNION SELECT 'collation', CASE provider WHEN 'c' THEN 'libc ' ELSE 'icu ' END || coalesce((
    SELECT substring(pg_collation_actual_version(oid) FROM '^[0-9]+[.][0-9]+') FROM pg_collation
    WHERE collprovider::text = provider AND collversion IS NOT NULL LIMIT 1), 'unknown')
  FROM used WHERE provider = 'i' OR provider = 'c' AND locale !~ '^(C|POSIX)([.]|$)'
UNION SELECT 'unlogged', left(string_agg(oid::regclass::text, ', '), 1000) FROM pg_class
  WHERE relpersistence = 'u' AND relkind = 'r' HAVING count(*) > 0)sql";

uint64_t number_in(const std::string& text) { return std::strtoull(text.c_str(), nullptr, 10); }

}  // namespace

bool matches_helium(std::string standby_names) {
  for (char& each : standby_names)
    each = std::string_view("(),\"").contains(each) ? ' ' : static_cast<char>(std::tolower(each));
  std::istringstream words(standby_names);
  for (std::string word; words >> word;)
    if (word == "*" || word == "helium") return true;
  return false;
}

Result<SourceHealth> read_health(SourceConnection& server, const std::string& slot) {
  HELIUM_ASSIGN(const auto row, server.query_row(fmt::format(kHealthQuery, slot), 8));
  SourceHealth health{.is_standby = row[0] == "t",
                      .has_checksums = row[1] == "on",
                      .is_synchronous = row[0] != "t" && matches_helium(row[2]),
                      .has_slot = !row[4].empty(),
                      .is_slot_lost = row[5] == "t",
                      .retained_bytes = number_in(row[6])};
  if (health.is_synchronous)
    health.problems.push_back(
        {"synchronous_standby", kRisk,
         "synchronous_standby_names matches the name 'helium', so commits could wait for Helium.",
         "ALTER SYSTEM SET synchronous_standby_names = 'NAMES OF YOUR STANDBYS'; SELECT pg_reload_conf();"});
  if (row[3] == "-1")
    health.problems.push_back(
        {"unlimited_slot", kRisk,
         "max_slot_wal_keep_size has no limit, so the source's disk can fill up while Helium is down. Choose a size that this disk can spare.",
         "ALTER SYSTEM SET max_slot_wal_keep_size = '10GB'; SELECT pg_reload_conf();"});
  const uint64_t warning_bytes = row[3] == "-1" ? uint64_t{10} << 30 : number_in(row[3]) << 19;
  if (health.retained_bytes > std::max<uint64_t>(warning_bytes, 16 << 20))
    health.problems.push_back(
        {"retained_wal", kWarning,
         fmt::format("The replication slot holds {} of WAL on the source.", format_size(health.retained_bytes))});
  if (health.is_standby && row[7] != "t")
    health.problems.push_back(
        {"standby_disconnected", kWarning,
         "The source is a standby that does not stream from its primary, so its data may be old."});
  return health;
}

Result<wire::SourceCatalog> read_catalog(SourceConnection& server) {
  HELIUM_ASSIGN(
      const Rows roles,
      server.query(
          "SELECT rolname, oid, rolcanlogin, rolsuper FROM pg_roles WHERE rolname !~ '^pg_' ORDER BY oid LIMIT 2000",
          4));
  HELIUM_ASSIGN(
      const Rows databases,
      server.query(
          "SELECT datname, oid, pg_get_userbyid(datdba) FROM pg_database WHERE datname !~ '^template[01]$' AND datconnlimit <> -2 ORDER BY oid LIMIT 2000",
          3));
  wire::SourceCatalog catalog;
  for (const auto& row : roles)
    catalog.roles.push_back({row[0], static_cast<uint32_t>(number_in(row[1])), row[2] == "t", row[3] == "t"});
  for (const auto& row : databases)
    catalog.databases.push_back({row[0], static_cast<uint32_t>(number_in(row[1])), row[2]});
  return catalog;
}

Result<wire::SourceCheck> inspect_server(SourceConnection& server) {
  PGconn* const connection = server.get();
  wire::SourceCheck check{.address = fmt::format("{}@{}:{}/{}", PQuser(connection), PQhost(connection),
                                                 PQport(connection), PQdb(connection)),
                          .pg_version = server.pg_version(),
                          .minor_version = PQserverVersion(connection) % 10000};
  if (check.pg_version < 14 || check.pg_version > 19)
    return fail(ErrorCode::kInvalid,
                fmt::format("the source has PostgreSQL {}, and Helium follows 14 to 19", check.pg_version),
                "Upgrade it, or copy it with pg_dump.");
  HELIUM_ASSIGN(SourceHealth health, read_health(server, ""));
  check.has_checksums = health.has_checksums;
  check.is_standby = health.is_standby;
  check.problems = std::move(health.problems);
  HELIUM_ASSIGN(check.catalog, read_catalog(server));
  HELIUM_ASSIGN(
      const auto size,
      server.query_row(
          "SELECT sum(pg_database_size(oid)) FROM pg_database WHERE has_database_privilege(oid, 'CONNECT')", 1));
  check.size_bytes = number_in(size[0]);
  return check;
}

Status inspect_database(SourceConnection& database, wire::SourceCheck& check) {
  HELIUM_ASSIGN(const Rows rows, database.query(kDatabaseQuery, 2));
  const std::string name = PQdb(database.get());
  for (const auto& row : rows) {
    const std::string &kind = row[0], &value = row[1];
    if (kind == "locale") {
      const locale_t locale =
          value.contains('/') ? nullptr : ::newlocale(LC_COLLATE_MASK | LC_CTYPE_MASK, value.c_str(), nullptr);
      if (locale != nullptr)
        ::freelocale(locale);
      else
        check.problems.push_back(
            {"locale", kBlocker,
             fmt::format(
                 "Database {} uses the locale {}. Install it on Helium's machines, for example with the package locales-all.",
                 name, value)});
    } else if (kind == "unlogged") {
      check.problems.push_back(
          {"unlogged_tables", kNote,
           fmt::format("These unlogged tables of database {} are empty in Helium: {}.", name, value)});
    } else if (auto& list = kind == "extension" ? check.extensions : check.collation_versions;
               std::ranges::count(list, value) == 0) {
      list.push_back(value);
    }
  }
  return {};
}

}  // namespace helium::follower
