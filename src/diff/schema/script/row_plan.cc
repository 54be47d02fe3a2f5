#include "diff/schema/script/row_plan.h"

#include <algorithm>
#include <map>

#include "diff/schema/text_changes.h"

namespace helium::diff::schema {
namespace {

// Returns whether the migration changes the text of a column's values, or converts them to another type.
bool is_converted(const Comparison& comparison, const CatalogIndex& a_index, const CatalogIndex& b_index, ObjectId id,
                  int depth = 0) {
  constexpr int kMaxDepth = 20;
  const auto& [a, b, matching] = comparison;
  const ObjectId other = matching.to_b[id];
  if (other == kNone || depth > kMaxDepth) return true;
  if (a[id].kind == Kind::kEnumValue) return comparison.is_renamed(id);
  if (comparison.differs(id, "type") || (a[id].kind == Kind::kColumn && !comparison.has_same_dependencies(id)))
    return true;
  if (depth > 0 && (a_index.parts[id].size() != b_index.parts[other].size() || is_reordered(comparison, a_index, id)))
    return true;
  const auto affects = [&](ObjectId next) {
    const Kind kind = a[next].kind;
    const bool is_of_type = kind == Kind::kEnum || kind == Kind::kEnumValue || kind == Kind::kDomain ||
                            kind == Kind::kComposite || kind == Kind::kTable ||
                            (kind == Kind::kColumn && a[next].parent == id);
    return is_of_type && is_converted(comparison, a_index, b_index, next, depth + 1);
  };
  return std::ranges::any_of(a[id].dependencies, affects) || std::ranges::any_of(a_index.parts[id], affects);
}

// Returns the names of the columns of `table` that an object depends on.
std::set<std::string> columns_used(const Catalog& catalog, ObjectId id, ObjectId table) {
  std::set<std::string> names;
  for (const ObjectId needed : catalog[id].dependencies)
    if (catalog[needed].kind == Kind::kColumn && catalog[needed].parent == table) names.insert(catalog[needed].name);
  return names;
}

bool updates_any(const TableWork& work, const std::set<std::string>& old_names) {
  for (size_t i = 0; i < work.is_updated.size(); ++i)
    if (work.is_updated[i] && old_names.contains(work.table->columns[i].old_name)) return true;
  return false;
}

bool is_key(const TableWork& work, const std::set<std::string>& old_names) {
  std::set<std::string> key;
  for (const size_t position : work.table->key) key.insert(work.table->columns[position].old_name);
  return key == old_names;
}

}  // namespace

bool TableWork::is_reinserted(const Values& old_row, const Values& new_row) const {
  for (size_t i = 0; i < old_row.size(); ++i)
    if (forces_reinsert[i] && old_row[i] != new_row[i]) return true;
  return reinserts_all;
}

void TableWork::note_update(const Values& old_row, const Values& new_row) {
  has_reinserts |= is_reinserted(old_row, new_row);
  for (size_t i = 0; i < old_row.size(); ++i)
    if (old_row[i] != new_row[i]) is_updated[i] = true;
}

// A row that is equal in both states is not in the diff, even if it is in another partition. Such a row can come from a
// partition that is dropped, that gets other bounds, or that is a default partition.
std::vector<MovedPartitions> find_moved_partitions(const Comparison& comparison, bool knows_rows) {
  const auto& [a, b, matching] = comparison;
  const CatalogIndex a_index(a), b_index(b);
  const auto has_left = [&](ObjectId id) {
    return comparison.matching.to_b[id] == kNone || comparison.differs(id, "link") ||
           comparison.differs(id, "partition bound");
  };
  std::vector<MovedPartitions> found;
  for (ObjectId root = 0; root < a.size(); ++root) {
    const ObjectId other = matching.to_b[root];
    if (!a[root].has("partition key") || a[root].link != kNone || other == kNone || b[other].link != kNone) continue;
    const std::vector<ObjectId> tree = a_index.partition_tree(root);
    if (tree.size() == b_index.partition_tree(other).size() && std::ranges::none_of(tree, has_left)) continue;
    MovedPartitions moved{.root = root};
    for (const ObjectId leaf : tree) {
      bool moves = false;
      for (ObjectId id = leaf; id != root; id = a[id].link)
        moves |= has_left(id) || a[id].get("partition bound") == "DEFAULT";
      if (moves && !a[leaf].has("partition key") && (knows_rows || !has_left_its_tree(comparison, leaf)))
        moved.leaves.push_back(leaf);
    }
    if (!moved.leaves.empty()) found.push_back(std::move(moved));
  }
  return found;
}

TableWork plan_table(const Comparison& comparison, const CatalogIndex& a_index, const CatalogIndex& b_index,
                     const DiffTable& table, ObjectId a, ObjectId b, const std::vector<MovedPartitions>& moved) {
  TableWork work{.table = &table,
                 .a = a,
                 .b = b,
                 .is_skipped = !table.b && (a == kNone || comparison.matching.to_b[a] == kNone),
                 .reinserts_all = table.has_changed_partitions || table.has_changed_key ||
                                  std::ranges::find(moved, a, &MovedPartitions::root) != moved.end(),
                 .forces_reinsert = std::vector<bool>(table.columns.size()),
                 .prints_names = std::vector<bool>(table.columns.size()),
                 .is_updated = std::vector<bool>(table.columns.size())};
  // A table that becomes a partition loses all its rows, but its own partitions may have been dropped.
  if (work.is_skipped && a != kNone)
    work.is_skipped = std::ranges::all_of(a_index.partition_tree(a),
                                          [&](ObjectId id) { return comparison.matching.to_b[id] == kNone; });
  for (size_t i = 0; i < table.columns.size(); ++i) {
    const DiffColumn& column = table.columns[i];
    const ObjectId old = a == kNone ? kNone : a_index.find_part(a, Kind::kColumn, old_name_of(column));
    // The catalog lacks the tables of extensions.
    work.prints_names[i] = old == kNone ? old_type_of(column).starts_with("reg") : prints_names(a_index, old);
  }
  if (table.updated == 0) return work;

  std::set<std::string> unique_columns;
  if (b != kNone) {
    for (const ObjectId member : b_index.partition_tree(b))
      for (const ObjectId part : b_index.parts[member])
        if (comparison.b[part].has_detail("unique")) unique_columns.merge(columns_used(comparison.b, part, member));
  }
  for (size_t i = 0; i < table.columns.size(); ++i) {
    const DiffColumn& column = table.columns[i];
    const ObjectId old =
        a == kNone || column.old_name.empty() ? kNone : a_index.find_part(a, Kind::kColumn, column.old_name);
    // The old value may not be valid for the new type, so the row is deleted before the type changes.
    const bool converts = old != kNone && is_converted(comparison, a_index, b_index, old);
    work.forces_reinsert[i] =
        converts || column.is_identity_always || (table.updated > 1 && unique_columns.contains(column.name));
    if (converts && std::ranges::find(table.key, i) != table.key.end()) work.reinserts_all = true;
  }
  return work;
}

RowPlan plan_rows(const Comparison& comparison, const std::vector<TableWork>& tables,
                  const std::vector<MovedPartitions>& moved) {
  const auto& [a, b, matching] = comparison;
  const CatalogIndex a_index(a), b_index(b);
  RowPlan plan;
  std::map<ObjectId, size_t> work_of;  // by the table of A
  std::set<ObjectId> restructured;     // Rows enter or leave these tables in other ways too.
  for (size_t i = 0; i < tables.size(); ++i) {
    const TableWork& work = tables[i];
    if (work.is_skipped) continue;
    std::set<ObjectId> members;
    if (work.a != kNone)
      for (const ObjectId id : a_index.partition_tree(work.a)) members.insert(id);
    if (work.b != kNone)
      for (const ObjectId id : b_index.partition_tree(work.b)) members.insert(matching.to_a[id]);
    members.erase(kNone);
    for (const ObjectId id : members) {
      if (!work_of.emplace(id, i).second || work.a == kNone || work.b == kNone || work.table->has_changed_partitions)
        restructured.insert(id);
      plan.written_tables.insert(id);
    }
  }
  for (const MovedPartitions& entry : moved) {
    for (const ObjectId id : a_index.partition_tree(entry.root)) {
      restructured.insert(id);
      plan.written_tables.insert(id);
    }
    // The rows that were set aside can return to a table that has joined the tree.
    for (const ObjectId id : b_index.partition_tree(matching.to_b[entry.root]))
      if (matching.to_a[id] != kNone) plan.written_tables.insert(matching.to_a[id]);
  }
  // The migration updates a child whose rows need another value in a new column than those of its parent.
  for (ObjectId id = 0; id < b.size(); ++id) {
    if (b[id].kind == Kind::kColumn && matching.to_a[id] == kNone && b[b[id].parent].has("inherits") &&
        matching.to_a[b[id].parent] != kNone && b_index.has_ancestor_with_other_value(id))
      plan.written_tables.insert(matching.to_a[b[id].parent]);
  }

  // Kahn's algorithm. In a cycle, it takes the first table that is left.
  std::vector<std::set<size_t>> referenced(tables.size()), referencing(tables.size());
  for (const Object& object : a.objects) {
    if (!is_foreign_key(object) || !work_of.contains(object.parent) || !work_of.contains(object.link)) continue;
    const size_t child = work_of[object.parent], parent = work_of[object.link];
    if (child == parent) continue;
    referenced[child].insert(parent);
    referencing[parent].insert(child);
  }
  std::set<size_t> ready, waiting;
  for (size_t i = 0; i < tables.size(); ++i) (referenced[i].empty() ? ready : waiting).insert(i);
  std::vector<size_t> rank(tables.size());
  while (!ready.empty() || !waiting.empty()) {
    std::set<size_t>& from = ready.empty() ? waiting : ready;
    const size_t next = from.extract(from.begin()).value();
    rank[next] = plan.order.size();
    plan.order.push_back(next);
    for (const size_t child : referencing[next])
      if (referenced[child].erase(next) && referenced[child].empty() && waiting.erase(child)) ready.insert(child);
  }

  const auto must_drop = [&](ObjectId id) {
    const Object& constraint = a[id];
    // A row of B can violate a constraint that is not valid.
    if (constraint.has("not valid") &&
        (a[constraint.parent].kind == Kind::kDomain ? !tables.empty() || !moved.empty()
                                                    : plan.written_tables.contains(constraint.parent)))
      return true;
    if (!is_foreign_key(constraint) || constraint.link == kNone) return false;
    if (restructured.contains(constraint.link) ||
        (restructured.contains(constraint.parent) && work_of.contains(constraint.link)))
      return true;
    if (!work_of.contains(constraint.link)) return false;
    const size_t position = work_of[constraint.link];
    const TableWork& parent = tables[position];
    const std::set<std::string> key = columns_used(a, id, constraint.link);
    if (parent.has_reinserts || updates_any(parent, key)) return true;
    if (parent.has_deletes()) {
      // The rows that refer to a deleted row may still exist, because the foreign key does not exist in B.
      if (comparison.matching.to_b[id] == kNone || !comparison.changed_properties(id).empty() ||
          constraint.has("not valid"))
        return true;
      if (constraint.get("definition").ends_with(" NOT ENFORCED")) return false;
      if (parent.has_inserts() && !is_key(parent, key)) return true;  // Another row may take over the referenced value.
    }
    if (!work_of.contains(constraint.parent) || (!parent.has_deletes() && !parent.has_inserts())) return false;
    const size_t child = work_of[constraint.parent];
    return rank[child] <= rank[position] ||
           (parent.has_deletes() && updates_any(tables[child], columns_used(a, id, constraint.parent)));
  };
  for (ObjectId id = 0; id < a.size(); ++id)
    if (a[id].kind == Kind::kConstraint && must_drop(id)) plan.dropped_constraints.insert(id);
  return plan;
}

}  // namespace helium::diff::schema
