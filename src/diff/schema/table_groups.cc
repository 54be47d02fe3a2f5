#include "diff/schema/table_groups.h"

#include <algorithm>

namespace helium::diff::schema {

// The first element of the sets stands for the members of extensions. The objects of A follow, and then those of each
// B.
TableGroups::TableGroups(std::initializer_list<const Comparison*> comparisons) {
  const Catalog& a = (*comparisons.begin())->a;
  size_t size = 1 + a.size();
  for (const Comparison* each : comparisons) {
    offsets_[&each->a] = 1;
    offsets_[&each->b] = size;
    size += each->b.size();
  }
  sets_ = boost::disjoint_sets_with_storage<>(size);
  unite_trees(a);
  for (const Comparison* each : comparisons) {
    unite_trees(each->b);
    for (ObjectId id = 0; id < a.size(); ++id)
      if (a[id].kind == Kind::kTable && each->matching.to_b[id] != kNone)
        unite(a, id, each->b, each->matching.to_b[id]);
  }
}

void TableGroups::unite_trees(const Catalog& catalog) {
  for (ObjectId id = 0; id < catalog.size(); ++id) {
    if (catalog[id].kind != Kind::kTable) continue;
    const std::vector<ObjectId> ancestors = catalog.ancestors_of(id);
    for (const ObjectId ancestor : ancestors) unite(catalog, id, catalog, ancestor);
    if (ancestors.empty() && (catalog[id].has("inherits") || catalog[id].has("partition bound")))
      unite(catalog, id, catalog, kNone);
  }
}

std::vector<ObjectId> find_lost_ancestors(const Comparison& comparison, ObjectId table) {
  const std::vector<ObjectId>& to_b = comparison.matching.to_b;
  const std::vector<ObjectId> present =
      to_b[table] == kNone ? std::vector{kNone} : comparison.b.ancestors_of(to_b[table]);
  std::vector<ObjectId> lost = comparison.a.ancestors_of(table);
  std::erase_if(lost, [&](ObjectId ancestor) { return std::ranges::contains(present, to_b[ancestor]); });
  return lost;
}

}  // namespace helium::diff::schema
