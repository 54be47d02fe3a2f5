#include "diff/merge/risks/partial_effects.h"

#include <fmt/format.h>

#include <algorithm>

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

}  // namespace

Status check_migrated_rows(Session& target, BaseRows& base, const MergeInput& input, const Summary& summary,
                           const schema::SchemaMerge& merge, Outcome& outcome) {
  std::set<std::string> names;
  for (const PartialEffect& effect : input.partial_effects) {
    const schema::ObjectId table = find_table_of(effect, merge.target().a);
    if (table == schema::kNone || !input.merges_rows) continue;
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
