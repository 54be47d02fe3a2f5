#include "diff/schema/catalog.h"

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <tuple>

#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

// These names are stored in diff files.
constexpr std::array<std::string_view, static_cast<size_t>(Kind::kOther) + 1> kKindNames = {"schema",
                                                                                            "extension",
                                                                                            "enum",
                                                                                            "enum value",
                                                                                            "domain",
                                                                                            "type",
                                                                                            "sequence",
                                                                                            "function",
                                                                                            "procedure",
                                                                                            "table",
                                                                                            "column",
                                                                                            "default",
                                                                                            "constraint",
                                                                                            "index",
                                                                                            "view",
                                                                                            "materialized view",
                                                                                            "statistics object",
                                                                                            "trigger",
                                                                                            "rule",
                                                                                            "policy",
                                                                                            "publication",
                                                                                            "publication member",
                                                                                            "default privileges",
                                                                                            "other"};

const std::string& value_or_empty(const Properties& properties, std::string_view key) {
  static const std::string kEmpty;
  const auto found = properties.find(key);
  return found == properties.end() ? kEmpty : found->second;
}

// Parents have a lower level than their parts, so they cannot form a cycle.
bool has_valid_parent(const Catalog& catalog, const Object& object) {
  if (object.parent == kNone) return !is_part(object.kind);
  if (object.parent >= catalog.size() || object.kind == Kind::kSchema) return false;
  const Kind parent = catalog[object.parent].kind;
  if (object.kind == Kind::kDefault) return parent == Kind::kColumn;
  return is_part(object.kind) ? !is_part(parent) && parent != Kind::kSchema : parent == Kind::kSchema;
}

bool has_valid_link(const Catalog& catalog, const Object& object) {
  if (object.link == kNone) return object.kind != Kind::kPublicationMember && !object.has("identity");
  if (object.link >= catalog.size()) return false;
  const Kind link = catalog[object.link].kind;
  switch (object.kind) {
    case Kind::kSequence: return link == Kind::kColumn;
    case Kind::kTable: return link == Kind::kTable;
    case Kind::kPublicationMember: return link == Kind::kTable || link == Kind::kSchema;
    case Kind::kIndex:
    case Kind::kConstraint:
      return is_foreign_key(object) ? link == Kind::kTable : link == Kind::kIndex || link == Kind::kConstraint;
    default: return false;
  }
}

}  // namespace

std::string_view to_string(Kind kind) { return kKindNames[static_cast<size_t>(kind)]; }

std::optional<Kind> parse_kind(std::string_view name) {
  const auto found = std::ranges::find(kKindNames, name);
  if (found == kKindNames.end()) return std::nullopt;
  return static_cast<Kind>(found - kKindNames.begin());
}

bool is_part(Kind kind) {
  using enum Kind;
  return kind == kEnumValue || kind == kColumn || kind == kDefault || kind == kConstraint || kind == kIndex ||
         kind == kTrigger || kind == kRule || kind == kPolicy || kind == kPublicationMember;
}

bool is_table_column(const Catalog& catalog, ObjectId id) {
  return catalog[id].kind == Kind::kColumn && catalog[catalog[id].parent].kind == Kind::kTable;
}

bool is_foreign_key(const Object& object) { return object.kind == Kind::kConstraint && object.detail("type") == "f"; }

bool is_inherited(const Object& object) {
  if (object.kind == Kind::kColumn) return object.has_detail("inherited");
  return (object.kind == Kind::kIndex || object.kind == Kind::kConstraint) && object.link != kNone &&
         !is_foreign_key(object);
}

const std::string& Object::get(std::string_view property) const { return value_or_empty(properties, property); }
const std::string& Object::detail(std::string_view key) const { return value_or_empty(details, key); }

std::string Catalog::full_name(ObjectId id) const {
  const Object& object = objects[id];
  const auto inside = [&](ObjectId parent, const std::string& name) {
    return parent == kNone ? name : full_name(parent) + "." + name;
  };
  switch (object.kind) {
    case Kind::kExtension: return identifier(object.name);
    case Kind::kEnumValue: return full_name(object.parent) + "." + quote_literal(object.name);
    case Kind::kFunction:
    case Kind::kProcedure:
      return inside(object.parent, identifier(object.name)) + "(" + object.detail("signature") + ")";
    case Kind::kDefault: return full_name(object.parent);
    case Kind::kIndex: return inside(schema_of(id), identifier(object.name));
    case Kind::kConstraint:
    case Kind::kTrigger:
    case Kind::kRule:
    case Kind::kPolicy: return identifier(object.name) + " on " + full_name(object.parent);
    case Kind::kPublicationMember:
      return (object.link == kNone ? "?" : full_name(object.link)) + " in " + full_name(object.parent);
    case Kind::kDefaultPrivileges:
      return object.name + (object.parent == kNone ? "" : " in " + full_name(object.parent));
    case Kind::kOther: return inside(object.parent, object.name);  // PostgreSQL has quoted this name.
    default: return inside(object.parent, identifier(object.name));
  }
}

std::string Catalog::kind_name(ObjectId id) const {
  const Object& object = objects[id];
  return object.kind == Kind::kOther ? object.detail("type") : std::string(to_string(object.kind));
}

std::string Catalog::describe(ObjectId id) const { return kind_name(id) + " " + full_name(id); }

ObjectId Catalog::schema_of(ObjectId id) const {
  while (id != kNone && objects[id].kind != Kind::kSchema) id = objects[id].parent;
  return id;
}

ObjectId Catalog::whole_of(ObjectId id) const {
  while (is_part(objects[id].kind)) id = objects[id].parent;
  return id;
}

ObjectId Catalog::root_of(ObjectId table) const {
  while (objects[table].link != kNone) table = objects[table].link;
  return table;
}

ObjectId Catalog::find_relation(uint32_t oid) const {
  for (ObjectId id = 0; id < size(); ++id)
    if (objects[id].oid == oid && (objects[id].kind == Kind::kTable || objects[id].kind == Kind::kSequence)) return id;
  return kNone;
}

std::vector<ObjectId> Catalog::ancestors_of(ObjectId table) const {
  std::vector<ObjectId> found{table};
  for (size_t i = 0; i < found.size(); ++i) {
    const Object& child = objects[found[i]];
    for (const ObjectId id : child.has("inherits") ? child.dependencies : std::vector{child.link})
      if (id != kNone && objects[id].kind == Kind::kTable && std::ranges::count(found, id) == 0) found.push_back(id);
  }
  return {found.begin() + 1, found.end()};
}

CatalogIndex::CatalogIndex(const Catalog& indexed)
    : catalog(indexed), parts(indexed.size()), dependents(indexed.size()), linked(indexed.size()) {
  for (ObjectId id = 0; id < catalog.size(); ++id) {
    if (catalog[id].parent != kNone) parts[catalog[id].parent].push_back(id);
    if (catalog[id].link != kNone) linked[catalog[id].link].push_back(id);
    for (const ObjectId needed : catalog[id].dependencies) dependents[needed].push_back(id);
  }
  for (auto& list : parts)
    std::ranges::sort(list, {},
                      [&](ObjectId id) { return std::tie(catalog[id].kind, catalog[id].number, catalog[id].name); });
}

ObjectId CatalogIndex::find_part(ObjectId parent, Kind kind, std::string_view name) const {
  for (const ObjectId id : parts[parent])
    if (catalog[id].kind == kind && catalog[id].name == name) return id;
  return kNone;
}

std::vector<ObjectId> CatalogIndex::parts_of(ObjectId parent, Kind kind) const {
  std::vector<ObjectId> found;
  for (const ObjectId id : parts[parent])
    if (catalog[id].kind == kind) found.push_back(id);
  return found;
}

std::vector<ObjectId> CatalogIndex::partition_tree(ObjectId table) const {
  std::vector<ObjectId> tree{table};
  for (size_t i = 0; i < tree.size(); ++i)
    for (const ObjectId id : linked[tree[i]])
      if (catalog[id].kind == Kind::kTable) tree.push_back(id);
  return tree;
}

std::optional<std::string> CatalogIndex::missing_value(ObjectId column, const std::set<ObjectId>& left_out) const {
  std::optional<std::string> least;
  for (const ObjectId table : partition_tree(catalog[column].parent)) {
    ObjectId above = table;
    while (above != catalog[column].parent && !left_out.contains(above)) above = catalog[above].link;
    if (above != catalog[column].parent) continue;
    const ObjectId id = find_part(table, Kind::kColumn, catalog[column].name);
    if (id != kNone && catalog[id].has_detail("missing") && (!least || catalog[id].detail("missing") < *least))
      least = catalog[id].detail("missing");
  }
  return least;
}

bool CatalogIndex::has_ancestor_with_other_value(ObjectId column) const {
  return std::ranges::any_of(catalog.ancestors_of(catalog[column].parent), [&](ObjectId table) {
    const ObjectId id = find_part(table, Kind::kColumn, catalog[column].name);
    return id != kNone && missing_value(id) != missing_value(column);
  });
}

ObjectId CatalogIndex::parent_column(ObjectId column) const {
  if (!is_inherited(catalog[column])) return kNone;
  const Object& table = catalog[catalog[column].parent];
  for (const ObjectId parent : table.link == kNone ? table.dependencies : std::vector{table.link}) {
    const ObjectId found = find_part(parent, Kind::kColumn, catalog[column].name);
    if (found != kNone && catalog[parent].kind == Kind::kTable) return found;
  }
  return kNone;
}

Status check_references(const Catalog& catalog) {
  const auto invalid = [] { return fail(ErrorCode::kCorrupt, "read the catalog: an object has an invalid reference"); };
  for (const Object& object : catalog.objects) {
    if (!has_valid_parent(catalog, object) || !has_valid_link(catalog, object)) return invalid();
    if (std::ranges::any_of(object.dependencies, [&](ObjectId id) { return id >= catalog.size(); })) return invalid();
  }
  constexpr int kMaxPartitionDepth = 1000;
  for (const Object& object : catalog.objects) {
    int depth = 0;
    for (ObjectId id = object.link; id != kNone; id = catalog[id].link)
      if (++depth > kMaxPartitionDepth) return invalid();
  }
  return {};
}

nlohmann::json to_json(const Catalog& catalog) {
  auto objects = nlohmann::json::array(), skipped = nlohmann::json::array();
  for (const Object& object : catalog.objects)
    objects.push_back(
        nlohmann::json::array({to_string(object.kind), object.oid, object.number, static_cast<int64_t>(object.parent),
                               object.name, object.properties, object.fingerprints, object.details, object.dependencies,
                               static_cast<int64_t>(object.link)}));
  for (const SkippedObjects& entry : catalog.skipped)
    skipped.push_back(nlohmann::json::array({entry.kind, entry.reason, entry.fingerprint}));
  return {{"major_version", catalog.major_version},
          {"objects", std::move(objects)},
          {"skipped", std::move(skipped)},
          {"merges", catalog.merges},
          {"database", catalog.database}};
}

Result<Catalog> parse_catalog(const nlohmann::json& json) {
  Catalog catalog;
  try {
    catalog.major_version = json.at("major_version").get<int>();
    for (const auto& fields : json.at("objects")) {
      const std::optional<Kind> kind = parse_kind(fields.at(0).get<std::string>());
      if (!kind) return fail(ErrorCode::kCorrupt, "parse a stored catalog: unknown kind of object");
      catalog.objects.push_back({.kind = *kind,
                                 .oid = fields.at(1).get<uint32_t>(),
                                 .number = fields.at(2).get<int32_t>(),
                                 .parent = static_cast<ObjectId>(fields.at(3).get<int64_t>()),
                                 .name = fields.at(4).get<std::string>(),
                                 .properties = fields.at(5).get<Properties>(),
                                 .fingerprints = fields.at(6).get<Properties>(),
                                 .details = fields.at(7).get<Properties>(),
                                 .dependencies = fields.at(8).get<std::vector<ObjectId>>(),
                                 .link = static_cast<ObjectId>(fields.at(9).get<int64_t>())});
    }
    catalog.merges = json.value("merges", catalog.merges);
    catalog.database = json.value("database", catalog.database);
    for (const auto& fields : json.at("skipped"))
      catalog.skipped.push_back(
          {fields.at(0).get<std::string>(), fields.at(1).get<std::string>(), fields.at(2).get<std::string>()});
  } catch (const nlohmann::json::exception& error) {
    return fail(ErrorCode::kCorrupt, std::string("parse a stored catalog: ") + error.what());
  }
  HELIUM_TRY(check_references(catalog));
  return catalog;
}

}  // namespace helium::diff::schema
