#include "diff/schema/selection.h"

#include <algorithm>

namespace helium::diff::schema {
namespace {

// Splits a name such as public."Order" into its parts, and folds unquoted letters to lowercase.
std::vector<std::string> split_name(const std::string& text) {
  std::vector<std::string> names(1);
  bool is_quoted = false;
  for (size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (c == '"' && is_quoted && text[i + 1] == '"') {
      names.back() += text[i++];
    } else if (c == '"') {
      is_quoted = !is_quoted;
    } else if (c == '.' && !is_quoted) {
      names.emplace_back();
    } else {
      names.back() += !is_quoted && c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
    }
  }
  return names;
}

bool is_named(const Catalog& catalog, ObjectId table, const std::string& filter) {
  const std::string &name = catalog[table].name,
                    schema = catalog[table].parent == kNone ? "" : catalog[catalog[table].parent].name;
  const std::vector<std::string> names = split_name(filter);
  return names == std::vector{name} || names == std::vector{schema, name} || filter == name ||
         filter == schema + "." + name;
}

}  // namespace

Selection select_tables(const Comparison& comparison, const Scope& scope) {
  const std::vector<std::string>& tables = scope.tables;
  Selection selection{std::vector(comparison.a.size(), tables.empty()),
                      std::vector(comparison.b.size(), tables.empty())};
  if (tables.empty()) return selection;
  const CatalogIndex indexes[] = {CatalogIndex(comparison.a), CatalogIndex(comparison.b)};
  std::vector<std::pair<bool, ObjectId>> pending;  // whether the object is of B, and the object
  const auto select = [&](bool in_b, ObjectId id) {
    std::vector<bool>& selected = in_b ? selection.b : selection.a;
    if (id == kNone || selected[id]) return;
    selected[id] = true;
    pending.emplace_back(in_b, id);
  };
  for (const bool in_b : {false, true}) {
    const Catalog& catalog = indexes[in_b].catalog;
    for (ObjectId id = 0; id < catalog.size(); ++id)
      if (catalog[id].kind == Kind::kTable &&
          std::ranges::any_of(tables, [&](const std::string& filter) { return is_named(catalog, id, filter); }))
        select(in_b, id);
  }
  while (!pending.empty()) {
    const auto [in_b, id] = pending.back();
    pending.pop_back();
    const CatalogIndex& index = indexes[in_b];
    const Catalog& catalog = index.catalog;
    const Object& object = catalog[id];
    select(!in_b, in_b ? comparison.matching.to_a[id] : comparison.matching.to_b[id]);
    if (object.kind == Kind::kSchema) continue;
    if (object.kind == Kind::kTable && !scope.is_merge) select(in_b, object.link);
    const bool follows_unselected_parent = object.kind == Kind::kTable && object.link != kNone &&
                                           !(in_b ? selection.b : selection.a)[object.link] &&
                                           (in_b ? comparison.matching.to_a : comparison.matching.to_b)[id] != kNone;
    for (const ObjectId part : index.parts[id])
      if (!follows_unselected_parent || !is_inherited(catalog[part])) select(in_b, part);
    for (const ObjectId other : index.linked[id])
      if (catalog[other].kind == Kind::kTable || catalog[other].kind == Kind::kSequence) select(in_b, other);
    for (const ObjectId other : index.dependents[id])
      if (catalog[other].kind == Kind::kStatistics && object.kind == Kind::kColumn) select(in_b, other);
    if (!in_b) continue;
    const auto select_prerequisite = [&](ObjectId needed) {
      if (needed != kNone && (!scope.is_undo || comparison.matching.to_a[needed] == kNone)) select(true, needed);
    };
    select_prerequisite(catalog.schema_of(id));
    for (const ObjectId needed : object.dependencies) {
      const Kind kind = catalog[needed].kind;
      if (!is_part(kind) && !is_view(kind) && kind != Kind::kTable) select_prerequisite(needed);
    }
  }
  return selection;
}

std::vector<ObjectId> find_missing_dependents(const Comparison& comparison, const Selection& selection) {
  const Catalog& b = comparison.b;
  const CatalogIndex index(b);
  std::vector<ObjectId> needed, found;
  std::vector<bool> is_seen = selection.b;
  for (ObjectId id = 0; id < b.size(); ++id) {
    const bool is_restored = comparison.matching.to_a[id] == kNone && b[id].kind != Kind::kSchema;
    if (selection.b[id] && (b[id].kind == Kind::kTable || is_part(b[id].kind) || is_restored)) needed.push_back(id);
  }
  for (size_t i = 0; i < needed.size(); ++i) {
    for (const auto* others : {&index.dependents, &index.linked, &index.parts}) {
      for (const ObjectId other : (*others)[needed[i]]) {
        if (is_seen[other] || comparison.matching.to_a[other] != kNone) continue;
        is_seen[other] = true;
        needed.push_back(other);
        if (!is_part(b[other].kind) || comparison.matching.to_a[b[other].parent] != kNone) found.push_back(other);
      }
    }
  }
  return found;
}

std::vector<ObjectId> find_affected_children(const Comparison& comparison, const Selection& selection) {
  const auto& [a, b, matching] = comparison;
  std::set<ObjectId> altered;
  for (ObjectId id = 0; id < b.size(); ++id)
    if (selection.b[id] && b[id].kind == Kind::kColumn && matching.to_a[id] == kNone)
      altered.insert(matching.to_a[b[id].parent]);
  for (ObjectId id = 0; id < a.size(); ++id)
    if (selection.a[id] && a[id].kind == Kind::kColumn &&
        (matching.to_b[id] == kNone || comparison.differs(id, "type")))
      altered.insert(a[id].parent);
  std::vector<ObjectId> children;
  for (ObjectId id = 0; id < a.size(); ++id)
    if (!selection.a[id] && a[id].has("inherits") &&
        std::ranges::any_of(a[id].dependencies, [&](ObjectId parent) { return altered.contains(parent); }))
      children.push_back(id);
  return children;
}

SeparatePartitions find_separate_partitions(const Comparison& comparison, const Selection& selection) {
  const auto& [a, b, matching] = comparison;
  const auto stays_in_its_tree = [&](ObjectId table) {
    for (; table != kNone; table = comparison.a[table].link) {
      if (comparison.matching.to_b[table] == kNone || comparison.differs(table, "link") ||
          comparison.differs(table, "partition bound") || (comparison.a[table].link == kNone && !selection.a[table]))
        return false;
    }
    return true;
  };
  SeparatePartitions separate;
  for (ObjectId id = 0; id < a.size(); ++id)
    if (a[id].kind == Kind::kTable && a[id].link != kNone && !stays_in_its_tree(id)) separate.a.insert(a[id].oid);
  for (ObjectId id = 0; id < b.size(); ++id) {
    const ObjectId old = matching.to_a[id];
    if (b[id].kind == Kind::kTable && b[id].link != kNone && (old == kNone || !stays_in_its_tree(old)))
      separate.b.insert(b[id].oid);
  }
  return separate;
}

}  // namespace helium::diff::schema
