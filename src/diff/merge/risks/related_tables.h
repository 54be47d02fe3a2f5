// Tells where the target may have a row that has moved. Tables are related if they are in one group of
// schema::TableGroups for the base, the source and the target. It is pure.

#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <vector>

#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

class RelatedTables {
 public:
  // `merge` must outlive this object.
  explicit RelatedTables(const schema::SchemaMerge& merge);

  // Takes a table's OID in the source, and returns a number that all related tables share. The catalog omits the
  // members of extensions, so all of those and their children count as related.
  size_t group_of(uint32_t oid) const;

  // Takes the same OID. Returns true if the target has a related table that a query of this table may not read. A query
  // reads the table's partitions, but not its inheritance children. Tables that the merge drops do not count.
  bool has_rows_elsewhere(uint32_t oid) const;

  // Takes a table of the base that the merged schema lacks. Returns true if the target keeps a related table.
  bool has_remaining_table(schema::ObjectId dropped) const { return target_tables_.contains(base_groups_.at(dropped)); }

 private:
  const schema::SchemaMerge& merge_;
  struct SourceTable {
    schema::ObjectId id;
    size_t group;
  };
  std::map<uint32_t, SourceTable> source_tables_;
  std::map<schema::ObjectId, size_t> base_groups_;
  size_t group_of_extensions_ = 0;
  std::map<size_t, std::vector<schema::ObjectId>> target_tables_;  // By group. It has only those that can hold rows.
  std::set<size_t> groups_with_foreign_child_;                     // in the target
};

}  // namespace helium::diff::merge
