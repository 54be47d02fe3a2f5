// Groups the tables between which a row can have moved. Those are the tables that are in one partition tree or
// inheritance tree in any of several states. It is pure.

#pragma once

#include <boost/pending/disjoint_sets.hpp>
#include <cstddef>
#include <initializer_list>
#include <map>
#include <vector>

#include "diff/schema/matching.h"

namespace helium::diff::schema {

class TableGroups {
 public:
  // All comparisons must have equal catalogs A, and must outlive this object.
  explicit TableGroups(std::initializer_list<const Comparison*> comparisons);

  // In these, `catalog` is a side of one of the comparisons.

  // Returns a number that all tables of a group share. The catalog omits the members of extensions, so all of those and
  // their children are one group. kNone stands for such a member.
  size_t group_of(const Catalog& catalog, ObjectId table) { return sets_.find_set(element_of(catalog, table)); }
  // Unites the groups of two tables, which changes the numbers.
  void unite(const Catalog& catalog, ObjectId table, const Catalog& other_catalog, ObjectId other) {
    sets_.union_set(element_of(catalog, table), element_of(other_catalog, other));
  }

 private:
  size_t element_of(const Catalog& catalog, ObjectId table) const {
    return table == kNone ? 0 : offsets_.at(&catalog) + table;
  }
  void unite_trees(const Catalog& catalog);

  std::map<const Catalog*, size_t> offsets_;
  boost::disjoint_sets_with_storage<> sets_;
};

// Takes a table of A. Returns those of its ancestors in A that are not its ancestors in B. If B has dropped the
// table, it returns the ancestors that B still has.
std::vector<ObjectId> find_lost_ancestors(const Comparison& comparison, ObjectId table);

}  // namespace helium::diff::schema
