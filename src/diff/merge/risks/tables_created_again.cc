#include "diff/merge/risks/tables_created_again.h"

#include <fmt/format.h>

#include <string>
#include <vector>

#include "diff/merge/risks/migration_signs.h"
#include "diff/merge/risks/table_trees.h"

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

// Returns the tables of the base that the source's selected changes of the schema concern.
std::set<ObjectId> find_changed_tables(const schema::SchemaMerge& merge) {
  const schema::Comparison& source = merge.source();
  std::set<ObjectId> tables;
  for (ObjectId id = 0; id < source.a.size(); ++id) {
    if (!merge.selection().a[id] || source.matching.to_b[id] != kNone) continue;
    tables.insert_range(find_concerned(source.a, id));
  }
  for (ObjectId id = 0; id < source.b.size(); ++id) {
    const ObjectId old = source.matching.to_a[id];
    if (!merge.selection().b[id] || (old != kNone && !source.is_renamed(old) && source.changed_properties(old).empty()))
      continue;
    for (const ObjectId each : find_concerned(source.b, id)) tables.insert(source.matching.to_a[each]);
  }
  return tables;
}

// Takes objects of the base or kNone. Returns the roots of those that the target has created again, as its objects.
std::set<ObjectId> find_roots_created_again(const schema::Comparison& target, const std::set<ObjectId>& objects) {
  std::set<ObjectId> roots;
  for (const ObjectId base : objects) {
    const ObjectId table = base == kNone ? kNone : target.matching.to_b[base];
    if (table != kNone && schema::is_created_again(target.b, table)) roots.insert(target.b.root_of(table));
  }
  return roots;
}

}  // namespace

void check_tables_created_again(const MergeInput& input, const schema::SchemaMerge& merge, Outcome& outcome) {
  std::set<std::string> texts;
  for (const ObjectId table : find_roots_created_again(merge.target(), find_changed_tables(merge)))
    texts.insert(describe_table_created_again(merge.target().b, table));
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

std::set<ObjectId> find_accepted_tables(const MergeInput& input, const Summary& summary,
                                        const schema::SchemaMerge& merge, const Outcome& outcome) {
  std::set<std::string> causes;
  for (const Problem& risk : outcome.accepted) causes.insert_range(risk.causes);
  if (causes.empty()) return {};
  std::set<uint32_t> written_oids;
  if (input.merges_rows)
    for (const DiffTable& changes : summary.tables)
      written_oids.insert_range(find_written_base_tables(merge.source(), changes));
  std::set<ObjectId> changed = find_changed_tables(merge);
  const schema::Catalog &base = merge.source().a, &target = merge.target().b;
  for (ObjectId id = 0; id < base.size(); ++id)
    if (base[id].kind == schema::Kind::kTable && written_oids.contains(base[id].oid)) changed.insert(id);
  const std::set<ObjectId> roots = find_roots_created_again(merge.target(), changed);

  std::set<ObjectId> tables;
  for (ObjectId id = 0; id < target.size(); ++id) {
    if (target[id].kind == schema::Kind::kTable && roots.contains(target.root_of(id)) &&
        causes.contains(describe_table_created_again(target, target.root_of(id))))
      tables.insert(id);
  }
  return tables;
}

}  // namespace helium::diff::merge
