#include "diff/merge/rows/write_rows.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>
#include <utility>

#include "diff/base/quote.h"

namespace helium::diff::merge {
namespace {

// Returns pairs of statements that suspend and restore something. Version 14 marks a partition's copy of a trigger as
// internal. With the comments, an endpoint takes only a ROW EXCLUSIVE lock
// (compute/vfs/preload/postgres/tables/suspensions.h).
constexpr const char* kFindSuspensions = R"(
  WITH tree (oid) AS (SELECT $1::oid UNION SELECT relid::oid FROM pg_partition_tree($1::oid)),
  hooks (relation, trigger, kind, name, state) AS (
    SELECT tgrelid, oid, 'TRIGGER', tgname, tgenabled FROM pg_trigger
    WHERE tgconstraint = 0 AND (NOT tgisinternal OR tgparentid <> 0)
    UNION ALL
    SELECT ev_class, NULL, 'RULE', rulename, ev_enabled FROM pg_rewrite WHERE ev_class = $1::oid),
  changes (relation, trigger, off_state, off_clause, on_state, on_clause) AS (
    SELECT relation, trigger, 'D', format('DISABLE %s %I', kind, name),
           state::text, format('ENABLE %s %s %I', CASE state WHEN 'A' THEN 'ALWAYS' END, kind, name)
    FROM hooks WHERE relation IN (TABLE tree) AND state IN ('O', 'A')
    UNION ALL
    SELECT oid, 0::oid, 'f', 'NO FORCE ROW LEVEL SECURITY', 't', 'FORCE ROW LEVEL SECURITY'
    FROM pg_class WHERE oid = $1::oid AND relrowsecurity AND relforcerowsecurity)
  SELECT concat(prefix || off_state || ' */ ', alter_table, off_clause),
         concat(prefix || on_state || ' */ ', alter_table, on_clause)
  FROM changes, LATERAL (SELECT '/* helium: without blocking: ' || relation || ' ' || trigger || ' ',
                                format('ALTER TABLE ONLY %s ', relation::regclass)) texts (prefix, alter_table))";

// These are the counters of pg_stat_xact_user_tables, summed over each partition tree. They can include earlier
// transactions of the session, so only their differences have a meaning.
constexpr const char* kReadWriteCounts = R"(
  SELECT coalesce(pg_partition_root(oid)::oid, oid), sum(i), sum(u), sum(d)
  FROM pg_class, pg_stat_get_xact_tuples_inserted(oid) i, pg_stat_get_xact_tuples_updated(oid) u,
       pg_stat_get_xact_tuples_deleted(oid) d
  WHERE relkind = 'r' AND relpersistence <> 't' AND oid >= 16384 AND i + u + d > 0 GROUP BY 1)";

constexpr const char* kDescribeCascade = R"(
  SELECT nspname || '.' || relname,
         (SELECT string_agg(conname, ', ' ORDER BY conname) FROM pg_constraint
          WHERE conrelid = c.oid AND contype = 'f' AND confrelid = ANY ($2::oid[])
            AND (confdeltype IN ('c', 'n', 'd') OR confupdtype IN ('c', 'n', 'd')))
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = $1::oid)";

// Functions in constraints, defaults and indexes may rely on the database's search_path and time zone. pg_catalog stays
// first, so the merge's own operators keep their meaning.
constexpr const char* kUseApplicationSettings = R"(
  SET LOCAL TimeZone TO DEFAULT;
  SELECT set_config('search_path', concat_ws(', ', 'pg_catalog', nullif(reset_val, ''), 'pg_temp'), true)
  FROM pg_settings WHERE name = 'search_path')";

constexpr const char* kHasDeleteAction = R"(
  SELECT EXISTS (SELECT FROM pg_constraint WHERE contype = 'f' AND confrelid = $1::oid AND confdeltype <> 'a'))";

// Returns the statements that drop an index or its constraint, and those that create it again.
constexpr const char* kRecreateIndex = R"(
  SELECT coalesce(alter_table || ' DROP CONSTRAINT ' || quote_ident(conname), 'DROP INDEX ' || name),
         concat_ws('; ',
           coalesce(alter_table || ' ADD CONSTRAINT ' || quote_ident(conname) || ' ' || pg_get_constraintdef(k.oid),
                    pg_get_indexdef(indexrelid)),
           'ALTER INDEX ' || name || ' SET (' || array_to_string(reloptions, ', ') || ')',
           'COMMENT ON INDEX ' || name || ' IS ' || quote_literal(obj_description(indexrelid, 'pg_class')),
           format('COMMENT ON CONSTRAINT %I ON %s IS ', relname, indrelid::regclass)
             || quote_literal(obj_description(k.oid, 'pg_constraint')),
           CASE WHEN indisclustered THEN alter_table || ' CLUSTER ON ' || quote_ident(relname) END,
           CASE WHEN indisreplident THEN alter_table || ' REPLICA IDENTITY USING INDEX ' || quote_ident(relname) END)
  FROM pg_index JOIN pg_class c ON c.oid = indexrelid
  LEFT JOIN pg_constraint k ON conindid = indexrelid AND contype IN ('p', 'u', 'x'),
  LATERAL (SELECT indexrelid::regclass::text, 'ALTER TABLE ' || indrelid::regclass) texts (name, alter_table)
  WHERE indexrelid = $1::regclass)";

using TableSet = std::set<const StagedTable*>;

void add_counts(WriteCounts& sum, const WriteCounts& counts, int sign) {
  sum.inserted += sign * counts.inserted;
  sum.updated += sign * counts.updated;
  sum.deleted += sign * counts.deleted;
}

// PostgreSQL runs a data-modifying CTE when the main query first reads it, and it evaluates an array's elements in
// order. Deletes come first so that their unique values are free for the other rows. Returns an empty string if there
// is nothing to write.
std::string write_statement(const std::list<StagedTable>& tables, const TableSet& reinserted) {
  std::vector<std::string> steps, reads;
  std::string only_statement;
  const auto add = [&](const std::string& statement, bool has_returning = false) {
    const std::string name = fmt::format("step_{}", steps.size());
    steps.push_back(fmt::format("{} AS ({}{})", name, statement, has_returning ? "" : " RETURNING 1"));
    reads.push_back(fmt::format("(SELECT pg_catalog.count(*) FROM {})", name));
    only_statement = statement;
    return name;
  };
  for (const StagedTable& table : tables) {
    if (table.outcome().writes.deleted > 0) add(table.sql().delete_rows());
  }
  for (const StagedTable& table : tables) {
    if (reinserted.contains(&table)) {
      add(table.sql().insert_updated_rows(add(table.sql().delete_updated_rows(), true)));
    } else if (table.outcome().writes.updated > 0) {
      add(table.sql().update_rows(table.is_updated()));
    }
  }
  for (const StagedTable& table : tables) {
    if (table.outcome().writes.inserted > 0) add(table.sql().insert_rows());
  }
  if (steps.size() <= 1) return only_statement;
  return fmt::format("WITH {} SELECT ARRAY[{}]", fmt::join(steps, ",\n"), fmt::join(reads, ", "));
}

// PostgreSQL checks a unique index after each row, so an update fails if it moves a value from one row to another. This
// then prepares another way and returns false. It deletes and inserts the table's updated rows, unless that would fire
// the action of a foreign key. In that case it drops the index until the rows are written.
Result<bool> try_write(Session& session, const std::list<StagedTable>& tables, TableSet& reinserted,
                       Suspensions& suspensions) {
  HELIUM_TRY(session.execute(std::string("SAVEPOINT write; ") + kUseApplicationSettings));
  const Result<uint64_t> written = session.execute(write_statement(tables, reinserted));
  if (written) {
    HELIUM_TRY(session.execute("SET CONSTRAINTS ALL IMMEDIATE; RELEASE write"));
    HELIUM_TRY(session.execute("SET LOCAL search_path = pg_catalog, pg_temp; SET LOCAL TimeZone = 'UTC'"));
    return true;
  }
  const SqlError error = session.last_error();
  const auto table = std::ranges::find_if(tables, [&](const StagedTable& each) {
    const TableLayout& layout = each.layout();
    return each.outcome().writes.updated > 1 && !reinserted.contains(&each) &&
           (layout.is_partitioned || (layout.schema == error.schema && layout.name == error.table));
  });
  if ((error.sqlstate != "23505" && error.sqlstate != "23P01") || table == tables.end()) return fail(written.error());
  HELIUM_TRY(session.execute("ROLLBACK TO write; RELEASE write"));
  HELIUM_ASSIGN(const Row has_action, session.query_one(kHasDeleteAction, {std::to_string(table->layout().oid)}));
  if (has_action.boolean(0)) {
    HELIUM_TRY(suspensions.suspend_unique_index(quote_qualified(error.schema, error.constraint)));
  } else {
    reinserted.insert(&*table);
  }
  return false;
}

Result<Problem> describe_unplanned(Session& session, uint32_t oid, const WriteCounts& excess,
                                   const std::vector<std::string>& written_oids) {
  HELIUM_ASSIGN(const Row row, session.query_one(kDescribeCascade, {std::to_string(oid), array_text(written_oids)}));
  std::vector<std::string> effects;
  for (const auto& [verb, count] :
       {std::pair{"delete", excess.deleted}, {"update", excess.updated}, {"insert", excess.inserted}}) {
    if (count != 0) {
      effects.push_back(fmt::format("{} {} {} {}", verb, count < 0 ? -count : count, count < 0 ? "fewer" : "more",
                                    count == 1 || count == -1 ? "row" : "rows"));
    }
  }
  return Problem{
      .kind = "cascade",
      .message = fmt::format("the merge would {} in table {} than planned{}", fmt::join(effects, " and "), row.text(0),
                             row.is_null(1) ? "" : ", through foreign key " + row.text(1)),
      .hint =
          row.is_null(1)
              ? "A foreign key or a constraint trigger changes this table. Pass the branch's statements "
                "with --migration FILE instead of merging their rows."
              : "The target has rows that refer to a row that the source deleted or changed. Delete or "
                "change them in the target, or restore the row in the source, and merge again. If the source has changed the row's key, pass that statement with --migration FILE.",
      .object = row.text(0),
      .constraint = row.text(1)};
}

}  // namespace

Status Suspensions::plan_triggers_and_policies(const TableLayout& table, std::vector<Lock>& locks) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session_.query(kFindSuspensions, {std::to_string(table.oid)}));
  for (const Row& row : rows) {
    locks.push_back({"table " + table.display_name(), row.text(0)});
    undo_.push_back(row.text(1));
  }
  return {};
}

Status Suspensions::suspend_unique_index(const std::string& quoted_name) {
  HELIUM_ASSIGN(const Row statements, session_.query_one(kRecreateIndex, {quoted_name}));
  return suspend(statements.text(0), statements.text(1));
}

Status Suspensions::suspend_identities(const StagedTable& table) {
  const TableLayout& layout = table.layout();
  for (size_t i = 0; i < layout.columns.size(); ++i) {
    if (!layout.columns[i].is_identity_always || !table.is_updated()[i]) continue;
    const std::string alter = fmt::format("ALTER TABLE {} ALTER COLUMN {} SET GENERATED ", table.sql().target(),
                                          quote_identifier(layout.columns[i].name));
    HELIUM_TRY(suspend(alter + "BY DEFAULT", alter + "ALWAYS"));
  }
  return {};
}

Status Suspensions::suspend(const std::string& statement, std::string undo) {
  HELIUM_TRY(session_.execute(statement));
  undo_.push_back(std::move(undo));
  return {};
}

Status Suspensions::restore() {
  for (; !undo_.empty(); undo_.pop_back()) HELIUM_TRY(session_.execute(undo_.back()));
  return {};
}

Result<CountsByTable> read_write_counts(Session& session, const CountsByTable& earlier) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kReadWriteCounts));
  CountsByTable counts;
  for (const Row& row : rows) counts[row.oid(0)] = {row.number(1), row.number(2), row.number(3)};
  for (const auto& [oid, each] : earlier) add_counts(counts[oid], each, -1);
  return counts;
}

Result<std::vector<Problem>> write_rows(Session& session, const std::list<StagedTable>& tables,
                                        Suspensions& suspensions) {
  std::vector<Problem> problems;
  if (write_statement(tables, {}).empty()) return problems;
  HELIUM_ASSIGN(const Row tracking, session.query_one("SELECT current_setting('track_counts')::boolean"));
  if (!tracking.boolean(0)) {
    return fail(ErrorCode::kInvalid, "check the written rows: the target has track_counts = off",
                "Set track_counts = on for the target's endpoint.");
  }

  TableSet reinserted;
  CountsByTable before;
  for (bool is_written = false; !is_written;) {
    HELIUM_ASSIGN(before, read_write_counts(session));
    HELIUM_ASSIGN(is_written, try_write(session, tables, reinserted, suspensions));
  }
  HELIUM_ASSIGN(CountsByTable excess, read_write_counts(session, before));
  std::vector<std::string> written_oids;
  for (const StagedTable& table : tables) {
    WriteCounts planned = table.outcome().writes;
    if (reinserted.contains(&table))
      planned = {planned.inserted + planned.updated, 0, planned.deleted + planned.updated};
    add_counts(excess[table.layout().root_oid], planned, -1);
    written_oids.push_back(std::to_string(table.layout().oid));
  }
  for (const auto& [oid, counts] : excess) {
    if (counts == WriteCounts()) continue;
    HELIUM_ASSIGN(problems.emplace_back(), describe_unplanned(session, oid, counts, written_oids));
  }
  return problems;
}

}  // namespace helium::diff::merge
