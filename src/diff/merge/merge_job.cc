#include "diff/merge/merge_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <list>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/failpoint.h"
#include "diff/base/job.h"
#include "diff/base/quote.h"
#include "diff/merge/merge_log.h"
#include "diff/merge/migration.h"
#include "diff/merge/risks/changed_keys.h"
#include "diff/merge/risks/concurrent_ddl.h"
#include "diff/merge/risks/dropped_tables.h"
#include "diff/merge/risks/missed_rows.h"
#include "diff/merge/risks/partial_effects.h"
#include "diff/merge/risks/table_trees.h"
#include "diff/merge/risks/tables_created_again.h"
#include "diff/merge/risks/unlogged_tables.h"
#include "diff/merge/risks/unmerged_changes.h"
#include "diff/merge/rows/conflict_log.h"
#include "diff/merge/rows/serial_keys.h"
#include "diff/merge/rows/target_table.h"
#include "diff/merge/rows/write_rows.h"
#include "diff/merge/sequences.h"
#include "diff/merge/stored_code.h"
#include "diff/merge/user_sql.h"
#include "diff/schema/read_catalog.h"
#include "diff/schema/schema_diff.h"

namespace helium::diff::merge {
namespace {

constexpr int kMaxAttempts = 5;

void hit_merge_failpoint() { hit_failpoint(Failpoint::kMergeDiesAtStep); }

// An undo of a partition and an undo of its root can revert the same rows.
void add_partitions(const schema::Comparison& comparison, const Summary& summary, LoggedMerge& undo) {
  const schema::CatalogIndex index(comparison.b);
  for (const DiffTable& table : summary.tables) {
    const schema::ObjectId root =
        table.b && table.is_partitioned ? comparison.b.find_relation(table.b->oid) : schema::kNone;
    if (root == schema::kNone) continue;
    for (const schema::ObjectId id : index.partition_tree(root))
      undo.tables.insert(std::to_string(comparison.b[id].oid));
  }
}

// What all attempts share.
struct MergeJob {
  MergeInput input;
  DiffReader diff;
  BaseRows base;
  schema::Comparison comparison{};
  schema::RawCatalog raw_base{}, raw_source{};
  std::string diff_digest{};
  WrittenPartitions written_partitions{};
  std::vector<PartialMove> partial_moves{};
  bool should_retry = false;  // An attempt sets this if it has failed only because of other transactions.
  // An attempt sets these if it could not lock the rows and sequences while it held the locks of its SQL.
  std::vector<std::pair<const DiffTable*, TableLayout>> busy_tables{};
  std::vector<SequenceValue> busy_sequences{};
};

// One attempt to merge, which is one transaction.
class MergeAttempt {
 public:
  MergeAttempt(Session& session, MergeJob& job, ConflictLog log)
      : session_(session), job_(job), input_(job.input), summary_(job.diff.summary()), log_(std::move(log)) {
    outcome_.diff_digest = job.diff_digest;
  }

  // If this fails, the caller must roll the transaction back.
  Result<Outcome> run();

 private:
  Status run_steps();
  Status begin();
  Status run_own_migration();
  Status plan_schema();
  Status check_changes();
  Status commit_enum_values();
  Status run_first_script();
  Status stage_tables();
  Status lock_rows();
  Status decide();
  Status write();
  Status advance();
  Status request_base();
  Status run_second_script();
  Status check_schema();
  Status record();
  Status list_stored_code();
  Status check_effects();

  schema::MigrationOptions migration_options() const;
  Status lock_tables(std::vector<Lock> locks);
  Status plan_locks_of_busy_rows(std::list<StagedTable>& staged, std::vector<Lock>& locks);
  Status check_plan_is_current();
  Status stage_table(const DiffTable& changes, const schema::TargetRelation& names);
  Status run_script(const std::string& script, std::string_view name);
  std::optional<schema::TargetRelation> target_names(const Relation& source,
                                                     const std::vector<DiffColumn>& columns) const;
  std::vector<SequenceValue> wanted_sequences() const;
  Deadline lock_deadline() const { return std::chrono::steady_clock::now() + input_.lock_timeout; }
  void add_schema_problems(const std::vector<schema::Problem>& problems, const char* kind, const char* hint);

  Session& session_;
  MergeJob& job_;
  const MergeInput& input_;
  const Summary& summary_;
  ConflictLog log_;
  Suspensions suspensions_{session_};

  Outcome outcome_;
  std::string activity_;  // what the merge is doing, for messages
  SqlOrigin origin_ = SqlOrigin::kMerge;
  LoggedMerge request_;
  std::optional<uint64_t> committed_xid_;  // It is set if an earlier job has merged the request.
  RelationsBefore relations_;
  std::optional<Deadline> locked_at_;  // when the merge began to hold locks on the application's tables
  MigrationEffects migrated_;
  SharedChanges shared_with_target_{input_.base_request_id};
  std::optional<KnownDdl> known_ddl_;  // from before the schema was first read
  std::optional<schema::SchemaMerge> schema_;
  DataMoves moves_;
  schema::Migration migration_;
  std::optional<MissedRows> missed_rows_;
  std::optional<schema::RawCatalog> raw_target_;
  std::optional<ColumnCounts> columns_before_script_;
  std::optional<StoredCodeList> code_before_scripts_;
  std::list<StagedTable> tables_;
};

Result<Outcome> MergeAttempt::run() {
  if (const Status status = run_steps(); !status) {
    if (status.error().code != ErrorCode::kInvalid) return fail(status.error());
    std::optional<Problem> problem = explain_error(session_.last_error(), activity_, origin_);
    if (!problem) return fail(status.error());
    outcome_.problems.push_back(std::move(*problem));
  } else if (locked_at_) {
    HELIUM_ASSIGN(outcome_.locks, relations_.held_locks(session_));
    const auto duration = std::chrono::steady_clock::now() - *locked_at_;
    outcome_.locked_ms = std::chrono::ceil<std::chrono::milliseconds>(duration).count();
  }
  for (const StagedTable& table : tables_) add_table_outcome(outcome_, table.outcome());
  if (std::optional<Problem> problem = log_.problem()) outcome_.problems.insert(outcome_.problems.begin(), *problem);
  if (input_.is_undo) std::ranges::for_each(outcome_.problems, reword_for_undo);
  HELIUM_TRY(log_.finish());

  const bool commits = !committed_xid_ && outcome_.problems.empty() && !input_.is_rehearsal;
  if (commits) report_progress("commit", "committing");
  hit_merge_failpoint();
  HELIUM_TRY(session_.execute(commits ? "COMMIT" : "ROLLBACK"));
  hit_merge_failpoint();
  outcome_.name = commits                     ? "merged"
                  : committed_xid_            ? "already_merged"
                  : outcome_.problems.empty() ? "ready"
                                              : "blocked";
  if (outcome_.name == "ready") outcome_.unused_resolutions = log_.unused_resolutions();
  if (!commits) outcome_.xid = committed_xid_;
  return std::move(outcome_);
}

Status MergeAttempt::run_steps() {
  for (const auto step : {&MergeAttempt::begin, &MergeAttempt::run_own_migration, &MergeAttempt::plan_schema,
                          &MergeAttempt::check_changes, &MergeAttempt::commit_enum_values,
                          &MergeAttempt::run_first_script, &MergeAttempt::stage_tables, &MergeAttempt::lock_rows,
                          &MergeAttempt::decide, &MergeAttempt::write, &MergeAttempt::run_second_script,
                          &MergeAttempt::check_schema, &MergeAttempt::record, &MergeAttempt::check_effects}) {
    HELIUM_TRY((this->*step)());
    hit_merge_failpoint();
    const bool has_conflicts = step == &MergeAttempt::decide && log_.problem();
    // One --accept covers all changed keys, so the user must see all of them.
    const bool seeks_more_keys = (step == &MergeAttempt::stage_tables || step == &MergeAttempt::lock_rows) &&
                                 std::ranges::all_of(outcome_.problems, &Problem::is_acceptable);
    if (committed_xid_ || (!outcome_.problems.empty() && !seeks_more_keys) || has_conflicts) break;
  }
  return {};
}

Status MergeAttempt::begin() {
  activity_ = "begin the merge";
  report_progress("prepare", "reading the target's schema");
  HELIUM_ASSIGN(const MergeHistory history, begin_merge(session_, lock_deadline()));
  if (const auto own = std::ranges::find(history, input_.request_id, &LoggedMerge::request_id); own != history.end()) {
    committed_xid_ = own->xid;
    return {};
  }
  if (input_.expected_diff_digest.value_or(outcome_.diff_digest) != outcome_.diff_digest) {
    outcome_.problems.push_back({.kind = "diff_changed",
                                 .message = "the diff had to be made again, and is not the one that was rehearsed",
                                 .hint = "Update the merge request, and review it again."});
  }
  if (input_.expected_previous && (history.empty() ? "" : history.back().request_id) != *input_.expected_previous) {
    outcome_.problems.push_back(
        {.kind = "base_changed",
         .message = "another merge into the target came first, and may have changed the merge base",
         .hint = "Update the merge request, and review it again."});
  }
  request_ = describe_request(input_, summary_, history);
  if (input_.is_undo) add_partitions(job_.comparison, summary_, request_);
  if (outcome_.enum_values.empty() && input_.bug != MergeBug::kUndoesTwice) check_history(history, request_, outcome_);
  HELIUM_ASSIGN(relations_, RelationsBefore::read(session_));
  return {};
}

// Takes the locks of the rehearsal together with `locks`, because take_locks() cannot release the locks of a script.
Status MergeAttempt::lock_tables(std::vector<Lock> locks) {
  activity_ = "lock the tables";
  std::list<StagedTable> busy;
  if (!locked_at_) {
    std::ranges::move(relations_.statements_for(input_.locks), std::back_inserter(locks));
    HELIUM_TRY(plan_locks_of_busy_rows(busy, locks));
  }
  HELIUM_TRY(take_locks(session_, std::move(locks), lock_deadline()));
  for (const StagedTable& table : busy) HELIUM_TRY(session_.execute(table.sql().drop_stage()));
  if (!locked_at_) locked_at_ = std::chrono::steady_clock::now();
  return check_plan_is_current();
}

// Stages the changes only to find their rows. If they do not fit a table yet, the SQL will change it, and so lock it.
Status MergeAttempt::plan_locks_of_busy_rows(std::list<StagedTable>& staged, std::vector<Lock>& locks) {
  HELIUM_ASSIGN(std::vector<Lock> sequence_locks, find_sequence_locks(session_, job_.busy_sequences));
  std::ranges::move(sequence_locks, std::back_inserter(locks));
  for (const auto& [changes, layout] : job_.busy_tables) {
    StagedTable& table = staged.emplace_back(session_, job_.diff, *changes, layout);
    HELIUM_TRY(session_.execute("SAVEPOINT busy"));
    const Result<uint64_t> fits = [&]() -> Result<uint64_t> {
      HELIUM_TRY(table.stage());
      return session_.execute("EXPLAIN " + table.sql().lock_rows());
    }();
    if (!fits && fits.error().code != ErrorCode::kInvalid) return fail(fits.error());
    HELIUM_TRY(session_.execute(fits ? "RELEASE busy" : "ROLLBACK TO busy; RELEASE busy"));
    if (fits && table.row_lock()) locks.push_back(*table.row_lock());
  }
  return {};
}

Status MergeAttempt::check_plan_is_current() {
  if (!known_ddl_) return {};
  HELIUM_ASSIGN(job_.should_retry, has_concurrent_ddl(session_, *known_ddl_));
  return job_.should_retry ? fail(ErrorCode::kTimeout, "they changed the schema") : Status();
}

Status MergeAttempt::run_own_migration() {
  if (input_.migration.empty()) return {};
  check_migrated_base(job_.comparison, job_.raw_base, job_.raw_source, outcome_);
  if (!outcome_.problems.empty()) return {};
  const bool compares_rows = input_.merges_rows && !input_.is_target_base;
  if (compares_rows && !job_.base.require_base()) return request_base();
  HELIUM_ASSIGN(code_before_scripts_, read_stored_code(session_));
  HELIUM_TRY(lock_tables({}));
  activity_ = "run the migration";
  auto& xmins = shared_with_target_.xmins_before_migration.emplace();
  // The simple condition misses a transaction that was open at the fork, but needs no compute for the base.
  const bool knows_fork = input_.fork && input_.fork->next_xid != 0;
  Result<std::string> described =
      knows_fork ? fmt::format("age(t.xmin) <= age('{}'::xid)", static_cast<uint32_t>(input_.fork->next_xid)) : "false";
  if (compares_rows) described = job_.base.describe_new_rows(session_, "pg_attribute", input_.fork);
  HELIUM_ASSIGN(const std::string is_new, std::move(described));
  HELIUM_ASSIGN(
      const std::vector<Row> columns,
      session_.query("SELECT attrelid, attnum, xmin FROM pg_attribute t WHERE attrelid >= 16384 AND attnum > 0 AND " +
                     is_new));
  for (const Row& row : columns) xmins[{row.oid(0), row.number(1)}] = row.oid(2);
  origin_ = SqlOrigin::kMigration;
  HELIUM_ASSIGN(migrated_, migrate(session_, input_.migration, outcome_));
  origin_ = SqlOrigin::kMerge;
  if (input_.migration_changes_schema && migrated_.changed_objects.empty()) {
    outcome_.problems.push_back({.kind = "already_migrated",
                                 .message = "the target already has all schema changes of the migration",
                                 .hint =
                                     "If the migration has run there, its changes of rows must not run again. Merge "
                                     "without --migration."});
  }
  return {};
}

schema::MigrationOptions MergeAttempt::migration_options() const {
  schema::MigrationOptions options;
  if (!input_.merges_rows) return options;
  options.writes_changed_rows = true;
  for (const schema::ObjectId column : moves_.converted_columns)
    if (schema_->merged_object(column) != schema::kNone) options.changed_columns.insert(schema_->merged_object(column));
  // The rows that the source removed from a new partition, or from a default one, would keep it from being attached.
  const auto& [base, source, matching] = job_.comparison;
  for (const DiffTable& changes : summary_.tables) {
    const schema::ObjectId id = changes.a && changes.b ? source.find_relation(changes.b->oid) : schema::kNone;
    options.attaches_after_rows |= id != schema::kNone && changes.updated + changes.deleted > 0 &&
                                   (source[id].link != schema::kNone || changes.is_partitioned);
  }
  return options;
}

Status MergeAttempt::plan_schema() {
  activity_ = "read the target's schema";
  if (!known_ddl_) {
    HELIUM_ASSIGN(known_ddl_, read_known_ddl(session_));
  }
  HELIUM_ASSIGN(schema::Catalog target, schema::read_catalog(session_));
  const schema::Scope scope{.tables = summary_.table_filters,
                            .is_merge = true,
                            .is_undo = input_.is_undo && input_.bug != MergeBug::kRevertsPrerequisites};
  std::optional<schema::Fork> fork = input_.fork;
  if (fork) {
    const schema::Catalog& base = job_.comparison.a;
    HELIUM_TRY(schema::find_uncommitted(session_, schema::unconfirmed_writers(base, target, *fork), fork->open_xids));
    HELIUM_TRY(job_.base.find_uncommitted(schema::unconfirmed_writers(target, base, *fork), fork->open_xids));
    if (job_.base.is_missed()) return request_base();
  }
  schema_.emplace(job_.comparison, std::move(target), fork, scope, input_.identities);
  schema_->pair_replaced_columns(std::bind_front(&ConflictLog::writes_to_new_column, &log_));
  if (input_.identities && is_copy_of_other_database(schema_->target(), *input_.identities)) {
    add_schema_problems(
        {{"database", "The target's database was replaced by a copy of a template since the merge base."}},
        "unsupported", "Make the changes on a new branch of the target, and merge that.");
  }
  if (input_.is_undo && !is_same_database(job_.comparison.a, schema_->target().b, Identities())) {
    add_schema_problems(
        {{"database", "The database's name belonged to another database at the time of the changes."}}, "unsupported",
        "If the database that had the changes still exists, give it its old name, and undo them there.");
  }
  HELIUM_ASSIGN(moves_, find_data_moves(job_.diff, *schema_, find_signs_of_source(input_, summary_, *schema_)));
  migration_ = schema_->migration(migration_options());
  outcome_.scripts = input_.scripts.value_or(Scripts{migration_.before, migration_.after});
  add_schema_problems(schema_->conflicts(), "schema_conflict",
                      "Change the object on one branch so that both branches agree, and merge again.");
  for (const schema::ObjectId id : find_affected_children(job_.comparison, schema_->selection())) {
    const std::string child = job_.comparison.a.full_name(id);
    add_schema_problems(
        {{child, fmt::format("Table {} inherits the columns that would change, but is not selected.", child)}},
        "unsupported", "Name that table too.");
  }
  add_schema_problems(migration_.unsupported, "unsupported",
                      "Pass the statements that changed the schema with --migration FILE.");
  return {};
}

Status MergeAttempt::check_changes() {
  activity_ = "check whether a migration has missed rows";
  if (input_.bug != MergeBug::kSkipsUncompared) check_compared_contents(input_, summary_, *schema_, outcome_);
  check_ambiguous_text(input_, summary_, *schema_, outcome_);
  if (input_.is_undo && !summary_.table_filters.empty()) name_dependents(summary_, *schema_, outcome_);
  if (!input_.merges_rows && !input_.is_target_base)
    outcome_.not_merged.push_back({"rows", "The other rows that the source has changed stay on its branch."});
  if (input_.is_rehearsal && !input_.is_undo && input_.migration.empty() &&
      (!input_.merges_rows || !summary_.table_filters.empty()))
    outcome_.partial_effects = list_partial_effects(input_, summary_, *schema_, moves_);
  check_repeated_rows(input_, outcome_);
  check_tables_created_again(input_, *schema_, outcome_);
  check_unlogged_tables(input_, summary_, *schema_, outcome_);
  HELIUM_TRY(check_migrated_rows(session_, job_.base, input_, summary_, *schema_, outcome_));
  if (input_.bug != MergeBug::kIgnoresDataMoves)
    check_table_trees(input_, summary_, job_.written_partitions, *schema_, outcome_);
  HELIUM_TRY(missed_rows_.emplace(session_, job_.base, input_, summary_, *schema_, moves_, shared_with_target_)
                 .check(outcome_));
  return job_.base.is_missed() ? request_base() : Status();
}

Status MergeAttempt::request_base() {
  outcome_.problems = {{.kind = "needs_base", .message = "the job needs a connection to the merge base"}};
  return {};
}

// A transaction cannot use an enum value that it has added. The values are harmless if the merge then fails.
Status MergeAttempt::commit_enum_values() {
  if (migration_.enum_values.empty()) return {};
  activity_ = "add the new enum values";
  for (const std::string& statement : migration_.enum_values) HELIUM_TRY(session_.execute(statement));
  HELIUM_TRY(check_plan_is_current());
  HELIUM_ASSIGN(const Row own, session_.query_one("SELECT $1::bigint[] || pg_current_xact_id()::xid::text::bigint",
                                                  {known_ddl_->transactions}));
  known_ddl_->transactions = own.text(0);
  HELIUM_TRY(session_.execute("COMMIT"));
  outcome_.enum_values = migration_.enum_values;
  HELIUM_TRY(begin());
  return plan_schema();
}

Status MergeAttempt::run_first_script() {
  const auto is_of_extension = [&](const DiffTable& table) {
    return table.b && job_.comparison.b.find_relation(table.b->oid) == schema::kNone;
  };
  const bool has_scripts = outcome_.scripts != Scripts();
  if (!code_before_scripts_ && (has_scripts || std::ranges::any_of(summary_.tables, is_of_extension))) {
    HELIUM_ASSIGN(code_before_scripts_, read_stored_code(session_));
  }
  if (has_scripts || job_.raw_base != job_.raw_source) {
    HELIUM_ASSIGN(raw_target_, schema::read_raw_catalog(session_));
  }
  if (!has_scripts && missed_rows_->locks().empty()) return {};
  HELIUM_ASSIGN(std::vector<Lock> locks, prepare_checks_of_dropped_data(job_.base, *schema_));
  std::ranges::move(missed_rows_->locks(), std::back_inserter(locks));
  HELIUM_ASSIGN(std::vector<Lock> sequence_locks, find_sequence_locks(session_, wanted_sequences()));
  std::ranges::move(sequence_locks, std::back_inserter(locks));
  HELIUM_TRY(lock_tables(std::move(locks)));

  if (!input_.is_target_base) {
    activity_ = "check the tables whose columns the source changed";
    HELIUM_TRY(missed_rows_->check_locked_tables(outcome_));
    HELIUM_TRY(check_tables_dropped_in_source(session_, input_, job_.diff, *schema_, log_, outcome_));
    HELIUM_TRY(check_columns_dropped_in_source(session_, job_.base, *schema_, log_, outcome_));
    if (!outcome_.problems.empty()) return {};
  }
  HELIUM_ASSIGN(columns_before_script_, read_column_counts(session_));
  return run_script(outcome_.scripts.before, "first");
}

Status MergeAttempt::stage_tables() {
  for (const DiffTable& changes : summary_.tables) {
    if (!changes.b || !input_.merges_rows) continue;  // The first script has dropped a table that the source lacks.
    const std::optional<schema::TargetRelation> names = target_names(*changes.b, changes.columns);
    HELIUM_TRY(names ? stage_table(changes, *names) : check_table_dropped_in_target(changes, log_, outcome_));
  }
  check_partial_moves(input_, job_.partial_moves, outcome_);
  check_removed_children(input_, migrated_.removed_children, find_removed_children(input_, summary_, *schema_),
                         outcome_);
  migrated_.tables_with_inserts.merge(find_tables_with_migrated_keys(input_, schema_->target()));
  check_keys_of_migration(input_, schema_->target().b, migrated_.tables_with_inserts, tables_, outcome_);
  return {};
}

Status MergeAttempt::stage_table(const DiffTable& changes, const schema::TargetRelation& names) {
  const std::string name = names.schema + "." + names.name;
  activity_ = "copy the changes of table " + name;
  const auto report_missing = [&](const std::string& what) {
    add_schema_problems({{name, fmt::format("The target has no {}.", what)}}, "schema_mismatch",
                        "Create it there, so that the source's values can be merged.");
    return Status();
  };
  HELIUM_ASSIGN(std::optional<TableLayout> layout,
                read_layout(session_, changes, names, {columns_before_script_, migration_.text_columns, input_.rules}));
  if (!layout) return report_missing("table " + name);
  for (const DiffColumn& column : changes.columns) {
    const auto found = names.columns.find(column.name);
    if (found == names.columns.end() || column.is_generated) continue;
    const schema::TargetColumn& wanted = found->second;
    if (std::ranges::find(layout->columns, wanted.name, &Column::name) == layout->columns.end())
      return report_missing(fmt::format("column {}.{}", name, wanted.name));
    for (const schema::RenamedLabels* labels : {&wanted.labels_of_base, &wanted.labels_of_source}) {
      if (labels->names.empty() || !labels->is_nested) continue;
      add_schema_problems(
          {{name, fmt::format("Column {}.{} has renamed enum labels inside another type.", name, wanted.name)}},
          "unsupported", "Pass the statements with --migration FILE.");
      return {};
    }
  }
  for (Column& column : layout->columns)
    if (input_.bug == MergeBug::kCountsEqualOnce && column.rule == Rule::kNone) column.rule = Rule::kOnce;
  if (input_.is_undo) layout->has_serial_key = false;  // Both sides have the key because it is the same row.
  return tables_.emplace_back(session_, job_.diff, changes, std::move(*layout)).stage();
}

// A transaction that holds one of the rows may be waiting for a table that the merge has locked, and take_locks()
// cannot release that. So the merge then starts again, and locks the tables and the rows in one step.
Status MergeAttempt::lock_rows() {
  report_progress("lock", "locking the changed rows");
  std::vector<Lock> locks;
  for (const StagedTable& table : tables_) {
    locks.push_back({"table " + table.layout().display_name(),
                     fmt::format("LOCK TABLE {} IN ROW EXCLUSIVE MODE", table.sql().target())});
  }
  const bool has_run_sql = locked_at_.has_value();
  HELIUM_TRY(lock_tables(std::move(locks)));
  activity_ = "disable the triggers";
  for (const StagedTable& table : tables_) HELIUM_TRY(suspensions_.suspend_triggers(table.layout()));
  activity_ = "lock the rows and sequences";
  HELIUM_ASSIGN(locks, find_sequence_locks(session_, wanted_sequences()));
  for (StagedTable& table : tables_)
    if (std::optional<Lock> lock = table.row_lock()) locks.push_back(std::move(*lock));
  const Status locked = take_locks(session_, std::move(locks), has_run_sql ? Deadline() : lock_deadline());
  if (!locked && locked.error().code == ErrorCode::kTimeout && has_run_sql) {
    job_.should_retry = true;
    job_.busy_sequences = wanted_sequences();
    job_.busy_tables.clear();
    for (StagedTable& table : tables_)
      if (table.row_lock()) job_.busy_tables.emplace_back(&table.changes(), table.layout());
  }
  return locked ? check_plan_is_current() : locked;
}

Status MergeAttempt::decide() {
  for (StagedTable& table : tables_) {
    activity_ = "find the rows to delete in table " + table.layout().display_name();
    const Status locked = table.lock_rows_without_key();
    if (!locked && locked.error().code == ErrorCode::kTimeout) job_.should_retry = true;
    HELIUM_TRY(locked);
  }
  activity_ = "check the keys of the changed rows";
  HELIUM_TRY(check_serial_key_resolutions(session_, input_, schema_->merged().b, tables_, outcome_.problems));
  if (!input_.is_target_base && input_.bug != MergeBug::kIgnoresChangedKeys)
    HELIUM_TRY(check_changed_keys(session_, job_.base, input_, *schema_, tables_, outcome_));
  if (job_.base.is_missed()) return request_base();
  for (StagedTable& table : tables_) {
    activity_ = "compare the rows of table " + table.layout().display_name();
    const Status decided = table.decide(log_, outcome_.problems);
    if (!decided && decided.error().code == ErrorCode::kTimeout) job_.should_retry = true;
    HELIUM_TRY(decided);
  }
  if (input_.is_rehearsal || log_.problem() || !outcome_.problems.empty()) return {};
  HELIUM_ASSIGN(const bool has_lost_resolution, log_.has_lost_resolution());
  if (has_lost_resolution) {
    outcome_.problems.push_back({.kind = "conflict_ended",
                                 .message = "a conflict has ended since the rehearsal, so the merge would write a "
                                            "change that its resolution had discarded",
                                 .hint = "Update the merge request, and review it again."});
  }
  return {};
}

Status MergeAttempt::advance() {
  const Status advanced = advance_sequences(session_, wanted_sequences(), outcome_);
  job_.should_retry = !advanced && advanced.error().code == ErrorCode::kTimeout;
  return advanced;
}

Status MergeAttempt::write() {
  activity_ = "write the rows";
  report_progress("write", "writing the rows");
  // The sequences come first, because the defaults of the target's own columns may use them.
  HELIUM_TRY(advance());
  for (const StagedTable& table : tables_) HELIUM_TRY(suspensions_.suspend_identities(table));
  HELIUM_ASSIGN(WrittenRows written, write_rows(session_, tables_, suspensions_));
  outcome_.problems = std::move(written.problems);
  request_.rows_xid = written.xid.value_or(0);
  request_.replaces_rows = std::ranges::any_of(tables_, &StagedTable::has_replaced_rows);
  HELIUM_TRY(suspensions_.restore());
  HELIUM_ASSIGN(const std::vector<Row> replication_role, session_.query("SHOW session_replication_role"));
  if (replication_role.at(0).text(0) == "replica") {
    outcome_.problems.push_back({.kind = "script",
                                 .message = "a function has left session_replication_role at replica, so "
                                            "the foreign keys of the merged rows would not be checked",
                                 .hint = "Make it reset that setting."});
  }
  // A stage would keep the second script from changing or dropping a type.
  for (const StagedTable& table : tables_) HELIUM_TRY(session_.execute(table.sql().drop_stage()));
  return {};
}

Status MergeAttempt::run_second_script() {
  if (outcome_.scripts.after.empty()) return {};
  HELIUM_TRY(run_script(outcome_.scripts.after, "second"));
  activity_ = "advance the sequences";  // The script may have created one, or raised its limit.
  HELIUM_ASSIGN(std::vector<Lock> locks, find_sequence_locks(session_, wanted_sequences()));
  HELIUM_TRY(take_locks(session_, std::move(locks), lock_deadline()));
  return advance();
}

Status MergeAttempt::check_schema() {
  activity_ = "check the schema";
  const bool has_scripts = outcome_.scripts != Scripts();
  HELIUM_ASSIGN(const schema::Catalog result,
                has_scripts ? schema::read_catalog(session_) : Result<schema::Catalog>(schema_->target().b));
  outcome_.identities =
      schema_->identities(result, {.is_target_base = input_.is_target_base,
                                   .only_migrates = !input_.migration.empty() && !input_.merges_rows,
                                   .accepted_tables = find_accepted_tables(input_, summary_, *schema_, outcome_)});
  if (has_scripts || schema_->needs_check()) {
    report_progress("check", "checking the schema");
    add_schema_problems(schema_->check(result, outcome_.scripts.before + "\n" + outcome_.scripts.after),
                        "schema_mismatch",
                        "Make that change in the target first, or pass the statements with --migration FILE.");
  }
  if (!raw_target_ || !outcome_.problems.empty()) return {};
  HELIUM_ASSIGN(const schema::RawCatalog raw_result,
                has_scripts ? schema::read_raw_catalog(session_) : Result<schema::RawCatalog>(*raw_target_));
  check_raw_catalogs(input_, summary_, *schema_, {job_.raw_base, job_.raw_source, *raw_target_, raw_result}, outcome_);
  return {};
}

Status MergeAttempt::record() {
  activity_ = "record the merge in helium.merges";
  HELIUM_ASSIGN(
      const std::vector<Row> publications,
      session_.query("SELECT pubname FROM pg_publication WHERE puballtables AND to_regclass('helium.merges') IS NULL"));
  for (const Row& row : publications) {
    outcome_.not_merged.push_back(
        {fmt::format("subscribers of publication {}", row.text(0)),
         "The merge creates the table helium.merges, and replication stops until the subscribers have it too. "
         "After the merge, copy it to them with 'pg_dump --schema-only --schema=helium'."});
  }
  HELIUM_ASSIGN(outcome_.xid, record_merge(session_, request_, outcome_, input_.signing_key));
  return {};
}

Status MergeAttempt::list_stored_code() {
  if (!code_before_scripts_) return {};
  activity_ = "list the code that the merge stores";
  HELIUM_TRY(session_.execute("CLOSE ALL"));  // COMMIT would run the query of a cursor WITH HOLD.
  HELIUM_TRY(restore_writing_settings(session_));
  HELIUM_ASSIGN(const StoredCodeList code, read_stored_code(session_));
  outcome_.stored_code = changed_code(*code_before_scripts_, code);
  return {};
}

// A migration could behave differently in the rehearsal, for example by asking for the time. An accepted kind of risk
// could have a cause that nobody has reviewed.
Status MergeAttempt::check_effects() {
  HELIUM_TRY(list_stored_code());
  std::set<std::string> effects(migrated_.changed_objects.begin(), migrated_.changed_objects.end());
  for (const Problem& risk : outcome_.accepted) {
    if (risk.causes.empty()) effects.insert(risk.kind + " " + risk.message);
    for (const std::string& cause : risk.causes) effects.insert(risk.kind + " " + cause);
  }
  outcome_.effects_digest = digest_of(outcome_.stored_code) + hash_values(Values(effects.begin(), effects.end()), 32);
  if (input_.expected_effects_digest.value_or(outcome_.effects_digest) == outcome_.effects_digest) return {};
  outcome_.problems.push_back(
      {.kind = "effects_changed",
       .message = "the merge would store other code, change other objects or accept other risks than its rehearsal did",
       .hint = "Update the merge request, and review it again."});
  return {};
}

Status MergeAttempt::run_script(const std::string& script, std::string_view name) {
  if (script.empty()) return {};
  activity_ = fmt::format("run the {} script", name);
  report_progress("schema", fmt::format("running the {} script", name));
  origin_ = SqlOrigin::kScript;
  HELIUM_TRY(run_generated_script(session_, script));
  origin_ = SqlOrigin::kMerge;
  return {};
}

// Returns nothing if the target has dropped the relation. The schema's catalog does not have the members of extensions,
// so those keep their names.
std::optional<schema::TargetRelation> MergeAttempt::target_names(const Relation& source,
                                                                 const std::vector<DiffColumn>& columns) const {
  if (job_.comparison.b.find_relation(source.oid) != schema::kNone) return schema_->target_relation(source.oid);
  schema::TargetRelation names{source.schema, source.name, {}};
  for (const DiffColumn& column : columns) names.columns[column.name] = {column.name};
  return names;
}

std::vector<SequenceValue> MergeAttempt::wanted_sequences() const {
  std::vector<SequenceValue> wanted;
  for (const DiffSequence& sequence : summary_.sequences) {
    const std::optional<schema::TargetRelation> names = target_names(sequence.b.relation, {});
    if (!names || !input_.merges_rows) continue;
    wanted.push_back(sequence.b);
    wanted.back().relation = {.schema = names->schema, .name = names->name};
  }
  return wanted;
}

void MergeAttempt::add_schema_problems(const std::vector<schema::Problem>& problems, const char* kind,
                                       const char* hint) {
  for (const schema::Problem& problem : problems) {
    outcome_.problems.push_back({.kind = kind, .message = problem.message, .hint = hint, .object = problem.object});
  }
}

Result<nlohmann::json> read_optional_document(const DiffReader& diff, std::string_view name) {
  Result<nlohmann::json> document = diff.document(name);
  if (!document && document.error().code == ErrorCode::kNotFound) return Result<nlohmann::json>(std::in_place);
  return document;
}

Result<MergeJob> read_merge_job(const nlohmann::json& fields) {
  HELIUM_ASSIGN(MergeInput input, parse_merge_input(fields));
  HELIUM_ASSIGN(DiffReader diff, DiffReader::open(fields.at("diff_file").get<std::string>()));
  HELIUM_ASSIGN(BaseRows base, BaseRows::create(fields));
  MergeJob job{std::move(input), std::move(diff), std::move(base)};
  HELIUM_ASSIGN(job.comparison, schema::read_comparison(job.diff));
  HELIUM_ASSIGN(job.diff_digest, job.diff.digest());
  HELIUM_ASSIGN(const nlohmann::json raw, job.diff.document("raw_catalogs"));
  job.raw_base = schema::parse_raw_catalog(raw.at("a"));
  job.raw_source = schema::parse_raw_catalog(raw.at("b"));
  HELIUM_ASSIGN(const nlohmann::json partitions, read_optional_document(job.diff, "written_partitions"));
  if (!partitions.is_null()) {
    partitions.at("inserted").get_to(job.written_partitions.inserted);
    partitions.at("updated").get_to(job.written_partitions.updated);
  }
  HELIUM_ASSIGN(const nlohmann::json moves, read_optional_document(job.diff, "partial_moves"));
  for (const nlohmann::json& move : moves)
    job.partial_moves.push_back(
        {move.at("selected"), move.at("left_out"), move.at("is_in_schema"), move.at("is_unread")});
  return job;
}

}  // namespace

Result<nlohmann::json> run_merge_job(const nlohmann::json& fields) {
  HELIUM_ASSIGN(MergeJob job, read_merge_job(fields));
  HELIUM_ASSIGN(const std::unique_ptr<Session> session, Session::connect(fields.at("target")));
  for (int attempt = 1;; ++attempt) {
    HELIUM_ASSIGN(ConflictLog log, ConflictLog::create(job.input));
    const Result<Outcome> outcome = MergeAttempt(*session, job, std::move(log)).run();
    if (outcome) return to_json(*outcome);
    // A script or a foreign key can need locks that the merge did not take in advance.
    const bool was_in_the_way = std::exchange(job.should_retry, false) ||
                                (outcome.error().code == ErrorCode::kInvalid && is_lock_error(session->last_error()));
    if (!was_in_the_way) return fail(outcome.error());
    if (attempt == kMaxAttempts) {
      return fail(
          ErrorCode::kTimeout,
          fmt::format("merge: other transactions were in the way {} times: {}", attempt, outcome.error().message),
          "Nothing was changed. Try again when the target is less busy.");
    }
    HELIUM_TRY(session->execute("ROLLBACK"));
  }
}

}  // namespace helium::diff::merge
