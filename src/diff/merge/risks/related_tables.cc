#include "diff/merge/risks/related_tables.h"

#include <algorithm>
#include <boost/pending/disjoint_sets.hpp>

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
  // The elements of the sets are the objects of the base, followed by those of the source and those of the target.
  // The last element stands for all members of extensions.
  const size_t source_offset = base.size(), target_offset = source_offset + source.size();
  const size_t extensions = target_offset + target.size();
  boost::disjoint_sets_with_storage<> sets(extensions + 1);
  for (const auto& [catalog, offset] :
       {std::pair{&base, size_t{0}}, {&source, source_offset}, {&target, target_offset}}) {
    for (ObjectId id = 0; id < catalog->size(); ++id) {
      const schema::Object& table = (*catalog)[id];
      if (table.kind != Kind::kTable) continue;
      const std::vector<ObjectId> ancestors = catalog->ancestors_of(id);
      for (const ObjectId ancestor : ancestors) sets.union_set(offset + id, offset + ancestor);
      if (ancestors.empty() && (table.has("inherits") || table.has("partition bound")))
        sets.union_set(offset + id, extensions);
    }
  }
  for (ObjectId id = 0; id < base.size(); ++id) {
    const ObjectId in_source = merge.source().matching.to_b[id], in_target = merge.target().matching.to_b[id];
    if (base[id].kind != Kind::kTable) continue;
    if (in_source != kNone) sets.union_set(size_t{id}, source_offset + in_source);
    if (in_target != kNone) sets.union_set(size_t{id}, target_offset + in_target);
  }
  for (ObjectId id = 0; id < source.size(); ++id) {  // Both sides may have created the same table.
    const ObjectId merged = source[id].kind == Kind::kTable ? merge.merged_object(id) : kNone;
    const ObjectId in_target = merged == kNone ? kNone : merge.merged().matching.to_a[merged];
    if (in_target != kNone) sets.union_set(source_offset + id, target_offset + in_target);
  }
  group_of_extensions_ = sets.find_set(extensions);
  for (ObjectId id = 0; id < base.size(); ++id)
    if (base[id].kind == Kind::kTable) base_groups_[id] = sets.find_set(size_t{id});
  for (ObjectId id = 0; id < source.size(); ++id)
    if (source[id].kind == Kind::kTable) source_tables_[source[id].oid] = {id, sets.find_set(source_offset + id)};
  for (ObjectId id = 0; id < target.size(); ++id) {
    if (target[id].kind == Kind::kTable && !target[id].has("partition key") &&
        merge.merged().matching.to_b[id] != kNone)
      target_tables_[sets.find_set(target_offset + id)].push_back(id);
  }
}

size_t RelatedTables::group_of(uint32_t oid) const {
  return source_tables_.contains(oid) ? source_tables_.at(oid).group : group_of_extensions_;
}

bool RelatedTables::has_rows_elsewhere(uint32_t oid) const {
  const size_t group = group_of(oid);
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
