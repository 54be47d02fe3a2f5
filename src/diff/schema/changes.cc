#include "diff/schema/changes.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <tuple>

#include "diff/schema/definitions.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

// Appends the line for a property, unless the object does not have it.
void add_property(const CatalogIndex& index, ObjectId id, const std::string& property, std::vector<std::string>& lines,
                  const std::string& prefix = "") {
  const Catalog& catalog = index.catalog;
  const Object& object = catalog[id];
  if (property == "definition") {
    lines.push_back(object.kind == Kind::kOther ? object.get(property) : create_statement(index, id));
  } else if (property == "order") {
    std::vector<std::string> names;
    for (const ObjectId part : index.parts[id])
      if (catalog[part].number != 0) names.push_back(catalog[part].name);
    lines.push_back("order: " + join(names));
  } else if (property == "link") {
    if (object.link == kNone || is_foreign_key(object) || object.kind == Kind::kPublicationMember) return;
    lines.push_back((object.kind == Kind::kSequence ? "owned by: " : "partition of: ") +
                    catalog.full_name(object.link));
  } else if (property.starts_with("grant ")) {
    const std::string& granted = object.get(property);
    if (object.has(property))
      lines.push_back(prefix + "privileges of " + property.substr(6) + ": " + (granted.empty() ? "none" : granted));
  } else if (object.has(property)) {
    lines.push_back(prefix + property + ": " + object.get(property));
  }
}

std::string whole_definition(const CatalogIndex& index, ObjectId id) {
  const Catalog& catalog = index.catalog;
  const Object& object = catalog[id];
  std::vector<std::string> lines;
  if (object.kind != Kind::kDefaultPrivileges) add_property(index, id, "definition", lines);
  add_property(index, id, "link", lines);
  for (const auto& [property, value] : object.properties)
    if (!is_set_by_create(object, property)) add_property(index, id, property, lines);
  if (object.kind == Kind::kColumn && !object.has("generated"))
    if (const auto value = index.missing_value(id)) lines.push_back("value in existing rows: " + *value);
  for (const ObjectId column : index.parts_of(id, Kind::kColumn))
    for (const auto& [property, value] : catalog[column].properties)
      if (!is_set_by_create(catalog[column], property) && property != "not null" && property != "not null name")
        add_property(index, column, property, lines, "column " + identifier(catalog[column].name) + ", ");
  return join(lines, "\n");
}

// Returns whether the change of another object already tells that this one was added or removed.
bool is_implied(const Catalog& catalog, const std::vector<ObjectId>& matches, ObjectId id, bool is_added) {
  const Object& object = catalog[id];
  if (!is_part(object.kind))
    return !is_added && object.kind == Kind::kSequence && object.link != kNone && matches[object.link] == kNone;
  if (is_inherited(object) || (object.kind == Kind::kColumn && is_view(catalog[object.parent].kind))) return true;
  if (matches[object.parent] != kNone) return false;
  if (!is_added || object.kind == Kind::kColumn || object.kind == Kind::kEnumValue) return true;
  if (object.kind != Kind::kDefault) return false;
  const ObjectId relation = catalog[object.parent].parent;
  return is_inherited(catalog[object.parent]) || (matches[relation] == kNone && catalog[relation].kind == Kind::kTable);
}

}  // namespace

std::vector<SchemaChange> list_changes(const Comparison& comparison, const Scope& scope) {
  const auto& [a, b, matching] = comparison;
  const CatalogIndex a_index(a), b_index(b);
  const Selection selection = select_tables(comparison, scope);
  using Position = std::tuple<Kind, std::string, bool, std::string>;
  std::vector<std::pair<Position, SchemaChange>> found;
  const auto add = [&](const Catalog& catalog, ObjectId id, SchemaChange change) {
    change.kind = catalog.kind_name(id);
    change.name = catalog.full_name(id);
    const ObjectId whole = catalog.whole_of(id);
    const bool is_of_column = catalog[id].kind == Kind::kColumn || catalog[id].kind == Kind::kDefault;
    const ObjectId in_b = &catalog == &comparison.a ? comparison.matching.to_b[whole] : kNone;
    found.emplace_back(
        Position(catalog[whole].kind, in_b == kNone ? catalog.full_name(whole) : comparison.b.full_name(in_b),
                 whole != id, is_of_column ? change.name : "~" + change.kind + change.name),
        std::move(change));
  };

  for (ObjectId id = 0; id < a.size(); ++id) {
    if (!selection.a[id]) continue;
    const ObjectId other = matching.to_b[id];
    if (other == kNone) {
      if (!is_implied(a, matching.to_b, id, false))
        add(a, id, {.change = "removed", .old_definition = whole_definition(a_index, id)});
      continue;
    }
    std::vector<std::string> changed = comparison.changed_properties(id);
    if (!is_view(a[id].kind) && is_reordered(comparison, a_index, id)) changed.push_back("order");
    bool has_new_name = comparison.is_renamed(id) || comparison.is_moved(id);
    if (a[id].kind == Kind::kColumn && is_inherited(a[id]) && is_inherited(b[other])) {
      has_new_name = false;
      std::erase(changed, "type");
    }
    if (changed.empty() && !has_new_name) continue;
    std::vector<std::string> old_lines, new_lines;
    for (const std::string& property : changed) {
      add_property(a_index, id, property, old_lines);
      add_property(b_index, other, property, new_lines);
    }
    add(b, other,
        {.change = "changed",
         .old_name = has_new_name ? a.full_name(id) : "",
         .old_definition = join(old_lines, "\n"),
         .new_definition = join(new_lines, "\n")});
  }
  for (ObjectId id = 0; id < b.size(); ++id)
    if (selection.b[id] && matching.to_a[id] == kNone && !is_implied(b, matching.to_a, id, true))
      add(b, id, {.change = "added", .new_definition = whole_definition(b_index, id)});

  std::ranges::stable_sort(found, {}, &std::pair<Position, SchemaChange>::first);
  std::vector<SchemaChange> changes;
  for (auto& [position, change] : found) changes.push_back(std::move(change));
  return changes;
}

nlohmann::json to_json(const std::vector<SchemaChange>& changes) {
  auto list = nlohmann::json::array();
  for (const SchemaChange& change : changes) {
    nlohmann::json entry = {{"change", change.change}, {"kind", change.kind}, {"name", change.name}};
    if (!change.old_name.empty()) entry["old_name"] = change.old_name;
    if (!change.old_definition.empty()) entry["old_definition"] = change.old_definition;
    if (!change.new_definition.empty()) entry["new_definition"] = change.new_definition;
    list.push_back(std::move(entry));
  }
  return list;
}

}  // namespace helium::diff::schema
