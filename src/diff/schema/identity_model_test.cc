// Changes sibling branches at random, and merges each into the next. The composed identities must then pair exactly
// those objects of the first and the last branch that the model knows to be the same.

#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include <set>

#include "diff/schema/schema_merge.h"
#include "diff/schema/testing.h"

namespace helium::diff::schema::testing {
namespace {

enum class PlantedBug { kNothing, kKeepsNewOids, kForgetsDroppedColumns, kForgetsDroppedTables, kMatchesByName };

// The serial number of the statement that created an object. One that two branches have created has both numbers.
using Origins = std::set<int>;

struct ModelColumn {
  int number = 0, xmin = 0;
  std::string name;
  Origins origins;
};

struct ModelTable {
  uint32_t oid = 0;
  std::string name;
  Origins origins;
  int last_number = 0;
  std::vector<ModelColumn> columns{};
};

struct ModelBranch {
  std::vector<ModelTable> tables;
  uint32_t next_oid = 0;
  int xid = 0;

  // Appends the origins of each object to `origins`.
  Catalog catalog(std::vector<Origins>& origins, PlantedBug bug) const {
    Catalog result{.major_version = 17};
    add(result, {.kind = Kind::kSchema, .oid = 2200, .name = "public"});
    origins.push_back({0});
    for (const ModelTable& table : tables) {
      std::string dropped;
      for (int number = 1; number <= table.last_number && bug != PlantedBug::kForgetsDroppedColumns; ++number) {
        if (!std::ranges::contains(table.columns, number, &ModelColumn::number))
          dropped += (dropped.empty() ? "" : " ") + std::to_string(table.oid) + ":" + std::to_string(number);
      }
      const ObjectId id = add(result, {.kind = Kind::kTable,
                                       .oid = table.oid,
                                       .parent = kPublic,
                                       .name = table.name,
                                       .details = {{"dropped columns", dropped}}});
      origins.push_back(table.origins);
      for (const ModelColumn& column : table.columns) {
        add_column(result, id, column.number, column.name, column.xmin);
        origins.push_back(column.origins);
      }
    }
    return result;
  }
};

class IdentityHistory {
 public:
  IdentityHistory(unsigned seed, PlantedBug bug) : random_(seed), bug_(bug), recreates_tables_(seed % 2 == 1) {
    fork_ = {.tables = {}, .next_oid = 16400, .xid = 900};
    for (int i = 0; i < 2; ++i) create_table(fork_);
    fork_.next_oid = kFork.next_oid;
    fork_.xid = 2000;
  }

  // Returns the first object with a wrong match, or an empty string.
  std::string run() {
    const ModelBranch first = changed(fork_);
    ModelBranch last = first;
    std::vector<Identities> path;
    for (size_t merges = 1 + pick(3); merges > 0; --merges) {
      ModelBranch target = changed(fork_);
      if (const std::optional<Identities> identities = merge(last, target)) {
        path.push_back(*identities);
        last = changed(target);
      }
    }
    const Identities composed = std::ranges::fold_left(path, Identities(), compose);
    if (composed != std::ranges::fold_right(path, Identities(), compose)) return "the order of composition matters";

    std::vector<Origins> in_first, in_last;
    const Catalog a = first.catalog(in_first, bug_), b = last.catalog(in_last, bug_);
    const Matching matching =
        match(a, b, kFork, bug_ == PlantedBug::kMatchesByName ? std::nullopt : std::optional(composed));
    for (ObjectId id = 0; id < a.size(); ++id) {
      const ObjectId found = matching.to_b[id];
      if (recreates_tables_ && (found == kNone || b[found].name == a[id].name)) continue;
      const auto is_same = [&](const Origins& origins) { return origins.contains(*in_first[id].begin()); };
      if (found == kNone ? std::ranges::any_of(in_last, is_same) : !is_same(in_last[found])) return a.describe(id);
    }
    return "";
  }

 private:
  size_t pick(size_t count) { return random_() % count; }

  void create_table(ModelBranch& branch) {
    ++last_origin_;
    ModelTable& table =
        branch.tables.emplace_back(branch.next_oid++, "t" + std::to_string(last_origin_), Origins{last_origin_});
    for (const char* name : {"a", "b"})
      table.columns.emplace_back(++table.last_number, branch.xid, name, Origins{++last_origin_});
  }

  // Columns often reuse a name. Tables do so only with recreates_tables_, and may then be matched by name.
  ModelBranch changed(ModelBranch branch) {
    for (size_t steps = pick(4); steps > 0; --steps) {
      if (branch.tables.empty() || pick(6) == 0) {
        create_table(branch);
        continue;
      }
      const auto table = branch.tables.begin() + pick(branch.tables.size());
      const std::string name(1, static_cast<char>('a' + pick(4)));
      const auto column = std::ranges::find(table->columns, name, &ModelColumn::name);
      const size_t kind = pick(12);
      if (recreates_tables_ && pick(4) == 0) {
        table->oid = branch.next_oid++;
        table->origins = {++last_origin_};
        table->last_number = 0;
        for (ModelColumn& each : table->columns) each = {++table->last_number, branch.xid, each.name, {++last_origin_}};
      } else if (kind == 0) {
        branch.tables.erase(table);
      } else if (kind == 1) {
        table->name = "t" + std::to_string(++last_origin_);
      } else if (column == table->columns.end()) {
        table->columns.emplace_back(++table->last_number, branch.xid, name, Origins{++last_origin_});
      } else if (kind < 7) {
        table->columns.erase(column);
      } else {
        column->xmin = branch.xid;
        if (kind < 10) column->name = "c" + std::to_string(++last_origin_);
      }
    }
    return branch;
  }

  // Changes the target as the scripts would. Returns nothing if there is a conflict.
  std::optional<Identities> merge(const ModelBranch& source, ModelBranch& target) {
    std::vector<Origins> unused, in_source, in_target;
    const Fork linear{.is_linear = true};
    Comparison diff{fork_.catalog(unused, bug_), source.catalog(in_source, bug_)};
    diff.matching = match(diff.a, diff.b, linear);
    const SchemaMerge schema(diff, target.catalog(in_target, bug_), linear);
    if (!schema.conflicts().empty()) return std::nullopt;

    const auto& [before, merged, matching] = schema.merged();
    std::vector<Origins> origins(merged.size());
    for (ObjectId id = 0; id < merged.size(); ++id)
      if (matching.to_a[id] != kNone) origins[id] = in_target[matching.to_a[id]];
    for (ObjectId id = 0; id < in_source.size(); ++id) {
      const ObjectId result = schema.merged_object(id), base = diff.matching.to_a[id];
      // A column of the fork is not the one that has replaced it in the target.
      if (result != kNone && (base == kNone || schema.target().matching.to_b[base] != kNone))
        origins[result].insert_range(in_source[id]);
    }
    const CatalogIndex index(merged);
    std::vector<ModelTable> tables;
    for (ObjectId id = 0; id < merged.size(); ++id) {
      if (merged[id].kind != Kind::kTable) continue;
      const auto old = std::ranges::find(target.tables, merged[id].oid, &ModelTable::oid);
      const bool is_new = old == target.tables.end();
      ModelTable& table = tables.emplace_back(is_new ? target.next_oid++ : old->oid, merged[id].name, origins[id],
                                              is_new ? 0 : old->last_number);
      for (const ObjectId column : index.parts_of(id, Kind::kColumn)) {
        const bool is_added = matching.to_a[column] == kNone;
        table.columns.emplace_back(is_added ? ++table.last_number : merged[column].number,
                                   is_added ? target.xid : std::stoi(merged[column].detail("xmin")),
                                   merged[column].name, origins[column]);
      }
    }
    target.tables = std::move(tables);
    Identities identities = schema.identities(target.catalog(unused, bug_)).source_to_target;
    if (bug_ == PlantedBug::kKeepsNewOids) identities.shared_below = UINT32_MAX;
    if (bug_ == PlantedBug::kForgetsDroppedTables)
      std::erase_if(identities.listed, [](auto& pair) { return !pair.first.contains(':') && pair.second.empty(); });
    return identities;
  }

  std::mt19937 random_;
  PlantedBug bug_;
  bool recreates_tables_;
  ModelBranch fork_;
  int last_origin_ = 0;
};

// Returns the first failure, or an empty string.
std::string search_histories(PlantedBug bug, unsigned seeds) {
  for (unsigned seed = 0; seed < seeds; ++seed)
    if (const std::string wrong = IdentityHistory(seed, bug).run(); !wrong.empty())
      return "seed " + std::to_string(seed) + ": " + wrong;
  return "";
}

TEST(IdentityModel, AChainOfMergesPairsExactlyTheSameObjects) {
  EXPECT_EQ(search_histories(PlantedBug::kNothing, 1000), "");
}

TEST(IdentityModel, LongSearch) { EXPECT_EQ(search_histories(PlantedBug::kNothing, 30'000), ""); }

TEST(IdentityModel, EachPlantedBugIsFound) {
  for (const PlantedBug bug : {PlantedBug::kKeepsNewOids, PlantedBug::kForgetsDroppedColumns,
                               PlantedBug::kForgetsDroppedTables, PlantedBug::kMatchesByName})
    EXPECT_NE(search_histories(bug, 3000), "") << static_cast<int>(bug);
}

}  // namespace
}  // namespace helium::diff::schema::testing
