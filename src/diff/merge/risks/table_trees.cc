#include "diff/merge/risks/table_trees.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "diff/merge/risks/related_tables.h"
#include "diff/schema/table_groups.h"

namespace helium::diff::merge {
namespace {

using schema::Comparison;
using schema::Kind;
using schema::kNone;
using schema::ObjectId;

Comparison compare_source_with_merged(const schema::SchemaMerge& merge) {
  Comparison comparison{merge.source().b, merge.merged().b};
  comparison.matching = schema::Matching(comparison.a.size(), comparison.b.size());
  for (ObjectId id = 0; id < comparison.a.size(); ++id)
    if (merge.merged_object(id) != kNone) comparison.matching.add(id, merge.merged_object(id), false);
  return comparison;
}

struct Side {
  const char* name;
  const Comparison &from_base, &to_merged;
  std::set<ObjectId> placed = schema::find_placed_tables(from_base);
};

// Finds the tables to which only `side` has given another place, in a tree whose columns or constraints `other` has
// changed.
class TreeCheck {
 public:
  TreeCheck(const Side& side, const Side& other)
      : side_(side),
        other_(other),
        base_index_(side.from_base.a),
        own_index_(side.to_merged.a),
        other_index_(other.from_base.b),
        merged_index_(side.to_merged.b) {}

  // Appends a text for each such table. The generated statements for a root reach the new partitions of the target,
  // except for those that change a default or a generation expression, or that drop NOT NULL.
  void run(bool is_target, std::vector<std::string>& texts) const {
    const auto& [base, own, matching] = side_.from_base;
    const std::set<ObjectId> new_to_other = schema::find_placed_tables(other_.to_merged);
    for (const ObjectId id : side_.placed) {
      if (!new_to_other.contains(side_.to_merged.matching.to_b[id])) continue;
      const ObjectId old = matching.to_a[id];
      std::vector<ObjectId> tables = own.ancestors_of(id);
      if (old != kNone) {
        tables.push_back(id);
        for (const ObjectId ancestor : base.ancestors_of(old)) tables.push_back(matching.to_b[ancestor]);
      }
      // A table that gets a new root usually gives its name and its purpose to that root.
      std::string changed;
      if (old != kNone && matching.to_a[own.root_of(id)] == kNone)
        changed = find_new_part(id, {Kind::kConstraint, Kind::kIndex});
      const bool has_parent = own[id].link != kNone || own[id].has("inherits");
      for (const ObjectId table : tables) {
        if (changed.empty()) changed = find_changed_column(table, is_target && old == kNone && own[id].link != kNone);
        // An attached table has old rows, which a statement that fills a new column has missed.
        if (changed.empty() && old != kNone && has_parent) changed = find_new_part(table, {Kind::kColumn});
      }
      if (changed.empty() && old != kNone && !is_target) changed = find_changed_constraint(old);
      if (changed.empty()) continue;
      texts.push_back(fmt::format("{} {} {} while {} changed {}", side_.name,
                                  old == kNone ? "created"
                                  : has_parent ? "attached"
                                               : "detached",
                                  own.describe(id), other_.name, changed));
    }
  }

 private:
  // Takes a table of the base. If it has left its tree, it has copies of the checks and foreign keys of its former
  // ancestors. The scripts give it those of the source, although it keeps the columns and indexes of the target.
  std::string find_changed_constraint(ObjectId table) const {
    const Comparison& changes = other_.from_base;
    const std::vector<ObjectId> lost = schema::find_lost_ancestors(side_.from_base, table);
    const auto is_copied = [](const schema::Object& part) {
      return part.kind == Kind::kConstraint && !part.has_detail("unique") && !part.has_detail("no inherit");
    };
    for (const ObjectId ancestor : lost) {
      for (const ObjectId id : base_index_.parts[ancestor]) {
        if (is_copied(changes.a[id]) &&
            (changes.matching.to_b[id] == kNone || changes.is_renamed(id) || !changes.changed_properties(id).empty()))
          return changes.a.describe(id);
      }
      if (changes.matching.to_b[ancestor] == kNone) continue;
      for (const ObjectId id : other_index_.parts[changes.matching.to_b[ancestor]])
        if (is_copied(changes.b[id]) && changes.matching.to_a[id] == kNone) return changes.b.describe(id);
    }
    return "";
  }

  // These take a table of the side, and return the description of what the merge changes in it, or an empty string.
  std::string find_new_part(ObjectId table, std::initializer_list<Kind> kinds) const {
    const auto& [own, merged, matching] = side_.to_merged;
    if (table == kNone || matching.to_b[table] == kNone) return "";
    for (const Kind kind : kinds)
      for (const ObjectId id : merged_index_.parts_of(matching.to_b[table], kind))
        if (matching.to_a[id] == kNone) return merged.describe(id);
    return "";
  }

  std::string find_changed_column(ObjectId table, bool follows_root) const {
    const auto& [own, merged, matching] = side_.to_merged;
    if (table == kNone || matching.to_b[table] == kNone) return "";
    for (const ObjectId column : merged_index_.parts_of(matching.to_b[table], Kind::kColumn)) {
      if (has_other_default(column) || is_changed_for_each_table(column) ||
          (!follows_root && has_other_definition(column)))
        return merged.describe(column);
    }
    for (const ObjectId column : own_index_.parts_of(table, Kind::kColumn))
      if (!follows_root && matching.to_b[column] == kNone) return own.describe(column);
    return "";
  }

  // These take a column of the merged schema.
  bool has_other_default(ObjectId column) const {
    const Comparison& comparison = side_.to_merged;
    const ObjectId own = comparison.matching.to_a[column], value = merged_index_.find_part(column, Kind::kDefault, "");
    if (own == kNone) return value != kNone || merged_index_.missing_value(column);
    const ObjectId own_value = own_index_.find_part(own, Kind::kDefault, "");
    if (own_value == kNone || value == kNone) return own_value != value;
    return comparison.matching.to_b[own_value] != value || comparison.differs(own_value, "definition");
  }

  bool is_changed_for_each_table(ObjectId column) const {
    const auto& [own, merged, matching] = side_.to_merged;
    const ObjectId id = matching.to_a[column];
    return id != kNone &&
           (side_.to_merged.differs(id, "generated") || (own[id].has("not null") && !merged[column].has("not null")));
  }

  bool has_other_definition(ObjectId column) const {
    const Comparison& comparison = side_.to_merged;
    const ObjectId own = comparison.matching.to_a[column], theirs = other_.to_merged.matching.to_a[column];
    if (own == kNone) return comparison.b[column].has("not null") || comparison.b[column].has("generated");
    // If the other side has dropped a column and added one with its name, the merged schema treats both as one.
    const ObjectId old = side_.from_base.matching.to_a[own];
    if (comparison.is_renamed(own) || (old != kNone && other_.from_base.matching.to_b[old] == kNone)) return true;
    for (const char* property : {"type", "collation", "not null"})
      if (comparison.differs(own, property)) return true;
    if (theirs == kNone) return false;
    const std::string& rewritten = other_.from_base.b[theirs].detail("rewritten");
    return rewritten == "yes" || rewritten == "perhaps";
  }

  const Side &side_, &other_;
  const schema::CatalogIndex base_index_, own_index_, other_index_, merged_index_;
};

// Returns true if a table has joined or left a tree, or was dropped.
bool has_changed_tree(const Comparison& side) {
  for (ObjectId id = 0; id < side.a.size(); ++id)
    if (side.a[id].kind == Kind::kTable && side.matching.to_b[id] == kNone) return true;
  return !schema::find_placed_tables(side).empty();
}

// Finds the tables that the target has taken out of their tree, and whose rows the source has changed. The source's
// statement may have named the table or its root, and the tree may have copies of the table's rows. But the change
// would reach only one of the two: the merge writes to the partitioned table, or else directly to an inheritance child
// or to a separate partition.
void find_rows_elsewhere(const Summary& summary, const WrittenPartitions& partitions,
                         const schema::Selection& selection, const Side& source, const Side& target,
                         std::vector<std::string>& texts) {
  const auto& [base, now, matching] = target.from_base;
  std::map<uint32_t, const DiffTable*> changes_by_oid;
  for (const DiffTable& changes : summary.tables)
    if (changes.a && changes.b) changes_by_oid[changes.a->oid] = &changes;
  const auto changes_of = [&](ObjectId table) {
    return changes_by_oid.contains(base[table].oid) ? changes_by_oid.at(base[table].oid) : nullptr;
  };
  const std::set<uint32_t> separate = schema::find_separate_partitions(source.from_base, selection).a;
  for (ObjectId id = 0; id < base.size(); ++id) {
    const ObjectId in_source = source.from_base.matching.to_b[id];
    if (base[id].kind != Kind::kTable || in_source == kNone ||
        schema::find_lost_ancestors(target.from_base, id).empty())
      continue;
    const uint32_t oid = source.from_base.b[in_source].oid;
    const ObjectId root = base.root_of(id);
    if (matching.to_b[id] == kNone) {
      // An insert would go to another partition, and a delete may be one half of a move to another table.
      if (partitions.inserted.contains(oid) || (changes_of(id) && changes_of(id)->deleted > 0))
        texts.push_back(
            fmt::format("{} dropped {} while {} changed its rows", target.name, base.describe(id), source.name));
    } else if (changes_of(id) || partitions.inserted.contains(oid) || partitions.updated.contains(oid)) {
      texts.push_back(fmt::format("{} took {} out of its tree while {} changed its rows", target.name,
                                  base.describe(id), source.name));
    } else if (!separate.contains(base[id].oid) && schema::has_left_its_tree(target.from_base, id) &&
               changes_of(root) && changes_of(root)->deleted > 0) {
      texts.push_back(fmt::format("{} detached {} while {} deleted rows of {}", target.name, base.describe(id),
                                  source.name, base.describe(root)));
    }
  }
}

// The target may have copied the rows to another table before it dropped this one.
void find_tables_dropped_by_both(const Summary& summary, const schema::SchemaMerge& merge, const Side& source,
                                 const Side& target, std::vector<std::string>& texts) {
  std::set<uint32_t> dropped;
  for (const DiffTable& changes : summary.tables)
    if (!changes.b && changes.deleted > 0) dropped.insert(changes.a->oid);
  if (dropped.empty()) return;
  const RelatedTables related(merge);
  const auto& [base, now, matching] = target.from_base;
  for (ObjectId id = 0; id < base.size(); ++id) {
    if (base[id].kind == Kind::kTable && dropped.contains(base[id].oid) && matching.to_b[id] == kNone &&
        related.has_remaining_table(id))
      texts.push_back(
          fmt::format("both {} and {} dropped {} with its rows", source.name, target.name, base.describe(id)));
  }
}

}  // namespace

void check_table_trees(const MergeInput& input, const Summary& summary, const WrittenPartitions& partitions,
                       const schema::SchemaMerge& merge, Outcome& outcome) {
  if (!has_changed_tree(merge.source()) && !has_changed_tree(merge.target())) return;
  const Comparison source_to_merged = compare_source_with_merged(merge);
  const Side source{input.is_undo ? "the undo" : "the source", merge.source(), source_to_merged};
  const Side target{input.is_undo ? "a later migration" : "the target", merge.target(), merge.merged()};
  const auto report = [&](const std::vector<std::string>& texts, const char* consequence, const char* hint) {
    if (texts.empty()) return;
    add_risk(input, outcome,
             {.kind = "missed_rows",
              .message = fmt::format("{}, so {}", list_briefly(texts), consequence),
              .hint = input.is_undo ? "Check those tables after the undo." : hint,
              .causes = texts});
  };
  std::vector<std::string> of_columns, of_rows;
  TreeCheck(source, target).run(false, of_columns);
  TreeCheck(target, source).run(true, of_columns);
  report(of_columns, "that change may not reach all tables of the tree",
         "Pass the branch's SQL with --migration FILE, so that it runs on the target's own tables.");
  if (input.merges_rows) {
    find_rows_elsewhere(summary, partitions, merge.selection(), source, target, of_rows);
    find_tables_dropped_by_both(summary, merge, source, target, of_rows);
  }
  report(of_rows, "the target may keep those rows in another table",
         "Make those changes of rows in the target yourself.");
}

std::set<uint32_t> find_written_base_tables(const Comparison& source, const DiffTable& changes) {
  std::set<uint32_t> oids;
  if (!changes.b) return oids;
  if (changes.a) oids.insert(changes.a->oid);
  const ObjectId id = source.b.find_relation(changes.b->oid);
  if (id == kNone || (changes.a && source.b[id].link == kNone)) return oids;
  for (const ObjectId ancestor : source.b.ancestors_of(id))
    if (source.matching.to_a[ancestor] != kNone) oids.insert(source.a[source.matching.to_a[ancestor]].oid);
  return oids;
}

}  // namespace helium::diff::merge
