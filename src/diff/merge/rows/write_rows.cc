#include "diff/merge/rows/write_rows.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "common/base/text/json.h"
#include "diff/base/quote.h"

namespace helium::diff::merge {
namespace {

// Returns a table, and statements that suspend and restore something there. Version 14 marks a partition's copy of a
// trigger as internal.
constexpr const char* kFindTriggers = R"(
  WITH tree (oid) AS (SELECT $1::oid UNION SELECT relid::oid FROM pg_partition_tree($1::oid)),
  hooks (relation, kind, name, state) AS (
    SELECT tgrelid, 'TRIGGER', tgname, tgenabled FROM pg_trigger
    WHERE tgconstraint = 0 AND (NOT tgisinternal OR tgparentid <> 0)
    UNION ALL
    SELECT ev_class, 'RULE', rulename, ev_enabled FROM pg_rewrite WHERE ev_class = $1::oid),
  changes (relation, off_clause, on_clause) AS (
    SELECT relation, format('DISABLE %s %I', kind, name),
           format('ENABLE %s %s %I', CASE state WHEN 'A' THEN 'ALWAYS' END, kind, name)
    FROM hooks WHERE relation IN (TABLE tree) AND state IN ('O', 'A')
    UNION ALL
    SELECT oid, 'NO FORCE ROW LEVEL SECURITY', 'FORCE ROW LEVEL SECURITY'
    FROM pg_class WHERE oid = $1::oid AND relrowsecurity AND relforcerowsecurity)
  SELECT relation, alter_table || off_clause, alter_table || on_clause
  FROM changes, format('ALTER TABLE ONLY %s ', relation::regclass) alter_table)";

constexpr const char* kFindIdentities = R"(
  SELECT attrelid, alter_column || 'BY DEFAULT', alter_column || 'ALWAYS'
  FROM pg_attribute, format('ALTER TABLE %s ALTER %I SET GENERATED ', attrelid::regclass, attname) alter_column
  WHERE attrelid = $1::oid AND attidentity = 'a' AND NOT attisdropped)";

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

// Returns an index that is checked after each row, and the statements that drop it and create it again.
// A published replica identity stays, because a subscriber could not apply an exchange of its values.
constexpr const char* kFindImmediateIndex = R"(
  SELECT indexrelid, coalesce(alter_table || ' DROP CONSTRAINT ' || quote_ident(conname), 'DROP INDEX ' || name),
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
  WHERE indexrelid = to_regclass($1) AND indimmediate
    AND NOT (indisreplident AND indrelid IN (SELECT relid FROM pg_publication, pg_get_publication_tables(pubname::text))))";

// Returns the foreign keys whose ON UPDATE CASCADE does not act while an index is deferred.
constexpr const char* kFindCascades = R"(
  SELECT conrelid::regclass, coalesce(pg_partition_root(conrelid)::oid, conrelid), json_agg(c.attname),
         coalesce(pg_partition_root(confrelid)::oid, confrelid), json_agg(p.attname),
         string_agg(format('p.%I OPERATOR(%s.%s) c.%I', p.attname, oprnamespace::regnamespace, oprname, c.attname), ' AND '),
         bool_or(p.attgenerated <> '')
  FROM pg_constraint k, unnest(conkey, confkey, conpfeqop) keys (own, other, equality), pg_attribute c, pg_attribute p, pg_operator o
  WHERE conindid = to_regclass($1) AND confupdtype = 'c' AND o.oid = equality
    AND (c.attrelid, c.attnum, p.attrelid, p.attnum) = (conrelid, own, confrelid, other)
  GROUP BY k.oid, conrelid, confrelid)";

// A subtransaction that has written holds a lock on its own xid.
constexpr const char* kCurrentSubtransaction = R"(
  SELECT transactionid FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'transactionid'
  ORDER BY age(transactionid) LIMIT 1)";

// Returns true if the merge itself writes every reference that those foreign keys would have changed.
Result<bool> writes_all_references(Session& session, const std::list<StagedTable>& tables, const std::string& index) {
  HELIUM_ASSIGN(const std::vector<Row> cascades, session.query(kFindCascades, {index}));
  for (const Row& cascade : cascades) {
    if (cascade.boolean(6)) return false;
    std::string except_written;
    for (const StagedTable& each : tables) {
      if (each.layout().root_oid == cascade.oid(1) && each.outcome().writes.updated + each.outcome().writes.deleted > 0)
        except_written +=
            " EXCEPT SELECT t.tableoid, t.ctid " + each.sql().rows_losing_values(parse_json(cascade.text(2)));
    }
    for (const StagedTable& each : tables) {
      if (each.layout().root_oid != cascade.oid(3) || each.outcome().writes.updated == 0) continue;
      const std::string moved = each.sql().rows_losing_values(parse_json(cascade.text(4)));
      // This waits for the transactions that are adding references, and keeps others from doing so.
      HELIUM_TRY(session.query(fmt::format("SELECT count(*) FROM (SELECT {} FOR UPDATE OF t) locked", moved)));
      HELIUM_ASSIGN(
          const std::vector<Row> missed,
          session.query(fmt::format("SELECT c.tableoid, c.ctid FROM {} c JOIN (SELECT t.* {}) p ON {}{} LIMIT 1",
                                    cascade.text(0), moved, cascade.text(5), except_written)));
      if (!missed.empty()) return false;
    }
  }
  return true;
}

void add_counts(WriteCounts& sum, const WriteCounts& counts, int sign) {
  sum.inserted += sign * counts.inserted;
  sum.updated += sign * counts.updated;
  sum.deleted += sign * counts.deleted;
}

// PostgreSQL runs a data-modifying CTE when the main query first reads it, and it evaluates an array's elements in
// order. Deletes come first so that their unique values are free for the other rows. Returns an empty string if there
// is nothing to write.
std::string write_statement(const std::list<StagedTable>& tables) {
  std::vector<std::string> steps, reads;
  std::string only_statement;
  const auto add = [&](const std::string& statement) {
    const std::string name = fmt::format("step_{}", steps.size());
    steps.push_back(fmt::format("{} AS ({} RETURNING 1)", name, statement));
    reads.push_back(fmt::format("(SELECT pg_catalog.count(*) FROM {})", name));
    only_statement = statement;
  };
  for (const StagedTable& table : tables) {
    if (table.outcome().writes.deleted > 0) add(table.sql().delete_rows());
  }
  for (const StagedTable& table : tables) {
    if (table.outcome().writes.updated > 0) add(table.sql().update_rows(table.is_updated()));
  }
  for (const StagedTable& table : tables) {
    if (table.outcome().writes.inserted > 0) add(table.sql().insert_rows());
  }
  if (steps.size() <= 1) return only_statement;
  return fmt::format("WITH {} SELECT ARRAY[{}]", fmt::join(steps, ",\n"), fmt::join(reads, ", "));
}

// PostgreSQL checks a unique index after each row, so an update fails if it moves a value from one row to another. This
// then defers that index and returns nothing, instead of the xid of its subtransaction. Deleting and inserting the rows
// instead would lose the update of a session that is waiting for one of them.
Result<std::optional<uint32_t>> try_write(Session& session, const std::list<StagedTable>& tables,
                                          std::set<std::string>& deferred, Suspensions& suspensions) {
  HELIUM_TRY(session.execute(std::string("SAVEPOINT write; ") + kUseApplicationSettings));
  const Result<uint64_t> written = session.execute(write_statement(tables));
  if (written) {
    HELIUM_TRY(session.execute("SET CONSTRAINTS ALL IMMEDIATE"));
    HELIUM_TRY(session.execute("SET LOCAL search_path = pg_catalog, pg_temp; SET LOCAL TimeZone = 'UTC'"));
    HELIUM_ASSIGN(const Row xid, session.query_one(kCurrentSubtransaction));
    HELIUM_TRY(session.execute("RELEASE write"));
    return xid.oid(0);
  }
  const SqlError error = session.last_error();
  const bool has_updates = std::ranges::any_of(tables, [&](const StagedTable& each) {
    const TableLayout& layout = each.layout();
    return each.outcome().writes.updated > 1 &&
           (layout.is_partitioned || (layout.schema == error.schema && layout.name == error.table));
  });
  const std::string index = quote_qualified(error.schema, error.constraint);
  if ((error.sqlstate != "23505" && error.sqlstate != "23P01") || !has_updates || !deferred.insert(index).second)
    return fail(written.error());
  HELIUM_TRY(session.execute("ROLLBACK TO write; RELEASE write"));
  HELIUM_ASSIGN(const bool may_defer, writes_all_references(session, tables, index));
  if (may_defer) HELIUM_TRY(suspensions.defer_index(index));  // Otherwise the next attempt reports the same error.
  return std::nullopt;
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

Status Suspensions::suspend_triggers(const TableLayout& table) {
  return suspend("triggers", kFindTriggers, std::to_string(table.oid));
}

Status Suspensions::defer_index(const std::string& quoted_name) {
  return suspend("index", kFindImmediateIndex, quoted_name);
}

Status Suspensions::suspend_identities(const StagedTable& table) {
  const TableLayout& layout = table.layout();
  for (size_t i = 0; i < layout.columns.size(); ++i) {
    if (layout.columns[i].is_identity_always && table.is_updated()[i])
      return suspend("identities", kFindIdentities, std::to_string(layout.oid));
  }
  return {};
}

// On an endpoint, something remains only if the role is not its owner, and ALTER TABLE then reports that.
Status Suspensions::suspend(const char* kind, const char* query, const std::string& relation) {
  HELIUM_ASSIGN(const std::vector<Row> found, session_.query(query, {relation}));
  if (found.empty()) return {};
  std::set<uint32_t> oids;
  for (const Row& row : found) oids.insert(row.oid(0));
  for (const uint32_t oid : oids)
    HELIUM_TRY(session_.execute(fmt::format("SET LOCAL helium_merge.suspend = '{} {}'", kind, oid)));
  HELIUM_ASSIGN(const std::vector<Row> remaining, session_.query(query, {relation}));
  for (const Row& row : remaining) {
    HELIUM_TRY(session_.execute(row.text(1)));
    undo_.push_back(row.text(2));
  }
  return {};
}

Status Suspensions::restore() {
  HELIUM_TRY(session_.execute("SET LOCAL helium_merge.suspend = 'nothing'"));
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

Result<WrittenRows> write_rows(Session& session, const std::list<StagedTable>& tables, Suspensions& suspensions) {
  WrittenRows written;
  if (write_statement(tables).empty()) return written;
  HELIUM_ASSIGN(const Row tracking, session.query_one("SELECT current_setting('track_counts')::boolean"));
  if (!tracking.boolean(0)) {
    return fail(ErrorCode::kInvalid, "check the written rows: the target has track_counts = off",
                "Set track_counts = on for the target's endpoint.");
  }

  std::set<std::string> deferred;
  CountsByTable before;
  while (!written.xid) {
    HELIUM_ASSIGN(before, read_write_counts(session));
    HELIUM_ASSIGN(written.xid, try_write(session, tables, deferred, suspensions));
  }
  HELIUM_ASSIGN(CountsByTable excess, read_write_counts(session, before));
  std::vector<std::string> written_oids;
  for (const StagedTable& table : tables) {
    add_counts(excess[table.layout().root_oid], table.outcome().writes, -1);
    written_oids.push_back(std::to_string(table.layout().oid));
  }
  for (const auto& [oid, counts] : excess) {
    if (counts == WriteCounts()) continue;
    HELIUM_ASSIGN(written.problems.emplace_back(), describe_unplanned(session, oid, counts, written_oids));
  }
  return written;
}

}  // namespace helium::diff::merge
