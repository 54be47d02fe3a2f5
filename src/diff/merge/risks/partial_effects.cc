#include "diff/merge/risks/partial_effects.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>

#include "diff/schema/table_groups.h"

namespace helium::diff::merge {
namespace {

schema::ObjectId find_table_of(const PartialEffect& effect, const schema::Catalog& base) {
  for (schema::ObjectId id = 0; id < base.size(); ++id) {
    if (base[id].kind == schema::Kind::kTable && base[id].name == effect.table &&
        base[base.schema_of(id)].name == effect.schema)
      return id;
  }
  return schema::kNone;
}

// With --with-rows, the user expects differences. They are suspect only if there is one for each row of the migration.
bool may_revert(const PartialEffect& effect, const MergeInput& input, const Summary& summary) {
  const WriteCounts& written = effect.writes;
  const int64_t least = input.migration.empty() ? 1 : written.inserted + written.updated + written.deleted;
  return std::ranges::any_of(summary.tables, [&](const DiffTable& table) {
    return table.a && table.a->schema == effect.schema && table.a->name == effect.table &&
           static_cast<int64_t>(table.updated + table.deleted + (written.deleted > 0 ? table.inserted : 0)) >= least;
  });
}

void add_earlier_signs(const MergeInput& input, EffectsOf side, MigrationSigns& signs) {
  for (const PartialEffect::Kind kind : {PartialEffect::Kind::kDrop, PartialEffect::Kind::kSign}) {
    for (const std::string& text : find_effects(input, kind, side)) {
      if (signs.of_any_table.empty()) signs.of_any_table = text;
      signs.drops_other_data |= kind == PartialEffect::Kind::kDrop;
    }
  }
}

}  // namespace

std::vector<PartialEffect> list_partial_effects(const MergeInput& input, const Summary& summary,
                                                const schema::SchemaMerge& merge, const DataMoves& moves) {
  using enum PartialEffect::Kind;
  const schema::Comparison& source = merge.source();
  std::vector<PartialEffect> effects = input.partial_effects;
  const auto add = [&](PartialEffect::Kind kind, std::string text, const Relation& table = {}) {
    PartialEffect effect{kind, input.source.branch_id, std::move(text), table.schema, table.name};
    if (!std::ranges::contains(effects, effect)) effects.push_back(std::move(effect));
  };
  const bool has_some_tables = !summary.table_filters.empty();
  if (has_some_tables) {
    const MigrationSigns signs = find_migration_signs(source, {input.base_request_id}, &merge.selection());
    if (!signs.of_any_table.empty()) add(signs.drops_data ? kDrop : kSign, signs.of_any_table);
  }
  bool may_leave_inserts = has_some_tables;
  for (const DiffTable& changes : summary.tables) {
    may_leave_inserts |= changes.inserted > 0;
    if (input.merges_rows && changes.b) add(kTakenRows, changes.b->display_name(), *changes.b);
  }
  if (const std::string shared = find_shared_change(merge); may_leave_inserts && !shared.empty())
    add(kSharedChange, shared);
  for (const DataMove& move : moves.moves | std::views::take(input.merges_rows ? 0 : kMaxListEntries)) {
    const schema::ObjectId table = move.source_table;
    if (move.kind == DataMove::Kind::kRetyped) continue;
    add(kMove, move.text,
        table == schema::kNone
            ? Relation()
            : Relation{.schema = source.b[source.b.schema_of(table)].name, .name = source.b[table].name});
  }
  for (schema::ObjectId id = 0; id < source.a.size(); ++id) {
    if (source.a[id].kind == schema::Kind::kTable && merge.selection().a[id] &&
        source.matching.to_b[id] != schema::kNone && !schema::find_lost_ancestors(source, id).empty())
      add(kRemovedChild, source.a.full_name(id));
  }
  return effects;
}

std::vector<std::string> find_effects(const MergeInput& input, PartialEffect::Kind kind, EffectsOf side) {
  std::vector<std::string> texts;
  for (const PartialEffect& effect : input.partial_effects) {
    const EffectsOf own = effect.branch_id == input.target_branch_id ? EffectsOf::kTarget : EffectsOf::kSource;
    if (effect.kind == kind && (side == EffectsOf::kBothSides || side == own)) texts.push_back(effect.text);
  }
  return texts;
}

MigrationSigns find_signs_of_source(const MergeInput& input, const schema::SchemaMerge& merge) {
  MigrationSigns signs = find_migration_signs(merge.source(), {input.base_request_id}, &merge.selection());
  const MigrationSigns all = find_migration_signs(merge.source(), {input.base_request_id});
  if (signs.of_any_table.empty()) signs.of_any_table = all.of_any_table;
  signs.drops_other_data = all.drops_data && !signs.drops_data;
  add_earlier_signs(input, EffectsOf::kSource, signs);
  return signs;
}

MigrationSigns find_signs_of_target(const MergeInput& input, const schema::SchemaMerge& merge,
                                    const SharedChanges& shared) {
  MigrationSigns signs = find_migration_signs(merge.target(), shared);
  add_earlier_signs(input, EffectsOf::kTarget, signs);
  return signs;
}

Status check_migrated_rows(Session& target, BaseRows& base, const MergeInput& input, const Summary& summary,
                           const schema::SchemaMerge& merge, Outcome& outcome) {
  std::set<std::string> names;
  for (const PartialEffect& effect : input.partial_effects) {
    if (effect.kind != PartialEffect::Kind::kMigratedRows || !input.merges_rows) continue;
    const schema::ObjectId table = find_table_of(effect, merge.target().a);
    if (table == schema::kNone) continue;
    bool differs = effect.branch_id != input.target_branch_id && may_revert(effect, input, summary);
    if (!differs && effect.branch_id == input.target_branch_id && input.migration.empty()) {
      HELIUM_ASSIGN(const bool is_unchanged, base.is_table_unchanged(target, merge.target(), table));
      differs = !is_unchanged;
    }
    if (differs) names.insert(merge.target().a.full_name(table));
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
  const std::vector<std::string> names = find_effects(input, PartialEffect::Kind::kRepeatedRows, EffectsOf::kBothSides);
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
    const schema::ObjectId table = effect.writes.inserted > 0 ? find_table_of(effect, in_target.a) : schema::kNone;
    if (table != schema::kNone && in_target.matching.to_b[table] != schema::kNone)
      oids.insert(in_target.b[in_target.matching.to_b[table]].oid);
  }
  return oids;
}

}  // namespace helium::diff::merge
