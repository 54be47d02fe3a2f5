#include "diff/merge/risks/related_tables.h"

#include <algorithm>

#include "diff/schema/table_groups.h"

namespace helium::diff::merge {
namespace {

using schema::Catalog;
using schema::Kind;
using schema::kNone;
using schema::ObjectId;

// Returns true if `table` is `top` or one of its partitions, at any level.
bool is_below(const Catalog& catalog, ObjectId table, ObjectId top) {
  while (table != kNone && table != top) table = catalog[table].link;
  return table != kNone;
}

}  // namespace

RelatedTables::RelatedTables(const schema::SchemaMerge& merge) : merge_(merge) {
  const Catalog &base = merge.source().a, &source = merge.source().b, &target = merge.target().b;
  schema::TableGroups groups({&merge.source(), &merge.target()});
  for (ObjectId id = 0; id < source.size(); ++id) {  // Both sides may have created the same table.
    const ObjectId merged = source[id].kind == Kind::kTable ? merge.merged_object(id) : kNone;
    const ObjectId in_target = merged == kNone ? kNone : merge.merged().matching.to_a[merged];
    if (in_target != kNone) groups.unite(source, id, target, in_target);
  }
  group_of_extensions_ = groups.group_of(base, kNone);
  for (ObjectId id = 0; id < base.size(); ++id)
    if (base[id].kind == Kind::kTable) base_groups_[id] = groups.group_of(base, id);
  for (ObjectId id = 0; id < source.size(); ++id)
    if (source[id].kind == Kind::kTable) source_tables_[source[id].oid] = {id, groups.group_of(source, id)};
  for (ObjectId id = 0; id < target.size(); ++id) {
    if (target[id].kind == Kind::kTable && !target[id].has("partition key") &&
        merge.merged().matching.to_b[id] != kNone)
      target_tables_[groups.group_of(target, id)].push_back(id);
    if (target[id].detail("type") != "foreign table") continue;
    for (const ObjectId parent : target[id].dependencies) {
      if (target[parent].kind == Kind::kTable && !target[parent].has("partition key"))
        groups_with_foreign_child_.insert(groups.group_of(target, parent));
    }
  }
}

size_t RelatedTables::group_of(uint32_t oid) const {
  return source_tables_.contains(oid) ? source_tables_.at(oid).group : group_of_extensions_;
}

bool RelatedTables::has_rows_elsewhere(uint32_t oid) const {
  const size_t group = group_of(oid);
  if (groups_with_foreign_child_.contains(group)) return true;
  if (!target_tables_.contains(group)) return false;
  if (group == group_of_extensions_) return true;
  const ObjectId own = merge_.merged_object(source_tables_.at(oid).id);
  if (own == kNone) return false;
  // The query runs between the two scripts, so a partition must belong to the table both before and after them.
  return std::ranges::any_of(target_tables_.at(group), [&](ObjectId other) {
    const schema::Comparison& both = merge_.merged();
    return !is_below(both.a, other, both.matching.to_a[own]) || !is_below(both.b, both.matching.to_b[other], own);
  });
}

}  // namespace helium::diff::merge
