#include "diff/rows/left_out_tables.h"

#include <map>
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

schema::ObjectId find_table(const TablesByOid& tables, const std::optional<Relation>& table) {
  return table && tables.contains(table->oid) ? tables.at(table->oid) : schema::kNone;
}

}  // namespace

Status add_left_out_tables(const schema::Comparison& schemas, PlanInput input, Plan& plan) {
  if (input.table_filters.empty()) return {};
  const TablesByOid tables_of_a = index_tables(schemas.a), tables_of_b = index_tables(schemas.b);
  schema::TableGroups groups({&schemas});
  // Fills in the table's place in its tree.
  const auto describe = [&](TablePlan& each) {
    const schema::ObjectId a = find_table(tables_of_a, each.table.a), b = find_table(tables_of_b, each.table.b);
    each.group = each.table.b ? groups.group_of(schemas.b, b) : groups.group_of(schemas.a, a);
    each.leaves_its_tree = a != schema::kNone && !schema::find_lost_ancestors(schemas, a).empty();
  };
  const auto oids_of = [](const DiffTable& table) {
    return std::pair{table.a.value_or(Relation()).oid, table.b.value_or(Relation()).oid};
  };
  // The catalog lacks the members of extensions, so they all have one group, also those that are in no tree.
  const auto is_in_tree = [&](const DiffTable& table) {
    return (table.a && input.a.relations.at(table.a->oid).is_in_tree) ||
           (table.b && input.b.relations.at(table.b->oid).is_in_tree);
  };
  std::set<size_t> planned_groups;
  std::set<std::pair<uint32_t, uint32_t>> planned;
  for (TablePlan& each : plan.tables) {
    describe(each);
    if (is_in_tree(each.table)) planned_groups.insert(each.group);
    planned.insert(oids_of(each.table));
  }
  if (planned_groups.empty()) return {};
  input.table_filters.clear();
  HELIUM_ASSIGN(Plan whole, make_plan(input));
  for (TablePlan& each : whole.tables) {
    describe(each);
    if (is_in_tree(each.table) && planned_groups.contains(each.group) && !planned.contains(oids_of(each.table)))
      plan.left_out.push_back(std::move(each));
  }
  return {};
}

}  // namespace helium::diff::rows
