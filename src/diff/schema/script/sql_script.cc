#include "diff/schema/script/sql_script.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <ranges>

#include "diff/base/job.h"
#include "diff/schema/definitions.h"
#include "diff/schema/script/row_plan.h"
#include "diff/schema/script/row_statements.h"
#include "diff/schema/schema_diff.h"
#include "diff/schema/schema_merge.h"
#include "diff/schema/sql_text.h"
#include "diff/schema/script/repair_checks.h"
#include "diff/schema/text_changes.h"

namespace helium::diff::schema {
namespace {

// The values in the diff file were printed with these settings (diff/base/session.h).
constexpr std::string_view kScriptSettings = R"(SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL DateStyle = 'ISO, YMD';
SET LOCAL IntervalStyle = postgres;
SET LOCAL TimeZone = 'UTC';
SET LOCAL extra_float_digits = 3;
SET LOCAL bytea_output = hex;
SET LOCAL lc_monetary = 'C';
SET LOCAL xmloption = content;
SET LOCAL array_nulls = on;
SET LOCAL row_security = off;
SET LOCAL client_min_messages = warning;
SET CONSTRAINTS ALL IMMEDIATE;
)";

class ScriptWriter {
 public:
  ScriptWriter(const DiffReader& reader, const std::function<Status(std::string_view)>& write)
      : reader_(reader), summary_(reader.summary()), write_(write) {}

  Result<std::vector<Problem>> run() {
    HELIUM_ASSIGN(is_repair_, has_document("repair"));
    HELIUM_ASSIGN(const bool is_schema_only, has_document("schema_only"));
    options_.has_only_known_rows = !is_schema_only;
    HELIUM_TRY(read_schemas());
    if (is_repair_) HELIUM_TRY(check_partial_moves());
    HELIUM_TRY(plan());
    const Catalog original = is_repair_ ? comparison_.a : Catalog();
    // The migration begins with the state after `preparation`, so it undoes that by itself.
    const std::string preparation = prepare();
    const Migration migration = plan_migration(comparison_, options_);
    problems_.insert(problems_.end(), migration.unsupported.begin(), migration.unsupported.end());

    if (is_schema_only) report_unknown_values();
    if (is_schema_only) report_replaced_partitions();
    if (!is_schema_only) report_hidden_changes(migration);

    write_header(migration);
    if (is_repair_) {
      section("Other sessions cannot write these tables until the script ends",
              lock_repaired_tables(comparison_, plan_));
      section("Check of the objects that the script alters", check_definitions(original, comparison_, migration));
    }
    section("Search path", add_safe_schemas_to_path(needed_schemas()));
    section("Triggers, rules and constraints that would interfere with the rows", preparation);
    if (is_repair_) HELIUM_TRY(write_checks());
    for (const size_t position : plan_.order | std::views::reverse) HELIUM_TRY(write_deletes(tables_[position]));
    if (is_repair_) section("Checks of the remaining rows", end_counting_writes() + check_conversions(comparison_));
    std::string restoration;
    for (size_t i = 0; i < moved_.size(); ++i) restoration += set_rows_aside(moved_[i], i + 1);
    section("Schema", migration.before);
    if (!migration.before.empty() && needed_schemas().size() > 1)
      section("Search path, with any new schemas", add_safe_schemas_to_path(needed_schemas()));
    section("Rows of the partitions that have changed", restoration);
    if (is_repair_) out_ += begin_counting_writes();
    for (const size_t position : plan_.order) HELIUM_TRY(write_updates_and_inserts(tables_[position]));
    if (is_repair_) section("Check that no other rows were written", end_counting_writes());
    section("Schema, after the rows", migration.after);
    write_sequences();
    out_ += "\nCOMMIT;\n";
    HELIUM_TRY(write_(out_));
    return std::move(problems_);
  }

 private:
  Result<bool> has_document(const char* name) const {
    const Result<nlohmann::json> document = reader_.document(name);
    if (!document && document.error().code != ErrorCode::kNotFound) return fail(document.error());
    return document.has_value();
  }

  Status read_schemas() {
    HELIUM_ASSIGN(comparison_, read_comparison(reader_));
    const auto index_relations = [](const Catalog& catalog, std::map<uint32_t, ObjectId>& relations) {
      for (ObjectId id = 0; id < catalog.size(); ++id)
        if (catalog[id].kind == Kind::kTable || catalog[id].kind == Kind::kSequence) relations[catalog[id].oid] = id;
    };
    index_relations(comparison_.a, a_relations_);
    index_relations(comparison_.b, b_relations_);
    if (!options_.has_only_known_rows) find_rewrites();
    if (summary_.table_filters.empty()) return {};
    // The goal is A with the changes of the selected tables.
    const SchemaMerge merge(comparison_, comparison_.a, Fork{.is_linear = true},
                            {.tables = summary_.table_filters, .is_undo = is_repair_});
    if (is_repair_) HELIUM_TRY(check_repair_scope(merge.selection()));
    if (!check_references(merge.merged().b))
      return fail(ErrorCode::kInvalid, "write the SQL for the selected tables: " + merge.conflicts().front().message,
                  "Select the other table too.");
    for (auto& [oid, id] : b_relations_) id = merge.merged_object(id);
    comparison_ = merge.merged();
    problems_ = merge.conflicts();
    return {};
  }

  // A USING clause and a volatile default leave only a new file of the table behind, so the catalogs cannot tell which
  // values they gave to the rows.
  void report_unknown_values() {
    const auto& [a, b, matching] = comparison_;
    const CatalogIndex index(b);
    const auto is_rewritten = [&](ObjectId table) {
      return matching.to_a[table] != kNone && b[table].kind == Kind::kTable &&
             rewritten_tables_.contains(a[matching.to_a[table]].oid);
    };
    for (ObjectId id = 0; id < b.size(); ++id) {
      const Object& column = b[id];
      if (column.kind != Kind::kColumn || column.has("generated") ||
          std::ranges::none_of(index.partition_tree(column.parent), is_rewritten))
        continue;
      const ObjectId old = matching.to_a[id];
      const std::string name = b.describe(id);
      if (old != kNone && converted_columns_.contains({a[a[old].parent].oid, a[old].number}))
        problems_.push_back({name, "If " + name + " was converted with a USING clause, add that clause."});
      // The script fills a column that is NOT NULL, or fails.
      if (old == kNone && !column.has("not null") && !index.missing_value(id))
        problems_.push_back({name, "If " + name + " was added with a default, give its value to the existing rows."});
    }
  }

  // The catalogs cannot tell whether a new partition has taken the rows of one that is gone.
  void report_replaced_partitions() {
    const auto& [a, b, matching] = comparison_;
    std::set<ObjectId> roots;
    for (const ObjectId id : find_placed_tables(comparison_))
      if (b[id].link != kNone) roots.insert(b.root_of(id));
    for (ObjectId id = 0; id < a.size(); ++id) {
      if (!has_left_its_tree(comparison_, id) || !roots.contains(b.root_of(matching.to_b[a.root_of(id)]))) continue;
      const std::string name = a.describe(id);
      problems_.push_back({name, "If the rows of " + name + " were copied to other partitions, add that statement."});
    }
  }

  // A row with the same text in both states is not written. Its value is right only if the text has kept its meaning,
  // or if the migration replaces the type.
  void report_hidden_changes(const Migration& migration) {
    const Catalog& a = comparison_.a;
    const CatalogIndex index(a);
    for (const TextChange& change : find_text_changes(comparison_)) {
      if (!change.is_ambiguous || (change.cause != TextChange::Cause::kName && migration.is_dropped[change.object]))
        continue;
      for (const ObjectId id : find_containers_in_a(index, change)) {
        if (is_table_column(a, id) && !migration.is_dropped[id])
          problems_.push_back({a.describe(id), fmt::format("Some changes of {} may not be visible, because {}.",
                                                           a.describe(id), change.reason)});
      }
    }
  }

  // This reads the whole comparison, because a selection of tables takes unchanged objects from A.
  void find_rewrites() {
    const auto& [a, b, matching] = comparison_;
    const Selection selected = select_tables(comparison_, {.tables = summary_.table_filters});
    for (ObjectId old = 0; old < a.size(); ++old) {
      const ObjectId id = matching.to_b[old];
      if (id == kNone || !selected.a[old]) continue;
      if (a[old].kind == Kind::kTable && a[old].detail("file") != b[id].detail("file"))
        rewritten_tables_.insert(a[old].oid);
      if (a[old].kind == Kind::kColumn && (comparison_.differs(old, "type") || b[id].has_detail("rewritten")))
        converted_columns_.insert({a[a[old].parent].oid, a[old].number});
    }
  }

  // A repair must not change a table that the user did not name.
  Status check_repair_scope(const Selection& selection) {
    if (select_tables(comparison_, {summary_.table_filters, true, true}).a != selection.a)
      return fail(ErrorCode::kInvalid, "a repair script cannot cover a single partition",
                  "Name the partitioned table.");
    if (const std::vector<ObjectId> children = find_affected_children(comparison_, selection); !children.empty())
      return fail(ErrorCode::kInvalid,
                  "the script would also change the columns of " + comparison_.a.full_name(children[0]),
                  "Name that table too.");
    for (const ObjectId id : find_missing_dependents(comparison_, selection))
      notes_ += comment_line("Not restored, although it was dropped with the tables: " + comparison_.b.full_name(id));
    return {};
  }

  Status check_partial_moves() {
    HELIUM_ASSIGN(const bool has_partial_move, has_document("partial_moves"));
    if (!has_partial_move) return {};
    HELIUM_ASSIGN(const nlohmann::json moves, reader_.document("partial_moves"));
    const nlohmann::json& move = moves.at(0);
    return fail(ErrorCode::kInvalid,
                fmt::format("rows may have moved between {} and {}, so the script could lose or duplicate them",
                            move.at("selected").get<std::string>(), move.at("left_out").get<std::string>()),
                move.at("is_unread").get<bool>()
                    ? "Helium does not compare the rows of an unlogged or foreign table. If no row has moved, print a "
                      "script with 'helium diff --sql' instead."
                    : "Name both tables.");
  }

  Status write_checks() {
    section("Checks that nothing has changed since",
            check_no_triggers(comparison_.a, plan_) + check_repaired_tables(comparison_, tables_));
    for (const TableWork& work : tables_) {
      const DiffTable& table = *work.table;
      RowChecks checks(work, out_);
      for (const Change change : {Change::kUpdate, Change::kDelete}) {
        HELIUM_TRY(for_each_row(table, change, [&](const Values& old_row, const Values&, uint64_t count) {
          checks.expect(old_row, count);
          return Status();
        }));
      }
      checks.flush();
    }
    if (std::ranges::any_of(tables_, &TableWork::has_deletes)) out_ += begin_counting_writes();
    return {};
  }

  std::string end_counting_writes() {
    return written_rows_ > 0 ? check_write_count(std::exchange(written_rows_, 0)) : "";
  }

  static ObjectId find(const std::map<uint32_t, ObjectId>& relations, const std::optional<Relation>& relation) {
    const auto found = relation ? relations.find(relation->oid) : relations.end();
    return found == relations.end() ? kNone : found->second;
  }

  Status plan() {
    const CatalogIndex a_index(comparison_.a), b_index(comparison_.b);
    moved_ = find_moved_partitions(comparison_, options_.has_only_known_rows);
    if (!moved_.empty() && reader_.document("raw_catalogs")) {
      problems_.push_back({"partitions", "This diff was made for a merge, and lists the rows of changed partitions "
                                         "separately. Run 'helium diff --sql' for a script."});
    }
    for (const DiffTable& table : summary_.tables) {
      TableWork work = plan_table(comparison_, a_index, b_index, table, find(a_relations_, table.a),
                                  find(b_relations_, table.b), moved_);
      HELIUM_TRY(for_each_row(table, Change::kUpdate, [&](const Values& old_row, const Values& new_row, uint64_t) {
        work.note_update(old_row, new_row);
        return Status();
      }));
      tables_.push_back(std::move(work));
      if (is_repair_ && table.key.empty())
        notes_ += comment_line("Run this script only once. It cannot detect a second run in a table without a key: " +
                               table.relation().display_name());
    }
    for (const NotCompared& entry : summary_.not_compared) {
      if (is_repair_ && entry.kind == "table")
        problems_.push_back({entry.name, "The rows of " + entry.name + " could not be read."});
    }
    for (ObjectId id = 0; id < comparison_.a.size() && is_repair_; ++id) {
      if (comparison_.a[id].kind != Kind::kTable || comparison_.matching.to_b[id] == kNone ||
          !comparison_.differs(id, "unlogged"))
        continue;
      const std::string name = comparison_.a.full_name(id);
      problems_.push_back({name, "Table " + name + " is unlogged in one state, so its rows were not compared."});
    }
    plan_ = plan_rows(comparison_, tables_, moved_);

    options_.already_dropped = plan_.dropped_constraints;
    for (const DiffSequence& sequence : summary_.sequences)
      if (!is_repair_ || !sequence.a) options_.set_later.insert(find(b_relations_, sequence.b.relation));
    return {};
  }

  // The diff already contains the effects of triggers and rules, so they must not run again.
  std::string prepare() {
    Catalog& a = comparison_.a;
    std::string sql;
    for (const ObjectId id : plan_.dropped_constraints)
      sql += fmt::format("ALTER {} DROP CONSTRAINT {};\n", object_clause(a, a[id].parent), identifier(a[id].name));
    for (ObjectId id = 0; id < a.size(); ++id) {
      Object& object = a.objects[id];
      if (plan_.written_tables.contains(id) && object.properties.erase("force row security"))
        sql += fmt::format("ALTER TABLE {} NO FORCE ROW LEVEL SECURITY;\n", a.full_name(id));
      if ((object.kind != Kind::kTrigger && object.kind != Kind::kRule) ||
          !plan_.written_tables.contains(object.parent))
        continue;
      if (object.get("enabled") == "disabled" || object.get("enabled") == "replica") continue;
      sql += fmt::format("ALTER TABLE {} DISABLE {} {};\n", a.full_name(object.parent),
                         object.kind == Kind::kTrigger ? "TRIGGER" : "RULE", identifier(object.name));
      object.properties["enabled"] = "disabled";
    }
    return sql;
  }

  void write_header(const Migration& migration) {
    out_ +=
        is_repair_
            ? "-- This script undoes changes in one transaction. It fails if a row that it writes has changed since.\n"
              "-- Run it as the owner of the tables with: psql -f FILE\n"
              "\\set ON_ERROR_STOP on\n" +
                  notes_
            : "-- This script turns the first state of a diff into the second. Run it with: psql -v ON_ERROR_STOP=1 -f FILE\n";
    for (const NotCompared& entry : summary_.not_compared)
      out_ += comment_line(
          fmt::format("Not compared: {}{}{}. {}", entry.kind, entry.name.empty() ? "" : " ", entry.name, entry.reason));
    if (!options_.has_only_known_rows)
      out_ += comment_line("It has no rows, so it lacks any INSERT, UPDATE or DELETE of your migration.");
    for (const std::string& note : migration.notes) out_ += comment_line(note);
    out_ += "SET client_encoding = 'UTF8';\nSET standard_conforming_strings = on;\n";
    // The checks of a repair must see what was committed while it waited for its locks.
    if (is_repair_) out_ += "BEGIN ISOLATION LEVEL READ COMMITTED;\n";
    for (const std::string& statement : migration.enum_values) out_ += statement + ";\n";
    if (!is_repair_) out_ += "BEGIN;\n";
    if (!problems_.empty()) {
      out_ += "\n";
      for (const Problem& problem : problems_) out_ += comment_line(problem.message);
      out_ +=
          "DO $$ BEGIN RAISE 'This script is incomplete. Add the changes that are listed above, and remove this line.'; END $$;\n\n";
    }
    out_ += kScriptSettings;
    if (is_repair_) out_ += "SET LOCAL quote_all_identifiers = off;\nSET LOCAL jit = off;\n";
  }

  // Operators of extensions, and the bodies of functions that constraints call, need a search path.
  std::set<std::string> needed_schemas() const {
    std::set<std::string> schemas{"public"};
    for (const Catalog* catalog : {&comparison_.a, &comparison_.b})
      for (const Object& object : catalog->objects)
        if (object.kind == Kind::kExtension && object.parent != kNone)
          schemas.insert(catalog->full_name(object.parent));
    return schemas;
  }

  void section(std::string_view title, const std::string& sql) {
    if (!sql.empty()) out_ += "\n" + comment_line(title) + sql;
  }

  Status write_deletes(const TableWork& work) {
    if (!work.has_deletes()) return {};
    out_ += "\n" + comment_line("Old rows of " + work.table->a->display_name());
    RowStatements statements(work, out_);
    HELIUM_TRY(for_each_row(*work.table, Change::kDelete, [&](const Values& old_row, const Values&, uint64_t count) {
      statements.remove(old_row, count);
      return Status();
    }));
    if (work.has_reinserts) {
      HELIUM_TRY(
          for_each_row(*work.table, Change::kUpdate, [&](const Values& old_row, const Values& new_row, uint64_t) {
            if (!work.is_reinserted(old_row, new_row)) return Status();
            statements.remove(old_row, 1);
            return Status();
          }));
    }
    statements.flush();
    written_rows_ += statements.written_rows();
    return {};
  }

  Status write_updates_and_inserts(const TableWork& work) {
    if (!work.table->b || work.table->updated + work.table->inserted == 0) return {};
    out_ += "\n" + comment_line("Rows of " + work.table->b->display_name());
    RowStatements statements(work, out_);
    HELIUM_TRY(for_each_row(*work.table, Change::kUpdate, [&](const Values& old_row, const Values& new_row, uint64_t) {
      if (!work.is_reinserted(old_row, new_row)) statements.update(old_row, new_row);
      return Status();
    }));
    if (work.has_reinserts) {
      HELIUM_TRY(
          for_each_row(*work.table, Change::kUpdate, [&](const Values& old_row, const Values& new_row, uint64_t) {
            if (work.is_reinserted(old_row, new_row)) statements.insert(new_row);
            return Status();
          }));
    }
    HELIUM_TRY(
        for_each_row(*work.table, Change::kInsert, [&](const Values&, const Values& new_row, uint64_t count) -> Status {
          for (uint64_t i = 0; i < count; ++i) {
            statements.insert(new_row);
            HELIUM_TRY(write_if_large());
          }
          return {};
        }));
    statements.flush();
    written_rows_ += statements.written_rows();
    return {};
  }

  // Moves the remaining rows of partitions to a temporary table, and returns the statement that moves them back.
  std::string set_rows_aside(const MovedPartitions& moved, size_t number) {
    const auto& [a, b, matching] = comparison_;
    const CatalogIndex b_index(b);
    const ObjectId root = matching.to_b[moved.root];
    const auto placed = options_.has_only_known_rows ? std::set<ObjectId>() : find_placed_tables(comparison_);
    std::vector<std::string> saved, columns, values, queries;
    for (const ObjectId column : b_index.parts_of(root, Kind::kColumn)) {
      if (b[column].has("generated")) continue;
      columns.push_back(identifier(b[column].name));
      if (const ObjectId old = matching.to_a[column]; old != kNone) {
        saved.push_back(fmt::format("{} AS c{}", text_of_column(identifier(a[old].name)), saved.size() + 1));
        values.push_back(fmt::format("c{}::{}", saved.size(), b[column].get("type")));
      } else {
        values.push_back(quote_literal(b_index.missing_value(column, placed)));
      }
    }
    const std::string name = fmt::format("helium_moved_rows_{}", number);
    std::string deletes;
    for (const ObjectId leaf : moved.leaves) {
      queries.push_back(fmt::format("SELECT {} FROM {}", join(saved), a.full_name(leaf)));
      deletes += "DELETE FROM " + a.full_name(leaf) + ";\n";
    }
    section("The partitions of " + a.full_name(moved.root) + " change, so some rows may belong in another one.",
            fmt::format("CREATE TEMPORARY TABLE {} ON COMMIT DROP AS\n  {};\n{}", name, join(queries, "\n  UNION ALL "),
                        deletes));
    return fmt::format("INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE SELECT {} FROM pg_temp.{};\n", b.full_name(root),
                       join(columns), join(values), name);
  }

  void write_sequences() {
    std::string sql;
    for (const DiffSequence& sequence : summary_.sequences) {
      const SequenceValue& value = sequence.b;
      const std::string name = identifier(value.relation.schema) + "." + identifier(value.relation.name);
      const std::string call =
          fmt::format("setval({}, {}, {})", quote_literal(name), value.last_value, value.is_called);
      const ObjectId id = find(b_relations_, value.relation), old = id == kNone ? kNone : comparison_.matching.to_a[id];
      const bool descends = id != kNone && comparison_.b[id].get("increment").starts_with('-');
      const bool advances =
          sequence.a && value.is_called &&
          (descends ? value.last_value <= sequence.a->last_value : value.last_value >= sequence.a->last_value);
      // The database may have used further values since. A repair also advances a sequence that TRUNCATE has restarted.
      if (advances && (is_repair_ || (old != kNone && comparison_.a[old].properties == comparison_.b[id].properties)))
        sql += fmt::format("SELECT {} FROM {} WHERE last_value {} {};\n", call, name,
                           descends ? ">=" : "<=", value.last_value);
      else if (!is_repair_ || !sequence.a)
        sql += "SELECT " + call + ";\n";
    }
    section("Sequences", sql);
  }

  Status for_each_row(const DiffTable& table, Change change,
                      const std::function<Status(const Values&, const Values&, uint64_t)>& visit) {
    if ((change == Change::kInsert ? table.inserted : change == Change::kUpdate ? table.updated : table.deleted) == 0)
      return {};
    report_progress("sql", "writing the rows of " + table.relation().display_name(), table.id - 1,
                    summary_.tables.size());
    return reader_.read_rows(table.id, {.change = change}, [&](const RowChange& row) -> Result<bool> {
      const auto old_row = change == Change::kInsert ? Values() : decode_copy_line(row.old_line, table.columns.size());
      const auto new_row = change == Change::kDelete ? Values() : decode_copy_line(row.new_line, table.columns.size());
      if (!old_row || !new_row)
        return fail(ErrorCode::kCorrupt, "read the diff file: a row has the wrong number of columns");
      HELIUM_TRY(visit(*old_row, *new_row, row.count));
      HELIUM_TRY(write_if_large());
      return true;
    });
  }

  Status write_if_large() {
    constexpr size_t kPieceBytes = 1 << 20;
    if (out_.size() < kPieceBytes) return {};
    HELIUM_TRY(check_canceled());
    HELIUM_TRY(write_(out_));
    out_.clear();
    return {};
  }

  const DiffReader& reader_;
  const Summary& summary_;
  const std::function<Status(std::string_view)>& write_;
  Comparison comparison_;
  std::set<uint32_t> rewritten_tables_;                       // OIDs in A.
  std::set<std::pair<uint32_t, int32_t>> converted_columns_;  // The table's OID and the column's number in A.
  std::map<uint32_t, ObjectId> a_relations_, b_relations_;    // by the OID in the diff file
  std::vector<MovedPartitions> moved_;
  std::vector<TableWork> tables_;
  RowPlan plan_;
  MigrationOptions options_;
  std::vector<Problem> problems_;
  bool is_repair_ = false;
  uint64_t written_rows_ = 0;  // since the last check of their number
  std::string notes_;          // comment lines for the start of a repair script
  std::string out_;
};

}  // namespace

Result<std::vector<Problem>> write_sql_script(const DiffReader& reader,
                                              const std::function<Status(std::string_view)>& write) {
  return ScriptWriter(reader, write).run();
}

Result<nlohmann::json> run_sql_job(const nlohmann::json& job) {
  const std::string path = job.at("output"), temporary = path + ".tmp";
  HELIUM_ASSIGN(const DiffReader reader, DiffReader::open(job.at("diff_file").get<std::string>()));
  std::FILE* file = std::fopen(temporary.c_str(), "we");
  if (!file) return fail_errno("create the SQL script", errno);
  uint64_t bytes = 0;
  auto problems = write_sql_script(reader, [&](std::string_view piece) -> Status {
    if (std::fwrite(piece.data(), 1, piece.size(), file) != piece.size())
      return fail_errno("write the SQL script", errno);
    bytes += piece.size();
    return {};
  });
  if (std::fclose(file) != 0 && problems) problems = fail_errno("write the SQL script", errno);
  if (problems && std::rename(temporary.c_str(), path.c_str()) != 0)
    problems = fail_errno("write the SQL script", errno);
  if (!problems) {
    std::remove(temporary.c_str());
    return fail(std::move(problems).error());
  }
  auto unsupported = nlohmann::json::array();
  for (const Problem& problem : *problems)
    unsupported.push_back({{"object", problem.object}, {"message", problem.message}});
  return nlohmann::json{{"bytes", bytes}, {"unsupported", std::move(unsupported)}};
}

}  // namespace helium::diff::schema
