#include "diff/merge/migration.h"

#include <nlohmann/json.hpp>
#include <ranges>
#include <utility>

#include "diff/base/job.h"
#include "diff/merge/merge_log.h"
#include "diff/merge/user_sql.h"
#include "diff/merge/rows/write_rows.h"
#include "diff/schema/raw_catalog.h"

namespace helium::diff::merge {
namespace {

// The partition tree that has the table of a partial effect, as it was before a migration.
struct TreeOfEffect {
  uint32_t root = 0;  // It is 0 if the table was renamed or dropped since the effect.
  std::string files{};
};

Result<std::string> read_files(Session& session, uint32_t root) {
  HELIUM_ASSIGN(
      const Row row,
      session.query_one("SELECT coalesce(array_agg(relfilenode ORDER BY oid), '{}') FROM pg_class WHERE oid = $1::oid "
                        "OR oid IN (SELECT relid FROM pg_partition_tree($1::oid))",
                        {std::to_string(root)}));
  return row.text(0);
}

// Returns an element for each effect.
Result<std::vector<TreeOfEffect>> read_trees(Session& session, const std::vector<PartialEffect>& effects) {
  std::vector<TreeOfEffect> trees;
  for (const PartialEffect& effect : effects) {
    TreeOfEffect& tree = trees.emplace_back();
    if (effect.kind != PartialEffect::Kind::kMove && effect.kind != PartialEffect::Kind::kTakenRows) continue;
    HELIUM_ASSIGN(const std::vector<Row> found,
                  session.query("SELECT coalesce(pg_partition_root(c.oid)::oid, c.oid) FROM pg_class c "
                                "JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $1 AND relname = $2",
                                {effect.schema, effect.table}));
    if (found.empty()) continue;
    tree.root = found[0].oid(0);
    HELIUM_ASSIGN(tree.files, read_files(session, tree.root));
  }
  return trees;
}

// A migration that writes to the table of a move is taken to complete that move.
Status list_effects_of_migration(Session& session, const MergeInput& input, const std::vector<TreeOfEffect>& trees,
                                 const MigrationEffects& migrated, Outcome& outcome) {
  using enum PartialEffect::Kind;
  for (size_t i = 0; i < trees.size(); ++i) {
    PartialEffect effect = input.partial_effects[i];
    const uint32_t root = trees[i].root;
    bool is_written = root == 0 ? !migrated.written_tables.empty() : migrated.written_tables.contains(root);
    if (effect.kind == kRepeatedRows || (effect.kind == kMove && is_written)) continue;
    if (effect.kind == kTakenRows && root != 0) {  // A conversion writes a new file instead of rows.
      HELIUM_ASSIGN(const std::string files, read_files(session, root));
      is_written |= files != trees[i].files;
    }
    outcome.partial_effects.push_back(effect);
    if (std::exchange(effect.kind, kRepeatedRows) == kTakenRows && is_written)
      outcome.partial_effects.push_back(effect);
  }
  for (const TableOutcome& table : outcome.tables | std::views::take(kMaxListEntries))
    outcome.partial_effects.push_back(
        {kMigratedRows, input.source.branch_id, "", table.schema, table.name, table.writes});
  for (const std::string& child : migrated.removed_children | std::views::take(kMaxListEntries))
    outcome.partial_effects.push_back({kRemovedChild, input.source.branch_id, child});
  return {};
}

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
            "SELECT DISTINCT name FROM unnest($1::oid[], $2::oid[], $3::text[]) link (parent, child, name) "
            "JOIN pg_class c ON c.oid = parent "
            "WHERE NOT EXISTS (SELECT FROM pg_inherits WHERE (inhparent, inhrelid) = (parent, child)) ORDER BY 1",
            {links.text(0), links.text(1), links.text(2)}));
    for (const Row& child : removed) effects.removed_children.push_back(child.text(0));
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

  HELIUM_ASSIGN(const std::vector<TreeOfEffect> trees, read_trees(*session, input.partial_effects));
  const Result<MigrationEffects> effects = migrate(*session, input.migration, outcome);
  if (!effects) {
    std::optional<Problem> problem =
        explain_error(session->last_error(), "run the migration on a copy of the merge base", SqlOrigin::kMigration);
    if (!problem || effects.error().code != ErrorCode::kInvalid) return fail(effects.error());
    outcome.problems.push_back(std::move(*problem));
    return to_json(outcome);
  }
  HELIUM_TRY(list_effects_of_migration(*session, input, trees, *effects, outcome));
  HELIUM_ASSIGN(outcome.xid, record_merge(*session, request));
  HELIUM_TRY(session->execute("CLOSE ALL"));  // COMMIT would run the query of a cursor WITH HOLD.
  HELIUM_TRY(session->execute("COMMIT"));
  outcome.name = "merged";
  nlohmann::json result = to_json(outcome);
  result["changes_schema"] = !effects->changed_objects.empty();
  return Result<nlohmann::json>(std::in_place, std::move(result));
}

}  // namespace helium::diff::merge
