#include "diff/merge/risks/partial_effects.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <ranges>

#include "diff/schema/table_groups.h"

namespace helium::diff::merge {
namespace {

// Returns the tables that have the effect's OID or its name. A rename leaves only the OID. A merge in the other
// direction may leave only the name, because the base is then a state of the other branch.
std::vector<schema::ObjectId> find_tables_of(const PartialEffect& effect, const schema::Catalog& base) {
  std::vector<schema::ObjectId> tables;
  for (schema::ObjectId id = 0; id < base.size(); ++id) {
    if (base[id].kind == schema::Kind::kTable &&
        (base[id].oid == effect.table_oid ||
         (base[id].name == effect.table && base[base.schema_of(id)].name == effect.schema)))
      tables.push_back(id);
  }
  return tables;
}

// With --with-rows, the user expects differences. They are suspect only if there is one for each row of the migration.
bool may_revert(const WriteCounts& written, uint32_t table_oid, const MergeInput& input, const Summary& summary) {
  const int64_t least = input.migration.empty() ? 1 : written.inserted + written.updated + written.deleted;
  return std::ranges::any_of(summary.tables, [&](const DiffTable& table) {
    return table.a && table.a->oid == table_oid &&
           static_cast<int64_t>(table.updated + table.deleted + (written.deleted > 0 ? table.inserted : 0)) >= least;
  });
}

// Returns true if this is a merge of some tables, and merges after the effect have taken the rows of all of them. Those
// merges have reported the effect, and it does not concern later rows. `effect` is an element of the input's list.
bool is_settled(const MergeInput& input, const Summary& summary, const PartialEffect& effect) {
  const auto later = input.partial_effects | std::views::drop(&effect - input.partial_effects.data());
  return !summary.table_filters.empty() && std::ranges::all_of(summary.tables, [&](const DiffTable& changes) {
    return std::ranges::any_of(later, [&](const PartialEffect& each) {
      return each.kind == PartialEffect::Kind::kTakenRows && !each.is_of_target &&
             each.text == changes.relation().display_name() &&
             (each.table_oid == 0 || (changes.a && changes.a->oid == each.table_oid));
    });
  });
}

void add_drop(const std::string& text, MigrationSigns& signs) {
  if (signs.of_any_table.empty()) signs.of_any_table = text;
  signs.drops_other_data = true;
}

// Adds the columns of the source that have the effect's number or its name in the base.
void add_columns_of_migration(const PartialEffect& effect, const schema::Comparison& source,
                              const schema::CatalogIndex& base_index, MigrationSigns& signs) {
  for (const schema::ObjectId table : find_tables_of(effect, source.a)) {
    for (const schema::ObjectId column : base_index.parts_of(table, schema::Kind::kColumn)) {
      if (source.a[column].number == effect.column_number || source.a[column].name == effect.text)
        signs.columns_of_migrations.insert(source.matching.to_b[column]);
    }
  }
}

}  // namespace

std::vector<PartialEffect> list_partial_effects(const MergeInput& input, const Summary& summary,
                                                const schema::SchemaMerge& merge, const DataMoves& moves) {
  using enum PartialEffect::Kind;
  const schema::Comparison& source = merge.source();
  std::vector<PartialEffect> effects = input.partial_effects;
  for (PartialEffect& effect : effects) {
    if (effect.table_oid != 0 || effect.table.empty()) continue;
    for (const schema::ObjectId table : find_tables_of(effect, source.a)) effect.table_oid = source.a[table].oid;
  }
  // The list is in the order of the merges. `table` is one of the source, or kNone.
  const auto add = [&](PartialEffect::Kind kind, std::string text, schema::ObjectId table = schema::kNone,
                       uint32_t child_oid = 0) {
    PartialEffect effect{.kind = kind, .text = std::move(text), .child_oid = child_oid};
    if (table != schema::kNone) {
      effect.schema = source.b[source.b.schema_of(table)].name;
      effect.table = source.b[table].name;
      if (source.matching.to_a[table] != schema::kNone) effect.table_oid = source.a[source.matching.to_a[table]].oid;
    }
    std::erase(effects, effect);
    effects.push_back(std::move(effect));
  };
  const bool has_some_tables = !summary.table_filters.empty();
  if (has_some_tables) {
    const MigrationSigns signs = find_migration_signs(source, {input.base_request_id}, &merge.selection());
    if (!signs.drop.empty()) add(kDrop, signs.drop);
  }
  const bool has_inserts = std::ranges::any_of(summary.tables, [](const DiffTable& each) { return each.inserted > 0; });
  if (const std::string shared = find_shared_change(merge); (has_some_tables || has_inserts) && !shared.empty())
    add(kSharedChange, shared);
  for (const DiffTable& changes : summary.tables)
    if (input.merges_rows && changes.b)
      add(kTakenRows, changes.b->display_name(), source.b.find_relation(changes.b->oid));
  for (const DataMove& move : moves.moves | std::views::take(kMaxListEntries))
    if (!input.merges_rows && move.kind != DataMove::Kind::kRetyped) add(kMove, move.text, move.source_table);
  for (schema::ObjectId id = 0; id < source.a.size(); ++id) {
    if (source.a[id].kind != schema::Kind::kTable || !merge.selection().a[id] ||
        source.matching.to_b[id] == schema::kNone)
      continue;
    for (const schema::ObjectId ancestor : schema::find_lost_ancestors(source, id))
      add(kRemovedChild, source.b.full_name(source.matching.to_b[id]), source.matching.to_b[ancestor],
          source.a[id].oid);
  }
  return effects;
}

// A migration that has completed a move has also run on the copy, so the table no longer differs from it.
std::vector<std::string> find_moves_of_source(const MergeInput& input, const Summary& summary,
                                              const schema::SchemaMerge& merge) {
  const schema::Catalog& base = merge.source().a;
  std::vector<std::string> texts;
  for (const PartialEffect& effect : input.partial_effects) {
    if (effect.kind != PartialEffect::Kind::kMove || effect.is_of_target) continue;
    const std::vector<schema::ObjectId> tables = find_tables_of(effect, base);
    const auto has_its_rows = [&](const DiffTable& changes) {
      const schema::ObjectId id = changes.a ? base.find_relation(changes.a->oid) : schema::kNone;
      return id != schema::kNone && std::ranges::any_of(tables, [&](schema::ObjectId table) {
               return base.root_of(id) == base.root_of(table);
             });
    };
    if (tables.empty() || std::ranges::any_of(summary.tables, has_its_rows)) texts.push_back(effect.text);
  }
  return texts;
}

Result<std::vector<std::string>> find_moves_of_target(Session& target, BaseRows& base, const MergeInput& input,
                                                      const schema::SchemaMerge& merge) {
  std::vector<std::string> texts;
  for (const PartialEffect& effect : input.partial_effects) {
    if (effect.kind != PartialEffect::Kind::kMove || !effect.is_of_target) continue;
    const std::vector<schema::ObjectId> tables = find_tables_of(effect, merge.target().a);
    bool has_its_rows = tables.empty();
    for (const schema::ObjectId table : tables) {
      HELIUM_ASSIGN(const bool is_unchanged, base.is_table_unchanged(target, merge.target(), table));
      has_its_rows |= !is_unchanged;
    }
    if (has_its_rows) texts.push_back(effect.text);
  }
  return texts;
}

std::vector<std::string> find_earlier_shared_changes(const MergeInput& input, const Summary& summary) {
  std::vector<std::string> texts;
  for (const PartialEffect& effect : input.partial_effects) {
    if (effect.kind == PartialEffect::Kind::kSharedChange && !is_settled(input, summary, effect))
      texts.push_back(effect.text);
  }
  return texts;
}

std::vector<std::string> find_removed_children(const MergeInput& input, const Summary& summary,
                                               const schema::SchemaMerge& merge) {
  const schema::Catalog& base = merge.source().a;
  std::optional<schema::TableGroups> groups;
  std::vector<std::string> texts;
  for (const PartialEffect& effect : input.partial_effects) {
    if (effect.kind != PartialEffect::Kind::kRemovedChild || std::ranges::contains(texts, effect.text)) continue;
    if (!groups) groups.emplace({&merge.source()});
    const std::vector<schema::ObjectId> parents = find_tables_of(effect, base);
    const auto may_miss_a_row = [&](const DiffTable& changes) {
      if (!changes.a || changes.updated + changes.deleted == 0) return false;
      const schema::ObjectId id = base.find_relation(changes.a->oid);
      const auto is_in_tree = [&](schema::ObjectId parent) {
        return groups->group_of(base, id) == groups->group_of(base, parent);
      };
      return parents.empty() || std::ranges::any_of(parents, is_in_tree) || changes.a->oid == effect.child_oid ||
             (id != schema::kNone && base.full_name(id) == effect.text);
    };
    if (std::ranges::any_of(summary.tables, may_miss_a_row)) texts.push_back(effect.text);
  }
  return texts;
}

MigrationSigns find_signs_of_source(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge) {
  const schema::Comparison& source = merge.source();
  MigrationSigns signs = find_migration_signs(source, {input.base_request_id}, &merge.selection());
  if (!summary.table_filters.empty()) {
    const MigrationSigns all = find_migration_signs(source, {input.base_request_id});
    if (!all.drop.empty()) add_drop(all.drop, signs);
  }
  std::optional<schema::CatalogIndex> base_index;
  for (const PartialEffect& effect : input.partial_effects) {
    if (effect.is_of_target || is_settled(input, summary, effect)) continue;
    if (effect.kind == PartialEffect::Kind::kDrop) add_drop(effect.text, signs);
    if (effect.kind != PartialEffect::Kind::kNewColumn) continue;
    if (!base_index) base_index.emplace(source.a);
    add_columns_of_migration(effect, source, *base_index, signs);
  }
  return signs;
}

MigrationSigns find_signs_of_target(const MergeInput& input, const schema::SchemaMerge& merge,
                                    const SharedChanges& shared) {
  MigrationSigns signs = find_migration_signs(merge.target(), shared);
  for (const PartialEffect& effect : input.partial_effects)
    if (effect.kind == PartialEffect::Kind::kDrop && effect.is_of_target) add_drop(effect.text, signs);
  return signs;
}

Status check_migrated_rows(Session& target, BaseRows& base, const MergeInput& input, const Summary& summary,
                           const schema::SchemaMerge& merge, Outcome& outcome) {
  std::set<std::string> names;
  for (const PartialEffect& effect : input.partial_effects) {
    if (effect.kind != PartialEffect::Kind::kMigratedRows || !input.merges_rows) continue;
    const schema::Catalog& copy = merge.target().a;
    for (const schema::ObjectId table : find_tables_of(effect, copy)) {
      bool differs = !effect.is_of_target && may_revert(effect.writes, copy[table].oid, input, summary);
      if (effect.is_of_target && input.migration.empty()) {
        HELIUM_ASSIGN(const bool is_unchanged, base.is_table_unchanged(target, merge.target(), table));
        differs = !is_unchanged;
      }
      if (differs) names.insert(copy.full_name(table));
    }
  }
  if (names.empty()) return {};
  add_risk(
      input, outcome,
      {.kind = "missed_rows",
       .message = fmt::format("the branch whose migration was run has other rows in {} than that migration gives. If "
                              "it has not run the same statements, merging its rows would revert their effect",
                              list_briefly({names.begin(), names.end()})),
       .hint = "Check that those differences are later changes, or values such as now(). Otherwise start a new branch.",
       .object = *names.begin(),
       .causes = {names.begin(), names.end()}});
  return {};
}

void check_repeated_rows(const MergeInput& input, Outcome& outcome) {
  std::vector<std::string> names;
  for (const PartialEffect& effect : input.partial_effects)
    if (effect.kind == PartialEffect::Kind::kRepeatedRows) names.push_back(effect.text);
  if (names.empty() || input.migration.empty()) return;
  add_risk(
      input, outcome,
      {.kind = "missed_rows",
       .message = fmt::format("the migration writes to {}, whose rows an earlier merge has taken. If the branch had "
                              "run the migration by then, those rows would be changed twice",
                              list_briefly(names)),
       .hint = "Check whether the target's rows already have the effect of those statements.",
       .object = names[0],
       .causes = names});
}

std::set<uint32_t> find_tables_with_migrated_keys(const MergeInput& input, const schema::Comparison& in_target) {
  std::set<uint32_t> oids;
  for (const PartialEffect& effect : input.partial_effects) {
    if (effect.writes.inserted == 0) continue;
    for (const schema::ObjectId table : find_tables_of(effect, in_target.a))
      if (in_target.matching.to_b[table] != schema::kNone) oids.insert(in_target.b[in_target.matching.to_b[table]].oid);
  }
  return oids;
}

}  // namespace helium::diff::merge
