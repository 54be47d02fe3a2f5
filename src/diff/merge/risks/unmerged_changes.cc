#include "diff/merge/risks/unmerged_changes.h"

#include <fmt/format.h>

#include <algorithm>

#include "diff/schema/changes.h"
#include "diff/schema/definitions.h"
#include "diff/schema/sql_text.h"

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
  const schema::CatalogIndex index(source.a);
  const bool has_updates = std::ranges::any_of(summary.tables, &DiffTable::updated);
  for (schema::ObjectId id = 0; id < source.a.size(); ++id) {
    const schema::Object& object = source.a[id];
    const schema::ObjectId now = source.matching.to_b[id];
    if (now == schema::kNone || !merge.selection().a[id]) continue;
    if (object.kind == schema::Kind::kTable && object.has("unlogged") && !source.b[now].has("unlogged"))
      add_unmerged_change(input, source.b.describe(now), "It was unlogged, so its rows are not compared.", outcome);
    if (object.kind == schema::Kind::kEnumValue && has_updates && source.is_renamed(id) &&
        index.find_part(object.parent, object.kind, source.b[now].name) != schema::kNone) {
      add_unmerged_change(input, "some rows with " + source.b.describe(now),
                          "Another value had that label, so a change between the two is not visible.", outcome);
    }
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
