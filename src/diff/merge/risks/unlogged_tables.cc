#include "diff/merge/risks/unlogged_tables.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <string>
#include <vector>

namespace helium::diff::merge {
namespace {

// Returns the tables of the base in which the source may have converted a column.
std::set<schema::ObjectId> find_converted_tables(const schema::SchemaMerge& merge) {
  const schema::Comparison& source = merge.source();
  std::set<schema::ObjectId> tables;
  for (schema::ObjectId id = 0; id < source.a.size(); ++id) {
    const schema::ObjectId now = source.matching.to_b[id];
    if (source.a[id].kind != schema::Kind::kColumn || now == schema::kNone || !merge.selection().a[id]) continue;
    const std::string& rewritten = source.b[now].detail("rewritten");
    if (source.differs(id, "type") || rewritten == "yes" || rewritten == "perhaps") tables.insert(source.a[id].parent);
  }
  return tables;
}

}  // namespace

void check_unlogged_tables(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge,
                           Outcome& outcome) {
  if (input.is_target_base) return;
  const auto& [base, source, matching] = merge.source();
  const bool drops_rows =
      std::ranges::any_of(summary.tables, [](const DiffTable& table) { return !table.b && table.deleted > 0; });
  std::vector<std::string> texts;
  bool creates_table = false;
  for (schema::ObjectId id = 0; id < source.size(); ++id) {
    if (source[id].kind != schema::Kind::kTable || matching.to_a[id] != schema::kNone) continue;
    creates_table = true;
    if (drops_rows && source[id].has("unlogged")) texts.push_back("may move rows to " + source.describe(id));
  }
  const std::set<schema::ObjectId> converted = find_converted_tables(merge);
  for (schema::ObjectId id = 0; id < base.size(); ++id) {
    const schema::ObjectId in_source = matching.to_b[id], in_target = merge.target().matching.to_b[id];
    if (base[id].kind != schema::Kind::kTable || !merge.selection().a[id] || in_target == schema::kNone ||
        !merge.target().b[in_target].has("unlogged"))
      continue;
    if (in_source == schema::kNone) {
      // The rows may have moved to a new table or within a tree. Without either, the source has only discarded them.
      if (input.is_undo || creates_table || !base.ancestors_of(id).empty())
        texts.push_back("drops " + base.describe(id));
    } else if (base[id].detail("file") != source[in_source].detail("file") &&
               (converted.contains(id) || converted.contains(base.root_of(id)))) {
      texts.push_back("may convert a column of " + base.describe(id));
    }
  }
  if (texts.empty()) return;
  add_risk(
      input, outcome,
      {.kind = "missed_rows",
       .message = fmt::format("the {} {}, and Helium cannot compare the rows of an unlogged table",
                              input.is_undo ? "undo" : "source", list_briefly(texts)),
       .hint = input.is_undo ? "Save or convert those rows yourself."
                             : "Pass the branch's SQL with --migration FILE, so that it runs on the target's own rows.",
       .causes = texts});
}

}  // namespace helium::diff::merge
