#include "diff/rows/left_out_tables.h"

#include <algorithm>
#include <map>
#include <ranges>
#include <set>
#include <utility>

#include "diff/schema/table_groups.h"

namespace helium::diff::rows {
namespace {

using TablesByOid = std::map<uint32_t, schema::ObjectId>;

TablesByOid index_tables(const schema::Catalog& catalog) {
  TablesByOid tables;
  for (schema::ObjectId id = 0; id < catalog.size(); ++id)
    if (catalog[id].kind == schema::Kind::kTable) tables[catalog[id].oid] = id;
  return tables;
}

schema::ObjectId find_table(const TablesByOid& tables, uint32_t oid) {
  return tables.contains(oid) ? tables.at(oid) : schema::kNone;
}

// Returns 0 for a state that lacks the table.
std::pair<uint32_t, uint32_t> oids_of(const DiffTable& table) {
  return {table.a.value_or(Relation()).oid, table.b.value_or(Relation()).oid};
}

bool has_no_readable_rows(const RelationFacts& relation) { return relation.kind == 'f' || relation.is_unlogged; }

bool has_unread_table_in_tree(const StateFacts& state) {
  return std::ranges::any_of(state.relations | std::views::values,
                             [](const RelationFacts& each) { return each.is_in_tree && has_no_readable_rows(each); });
}

class LeftOutTables {
 public:
  LeftOutTables(const schema::Comparison& schemas, PlanInput input, Plan& plan)
      : schemas_(schemas), input_(std::move(input)), plan_(plan) {
    for (TablePlan& each : plan_.tables) {
      describe(each);
      if (is_in_tree(each.table)) planned_groups_.insert(each.group);
    }
  }

  void add_unread(bool is_undo) {
    for (const auto& [oid, in_b] : input_.b.relations) {
      const RelationFacts* const in_a = find_in_a(find_table(tables_of_b_, oid));
      if (!in_b.is_in_tree && !(in_a != nullptr && in_a->is_in_tree)) continue;
      if (!has_no_readable_rows(in_b) && !(in_a != nullptr && in_a->is_unlogged)) continue;
      // The source of a merge starts with empty unlogged tables, and shares the rows of foreign tables with the target.
      add_unread_table(in_b, schemas_.b, tables_of_b_, is_undo || (in_a != nullptr && !in_a->is_unlogged));
    }
    // An undo drops the tables that only A has. It would restore the old version of a row that has moved there.
    for (const auto& [oid, in_a] : input_.a.relations) {
      if (is_undo && in_a.is_in_tree && has_no_readable_rows(in_a) && !input_.b.relations.contains(oid))
        add_unread_table(in_a, schemas_.a, tables_of_a_, true);
    }
  }

  Status add_unselected() {
    if (input_.table_filters.empty() || planned_groups_.empty()) return {};
    std::set<std::pair<uint32_t, uint32_t>> planned;
    for (const TablePlan& each : plan_.tables) planned.insert(oids_of(each.table));
    input_.table_filters.clear();
    HELIUM_ASSIGN(Plan whole, make_plan(input_));
    for (TablePlan& each : whole.tables) {
      describe(each);
      if (is_in_tree(each.table) && planned_groups_.contains(each.group) && !planned.contains(oids_of(each.table)))
        plan_.left_out.push_back(std::move(each));
    }
    return {};
  }

 private:
  // `catalog` and `tables` are those of the state that has the table.
  void add_unread_table(const RelationFacts& table, const schema::Catalog& catalog, const TablesByOid& tables,
                        bool may_lose_rows) {
    std::set<size_t> groups = {groups_.group_of(catalog, find_table(tables, table.name.oid))};
    for (const uint32_t parent : table.foreign_parents)
      groups.insert(groups_.group_of(catalog, find_table(tables, parent)));
    for (const size_t group : groups)
      if (planned_groups_.contains(group)) plan_.unread.push_back({table.name.display_name(), group, may_lose_rows});
  }

  // Fills in the table's place in its tree.
  void describe(TablePlan& each) {
    const auto [oid_in_a, oid_in_b] = oids_of(each.table);
    const schema::ObjectId a = find_table(tables_of_a_, oid_in_a), b = find_table(tables_of_b_, oid_in_b);
    each.group = each.table.b ? groups_.group_of(schemas_.b, b) : groups_.group_of(schemas_.a, a);
    each.leaves_its_tree = a != schema::kNone && !schema::find_lost_ancestors(schemas_, a).empty();
  }

  // The catalog lacks the members of extensions, so they all have one group, also those that are in no tree.
  bool is_in_tree(const DiffTable& table) const {
    return (table.a && input_.a.relations.at(table.a->oid).is_in_tree) ||
           (table.b && input_.b.relations.at(table.b->oid).is_in_tree);
  }

  // Takes a table of B or kNone. Returns null if A lacks it.
  const RelationFacts* find_in_a(schema::ObjectId b) const {
    const schema::ObjectId a = b == schema::kNone ? schema::kNone : schemas_.matching.to_a[b];
    const auto found = input_.a.relations.find(a == schema::kNone ? 0 : schemas_.a[a].oid);
    return found == input_.a.relations.end() ? nullptr : &found->second;
  }

  const schema::Comparison& schemas_;
  PlanInput input_;
  Plan& plan_;
  const TablesByOid tables_of_a_ = index_tables(schemas_.a), tables_of_b_ = index_tables(schemas_.b);
  schema::TableGroups groups_{&schemas_};
  std::set<size_t> planned_groups_;  // those that have a compared table that is in a tree
};

}  // namespace

Status add_left_out_tables(const schema::Comparison& schemas, PlanInput input, bool is_undo, Plan& plan) {
  if (input.table_filters.empty() && !has_unread_table_in_tree(input.a) && !has_unread_table_in_tree(input.b))
    return {};
  LeftOutTables tables(schemas, std::move(input), plan);
  tables.add_unread(is_undo);
  return tables.add_unselected();
}

}  // namespace helium::diff::rows
