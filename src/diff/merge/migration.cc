#include "diff/merge/migration.h"

#include <map>
#include <nlohmann/json.hpp>
#include <ranges>
#include <utility>

#include "diff/base/job.h"
#include "diff/merge/merge_log.h"
#include "diff/merge/user_sql.h"
#include "diff/merge/rows/write_rows.h"
#include "diff/schema/raw_catalog.h"
#include "diff/schema/read_catalog.h"

namespace helium::diff::merge {
namespace {

// Lists the partial effects of a migration on the copy of the base. It reads the schema before and after the migration.
class PartialEffectReader {
 public:
  PartialEffectReader(Session& session, const MergeInput& input) : session_(session), earlier_(input.partial_effects) {}

  Status read_before() {
    HELIUM_ASSIGN(const Row tables,
                  session_.query_one("SELECT array_agg(oid), array_agg(relnatts) FROM pg_class "
                                     "WHERE oid >= 16384 AND relkind IN ('r', 'p') AND NOT relispartition"));
    column_counts_ = {tables.value(0), tables.value(1)};
    for (PartialEffect& effect : earlier_) {
      if (effect.table.empty()) continue;
      HELIUM_ASSIGN(const std::vector<Row> found, find_tables(effect));
      if (effect.table_oid == 0 && !found.empty()) effect.table_oid = found[0].oid(0);
      if (effect.kind != PartialEffect::Kind::kTakenRows) continue;
      for (const Row& table : found) {
        HELIUM_ASSIGN(std::string files, read_files(table.oid(1)));
        taken_trees_[&effect].push_back({table.oid(1), std::move(files)});
      }
    }
    return {};
  }

  Result<std::vector<PartialEffect>> list(const MigrationEffects& migrated,
                                          const std::vector<TableOutcome>& written) const {
    using enum PartialEffect::Kind;
    std::vector<PartialEffect> effects;
    for (const PartialEffect& effect : earlier_) {
      if (effect.kind == kRepeatedRows) continue;  // The merge of the previous migration has reported it.
      effects.push_back(effect);
      HELIUM_ASSIGN(const bool is_repeated,
                    effect.kind == kTakenRows ? is_written(effect, migrated) : Result<bool>(false));
      if (is_repeated) effects.back().kind = kRepeatedRows;
    }
    const auto add = [&](PartialEffect effect) -> Status {
      HELIUM_ASSIGN(const std::vector<Row> found, find_tables(effect));
      if (found.empty()) return fail(ErrorCode::kInternal, "a table that the migration has changed does not exist");
      effect.table_oid = found[0].oid(0);
      effect.schema = found[0].text(2);
      effect.table = found[0].text(3);
      effects.push_back(std::move(effect));
      return {};
    };
    for (const TableOutcome& table : written | std::views::take(kMaxListEntries))
      HELIUM_TRY(add({.kind = kMigratedRows, .schema = table.schema, .table = table.name, .writes = table.writes}));
    for (const RemovedChild& child : migrated.removed_children | std::views::take(kMaxListEntries))
      HELIUM_TRY(
          add({.kind = kRemovedChild, .text = child.name, .table_oid = child.parent_oid, .child_oid = child.oid}));
    HELIUM_ASSIGN(const std::vector<Row> columns,
                  session_.query("SELECT attrelid, attname, attnum FROM unnest($1::oid[], $2::int[]) t (oid, count) "
                                 "JOIN pg_attribute ON attrelid = t.oid AND attnum > count AND NOT attisdropped "
                                 "ORDER BY 1, 3",
                                 column_counts_));
    for (const Row& column : columns | std::views::take(kMaxListEntries)) {
      if (migrated.written_tables.contains(column.oid(0))) continue;
      HELIUM_TRY(add({.kind = kNewColumn,
                      .text = column.text(1),
                      .table_oid = column.oid(0),
                      .column_number = static_cast<int32_t>(column.number(2))}));
    }
    return effects;
  }

 private:
  struct Tree {
    uint32_t root = 0;
    std::string files;
  };

  // Returns the OID, the root's OID, the schema and the name of each table that has the effect's OID or its name.
  // The condition is written so that it can use the indexes of pg_class.
  Result<std::vector<Row>> find_tables(const PartialEffect& effect) const {
    return session_.query(
        "SELECT c.oid, coalesce(pg_partition_root(c.oid)::oid, c.oid), nspname, relname FROM pg_class c "
        "JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind IN ('r', 'p') "
        "AND (c.oid = $1::oid OR relname = $3) AND (c.oid = $1::oid OR nspname = $2)",
        {std::to_string(effect.table_oid), effect.schema, effect.table});
  }

  Result<std::string> read_files(uint32_t root) const {
    HELIUM_ASSIGN(const Row row,
                  session_.query_one("SELECT coalesce(array_agg(relfilenode ORDER BY oid), '{}') FROM pg_class "
                                     "WHERE oid = $1::oid OR oid IN (SELECT relid FROM pg_partition_tree($1::oid))",
                                     {std::to_string(root)}));
    return row.text(0);
  }

  // A conversion writes a new file instead of rows. The rows of a table that is missing may be in any table.
  Result<bool> is_written(const PartialEffect& taken, const MigrationEffects& migrated) const {
    if (!taken_trees_.contains(&taken)) return !migrated.written_tables.empty();
    for (const Tree& tree : taken_trees_.at(&taken)) {
      HELIUM_ASSIGN(const std::string files, read_files(tree.root));
      if (migrated.written_tables.contains(tree.root) || files != tree.files) return true;
    }
    return false;
  }

  Session& session_;
  std::vector<PartialEffect> earlier_;
  Values column_counts_;  // an array of the tables' OIDs, and one of their numbers of columns
  std::map<const PartialEffect*, std::vector<Tree>> taken_trees_;  // for elements of earlier_
};

}  // namespace

Result<MigrationEffects> migrate(Session& session, const std::string& sql, Outcome& outcome) {
  HELIUM_ASSIGN(const schema::RawCatalog schema_before, schema::read_raw_catalog(session));
  HELIUM_ASSIGN(const CountsByTable counts_before, read_write_counts(session));
  HELIUM_ASSIGN(
      const Row links,
      session.query_one("SELECT array_agg(inhparent), array_agg(inhrelid), array_agg(inhrelid::regclass::text) "
                        "FROM pg_inherits JOIN pg_class c ON c.oid = inhparent WHERE relkind IN ('r', 'p')"));
  report_progress("migration", "running the migration");
  HELIUM_TRY(run_migration(session, sql));
  HELIUM_ASSIGN(const CountsByTable counts, read_write_counts(session, counts_before));
  HELIUM_ASSIGN(const schema::RawCatalog schema_after, schema::read_raw_catalog(session));

  HELIUM_ASSIGN(const std::vector<Row> filtered,
                session.query("SELECT DISTINCT relation::regclass FROM pg_locks WHERE pid = pg_backend_pid() "
                              "AND mode IN ('AccessShareLock', 'RowExclusiveLock') AND row_security_active(relation)"));
  for (const Row& table : filtered) {
    outcome.not_merged.push_back({"hidden rows of " + table.text(0),
                                  "Row security applies to the migration, so it may not see all rows. If the policies "
                                  "need a setting, add that SET to the file."});
  }

  MigrationEffects effects;
  for (const auto& [key, fields] : schema_before)
    if (!schema_after.contains(key)) effects.changed_objects.push_back("dropped " + key.first + " " + key.second);
  for (const auto& [key, fields] : schema_after) {
    if (!schema_before.contains(key) || schema_before.at(key) != fields)
      effects.changed_objects.push_back(key.first + " " + key.second);
  }
  if (links.value(0)) {
    HELIUM_ASSIGN(
        const std::vector<Row> removed,
        session.query(
            "SELECT name, child, parent FROM unnest($1::oid[], $2::oid[], $3::text[]) link (parent, child, name) "
            "JOIN pg_class c ON c.oid = parent "
            "WHERE NOT EXISTS (SELECT FROM pg_inherits WHERE (inhparent, inhrelid) = (parent, child)) ORDER BY 1",
            {links.text(0), links.text(1), links.text(2)}));
    for (const Row& child : removed) effects.removed_children.push_back({child.text(0), child.oid(1), child.oid(2)});
  }
  HELIUM_ASSIGN(
      const std::vector<Row> tables,
      session.query("SELECT c.oid, nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace "
                    "WHERE c.oid >= 16384 AND relkind IN ('r', 'p') ORDER BY 2, 3"));
  for (const Row& table : tables) {
    const auto written = counts.find(table.oid(0));
    if (written == counts.end() || written->second == WriteCounts()) continue;
    add_table_outcome(outcome, {.schema = table.text(1), .name = table.text(2), .writes = written->second});
    effects.written_tables.insert(table.oid(0));
    if (written->second.inserted > 0) effects.tables_with_inserts.insert(table.oid(0));
  }
  return effects;
}

Result<nlohmann::json> run_migrate_job(const nlohmann::json& job) {
  HELIUM_ASSIGN(const MergeInput input, parse_merge_input(job));
  HELIUM_ASSIGN(const std::unique_ptr<Session> session, Session::connect(job.at("target")));
  HELIUM_ASSIGN(const MergeHistory history,
                begin_merge(*session, std::chrono::steady_clock::now() + input.lock_timeout));
  const LoggedMerge request = describe_request(input, {}, history);
  Outcome outcome{.name = "blocked"};
  check_history(history, request, outcome);
  if (!outcome.problems.empty()) return to_json(outcome);

  PartialEffectReader partial_effects(*session, input);
  HELIUM_TRY(partial_effects.read_before());
  HELIUM_ASSIGN(const schema::Catalog base, schema::read_catalog(*session));
  const Result<MigrationEffects> effects = migrate(*session, input.migration, outcome);
  if (!effects) {
    std::optional<Problem> problem =
        explain_error(session->last_error(), "run the migration on a copy of the merge base", SqlOrigin::kMigration);
    if (!problem || effects.error().code != ErrorCode::kInvalid) return fail(effects.error());
    outcome.problems.push_back(std::move(*problem));
    return to_json(outcome);
  }
  HELIUM_ASSIGN(outcome.partial_effects, partial_effects.list(*effects, outcome.tables));
  HELIUM_ASSIGN(const schema::Catalog copy, schema::read_catalog(*session));
  HELIUM_ASSIGN(outcome.xid, record_merge(*session, request, outcome, input.signing_key));
  HELIUM_TRY(session->execute("CLOSE ALL"));  // COMMIT would run the query of a cursor WITH HOLD.
  HELIUM_TRY(session->execute("COMMIT"));
  outcome.name = "merged";
  nlohmann::json result = to_json(outcome);
  result["to_base"] = schema::list_identities_before_migration(copy, base);
  result["changes_schema"] = !effects->changed_objects.empty();
  return Result<nlohmann::json>(std::in_place, std::move(result));
}

}  // namespace helium::diff::merge
