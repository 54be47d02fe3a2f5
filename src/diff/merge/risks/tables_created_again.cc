#include "diff/merge/risks/tables_created_again.h"

#include <fmt/format.h>

#include <string>
#include <vector>

#include "diff/merge/risks/migration_signs.h"

namespace helium::diff::merge {
namespace {

using schema::kNone;
using schema::ObjectId;

// Returns the tables and other objects that an object is a part of, or that it depends on.
std::vector<ObjectId> find_concerned(const schema::Catalog& catalog, ObjectId id) {
  std::vector<ObjectId> objects = catalog[id].dependencies;
  objects.push_back(id);
  if (catalog[id].link != kNone) objects.push_back(catalog[id].link);
  for (ObjectId& each : objects) each = catalog.whole_of(each);
  return objects;
}

}  // namespace

void check_tables_created_again(const MergeInput& input, const schema::SchemaMerge& merge, Outcome& outcome) {
  const schema::Comparison &source = merge.source(), &target = merge.target();
  std::set<std::string> texts;
  const auto note = [&](ObjectId base) {
    const ObjectId table = base == kNone ? kNone : target.matching.to_b[base];
    if (table != kNone && schema::is_created_again(target.b, table))
      texts.insert(describe_table_created_again(target.b, table));
  };
  for (ObjectId id = 0; id < source.a.size(); ++id) {
    if (!merge.selection().a[id] || source.matching.to_b[id] != kNone) continue;
    for (const ObjectId each : find_concerned(source.a, id)) note(each);
  }
  for (ObjectId id = 0; id < source.b.size(); ++id) {
    const ObjectId old = source.matching.to_a[id];
    if (!merge.selection().b[id] || (old != kNone && !source.is_renamed(old) && source.changed_properties(old).empty()))
      continue;
    for (const ObjectId each : find_concerned(source.b, id)) note(source.matching.to_a[each]);
  }
  if (texts.empty()) return;
  const std::vector<std::string> causes(texts.begin(), texts.end());
  add_risk(input, outcome,
           {.kind = "missed_rows",
            .message = fmt::format("the target {}, so the source's changes of the schema may reach other columns than "
                                   "they were meant for",
                                   list_briefly(causes)),
            .hint = "Check that each column with an old name still has its old meaning.",
            .causes = causes});
}

std::set<ObjectId> find_accepted_tables(const schema::SchemaMerge& merge, const Outcome& outcome) {
  std::set<std::string> causes;
  for (const Problem& risk : outcome.accepted) causes.insert_range(risk.causes);
  const schema::Catalog& target = merge.target().b;
  std::set<ObjectId> tables;
  for (ObjectId id = 0; id < target.size(); ++id) {
    if (target[id].kind == schema::Kind::kTable && schema::is_created_again(target, id) &&
        causes.contains(describe_table_created_again(target, target.root_of(id))))
      tables.insert(id);
  }
  return tables;
}

}  // namespace helium::diff::merge
