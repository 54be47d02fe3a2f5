#include "follower/logical/preflight.h"

#include "follower/base/inspection.h"
#include <fmt/format.h>
#include "follower/logical/publication.h"

namespace helium::follower::logical {
namespace {

using wire::ProblemLevel;

// Each of these queries returns the id, the message and the fix of some problems.

constexpr const char* kFindBlockers = R"(
  SELECT 'wal_level', 'The logical mode needs wal_level = logical, which takes a restart. A managed service has a setting for it.',
         'ALTER SYSTEM SET wal_level = logical;' WHERE current_setting('wal_level') <> 'logical'
  UNION ALL SELECT 'standby', 'The logical mode cannot follow a standby. Use the address of the primary.', '' WHERE pg_is_in_recovery()
  UNION ALL SELECT name, format('The logical mode needs two more of %s than are in use. A change takes a restart.', name),
                   format('ALTER SYSTEM SET %s = %s;', name, used + 4)
            FROM (SELECT 'max_replication_slots', count(*) FROM pg_replication_slots WHERE slot_name::text NOT IN ($1, $1 || '_snapshot')
                  UNION ALL SELECT 'max_wal_senders', count(*) FROM pg_stat_replication WHERE application_name <> 'helium') _(name, used)
            WHERE used + 2 > current_setting(name)::int
  UNION ALL SELECT 'create_publication', 'The role may not create a publication.',
                   format('GRANT CREATE ON DATABASE %I TO %I;', current_database(), current_user)
            WHERE NOT has_database_privilege(current_database(), 'CREATE'))";

constexpr const char* kFindReservedSchema = R"(
  SELECT 'reserved_schema', 'The source has a schema named helium, and Helium needs that name for itself.',
         'ALTER SCHEMA helium RENAME TO another_name;' FROM pg_namespace WHERE nspname = 'helium')";

constexpr const char* kFindRisks = R"(
  SELECT 'superuser_role', 'The role is a superuser or can become one. The owner of a table can make a query of that table run a '
         'function, which would have these rights. Use an ordinary role.', ''
  WHERE EXISTS (SELECT FROM pg_roles WHERE rolsuper AND pg_has_role(session_user, oid, 'MEMBER')))";

// An event trigger runs only at the end of DROP INDEX CONCURRENTLY, long after the index has become invalid.
constexpr const char* kFindIdentityIndexes = R"(
  SELECT 'identity_index', format('During a DROP INDEX CONCURRENTLY of one of these indexes, UPDATE and DELETE on its table would fail: %s. '
                                  'Change the replica identity before such a command.', left(string_agg(indexrelid::regclass::text, ', '), 1000)), ''
  FROM pg_index WHERE indisreplident AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid) HAVING count(*) > 0)";

constexpr const char* kFindOmittedContents = R"(
  SELECT 'large_objects', 'Large objects are not copied.', '' WHERE EXISTS (SELECT FROM pg_largeobject_metadata)
  UNION ALL SELECT 'extension_tables', format('Rows that you have added to these tables of extensions are not copied: %s.',
                                              left(string_agg(id::regclass::text, ', '), 1000)), ''
            FROM pg_extension, unnest(extconfig) id HAVING count(*) > 0
  UNION ALL SELECT 'unlogged_rows', format('The contents of these unlogged tables and sequences are not copied: %s.', left(string_agg(oid::regclass::text, ', '), 1000)), ''
            FROM pg_class WHERE relkind IN ('r', 'S') AND relpersistence = 'u' HAVING count(*) > 0
  UNION ALL
  SELECT 'partition_objects', format('These objects of partitions get the state of their parents, which differs: %s.',
                                     left(string_agg(name, ', '), 1000)), ''
  FROM (SELECT format('trigger %I on %s', t.tgname, t.tgrelid::regclass)
        FROM pg_trigger t JOIN pg_trigger p ON p.oid = t.tgparentid WHERE t.tgenabled <> p.tgenabled
        UNION ALL
        SELECT 'index ' || inhrelid::regclass FROM pg_inherits JOIN pg_index i ON i.indexrelid = inhrelid
        JOIN pg_index p ON p.indexrelid = inhparent WHERE i.indisvalid AND NOT p.indisvalid) _(name) HAVING count(*) > 0
  UNION ALL SELECT 'materialized_views', 'Helium computes materialized views itself, so their rows can differ from those of the source.', ''
            WHERE EXISTS (SELECT FROM pg_class WHERE relkind = 'm')
  UNION ALL SELECT 'one_database', format('Only the database %I is followed. Passwords, publications, subscriptions, and the settings '
                                          'of roles and of the database are not copied. Neither are privileges on the database '
                                'and on the objects of extensions.', current_database()), '')";

constexpr const char* kFindWriters = R"(
  SELECT 'writable', 'New sessions can still write to the source.',
         format('ALTER DATABASE %I SET default_transaction_read_only = on;', current_database())
  WHERE NOT EXISTS (SELECT FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting
                    WHERE datname = current_database() AND setrole = 0 AND setting ~* '^default_transaction_read_only=(on|true|yes|1)$')
  UNION ALL SELECT 'writable_role', format('The role %I overrides the read-only default.', rolname),
                   format('ALTER ROLE %I IN DATABASE %I SET default_transaction_read_only = on;', rolname, current_database())
            FROM pg_roles r WHERE rolcanlogin AND (NOT rolsuper OR current_setting('is_superuser')::bool) AND NOT (
              SELECT split_part(setting, '=', 2) FROM pg_db_role_setting, pg_database d, unnest(setconfig) setting
              WHERE datname = current_database() AND setdatabase IN (0, d.oid) AND setrole = r.oid
                AND setting ~* '^default_transaction_read_only=' ORDER BY setdatabase DESC LIMIT 1)::bool
  UNION ALL SELECT 'track_counts', 'Helium needs track_counts = on to notice late writes.', '' WHERE NOT current_setting('track_counts')::bool
  UNION ALL SELECT 'sessions', format('These roles are still connected to the source: %s. Stop the applications.', string_agg(DISTINCT usename, ', ')),
                   format('SELECT pg_terminate_backend(pid) FROM unnest(ARRAY[%s]) pid;', string_agg(pid::text, ', '))
            FROM pg_stat_activity WHERE datname = current_database() AND usename IS NOT NULL
              AND NOT (usename = session_user AND application_name = 'helium') HAVING count(*) > 0
  UNION ALL SELECT 'prepared_transactions', 'The source has prepared transactions. Commit them or roll them back.', ''
            WHERE EXISTS (SELECT FROM pg_prepared_xacts WHERE database = current_database()))";

Result<Problems> query_problems(Session& source, const char* query, ProblemLevel level,
                                const diff::Values& parameters = {}) {
  HELIUM_ASSIGN(const std::vector<Row> rows, source.query(query, parameters));
  Problems problems;
  for (const Row& row : rows) problems.push_back({row.text(0), level, row.text(1), row.text(2)});
  return problems;
}

std::string role_of(const wire::SourceOptions& options) {
  return quote_identifier(source_parameters(options).value_or(Parameters())["user"]);
}

}  // namespace

bool accepts(const wire::SourceOptions& options, std::string_view risk) {
  for (const std::string& each : options.accepted_risks)
    if (each == risk) return true;
  return false;
}

Problems table_problems(const Tables& tables, std::vector<std::string> unreadable, const wire::SourceOptions& options) {
  std::vector<std::string> stale;
  std::string fix;
  for (const auto& [oid, table] : tables) {
    if (!table.is_readable) unreadable.push_back(table.name);
    if (!table.is_readable || !table.membership.empty()) continue;
    stale.push_back(table.name + (!table.is_owned      ? " (the role is not a member of its owner)"
                                  : table.has_identity ? " (it was locked)"
                                                       : " (it has no replica identity)"));
    if (!table.has_identity && fix.size() < 2000)
      add_item(fix, "ALTER TABLE " + table.name + " REPLICA IDENTITY FULL;", " ");
  }
  Problems problems;
  if (!unreadable.empty())
    problems.push_back(
        {"unreadable_tables", ProblemLevel::kRisk,
         "Privileges or row-level security keep Helium from copying the contents of " + list_names(unreadable) + ".",
         fmt::format("GRANT pg_read_all_data TO {0}; ALTER ROLE {0} BYPASSRLS;", role_of(options))});
  if (!stale.empty())
    problems.push_back(
        {kStaleTables, ProblemLevel::kWarning,
         "These tables cannot be published, so Helium copies them at intervals: " + list_names(stale) +
             (accepts(options, kStaleTables)
                  ? ". On a branch, they can be older than the other tables."
                  : ". The branch advances only at those times, unless you accept the risk stale_tables."),
         fix});
  return problems;
}

Status check_schema_names(Session& source) {
  HELIUM_ASSIGN(const Problems found, query_problems(source, kFindReservedSchema, ProblemLevel::kBlocker));
  return found.empty() ? Status() : fail(ErrorCode::kInvalid, found[0].message + " " + found[0].fix);
}

Result<Problems> find_omitted_contents(Session& source) {
  return query_problems(source, kFindOmittedContents, ProblemLevel::kNote);
}

Result<Problems> find_writers(Session& source) { return query_problems(source, kFindWriters, ProblemLevel::kBlocker); }

Result<uint64_t> count_written_rows(Session& source) {
  HELIUM_ASSIGN(const Row row,
                source.query_one("SELECT sum(n_tup_ins + n_tup_upd + n_tup_del) FROM pg_stat_user_tables"));
  return row.number(0);
}

Status preflight(const wire::SourceOrder& order, wire::SourceCheck& check) {
  const wire::SourceOptions& options = order.options;
  check.mode = wire::SourceMode::kLogical;
  // The follower confirms a commit only once it is visible, so that commit would wait forever.
  for (wire::SourceProblem& each : check.problems)
    if (each.id == "synchronous_standby") each.level = ProblemLevel::kBlocker;
  check.catalog = {};  // The follower reports the one of the target.
  HELIUM_ASSIGN(SourceConnection database, SourceConnection::open(options));
  HELIUM_TRY(inspect_database(database, check));
  const auto add = [&](const Result<Problems>& found) -> Status {
    HELIUM_TRY(found);
    for (const wire::SourceProblem& problem : *found) check.problems.push_back(problem);
    return {};
  };
  HELIUM_ASSIGN(const SessionPointer source, open_source(options));
  HELIUM_ASSIGN(const Row size, source->query_one("SELECT pg_database_size(current_database())"));
  check.size_bytes = size.number(0);
  HELIUM_TRY(add(query_problems(*source, kFindBlockers, ProblemLevel::kBlocker, {order.slot})));
  HELIUM_TRY(add(query_problems(*source, kFindReservedSchema, ProblemLevel::kBlocker)));
  HELIUM_TRY(add(query_problems(*source, kFindRisks, ProblemLevel::kRisk)));
  Result<SourceConnection> replication = SourceConnection::open(options, {{"replication", "database"}});
  if (const auto identified = replication ? replication->query_row("IDENTIFY_SYSTEM", 1) : fail(replication.error()))
    check.system_id = identified->at(0);
  else
    check.problems.push_back(
        {"replication", ProblemLevel::kBlocker,
         "The role needs the right to replicate, and an address that is not that of a connection pool: " +
             identified.error().message,
         "ALTER ROLE " + role_of(options) + " REPLICATION;"});

  HELIUM_ASSIGN(const bool has_trigger, may_create_event_trigger(*source));
  if (has_trigger && !accepts(options, "dropped_key"))
    HELIUM_TRY(add(query_problems(*source, kFindIdentityIndexes, ProblemLevel::kRisk)));
  if (!has_trigger)
    check.problems.push_back(
        {"dropped_key", ProblemLevel::kRisk,
         "The role may not create an event trigger. So if a migration drops the primary key of a table, UPDATE and DELETE on that table fail until Helium has noticed the commit. That takes about a second while Helium is following, and longer while the table is locked, as by CREATE INDEX CONCURRENTLY. Set REPLICA IDENTITY FULL on a table before you drop its key."});

  HELIUM_ASSIGN(const std::string description, describe_tables(*source, ""));
  Tables tables = parse_tables(description);
  for (auto& [oid, table] : tables)
    if (table.is_owned && table.has_identity) table.membership = "planned";
  HELIUM_ASSIGN(const std::vector<Row> rows,
                source->query("SELECT c.oid::regclass FROM pg_class c WHERE relkind = 'S' AND " + kIsUserRelation +
                              " AND NOT " + kIsReadable));
  std::vector<std::string> sequences;
  for (const Row& row : rows) sequences.push_back(row.text(0));
  HELIUM_TRY(add(table_problems(tables, sequences, options)));
  return add(find_omitted_contents(*source));
}

}  // namespace helium::follower::logical
