#include "diff/merge/write_rows.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdint>
#include <map>
#include <utility>

#include "diff/base/quote.h"

namespace helium::diff::merge {
namespace {

// Returns pairs of statements that suspend and restore something. Version 14 marks a partition's copy of a trigger as
// internal.
constexpr const char* kFindSuspensions = R"(
  WITH tree (oid) AS (SELECT $1::oid UNION SELECT relid::oid FROM pg_partition_tree($1::oid)),
  hooks (relation, kind, name, state) AS (
    SELECT tgrelid, 'TRIGGER', tgname, tgenabled FROM pg_trigger
    WHERE tgconstraint = 0 AND (NOT tgisinternal OR tgparentid <> 0)
    UNION ALL
    SELECT ev_class, 'RULE', rulename, ev_enabled FROM pg_rewrite WHERE ev_class = $1::oid)
  SELECT format('ALTER TABLE ONLY %s DISABLE %s %I', relation::regclass, kind, name),
         format('ALTER TABLE ONLY %s ENABLE %s %s %I', relation::regclass,
                CASE state WHEN 'A' THEN 'ALWAYS' END, kind, name)
  FROM hooks WHERE relation IN (TABLE tree) AND state IN ('O', 'A')
  UNION ALL
  SELECT format('ALTER TABLE %s NO FORCE ROW LEVEL SECURITY', oid::regclass),
         format('ALTER TABLE %s FORCE ROW LEVEL SECURITY', oid::regclass)
  FROM pg_class WHERE oid = $1::oid AND relrowsecurity AND relforcerowsecurity)";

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

// Functions in constraints, defaults and indexes may rely on the database's search_path. pg_catalog stays first, so
// the merge's own operators keep their meaning.
constexpr const char* kUseApplicationPath = R"(
  SELECT set_config('search_path', concat_ws(', ', 'pg_catalog', nullif(reset_val, ''), 'pg_temp'), true)
  FROM pg_settings WHERE name = 'search_path')";

using CountsByTable = std::map<uint32_t, WriteCounts>;

void add_counts(WriteCounts& sum, const WriteCounts& counts, int sign) {
  sum.inserted += sign * counts.inserted;
  sum.updated += sign * counts.updated;
  sum.deleted += sign * counts.deleted;
}

Status add_counters(Session& session, CountsByTable& sums, int sign) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kReadWriteCounts));
  for (const Row& row : rows) add_counts(sums[row.oid(0)], {row.number(1), row.number(2), row.number(3)}, sign);
  return {};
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
  return Problem{.kind = "cascade",
                 .message = fmt::format("the merge would {} in table {} than planned{}", fmt::join(effects, " and "),
                                        row.text(0), row.is_null(1) ? "" : ", through foreign key " + row.text(1)),
                 .hint = row.is_null(1)
                             ? "A foreign key or a constraint trigger changes this table. Make those changes in the "
                               "first script, or disable the trigger there and enable it in the second script."
                             : "The target has rows that refer to a row that the source deleted or changed. Delete or "
                               "change them in the target, or restore the row in the source, and merge again.",
                 .object = row.text(0),
                 .constraint = row.text(1)};
}

}  // namespace

Status Suspensions::suspend_triggers_and_policies(const TableLayout& table) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session_.query(kFindSuspensions, {std::to_string(table.oid)}));
  for (const Row& row : rows) HELIUM_TRY(suspend(row.text(0), row.text(1)));
  return {};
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

// PostgreSQL runs a data-modifying CTE when the main query first reads it, and it evaluates an array's elements in
// order. Deletes come first so that their unique values are free for the other rows.
std::string write_statement(const std::list<StagedTable>& tables) {
  std::vector<std::string> steps;
  for (const StagedTable& table : tables) {
    if (table.outcome().writes.deleted > 0) steps.push_back(table.sql().delete_rows());
  }
  for (const StagedTable& table : tables) {
    if (table.outcome().writes.updated > 0) steps.push_back(table.sql().update_rows(table.is_updated()));
  }
  for (const StagedTable& table : tables) {
    if (table.outcome().writes.inserted > 0) steps.push_back(table.sql().insert_rows());
  }
  if (steps.size() <= 1) return steps.empty() ? "" : steps[0];
  std::vector<std::string> reads;
  for (size_t i = 0; i < steps.size(); ++i) {
    steps[i] = fmt::format("step_{} AS ({} RETURNING 1)", i, steps[i]);
    reads.push_back(fmt::format("(SELECT pg_catalog.count(*) FROM step_{})", i));
  }
  return fmt::format("WITH {} SELECT ARRAY[{}]", fmt::join(steps, ",\n"), fmt::join(reads, ", "));
}

Result<std::vector<Problem>> write_rows(Session& session, const std::list<StagedTable>& tables) {
  std::vector<Problem> problems;
  const std::string statement = write_statement(tables);
  if (statement.empty()) return problems;
  HELIUM_ASSIGN(const Row tracking, session.query_one("SELECT current_setting('track_counts')::boolean"));
  if (!tracking.boolean(0)) {
    return fail(ErrorCode::kInvalid, "check the written rows: the target has track_counts = off",
                "Set track_counts = on for the target's endpoint.");
  }

  CountsByTable excess;
  std::vector<std::string> written_oids;
  for (const StagedTable& table : tables) {
    add_counts(excess[table.layout().root_oid], table.outcome().writes, -1);
    written_oids.push_back(std::to_string(table.layout().oid));
  }
  HELIUM_TRY(add_counters(session, excess, -1));
  HELIUM_TRY(session.execute(kUseApplicationPath));
  HELIUM_TRY(session.execute(statement));
  HELIUM_TRY(session.execute("SET CONSTRAINTS ALL IMMEDIATE; SET LOCAL search_path = pg_catalog, pg_temp"));
  HELIUM_TRY(add_counters(session, excess, 1));
  for (const auto& [oid, counts] : excess) {
    if (counts == WriteCounts()) continue;
    HELIUM_ASSIGN(problems.emplace_back(), describe_unplanned(session, oid, counts, written_oids));
  }
  return problems;
}

}  // namespace helium::diff::merge
