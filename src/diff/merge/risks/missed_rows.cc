#include "diff/merge/risks/missed_rows.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>

#include "diff/base/queries.h"
#include "diff/merge/risks/partial_effects.h"
#include "diff/merge/risks/table_trees.h"
#include "diff/merge/rows/row_sql.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::merge {
namespace {

constexpr const char* kMissedRows = "missed_rows";
constexpr const char* kUseMigration =
    "Pass the branch's SQL with --migration FILE, so that it runs on the target's own rows.";

Result<bool> has_row(Session& session, const schema::Catalog& catalog, schema::ObjectId table,
                     const std::string& condition) {
  HELIUM_ASSIGN(const std::optional<std::string> found,
                try_read_line(session, fmt::format("SELECT EXISTS (SELECT FROM {} WHERE {})", catalog.full_name(table),
                                                   condition)));
  return found != "f";
}

// Merged rows do not fire a trigger or a rule, because they have fired it in the source. This takes one of the target,
// and returns true if the base did not have it in this form.
bool is_new_code(const schema::SchemaMerge& merge, schema::ObjectId id) {
  const schema::Comparison& in_target = merge.target();
  const auto is_new = [&](schema::ObjectId each) {
    const schema::ObjectId old = in_target.matching.to_a[each];
    if (old == schema::kNone) return true;
    const std::vector<std::string> changed = in_target.changed_properties(old);
    return std::ranges::count(changed, "definition") + std::ranges::count(changed, "enabled") > 0;
  };
  return is_new(id) || std::ranges::any_of(in_target.b[id].dependencies, [&](schema::ObjectId each) {
           return schema::is_routine(in_target.b[each].kind) && is_new(each);
         });
}

}  // namespace

Status MissedRows::check(Outcome& outcome) {
  if (!input_.merges_rows && input_.migration.empty()) check_schema_without_rows(outcome);
  if (input_.is_target_base || input_.bug == MergeBug::kIgnoresDataMoves) return {};
  if (input_.merges_rows) {
    HELIUM_TRY(check_moves_of_source(outcome));
    HELIUM_TRY(check_moves_of_target(outcome));
  }
  if (!outcome.problems.empty() || input_.is_undo) return {};
  HELIUM_TRY(check_hidden_conversions(outcome));
  const bool has_missed_rows = std::ranges::contains(outcome.accepted, kMissedRows, &Problem::kind);
  return input_.merges_rows && !has_missed_rows ? warn_of_statements(outcome) : Status();
}

// If a column was altered in the base, later merges take the target's changes of it up to this merge for shared ones.
// So they would not see a conversion that this merge lets pass.
Status MissedRows::check_hidden_conversions(Outcome& outcome) {
  const schema::Comparison &source = merge_.source(), &in_target = merge_.target();
  const MigrationSigns signs = find_migration_signs(in_target, shared_);
  std::vector<std::string> texts;
  for (const schema::ObjectId id : signs.rewritten_columns | std::views::keys) {
    const schema::ObjectId old = in_target.matching.to_a[id], in_source = source.matching.to_b[old];
    if (in_source == schema::kNone) continue;
    const bool is_altered_by_source = input_.migration.empty() && merge_.selection().a[old] &&
                                      source.a[old].detail("xmin") != source.b[in_source].detail("xmin");
    if (!is_altered_by_source && in_target.b[id].detail("rewritten") != "perhaps on both sides") continue;
    HELIUM_ASSIGN(std::string text, describe_rewrite_of_target(id, signs));
    if (!text.empty()) texts.push_back(std::move(text));
  }
  if (texts.empty()) return {};
  add_risk(
      input_, outcome,
      {.kind = kMissedRows,
       .message = fmt::format("the target {}, which the source has altered too, so later merges could not tell "
                              "that the source's rows lack this conversion",
                              list_briefly(texts)),
       .hint =
           "Run the target's conversion on the source first, by merging in the other direction with --migration FILE.",
       .causes = texts});
  return {};
}

// An UPDATE of a migration looks like one of the application, and leaves no trace at all if no row of the source has
// matched. That is no reason to stop, but the review names the tables for which it would matter.
Status MissedRows::warn_of_statements(Outcome& outcome) {
  const schema::Comparison& source = merge_.source();
  std::set<schema::ObjectId> changed;  // tables of the base
  const auto add_table_of = [&](const schema::Catalog& catalog, schema::ObjectId id) {
    id = catalog.root_of(catalog.whole_of(id));
    changed.insert(&catalog == &source.a ? id : source.matching.to_a[id]);
  };
  for (schema::ObjectId id = 0; id < source.a.size(); ++id) {
    if (merge_.selection().a[id] &&
        (source.matching.to_b[id] == schema::kNone || source.is_renamed(id) || !source.changed_properties(id).empty()))
      add_table_of(source.a, id);
  }
  for (schema::ObjectId id = 0; id < source.b.size(); ++id)
    if (merge_.selection().b[id] && (source.matching.to_a[id] == schema::kNone || source.b[id].has_detail("rewritten")))
      add_table_of(source.b, id);
  for (const DiffTable& changes : summary_.tables) {
    const schema::ObjectId id = changes.a ? source.a.find_relation(changes.a->oid) : schema::kNone;
    if (id != schema::kNone) add_table_of(source.a, id);
  }
  if (changed.empty()) return {};
  HELIUM_ASSIGN(const auto written, base_.find_tables_with_changed_blocks(target_, merge_.target()));
  std::vector<std::string> names;
  for (const auto& [bytes, table] : written)
    if (changed.contains(table) && source.matching.to_b[table] != schema::kNone)
      names.push_back(source.a.full_name(table));
  if (names.empty()) return {};
  outcome.not_merged.push_back(
      {"statements",
       fmt::format(
           "Both sides may have changed {}. An UPDATE or DELETE of one side is not applied to the rows of the other. If it should be, pass it with --migration FILE.",
           list_briefly(names))});
  return {};
}

// Without the rows, the scripts would leave old values in a new type, or drop the only copy of moved values.
void MissedRows::check_schema_without_rows(Outcome& outcome) const {
  std::vector<std::string> texts;
  for (const DataMove& move : moves_.moves) {
    if (move.kind == DataMove::Kind::kConverted || move.kind == DataMove::Kind::kMoved ||
        (moves_.drops_data && move.kind != DataMove::Kind::kRetyped))
      texts.push_back(move.text);
  }
  for (const NotCompared& entry : summary_.not_compared) {
    if (entry.kind == "table" && (moves_.drops_data || moves_.may_convert))
      texts.push_back(fmt::format("may have changed the rows of {}, which could not be compared", entry.name));
  }
  if (texts.empty()) return;
  add_risk(input_, outcome,
           {.kind = kMissedRows,
            .message = fmt::format("the source {}, and a merge of only the schema would not do that to the target's "
                                   "rows{}",
                                   list_briefly(texts), moves_.drops_data ? " before it drops their old values" : ""),
            .hint = kUseMigration});
}

// An undo runs no statements of a user, so only its conversions and its moves between partitions can miss rows.
Status MissedRows::check_moves_of_source(Outcome& outcome) {
  texts_ = find_moves_of_source(input_, summary_, merge_);
  bool may_read_any_table = !texts_.empty();
  for (const DataMove& move : moves_.moves) {
    const bool is_conversion = move.kind == DataMove::Kind::kRetyped || move.kind == DataMove::Kind::kConverted;
    if (input_.is_undo && !is_conversion && move.kind != DataMove::Kind::kMoved) continue;
    if (move.kind == DataMove::Kind::kRenamed) {  // An application changes a few rows, and a conversion most of them.
      HELIUM_ASSIGN(const uint64_t rows, base_.count_rows(merge_.target(), move.base_table));
      if (2 * move.rows <= rows) continue;
    }
    texts_.push_back(move.text);
    may_read_any_table |=
        !input_.is_undo && move.kind != DataMove::Kind::kRetyped && move.kind != DataMove::Kind::kMoved;
    if ((is_conversion || move.kind == DataMove::Kind::kFilled || move.kind == DataMove::Kind::kMoved) &&
        merge_.target().matching.to_b[move.base_table] != schema::kNone)
      tables_.insert(move.base_table);
  }
  if (may_read_any_table) {
    HELIUM_ASSIGN(const std::vector<schema::ObjectId> written, base_.find_written_tables(target_, merge_.target()));
    report_moves_of_source(written, outcome);
    if (!outcome.problems.empty()) return {};
    for (const schema::ObjectId table : written) tables_.erase(table);
    // The copy of a table that the source has dropped must not miss the last writes either.
    for (schema::ObjectId id = 0; id < merge_.source().a.size() && written.empty(); ++id) {
      if (merge_.source().a[id].kind == schema::Kind::kTable && merge_.selection().a[id] &&
          merge_.source().matching.to_b[id] == schema::kNone && merge_.target().matching.to_b[id] != schema::kNone)
        tables_.insert(id);
    }
  }
  for (const schema::ObjectId table : tables_) HELIUM_TRY(base_.prepare_table(merge_.target(), table));
  return {};
}

std::vector<Lock> MissedRows::locks() const {
  std::vector<Lock> locks;
  for (const schema::ObjectId table : tables_) {
    const std::string name = merge_.target().b.full_name(merge_.target().matching.to_b[table]);
    locks.push_back({"table " + name, fmt::format("LOCK TABLE {} IN ACCESS EXCLUSIVE MODE", name)});
  }
  return locks;
}

Status MissedRows::check_locked_tables(Outcome& outcome) {
  std::vector<schema::ObjectId> written;
  for (const schema::ObjectId table : tables_) {
    HELIUM_ASSIGN(const bool is_unchanged, base_.is_table_unchanged(target_, merge_.target(), table));
    if (!is_unchanged) written.push_back(table);
  }
  report_moves_of_source(written, outcome);
  return {};
}

void MissedRows::report_moves_of_source(const std::vector<schema::ObjectId>& written, Outcome& outcome) const {
  if (written.empty()) return;
  std::vector<std::string> names, causes = texts_;
  for (const schema::ObjectId table : written) {
    names.push_back(merge_.target().a.full_name(table));
    if (std::ranges::count(moves_.moves, table, &DataMove::base_table) > 0 || tables_.contains(table))
      causes.push_back(names.back());
  }
  add_risk(
      input_, outcome,
      {.kind = kMissedRows,
       .message = input_.is_undo
                      ? fmt::format("the undo would not convert or move the rows that were written later to {}",
                                    list_briefly(names))
                      : fmt::format("the source {}, which may have missed the rows that the target "
                                    "wrote to {}",
                                    list_briefly(texts_), list_briefly(names)),
       .hint =
           input_.is_undo && input_.migration.empty()
               ? "Use --migration FILE with SQL that converts or moves those rows."
           : input_.is_undo ? "Only your SQL can do that, and Helium cannot tell whether it does. Check that."
           : input_.migration.empty()
               ? kUseMigration
               : "If the branch has run more statements of that kind, add them to the migration. An UPDATE of a column that the migration converts, or of a later column of its table, looks the same.",
       .object = names[0],
       .causes = causes});
}

// Takes an object of the target, and returns an empty string unless the target has filled or converted it.
Result<std::string> MissedRows::describe_move_of_target(const schema::CatalogIndex& index, schema::ObjectId id) {
  const schema::Comparison& in_target = merge_.target();
  const schema::Catalog& target = in_target.b;
  const schema::Object& object = target[id];
  const schema::ObjectId old = in_target.matching.to_a[id];
  Result<bool> is_filled = false;
  if (object.kind == schema::Kind::kTable) {
    if (old == schema::kNone && object.link == schema::kNone && !object.has("unlogged") && !input_.is_undo)
      is_filled = has_row(target_, target, id, "true");
  } else if (old == schema::kNone) {
    const std::string value = output_text(schema::identifier(object.name));
    is_filled = has_row(target_, target, object.parent,
                        fmt::format("{} IS DISTINCT FROM {}", value, quote_literal(index.missing_value(id))));
  } else if (in_target.differs(old, "type") && (object.dependencies.empty() || !in_target.has_same_dependencies(old))) {
    // A USING clause that changes values rewrites the table. Both sides may use a file's number after their fork.
    const std::string& file = target[object.parent].detail("file");
    const bool may_be_rewritten = file == "0" || file != in_target.a[in_target.a[old].parent].detail("file");
    if (may_be_rewritten || !schema::converts_by_assignment(in_target.a[old].get("type"), object.get("type")))
      return "converted " + target.describe(id);
  }
  HELIUM_TRY(is_filled);
  return *is_filled ? "filled " + target.describe(id) : "";
}

// Takes a table or a column of the target. Returns an empty string unless
// the target has changed old rows there along with the schema.
Result<std::string> MissedRows::describe_rewrite_of_target(schema::ObjectId id, const MigrationSigns& signs) {
  const schema::Comparison& in_target = merge_.target();
  const schema::ObjectId old = in_target.matching.to_a[id];
  if (in_target.b[id].kind == schema::Kind::kTable) {
    if (signs.of(id).empty()) return "";
    HELIUM_ASSIGN(const double share, base_.share_of_changed_rows(target_, in_target, old));
    return share > 0 ? signs.of(id) + " and rows of " + in_target.b.describe(id) : "";
  }
  if (signs.columns_with_new_sequence.contains(id) && !input_.is_undo)
    return "gave a new sequence to " + in_target.b.describe(id);
  const bool is_rewritten = signs.rewritten_columns.contains(id);
  if (is_rewritten && signs.rewritten_columns.at(id)) return describe_conversion(in_target.b, id);
  if (!is_rewritten && !in_target.is_renamed(old)) return "";
  HELIUM_ASSIGN(const double share, base_.share_of_changed_rows(target_, in_target, old));
  if (is_rewritten && share > 0) return "converted " + in_target.b.describe(id);
  return share > 0.5 ? "renamed and rewrote " + in_target.b.describe(id) : "";  // An application changes a few rows.
}

// Appends to `texts`. `written_oids` are the tables that the source has written. The others count too, because the
// target may have computed their values from those.
Status MissedRows::find_rewrites_of_target(const std::set<uint32_t>& written_oids,
                                           const std::set<schema::ObjectId>& skipped_tables,
                                           std::vector<std::string>& texts) {
  const schema::Comparison& in_target = merge_.target();
  const MigrationSigns signs = find_signs_of_target(input_, merge_, shared_);
  for (schema::ObjectId old = 0; old < in_target.a.size(); ++old) {
    const schema::ObjectId table = in_target.a[old].kind == schema::Kind::kColumn ? in_target.a[old].parent : old;
    const schema::ObjectId id = in_target.matching.to_b[old];
    if (id == schema::kNone || in_target.a[table].kind != schema::Kind::kTable ||
        skipped_tables.contains(in_target.matching.to_b[table]))
      continue;
    const bool has_own_sign =
        old == table ? signs.of_tables.contains(id) : in_target.is_renamed(old) || signs.rewritten_columns.contains(id);
    const bool is_other_table = !written_oids.contains(in_target.a[table].oid);
    if (is_other_table && (input_.is_undo || !has_own_sign || in_target.a[table].has("unlogged"))) continue;
    HELIUM_ASSIGN(std::string text, describe_rewrite_of_target(id, signs));
    if (!text.empty()) texts.push_back(std::move(text));
  }
  if (signs.of_any_table.empty() || input_.is_undo || !texts.empty()) return {};
  HELIUM_ASSIGN(const auto candidates, base_.find_tables_with_changed_blocks(target_, in_target));
  for (const auto& [bytes, table] : candidates) {
    if (in_target.matching.to_b[table] == schema::kNone || written_oids.contains(in_target.a[table].oid)) continue;
    HELIUM_ASSIGN(const double share, base_.share_of_changed_rows(target_, in_target, table));
    if (share == 0) continue;
    texts.push_back(signs.of_any_table + " and changed rows of other tables");
    break;
  }
  return {};
}

Status MissedRows::check_moves_of_target(Outcome& outcome) {
  const schema::Comparison& in_target = merge_.target();
  std::vector<std::string> written, texts;
  std::set<uint32_t> written_oids;
  bool has_inserts = false;
  for (const DiffTable& changes : summary_.tables) {
    has_inserts |= changes.inserted > 0;
    const std::set<uint32_t> oids = find_written_base_tables(merge_.source(), changes);
    if (!oids.empty()) written.push_back(changes.b->display_name());
    written_oids.insert(oids.begin(), oids.end());
  }
  std::vector<std::string> shared = find_earlier_shared_changes(input_, summary_);
  if (std::string text = has_inserts ? find_shared_change(merge_) : ""; !text.empty()) shared = {std::move(text)};
  if (has_inserts && !input_.is_undo && !shared.empty()) {
    add_risk(input_, outcome,
             {.kind = kMissedRows,
              .message = fmt::format("both sides {}, so the same migration may have run on both, and the target may "
                                     "already have its own copies of rows that the source inserted",
                                     shared[0]),
              .hint = "If the branch has no other rows to merge, the target is up to date. --schema-only merges only "
                      "the remaining schema changes.",
              .causes = {shared[0]}});
  }
  const schema::CatalogIndex index(in_target.b);
  std::set<schema::ObjectId> migrated_tables;  // of the target
  for (schema::ObjectId id = 0; id < in_target.b.size() && !written.empty(); ++id) {
    const schema::Object& object = in_target.b[id];
    if (object.kind == schema::Kind::kColumn) {
      const schema::ObjectId table = in_target.matching.to_a[object.parent];
      if (table == schema::kNone || in_target.a[table].kind != schema::Kind::kTable || object.has("generated") ||
          ((schema::is_inherited(object) || input_.is_undo) && !written_oids.contains(in_target.a[table].oid)))
        continue;
    } else if (object.kind == schema::Kind::kTrigger || object.kind == schema::Kind::kRule) {
      const schema::ObjectId table = in_target.matching.to_a[in_target.b.root_of(object.parent)];
      if (!input_.is_undo && table != schema::kNone && written_oids.contains(in_target.a[table].oid) &&
          is_new_code(merge_, id))
        texts.push_back("created or changed " + in_target.b.describe(id));
      continue;
    } else if (object.kind != schema::Kind::kTable) {
      continue;
    }
    HELIUM_ASSIGN(std::string text, describe_move_of_target(index, id));
    if (text.empty()) continue;
    texts.push_back(std::move(text));
    migrated_tables.insert(object.parent);
  }
  if (!written.empty()) HELIUM_TRY(find_rewrites_of_target(written_oids, migrated_tables, texts));
  if (!written.empty()) {
    HELIUM_ASSIGN(const std::vector<std::string> left_out, find_moves_of_target(target_, base_, input_, merge_));
    texts.append_range(left_out);
  }
  if (texts.empty()) return {};
  add_risk(
      input_, outcome,
      {.kind = kMissedRows,
       .message =
           fmt::format("{} {}, which may have missed the rows that {} {}",
                       input_.is_undo ? "a later migration" : "the target", list_briefly(texts),
                       input_.is_undo ? "the undo would write to" : "the source wrote to", list_briefly(written)),
       .hint =
           input_.is_undo
               ? "Check those rows after the undo."
               : "Run the target's migration on the source first, by merging in the other direction with --migration FILE. If that is a branch whose migration is not finished, start a new branch and run the migration there.",
       .object = written[0],
       .causes = texts});
  return {};
}

}  // namespace helium::diff::merge
