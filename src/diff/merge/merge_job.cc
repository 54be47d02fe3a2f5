#include "diff/merge/merge_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <list>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/failpoint.h"
#include "diff/base/job.h"
#include "diff/base/quote.h"
#include "diff/merge/conflict_log.h"
#include "diff/merge/demotion.h"
#include "diff/merge/dropped_tables.h"
#include "diff/merge/locks.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/merge_log.h"
#include "diff/merge/outcome.h"
#include "diff/merge/sequences.h"
#include "diff/merge/serial_keys.h"
#include "diff/merge/staged_table.h"
#include "diff/merge/stored_code.h"
#include "diff/merge/target_table.h"
#include "diff/merge/write_rows.h"
#include "diff/schema/read_catalog.h"
#include "diff/schema/schema_diff.h"
#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {
namespace {

constexpr int kMaxAttempts = 5;

void hit_merge_failpoint() { hit_failpoint(Failpoint::kMergeDiesAtStep); }

// One attempt to merge, which is one transaction.
class MergeAttempt {
 public:
  MergeAttempt(Session& session, const MergeInput& input, const DiffReader& diff, const schema::Comparison& comparison,
               ConflictLog log, const std::string& diff_digest)
      : session_(session), input_(input), diff_(diff), comparison_(comparison), log_(std::move(log)) {
    outcome_.diff_digest = diff_digest;
  }

  // If this fails, the caller must roll the transaction back.
  Result<Outcome> run();

 private:
  Status run_steps();
  Status begin();
  Status plan_schema();
  Status commit_enum_values();
  Status check_changes();
  Status run_first_script();
  Status stage_tables();
  Status lock_tables();
  Status decide();
  Status write();
  Status run_second_script();
  Status check_schema();
  Status record();
  Status check_stored_code();

  Status stage_table(const DiffTable& changes, const schema::TargetRelation& names);
  Status warn_of_plain_casts(const DiffTable& changes, const StagedTable& table);
  Status run_script(const std::string& script, std::string_view name);
  std::optional<schema::TargetRelation> target_names(const Relation& source,
                                                     const std::vector<DiffColumn>& columns) const;
  std::vector<SequenceValue> wanted_sequences() const;
  bool is_partial() const { return !diff_.summary().table_filters.empty(); }
  Deadline lock_deadline() const { return std::chrono::steady_clock::now() + input_.lock_timeout; }
  void add_schema_problems(const std::vector<schema::Problem>& problems, const char* kind, const char* hint);

  Session& session_;
  const MergeInput& input_;
  const DiffReader& diff_;
  const schema::Comparison& comparison_;
  ConflictLog log_;
  Suspensions suspensions_{session_};

  Outcome outcome_;
  std::string activity_;  // what the merge is doing, for messages
  bool is_in_script_ = false;
  MergeHistory history_;
  std::optional<schema::SchemaMerge> schema_;
  schema::Migration migration_;
  std::optional<ColumnCounts> columns_before_script_;
  std::optional<StoredCodeList> code_before_scripts_;
  std::list<StagedTable> tables_;
};

Result<Outcome> MergeAttempt::run() {
  if (const Status status = run_steps(); !status) {
    if (status.error().code != ErrorCode::kInvalid) return fail(status.error());
    std::optional<Problem> problem = explain_error(session_.last_error(), activity_, is_in_script_);
    if (!problem) return fail(status.error());
    outcome_.problems.push_back(std::move(*problem));
  }
  for (const StagedTable& table : tables_) add_table_outcome(outcome_, table.outcome());
  if (std::optional<Problem> problem = log_.problem()) outcome_.problems.insert(outcome_.problems.begin(), *problem);
  if (input_.is_undo) std::ranges::for_each(outcome_.problems, reword_for_undo);
  HELIUM_TRY(log_.finish());

  const bool commits = !history_.committed_xid && outcome_.problems.empty() && !input_.is_rehearsal;
  if (commits) report_progress("commit", "committing");
  hit_merge_failpoint();
  HELIUM_TRY(session_.execute(commits ? "COMMIT" : "ROLLBACK"));
  hit_merge_failpoint();
  outcome_.name = commits                     ? "merged"
                  : history_.committed_xid    ? "already_merged"
                  : outcome_.problems.empty() ? "ready"
                                              : "blocked";
  if (!commits) outcome_.xid = history_.committed_xid;
  return std::move(outcome_);
}

Status MergeAttempt::run_steps() {
  for (const auto step :
       {&MergeAttempt::begin, &MergeAttempt::plan_schema, &MergeAttempt::check_changes,
        &MergeAttempt::commit_enum_values, &MergeAttempt::run_first_script, &MergeAttempt::stage_tables,
        &MergeAttempt::lock_tables, &MergeAttempt::decide, &MergeAttempt::write, &MergeAttempt::run_second_script,
        &MergeAttempt::check_schema, &MergeAttempt::record, &MergeAttempt::check_stored_code}) {
    HELIUM_TRY((this->*step)());
    hit_merge_failpoint();
    const bool has_conflicts = step == &MergeAttempt::decide && log_.problem();
    if (history_.committed_xid || !outcome_.problems.empty() || has_conflicts) break;
  }
  return {};
}

Status MergeAttempt::begin() {
  activity_ = "begin the merge";
  report_progress("prepare", "reading the target's schema");
  HELIUM_TRY(begin_writing(session_));
  HELIUM_TRY(lock_merges(session_, lock_deadline()));
  activity_ = "give up the rights of a superuser";
  HELIUM_TRY(give_up_superuser(session_, lock_deadline()));
  activity_ = "read helium.merges";
  HELIUM_ASSIGN(history_, read_history(session_, input_));
  if (history_.committed_xid) return {};
  if (input_.expected_diff_digest.value_or(outcome_.diff_digest) != outcome_.diff_digest) {
    outcome_.problems.push_back({.kind = "diff_changed",
                                 .message = "the diff had to be made again, and is not the one that was rehearsed",
                                 .hint = "Update the merge request, and review it again."});
  }
  if (input_.expected_previous && history_.previous != *input_.expected_previous) {
    outcome_.problems.push_back({.kind = "base_changed",
                                 .message = "the merge base has changed, because the source was merged into the target "
                                            "by another request, or the target was restored",
                                 .hint = "Update the merge request, and review it again."});
  }
  return {};
}

Status MergeAttempt::plan_schema() {
  activity_ = "read the target's schema";
  HELIUM_ASSIGN(schema::Catalog target, schema::read_catalog(session_));
  schema_.emplace(comparison_, std::move(target), input_.fork, diff_.summary().table_filters);
  migration_ = schema_->migration();
  outcome_.are_scripts_proposed = !input_.scripts;
  outcome_.scripts = input_.scripts.value_or(Scripts{migration_.before, migration_.after});
  add_schema_problems(schema_->conflicts(), "schema_conflict",
                      "Change the object on one branch so that both branches agree, and merge again.");
  if (!input_.scripts) {
    add_schema_problems(migration_.unsupported, "unsupported",
                        "Add the missing statements to the proposed scripts, and merge with those scripts.");
  }
  return {};
}

Status MergeAttempt::check_changes() {
  for (const NotCompared& entry : diff_.summary().not_compared) {
    outcome_.not_merged.push_back({entry.name.empty() ? entry.kind : entry.name, entry.reason});
  }
  for (const DiffTable& changes : diff_.summary().tables) {
    const std::string name = changes.relation().display_name();
    const auto refuse = [&](const char* kind, std::string_view what, const char* hint) {
      outcome_.problems.push_back(
          {.kind = kind, .message = fmt::format("table {} {}", name, what), .hint = hint, .object = name});
    };
    if (changes.has_changed_key) {
      refuse("key_changed", "has changed rows and a changed primary key, so its rows cannot be paired",
             "Merge the other tables with --table, or restore the key in the source.");
    } else if (changes.has_changed_partitions) {
      refuse("unsupported", "has a partition with rows that was attached or detached in the source",
             "Attach or detach the partition in the target yourself, and merge the other tables with --table.");
    } else if (changes.b && changes.key.empty() && is_partial() && !input_.is_undo) {
      // The merge base does not move, so the next merge would insert the same rows again.
      refuse("no_key", "has no primary key, so it can only be merged together with all other tables",
             "Merge without --table, or leave this table out.");
    }
  }
  return {};
}

// A transaction cannot use an enum value that it has added. The values are harmless if the merge then fails.
Status MergeAttempt::commit_enum_values() {
  if (migration_.enum_values.empty()) return {};
  activity_ = "add the new enum values";
  for (const std::string& statement : migration_.enum_values) HELIUM_TRY(session_.execute(statement));
  HELIUM_TRY(session_.execute("COMMIT"));
  outcome_.enum_values = migration_.enum_values;
  HELIUM_TRY(begin());
  return plan_schema();
}

// This locks everything in one go, because take_locks() cannot release the locks that the script has taken.
Status MergeAttempt::run_first_script() {
  const auto is_of_extension = [&](const DiffTable& table) {
    return table.b && comparison_.b.find_relation(table.b->oid) == schema::kNone;
  };
  if (outcome_.scripts != Scripts() || std::ranges::any_of(diff_.summary().tables, is_of_extension)) {
    HELIUM_ASSIGN(code_before_scripts_, read_stored_code(session_));
  }
  if (outcome_.scripts == Scripts()) return {};
  activity_ = "lock the tables";
  std::vector<Lock> locks;
  for (const std::string& name : migration_.altered_tables) {
    locks.push_back({"table " + name, fmt::format("LOCK TABLE {} IN ACCESS EXCLUSIVE MODE", name)});
  }
  for (const DiffTable& changes : diff_.summary().tables) {
    if (!changes.a || !changes.b) continue;
    const std::optional<schema::TargetRelation> names = target_names(*changes.b, changes.columns);
    if (!names) continue;
    const std::string quoted = quote_qualified(names->schema, names->name);
    HELIUM_ASSIGN(const uint32_t oid, find_relation(session_, quoted));
    if (oid != 0) locks.push_back({"table " + quoted, fmt::format("LOCK TABLE {} IN EXCLUSIVE MODE", quoted)});
  }
  HELIUM_ASSIGN(const std::vector<Lock> sequence_locks, find_sequence_locks(session_, wanted_sequences()));
  locks.insert(locks.end(), sequence_locks.begin(), sequence_locks.end());
  HELIUM_TRY(take_locks(session_, std::move(locks), lock_deadline()));

  activity_ = "check the tables and columns that the source dropped";
  HELIUM_TRY(check_tables_dropped_in_source(session_, diff_, comparison_, *schema_, migration_.altered_tables, log_,
                                            outcome_));
  HELIUM_TRY(check_columns_dropped_in_source(session_, comparison_, *schema_, log_, outcome_));
  HELIUM_ASSIGN(columns_before_script_, read_column_counts(session_));
  return run_script(outcome_.scripts.before, "first");
}

Status MergeAttempt::stage_tables() {
  for (const DiffTable& changes : diff_.summary().tables) {
    if (!changes.b) continue;  // The first script has dropped it.
    const std::optional<schema::TargetRelation> names = target_names(*changes.b, changes.columns);
    HELIUM_TRY(names ? stage_table(changes, *names) : check_table_dropped_in_target(changes, log_, outcome_));
  }
  return {};
}

Status MergeAttempt::stage_table(const DiffTable& changes, const schema::TargetRelation& names) {
  const std::string name = names.schema + "." + names.name;
  activity_ = "copy the changes of table " + name;
  const auto report_missing = [&](const std::string& what) {
    add_schema_problems({{name, fmt::format("The target has no {} after the first script.", what)}}, "schema_mismatch",
                        "Create or rename it in the first script, so that the source's values can be merged.");
    return Status();
  };
  HELIUM_ASSIGN(std::optional<TableLayout> layout, read_layout(session_, changes, names, columns_before_script_));
  if (!layout) return report_missing("table " + name);
  for (const DiffColumn& column : changes.columns) {
    const auto in_target = names.columns.find(column.name);
    if (in_target != names.columns.end() && !column.is_generated &&
        std::ranges::find(layout->columns, in_target->second, &Column::name) == layout->columns.end()) {
      return report_missing(fmt::format("column {}.{}", name, in_target->second));
    }
  }
  // Undo, or an earlier merge of this table, explains why both sides have a row.
  if (input_.is_undo || history_.partly_merged_tables.contains(name)) layout->has_serial_key = false;
  StagedTable& table = tables_.emplace_back(session_, diff_, changes, std::move(*layout));
  HELIUM_TRY(table.stage());
  for (const std::string& column : table.lost_columns()) {
    outcome_.not_merged.push_back(
        {name + "." + column, "The source changed values, but the target has no such column."});
  }
  return warn_of_plain_casts(changes, table);
}

// If a plain cast does not give the source's values, the source may have converted them with a USING clause. The diff
// then corrects the rows of the base, but not those that the target has added.
Status MergeAttempt::warn_of_plain_casts(const DiffTable& changes, const StagedTable& table) {
  if (!outcome_.are_scripts_proposed) return {};
  for (size_t i = 0; i < table.layout().columns.size(); ++i) {
    const Column& column = table.layout().columns[i];
    if (column.converted_from.empty()) continue;
    const DiffColumn& source = changes.columns[column.position];
    if (source.old_type.empty() || source.old_type == source.type) continue;
    if (!outcome_.scripts.before.contains(" TYPE " + source.type)) continue;
    HELIUM_ASSIGN(const std::vector<Row> updates, session_.query(table.sql().find_update_of(i)));
    if (updates.empty()) continue;
    outcome_.not_merged.push_back(
        {table.layout().display_name() + "." + column.name,
         "The source changed both the type and values of this column. If it converted them with a USING clause, add that "
         "clause to the first script. The rows that only the target has get a plain cast otherwise."});
  }
  return {};
}

// EXCLUSIVE allows only plain reads. No other transaction then holds a row lock in these tables, so the rows cannot
// change between the decision and the write, and the write does not wait.
Status MergeAttempt::lock_tables() {
  activity_ = "lock the tables and sequences";
  report_progress("lock", "locking the changed tables");
  std::vector<Lock> locks;
  for (const StagedTable& table : tables_) {
    locks.push_back({"table " + table.layout().display_name(),
                     fmt::format("LOCK TABLE {} IN EXCLUSIVE MODE", table.sql().target())});
  }
  HELIUM_ASSIGN(const std::vector<Lock> sequence_locks, find_sequence_locks(session_, wanted_sequences()));
  locks.insert(locks.end(), sequence_locks.begin(), sequence_locks.end());
  return take_locks(session_, std::move(locks), lock_deadline());
}

Status MergeAttempt::decide() {
  for (StagedTable& table : tables_) {
    activity_ = "disable the triggers of table " + table.layout().display_name();
    HELIUM_TRY(suspensions_.suspend_triggers_and_policies(table.layout()));
  }
  activity_ = "find the rows that refer to colliding keys";
  HELIUM_TRY(check_serial_key_resolutions(session_, input_, schema_->merged().b, tables_, outcome_.problems));
  for (StagedTable& table : tables_) {
    activity_ = "compare the rows of table " + table.layout().display_name();
    HELIUM_TRY(table.decide(log_, outcome_.problems));
  }
  return {};
}

Status MergeAttempt::write() {
  activity_ = "write the rows";
  report_progress("write", "writing the rows");
  // The sequences come first, because the defaults of the target's own columns may use them.
  HELIUM_TRY(advance_sequences(session_, wanted_sequences(), outcome_));
  for (const StagedTable& table : tables_) HELIUM_TRY(suspensions_.suspend_identities(table));
  HELIUM_ASSIGN(outcome_.problems, write_rows(session_, tables_));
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
  return advance_sequences(session_, wanted_sequences(), outcome_);
}

Status MergeAttempt::check_schema() {
  if (outcome_.scripts == Scripts() && !schema_->needs_check()) return {};
  activity_ = "check the schema";
  report_progress("check", "checking the schema");
  HELIUM_ASSIGN(const schema::Catalog migrated, schema::read_catalog(session_));
  add_schema_problems(schema_->check(migrated, outcome_.scripts.before + "\n" + outcome_.scripts.after),
                      "schema_mismatch",
                      "Change the scripts so that they make every schema change of the source, and drop nothing else.");
  return {};
}

Status MergeAttempt::record() {
  activity_ = "record the merge in helium.merges";
  std::optional<std::vector<std::string>> selected;
  if (is_partial()) {
    selected.emplace();
    for (const StagedTable& table : tables_) selected->push_back(table.layout().display_name());
  }
  HELIUM_ASSIGN(
      const std::vector<Row> publications,
      session_.query("SELECT pubname FROM pg_publication WHERE puballtables AND to_regclass('helium.merges') IS NULL"));
  for (const Row& row : publications) {
    outcome_.not_merged.push_back(
        {fmt::format("subscribers of publication {}", row.text(0)),
         "The merge creates the table helium.merges, and replication stops until the subscribers have it too. "
         "After the merge, copy it to them with 'pg_dump --schema-only --schema=helium'."});
  }
  HELIUM_ASSIGN(outcome_.xid, record_merge(session_, input_, selected));
  HELIUM_TRY(session_.execute("SET CONSTRAINTS ALL IMMEDIATE"));
  return {};
}

// A script could behave differently in the rehearsal, for example by asking for the time.
Status MergeAttempt::check_stored_code() {
  if (!code_before_scripts_) return {};
  activity_ = "list the code that the merge stores";
  HELIUM_TRY(session_.execute("CLOSE ALL"));  // COMMIT would run the query of a cursor WITH HOLD.
  HELIUM_TRY(restore_writing_settings(session_));
  HELIUM_ASSIGN(const StoredCodeList code, read_stored_code(session_));
  outcome_.stored_code = changed_code(*code_before_scripts_, code);
  outcome_.code_digest = digest_of(outcome_.stored_code);
  if (input_.expected_code_digest.value_or(outcome_.code_digest) == outcome_.code_digest) return {};
  outcome_.problems.push_back({.kind = "code_changed",
                               .message = "the merge would store other code in the target than its rehearsal did",
                               .hint = "Update the merge request, and review it again."});
  return {};
}

// PL/pgSQL's EXECUTE refuses COMMIT and ROLLBACK, so a script cannot end the merge's transaction.
Status MergeAttempt::run_script(const std::string& script, std::string_view name) {
  if (script.empty()) return {};
  activity_ = fmt::format("run the {} script", name);
  report_progress("schema", fmt::format("running the {} script", name));
  is_in_script_ = true;
  HELIUM_TRY(session_.execute("SET LOCAL search_path TO DEFAULT"));
  HELIUM_TRY(session_.execute("DO " + quote_literal(fmt::format("BEGIN EXECUTE {}; END", quote_literal(script)))));
  HELIUM_TRY(session_.execute("SET CONSTRAINTS ALL IMMEDIATE"));
  is_in_script_ = false;
  return restore_writing_settings(session_);
}

// Returns nothing if the target has dropped the relation. The schema's catalog does not have the members of extensions,
// so those keep their names.
std::optional<schema::TargetRelation> MergeAttempt::target_names(const Relation& source,
                                                                 const std::vector<DiffColumn>& columns) const {
  if (comparison_.b.find_relation(source.oid) != schema::kNone) return schema_->target_relation(source.oid);
  schema::TargetRelation names{source.schema, source.name, {}};
  for (const DiffColumn& column : columns) names.columns[column.name] = column.name;
  return names;
}

std::vector<SequenceValue> MergeAttempt::wanted_sequences() const {
  std::vector<SequenceValue> wanted;
  for (const DiffSequence& sequence : diff_.summary().sequences) {
    if (const std::optional<schema::TargetRelation> names = target_names(sequence.b.relation, {})) {
      wanted.push_back(sequence.b);
      wanted.back().relation = {.schema = names->schema, .name = names->name};
    }
  }
  return wanted;
}

void MergeAttempt::add_schema_problems(const std::vector<schema::Problem>& problems, const char* kind,
                                       const char* hint) {
  for (const schema::Problem& problem : problems) {
    outcome_.problems.push_back({.kind = kind, .message = problem.message, .hint = hint, .object = problem.object});
  }
}

}  // namespace

Result<nlohmann::json> run_merge_job(const nlohmann::json& job) {
  HELIUM_ASSIGN(const MergeInput input, parse_merge_input(job));
  HELIUM_ASSIGN(const DiffReader diff, DiffReader::open(input.diff_file));
  HELIUM_ASSIGN(const schema::Comparison comparison, schema::read_comparison(diff));
  HELIUM_ASSIGN(const std::string diff_digest, diff.digest());
  HELIUM_ASSIGN(const std::unique_ptr<Session> session, Session::connect(job.at("target")));
  for (int attempt = 1;; ++attempt) {
    HELIUM_ASSIGN(ConflictLog log, ConflictLog::create(input));
    const Result<Outcome> outcome = MergeAttempt(*session, input, diff, comparison, std::move(log), diff_digest).run();
    if (outcome) return to_json(*outcome);
    // A script or a foreign key can need locks that the merge did not take in advance.
    if (outcome.error().code != ErrorCode::kInvalid || !is_lock_error(session->last_error()))
      return fail(outcome.error());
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
