#include "diff/rows/plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <tuple>

#include "diff/base/quote.h"
#include "diff/rows/leaf_rules.h"
#include "diff/rows/table_filter.h"
#include "diff/rows/table_shape.h"

namespace helium::diff::rows {
namespace {

using Leaves = std::vector<const RelationFacts*>;

// ONLY leaves out the children of an inheritance parent, which are tables of their own in a diff.
std::string from_item(const RelationFacts& relation) {
  return (relation.kind == 'p' ? "" : "ONLY ") + quote_qualified(relation.name.schema, relation.name.name);
}

std::string select_list_for(const DiffTable& table, bool is_state_a) {
  std::string list;
  for (const DiffColumn& column : table.columns) {
    if (!list.empty()) list += ", ";
    const std::string& name = is_state_a ? column.old_name : column.name;
    list += name.empty() ? quote_literal(column.fill) + "::text" : quote_identifier(name);
  }
  return list;
}

class Planner {
 public:
  explicit Planner(const PlanInput& input) : input_(input), rules_(input.a, input.b, input.planted_bug) {}

  Result<Plan> run() && {
    for (const std::string& text : input_.table_filters) filters_.emplace_back(text);
    is_filter_used_.resize(filters_.size());
    for (const RelationMatch& match : input_.matches) add_match(match);
    match_extension_members();

    for (const auto& [oid, in_b] : input_.b.relations) {
      const RelationFacts* const in_a = partner(&in_b);
      if (is_own_table(input_.b, &in_b)) plan_table(is_own_table(input_.a, in_a) ? in_a : nullptr, &in_b);
    }
    for (const auto& [oid, in_a] : input_.a.relations) {
      if (is_own_table(input_.a, &in_a) && !is_own_table(input_.b, partner(&in_a))) plan_table(&in_a, nullptr);
    }
    for (const auto& [oid, in_b] : input_.b.relations) {
      if (in_b.kind == 'S') plan_sequence(in_b);
    }
    list_other_contents();

    if (const auto unused = std::ranges::find(is_filter_used_, false); unused != is_filter_used_.end()) {
      return fail(ErrorCode::kNotFound,
                  fmt::format("neither state has a table '{}'", input_.table_filters[unused - is_filter_used_.begin()]),
                  "Check the database, and write the name as in SQL, for example orders or public.orders.");
    }
    std::ranges::stable_sort(plan_.tables, {}, [](const TablePlan& plan) {
      return std::tie(plan.table.relation().schema, plan.table.relation().name);
    });
    for (const auto& [kind, name, reason] : not_compared_) plan_.not_compared.push_back({kind, name, reason});
    return std::move(plan_);
  }

 private:
  bool has_bug(RowsBug bug) const { return input_.planted_bug == bug; }

  // Returns whether the diff lists the relation's rows under its own name.
  bool is_own_table(const StateFacts& state, const RelationFacts* relation) const {
    if (relation == nullptr || !relation->is_table()) return false;
    const std::set<uint32_t>& separate = &state == &input_.a ? input_.separate_in_a : input_.separate_in_b;
    return relation->parent == 0 || (relation->kind == 'r' && separate.contains(relation->name.oid));
  }

  // --- matching ---

  void add_match(const RelationMatch& match) {
    const auto in_a = input_.a.relations.find(match.a), in_b = input_.b.relations.find(match.b);
    if (in_a == input_.a.relations.end() || in_b == input_.b.relations.end()) return;
    if (in_a->second.kind != in_b->second.kind || partner(&in_a->second) || partner(&in_b->second)) return;
    partners_[&in_a->second] = &in_b->second;
    partners_[&in_b->second] = &in_a->second;
    column_pairs_[&in_b->second] = match.columns;
  }

  void match_extension_members() {
    std::map<std::pair<std::string, std::string>, const RelationFacts*> names_in_a;
    for (const auto& [oid, in_a] : input_.a.relations) names_in_a[{in_a.name.schema, in_a.name.name}] = &in_a;
    for (const auto& [oid, in_b] : input_.b.relations) {
      const auto found = names_in_a.find({in_b.name.schema, in_b.name.name});
      if (found == names_in_a.end()) continue;
      const RelationFacts& in_a = *found->second;
      // The sequence of a member's identity column is not a member itself.
      if (!in_a.is_in_extension && !in_b.is_in_extension && (in_b.kind != 'S' || in_a.name.oid != oid)) continue;
      RelationMatch match{.a = in_a.name.oid, .b = oid};
      for (const ColumnFacts& column : in_b.columns) {
        if (const ColumnFacts* old = in_a.column_named(column.name))
          match.columns.emplace_back(old->number, column.number);
      }
      add_match(match);
    }
  }

  // Returns the same relation in the other state, or null.
  const RelationFacts* partner(const RelationFacts* relation) const {
    const auto found = partners_.find(relation);
    return found == partners_.end() ? nullptr : found->second;
  }

  // Returns whether the relation is selected, or a filter names it, one of its partitions or one of its parents. It
  // notes which filters do.
  bool is_named(const StateFacts& state, const RelationFacts* relation) {
    if (relation == nullptr) return false;
    const std::set<uint32_t>& selected = &state == &input_.a ? input_.selected_in_a : input_.selected_in_b;
    bool is_found = filters_.empty() || selected.contains(relation->name.oid);
    const auto check = [&](const RelationFacts& each) {
      for (size_t i = 0; i < filters_.size(); ++i) {
        if (filters_[i].selects(each.name)) is_filter_used_[i] = is_found = true;
      }
    };
    const RelationFacts* above = relation;
    for (size_t depth = 0; above->parent != 0 && depth < state.relations.size(); ++depth)
      check(*(above = &state.relations.at(above->parent)));
    for (Leaves tree = {relation}; !filters_.empty() && !tree.empty();) {
      const RelationFacts* const next = tree.back();
      tree.pop_back();
      for (const uint32_t partition : next->partitions) {
        if (partition != relation->name.oid) tree.push_back(&state.relations.at(partition));
      }
      check(*next);
    }
    return is_found;
  }

  // --- tables ---

  void plan_table(const RelationFacts* in_a, const RelationFacts* in_b) {
    const bool is_named_in_a = is_named(input_.a, in_a), is_named_in_b = is_named(input_.b, in_b);
    if (!is_named_in_a && !is_named_in_b) return;
    const RelationFacts& shape = in_b != nullptr ? *in_b : *in_a;
    if (shape.is_in_extension && (in_a == nullptr || in_b == nullptr)) {
      not_compared_.emplace("extension_table", shape.name.display_name(),
                            "It belongs to an extension, and only one state has it.");
      return;
    }
    TablePlan plan;
    const Leaves leaves_in_a = readable_leaves(input_.a, in_a, plan.a),
                 leaves_in_b = readable_leaves(input_.b, in_b, plan.b);
    plan.table = describe_table(in_a, in_b, column_pairs_[in_b], leaves_in_b);
    if (has_bug(RowsBug::kFillsWithNull)) {
      for (DiffColumn& column : plan.table.columns) column.fill.reset();
    }
    plan.a.select_list = select_list_for(plan.table, true);
    plan.b.select_list = select_list_for(plan.table, false);
    for (const ColumnFacts& column : shape.columns) {
      if (in_b != nullptr) used_sequences_.insert(column.sequences.begin(), column.sequences.end());
    }
    plan_leaves(leaves_in_a, leaves_in_b, plan);
    plan_.tables.push_back(std::move(plan));
  }

  // Returns the leaves whose rows are compared, and sets SidePlan::all_rows.
  Leaves readable_leaves(const StateFacts& state, const RelationFacts* table, SidePlan& side) {
    if (table == nullptr) return {};
    Leaves leaves = state.leaves_of(*table);
    const size_t left_out = std::erase_if(leaves, [&](const RelationFacts* leaf) {
      const RelationFacts* const other = partner(leaf);
      if (leaf != table && is_own_table(state, leaf)) return true;
      if (leaf->kind == 'f') {
        list_foreign_table(*leaf);
      } else if (leaf->is_unlogged && !has_bug(RowsBug::kHidesUnloggedTables)) {
        not_compared_.emplace("unlogged_table", leaf->name.display_name(),
                              "The rows of an unlogged table are not in the WAL, so a branch does not have them.");
      }
      return leaf->kind != 'r' || leaf->is_unlogged || (other != nullptr && other->is_unlogged);
    });
    if (left_out == 0) {
      side.all_rows = {from_item(*table)};
    } else {
      for (const RelationFacts* leaf : leaves) side.all_rows.push_back(from_item(*leaf));
    }
    return leaves;
  }

  void plan_leaves(const Leaves& leaves_in_a, const Leaves& leaves_in_b, TablePlan& plan) {
    const bool is_in_both = plan.table.a && plan.table.b;
    std::set<const RelationFacts*> unpaired_in_a(leaves_in_a.begin(), leaves_in_a.end());
    const auto add_unpaired = [&](const RelationFacts& leaf, SidePlan& side) {
      // A partition that was created or dropped is not one that was attached or detached.
      if (is_in_both && partner(&leaf) != nullptr) plan.table.has_changed_partitions = true;
      if (!is_in_both || !has_bug(RowsBug::kIgnoresMovedPartitions)) side.whole_leaves.push_back(from_item(leaf));
    };
    for (const RelationFacts* in_b : leaves_in_b) {
      const RelationFacts* const in_a = partner(in_b);
      if (unpaired_in_a.erase(in_a) == 0) {
        add_unpaired(*in_b, plan.b);
        continue;
      }
      const std::vector<BlockRange>* const blocks = changed_blocks(*in_a, *in_b);
      if (blocks == nullptr || !rules_.shows_same_values(*in_a, *in_b, plan.table.columns)) {
        plan.a.whole_leaves.push_back(from_item(*in_a));
        plan.b.whole_leaves.push_back(from_item(*in_b));
      } else if (!blocks->empty()) {
        plan.leaves.push_back({.from_a = from_item(*in_a), .from_b = from_item(*in_b), .blocks = *blocks});
      }
    }
    for (const RelationFacts* in_a : leaves_in_a) {
      if (unpaired_in_a.contains(in_a)) add_unpaired(*in_a, plan.a);
    }
  }

  // Returns null unless both states use the file that the relation had at the fork.
  const std::vector<BlockRange>* changed_blocks(const RelationFacts& in_a, const RelationFacts& in_b) const {
    if (in_a.file != in_b.file && has_bug(RowsBug::kIgnoresRewrites)) {
      static const std::vector<BlockRange> kFirstBlock = {{0, 1}};
      return &kFirstBlock;
    }
    return in_a.file == in_b.file && in_b.file.file != 0 ? input_.changes.blocks_of(in_b.file) : nullptr;
  }

  // --- everything else ---

  void plan_sequence(const RelationFacts& in_b) {
    const RelationFacts* const in_a = partner(&in_b);
    if (!is_named(input_.b, &in_b) && !used_sequences_.contains(in_b.name.oid)) return;
    if (in_b.is_unlogged || (in_a != nullptr && in_a->is_unlogged)) {
      not_compared_.emplace("unlogged_sequence", in_b.name.display_name(),
                            "The value of an unlogged sequence is not in the WAL.");
    } else if (in_a == nullptr) {
      if (!in_b.is_in_extension) plan_.sequences.push_back({.b = in_b.name});
    } else if (const auto* blocks = changed_blocks(*in_a, in_b); blocks == nullptr || !blocks->empty()) {
      plan_.sequences.push_back({.a = in_a->name, .b = in_b.name});
    }
  }

  void list_foreign_table(const RelationFacts& table) {
    not_compared_.emplace("foreign_table", table.name.display_name(),
                          "The rows of a foreign table are stored elsewhere.");
  }

  void list_other_contents() {
    for (const StateFacts* state : {&input_.a, &input_.b}) {
      for (const auto& [oid, relation] : state->relations) {
        if ((relation.kind != 'f' && relation.kind != 'm') || !is_named(*state, &relation)) continue;
        if (relation.kind == 'f') {
          list_foreign_table(relation);
        } else {
          not_compared_.emplace("materialized_view", relation.name.display_name(),
                                "The rows of a materialized view are not compared. Refresh it after a merge.");
        }
      }
    }
    if (!filters_.empty()) return;
    if (input_.a.has_large_objects || input_.b.has_large_objects) {
      not_compared_.emplace("large_objects", "", "Large objects are not compared.");
    }
    not_compared_.emplace("roles", "",
                          "Roles belong to the whole branch and not to one database, so they are not compared.");
  }

  const PlanInput& input_;
  LeafRules rules_;
  std::vector<TableFilter> filters_;
  std::vector<bool> is_filter_used_;
  std::map<const RelationFacts*, const RelationFacts*> partners_;                  // in both directions
  std::map<const RelationFacts*, std::vector<std::pair<int, int>>> column_pairs_;  // by the relation in B
  std::set<uint32_t> used_sequences_;                                              // in B, by the selected tables
  std::set<std::tuple<std::string, std::string, std::string>> not_compared_;
  Plan plan_;
};

}  // namespace

Result<Plan> make_plan(const PlanInput& input) { return Planner(input).run(); }

}  // namespace helium::diff::rows
