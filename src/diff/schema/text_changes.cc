#include "diff/schema/text_changes.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <tuple>

#include "diff/base/quote.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

using Cause = TextChange::Cause;

bool keeps_name(const Comparison& comparison, ObjectId id) {
  return id != kNone && comparison.matching.to_b[id] != kNone && !comparison.is_renamed(id) && !comparison.is_moved(id);
}

// Returns whether the object has a type such as regclass, whose text can have the name of that kind of object.
bool can_name(const Object& object, Kind named) {
  using enum Kind;
  if (object.kind == kOther) return object.detail("statement").contains("SUBTYPE = reg");  // a range
  const std::string& type = object.get("type");
  if (!type.starts_with("reg") || type.contains('.') || type.starts_with("regrole")) return false;
  const bool is_class = type.starts_with("regclass"), is_type = type.starts_with("regtype");
  if (named == kSchema) return true;
  if (named == kOther) return !type.starts_with("regnamespace");
  if (is_routine(named)) return type.starts_with("regproc");
  if (named == kEnum || named == kDomain) return is_type;
  if (named == kSequence || named == kIndex || named == kConstraint) return is_class;
  return (named == kTable || named == kComposite || is_view(named)) && (is_class || is_type);
}

// ALTER COLUMN ... TYPE gives the indexes of the column new OIDs.
bool is_rebuilt_index(const Comparison& comparison, ObjectId id) {
  const auto is_converted = [&](ObjectId column) {
    return comparison.matching.to_b[column] != kNone && comparison.differs(column, "type");
  };
  const Object& object = comparison.a[id];
  return (object.kind == Kind::kIndex || object.has_detail("unique")) && comparison.matching.to_b[id] != kNone &&
         std::ranges::any_of(object.dependencies, is_converted);
}

// Ranges have the kind kOther.
bool can_contain_values(Kind kind) { return kind == Kind::kColumn || kind == Kind::kDomain || kind == Kind::kOther; }

// `type` is the changed type in this catalog.
std::vector<ObjectId> find_containers(const CatalogIndex& index, const TextChange& change, ObjectId type) {
  const Catalog& catalog = index.catalog;
  std::vector<ObjectId> found;
  std::set<ObjectId> seen;
  const auto add = [&](ObjectId id) {
    if (seen.insert(id).second) found.push_back(id);
  };
  const auto add_users = [&](ObjectId id) {
    for (const ObjectId user : index.dependents[id])
      if (can_contain_values(catalog[user].kind)) add(user);
  };
  if (change.cause == Cause::kName) {
    for (ObjectId id = 0; id < catalog.size(); ++id)
      if (can_name(catalog[id], change.kind)) add(id);
  } else if (type != kNone) {
    add_users(type);
  }
  for (size_t i = 0; i < found.size(); ++i) {
    if (catalog[found[i]].kind == Kind::kColumn) {
      add(catalog[found[i]].parent);
    } else {
      add_users(found[i]);
    }
  }
  return found;
}

}  // namespace

std::string printed_name(const Catalog& catalog, ObjectId id) {
  const Object& object = catalog[id];
  // The index of a constraint has the name of the constraint, and regproc prints a routine without its arguments.
  if ((object.kind == Kind::kConstraint && object.has_detail("unique")) || is_routine(object.kind)) {
    const ObjectId schema = catalog.schema_of(id);
    return (schema == kNone ? "" : catalog.full_name(schema) + ".") + identifier(object.name);
  }
  const bool has_own_name = object.kind == Kind::kIndex || (!is_part(object.kind) && object.kind != Kind::kExtension);
  return has_own_name ? catalog.full_name(id) : "";
}

std::vector<TextChange> find_text_changes(const Comparison& comparison) {
  const auto& [a, b, matching] = comparison;
  std::set<std::pair<ObjectId, std::string>> new_labels;  // with their enum in B
  std::set<ObjectId> extended_types;                      // of B
  std::set<std::string> new_names;
  for (ObjectId id = 0; id < b.size(); ++id) {
    if (keeps_name(comparison, matching.to_a[id])) continue;
    if (b[id].kind == Kind::kEnumValue) new_labels.emplace(b[id].parent, b[id].name);
    if (b[id].kind == Kind::kColumn && matching.to_a[id] == kNone) extended_types.insert(b[id].parent);
    new_names.insert(printed_name(b, id));
  }

  std::vector<TextChange> changes;
  std::set<std::tuple<Cause, ObjectId, Kind, bool>> seen;
  const auto add = [&](Cause cause, ObjectId id, bool is_ambiguous, std::string reason) {
    if (seen.emplace(cause, cause == Cause::kName ? kNone : id, a[id].kind, is_ambiguous).second)
      changes.push_back({cause, id, a[id].kind, is_ambiguous, std::move(reason)});
  };
  for (ObjectId id = 0; id < a.size(); ++id) {
    const Object& object = a[id];
    if (extended_types.contains(matching.to_b[id]))
      add(Cause::kAttribute, id, false, a.describe(id) + " gained an attribute");
    if (is_rebuilt_index(comparison, id))
      add(Cause::kName, id, true, fmt::format("the name {} passed to a rebuilt index", printed_name(a, id)));
    if (keeps_name(comparison, id)) continue;
    const bool is_dropped = matching.to_b[id] == kNone;
    const ObjectId parent = object.parent == kNone ? kNone : matching.to_b[object.parent];
    if (object.kind == Kind::kEnumValue) {
      const bool is_reused = new_labels.contains({parent, object.name});
      if (is_dropped && !is_reused) continue;
      add(Cause::kLabel, object.parent, is_reused,
          fmt::format("the label {} of {} {}", quote_literal(object.name), a.describe(object.parent),
                      is_reused ? "passed to another value" : "was changed"));
    } else if (object.kind == Kind::kColumn && is_dropped && parent != kNone) {
      const bool is_replaced = extended_types.contains(parent);
      add(Cause::kAttribute, object.parent, is_replaced,
          a.describe(object.parent) + (is_replaced ? " lost an attribute and gained another" : " lost an attribute"));
    } else if (const std::string name = printed_name(a, id); !name.empty() && new_names.contains(name)) {
      add(Cause::kName, id, true, fmt::format("the name {} passed to another object", name));
    }
  }
  return changes;
}

std::vector<ObjectId> find_containers_in_a(const CatalogIndex& a_index, const TextChange& change) {
  return find_containers(a_index, change, change.object);
}

std::vector<ObjectId> find_containers_in_b(const Comparison& comparison, const CatalogIndex& b_index,
                                           const TextChange& change) {
  return find_containers(b_index, change, comparison.matching.to_b[change.object]);
}

bool prints_names(const CatalogIndex& index, ObjectId column) {
  std::vector<ObjectId> parts{column};
  for (size_t i = 0; i < parts.size(); ++i) {
    const Object& part = index.catalog[parts[i]];
    if (can_name(part, Kind::kSchema)) return true;
    for (const ObjectId id :
         can_contain_values(part.kind) ? part.dependencies : index.parts_of(parts[i], Kind::kColumn))
      if (std::ranges::find(parts, id) == parts.end()) parts.push_back(id);
  }
  return false;
}

}  // namespace helium::diff::schema
