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

Status add_left_out_tables(const schema::Comparison& schemas, const schema::Selection& selection, PlanInput input,
                           Plan& plan) {
  if (input.table_filters.empty()) return {};
  const TablesByOid tables_of_a = index_tables(schemas.a), tables_of_b = index_tables(schemas.b);
  schema::TableGroups groups({&schemas});
  // Fills in the table's place in its tree, and returns whether the selection has it.
  const auto describe = [&](TablePlan& each) {
    const schema::ObjectId a = find_table(tables_of_a, each.table.a), b = find_table(tables_of_b, each.table.b);
    each.group = each.table.b ? groups.group_of(schemas.b, b) : groups.group_of(schemas.a, a);
    each.leaves_its_tree = a != schema::kNone && !schema::find_lost_ancestors(schemas, a).empty();
    return (a != schema::kNone && selection.a[a]) || (b != schema::kNone && selection.b[b]);
  };
  const auto oids_of = [](const DiffTable& table) {
    return std::pair{table.a.value_or(Relation()).oid, table.b.value_or(Relation()).oid};
  };
  std::set<size_t> planned_groups;
  std::set<std::pair<uint32_t, uint32_t>> planned;
  for (TablePlan& each : plan.tables) {
    describe(each);
    planned_groups.insert(each.group);
    planned.insert(oids_of(each.table));
  }
  input.table_filters.clear();
  HELIUM_ASSIGN(Plan whole, make_plan(input));
  for (TablePlan& each : whole.tables) {
    if (!describe(each) && planned_groups.contains(each.group) && !planned.contains(oids_of(each.table)))
      plan.left_out.push_back(std::move(each));
  }
  return {};
}

}  // namespace helium::diff::rows
