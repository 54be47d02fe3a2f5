#include "diff/merge/risks/unmerged_changes.h"

#include <fmt/format.h>

#include <algorithm>

#include "diff/schema/changes.h"
#include "diff/schema/definitions.h"
#include "diff/schema/sql_text.h"
#include "diff/schema/text_changes.h"

namespace helium::diff::merge {
namespace {

constexpr const char* kUnmergedChanges = "unmerged_changes";

void add_unmerged_change(const MergeInput& input, const std::string& object, std::string_view reason,
                         Outcome& outcome) {
  add_risk(input, outcome,
           {.kind = kUnmergedChanges,
            .message = fmt::format("the changes of {} would not be merged. {}", object, reason),
            .hint = input.is_undo ? "Copy them from a branch of the earlier time yourself."
                                  : "Pass the statements that made them with --migration FILE.",
            .object = object});
}

void add_ambiguity(const MergeInput& input, const std::string& object, std::string message, Outcome& outcome) {
  add_risk(input, outcome,
           {.kind = kUnmergedChanges,
            .message = std::move(message),
            .hint = input.is_undo ? "Compare the values with those on a branch of the earlier time."
                                  : "Pass the source's statements with --migration FILE.",
            .object = object});
}

// Returns one of these objects of the source if it is a table with changed rows, or else kNone.
schema::ObjectId find_written_table(const Summary& summary, const schema::Catalog& source,
                                    const std::set<schema::ObjectId>& objects) {
  for (const schema::ObjectId id : objects) {
    const auto is_written = [&](const DiffTable& table) {
      return table.b && table.b->oid == source[id].oid && table.inserted + table.updated + table.deleted > 0;
    };
    if (source[id].kind == schema::Kind::kTable && std::ranges::any_of(summary.tables, is_written)) return id;
  }
  return schema::kNone;
}

// Returns an object that the source has created or changed, and that is one of these objects of the source, is a part
// of one or depends on one. Returns kNone if there is none.
schema::ObjectId find_changed_definition(const schema::SchemaMerge& merge, const std::set<schema::ObjectId>& objects) {
  const schema::Comparison& source = merge.source();
  const auto is_listed = [&](schema::ObjectId id) { return id != schema::kNone && objects.contains(id); };
  for (schema::ObjectId id = 0; id < source.b.size() && !objects.empty(); ++id) {
    const schema::Object& object = source.b[id];
    // Other columns and the values of an enum have no text that could contain such a value.
    const bool is_part_with_text =
        object.kind != schema::Kind::kEnumValue && (object.kind != schema::Kind::kColumn || object.has("generated"));
    const bool is_related = is_listed(id) || (is_part_with_text && is_listed(object.parent)) ||
                            std::ranges::any_of(object.dependencies, is_listed);
    const schema::ObjectId base = source.matching.to_a[id];
    if (is_related && merge.selection().b[id] && (base == schema::kNone || !source.changed_properties(base).empty()))
      return id;
  }
  return schema::kNone;
}

// Adds the names that the objects have on both sides of a rename.
void add_renamed_names(const schema::Comparison& comparison, std::set<std::string>& names) {
  for (schema::ObjectId id = 0; id < comparison.a.size(); ++id) {
    const schema::ObjectId other = comparison.matching.to_b[id];
    if (other == schema::kNone || (!comparison.is_renamed(id) && !comparison.is_moved(id))) continue;
    names.insert({schema::identifier(comparison.a[id].name), schema::identifier(comparison.b[other].name)});
  }
}

}  // namespace

void check_compared_contents(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge,
                             Outcome& outcome) {
  if (!input.merges_rows) return;
  for (const NotCompared& entry : summary.not_compared) {
    const std::string name = entry.name.empty() ? entry.kind : entry.name;
    if (entry.kind == "table" || entry.kind == "sequence" || entry.kind == "large_objects") {
      add_unmerged_change(input, entry.name.empty() ? "large objects" : name, entry.reason, outcome);
    } else {
      outcome.not_merged.push_back({name, entry.reason});
    }
  }
  // A conversion keeps the values of a generated column, but a later update computes them with the new type.
  for (const DiffTable& table : summary.tables) {
    for (const DiffColumn& column : table.columns) {
      if (table.updated > 0 && column.is_generated && !column.old_type.empty() && column.old_type != column.type)
        add_unmerged_change(input, fmt::format("column {}.{}", table.relation().display_name(), column.name),
                            "It is generated and has another type, so the target may compute other values.", outcome);
    }
  }
  const schema::Comparison& source = merge.source();
  for (const DiffSequence& sequence : summary.sequences) {
    const schema::ObjectId id =
        sequence.a && !input.is_undo ? source.b.find_relation(sequence.b.relation.oid) : schema::kNone;
    if (id != schema::kNone &&
        (sequence.b.last_value < sequence.a->last_value) != source.b[id].get("increment").starts_with('-') &&
        sequence.b.last_value != sequence.a->last_value)
      outcome.not_merged.push_back(
          {source.b.describe(id), "It is behind the base in the source, and a merge never sets a sequence back."});
  }
  for (schema::ObjectId id = 0; id < source.a.size(); ++id) {
    const schema::Object& object = source.a[id];
    const schema::ObjectId now = source.matching.to_b[id];
    if (now == schema::kNone || !merge.selection().a[id]) continue;
    if (object.kind == schema::Kind::kTable && source.differs(id, "unlogged"))
      add_unmerged_change(input, source.b.describe(now), "It is unlogged in one state, so its rows are not compared.",
                          outcome);
  }
}

void check_ambiguous_text(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge,
                          Outcome& outcome) {
  using enum schema::TextChange::Cause;
  const schema::Comparison& source = merge.source();
  const schema::CatalogIndex index(source.b);
  const auto is_selected = [&](schema::ObjectId id) { return merge.selection().b[id]; };

  for (const schema::TextChange& change : schema::find_text_changes(source)) {
    if (!change.is_ambiguous || (change.cause == kName && !input.merges_rows)) continue;
    std::vector<schema::ObjectId> affected = schema::find_containers_in_b(source, index, change);
    std::erase_if(affected, [&](schema::ObjectId id) {
      return !schema::is_table_column(source.b, id) || source.matching.to_a[id] == schema::kNone;
    });
    // A label can also be a constant in a definition.
    if (change.cause == kLabel) affected.push_back(source.matching.to_b[change.object]);
    if (const auto found = std::ranges::find_if(affected, is_selected); found != affected.end()) {
      add_ambiguity(
          input, source.b.describe(*found),
          fmt::format("some changes of {} may not be visible, because {}", source.b.describe(*found), change.reason),
          outcome);
    }
  }

  for (const schema::TextChange& change : schema::find_text_changes(merge.target())) {
    if (!change.is_ambiguous) continue;
    const std::vector<schema::ObjectId> containers = schema::find_containers_in_b(source, index, change);
    std::set<schema::ObjectId> affected(containers.begin(), containers.end());
    schema::ObjectId changed = schema::kNone;
    if (change.cause == kLabel) {
      affected.insert(source.matching.to_b[change.object]);  // The merge replaces the labels in rows.
    } else if (input.merges_rows) {
      changed = find_written_table(summary, source.b, affected);
    }
    if (changed == schema::kNone) changed = find_changed_definition(merge, affected);
    if (changed == schema::kNone) continue;
    add_ambiguity(input, source.b.describe(changed),
                  fmt::format("the changes of {} may mean something else in the target, where {}",
                              source.b.describe(changed), change.reason),
                  outcome);
  }
}

void name_dependents(const Summary& summary, const schema::SchemaMerge& merge, Outcome& outcome) {
  const schema::Catalog& source = merge.source().b;
  const schema::CatalogIndex index(source);
  for (const schema::ObjectId id : find_missing_dependents(merge.source(), merge.selection())) {
    const std::string statement = schema::create_statement(index, id);
    outcome.not_merged.push_back(
        {source.describe(id), "It depended on a restored object, and is not restored with it." +
                                  (statement.empty() ? "" : " Run: " + statement)});
  }
  for (schema::ObjectId id = 0; id < source.size(); ++id) {
    const schema::Object& key = source[id];
    if (!schema::is_foreign_key(key) || key.link == schema::kNone || merge.selection().b[id]) continue;
    const auto gets_rows_back = [&](const DiffTable& table) {
      return table.a && table.b && table.b->oid == source[key.link].oid && table.inserted > 0;
    };
    const std::string& definition = key.get("definition");
    if ((definition.contains(" ON DELETE CASCADE") || definition.contains(" ON DELETE SET ")) &&
        std::ranges::any_of(summary.tables, gets_rows_back)) {
      outcome.not_merged.push_back(
          {source.describe(key.parent), fmt::format("Its foreign key {} may have deleted or changed rows together with "
                                                    "those that are restored. Name this table too to restore them.",
                                                    key.name)});
    }
  }
}

void check_raw_catalogs(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge,
                        schema::RawMerge raw, Outcome& outcome) {
  std::set<std::string> tables;
  if (!summary.table_filters.empty()) {
    const schema::Catalog& source = merge.source().b;
    // A partition that is selected alone keeps the columns of its parent.
    for (schema::ObjectId id = 0; id < source.size(); ++id)
      if (source[id].kind == schema::Kind::kTable && merge.selection().b[source.root_of(id)])
        tables.insert(source.full_name(id));
    raw.tables = &tables;
  }
  if (raw.tables || raw.target != raw.base) {
    add_renamed_names(merge.source(), raw.renamed);
    add_renamed_names(merge.target(), raw.renamed);
  }
  std::vector<std::string> messages;
  const std::vector<schema::Problem> problems = schema::check_raw_merge(raw);
  for (const schema::Problem& problem : problems) messages.push_back(problem.message);
  if (messages.empty()) return;
  add_risk(input, outcome,
           {.kind = kUnmergedChanges,
            .message = "the generated scripts do not give the source's schema: " + list_briefly(messages),
            .hint = "Make that change in the target first, or pass the statements with --migration FILE.",
            .object = problems[0].object,
            .causes = messages});
}

void check_migrated_base(const schema::Comparison& comparison, const schema::RawCatalog& base,
                         const schema::RawCatalog& source, Outcome& outcome) {
  std::vector<std::string> messages;
  for (const schema::SchemaChange& change : schema::list_changes(comparison)) {
    messages.push_back(fmt::format("{} {} {}", change.kind, change.name,
                                   change.change == "added"     ? "is missing"
                                   : change.change == "removed" ? "is not in the source"
                                                                : "differs"));
  }
  if (messages.empty()) {
    for (const schema::Problem& problem : schema::check_raw_merge({base, source, base, base}))
      messages.push_back(problem.message);
  }
  if (messages.empty()) return;
  outcome.problems.push_back(
      {.kind = "migration_mismatch",
       .message = "the migration does not turn the base's schema into the source's: " + list_briefly(messages),
       .hint =
           "Pass the statements for all of the source's schema changes that no merge has brought to the target yet, and no others. 'helium diff SOURCE --base-with TARGET' shows those changes."});
}

}  // namespace helium::diff::merge
