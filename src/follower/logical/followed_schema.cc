#include "follower/logical/followed_schema.h"

#include <algorithm>
#include "common/wire/proxy_link.h"

namespace helium::follower::logical {
namespace {

using diff::schema::Kind;
using diff::schema::kNone;
using diff::schema::Object;
using diff::schema::ObjectId;

bool is_foreign_owner(const std::string& role) { return is_reserved_role(role) && role != "pg_database_owner"; }

bool can_create(const Object& object, const TargetAbilities& target) {
  if (object.kind == Kind::kExtension) return target.extensions.contains(object.name);
  if (object.kind == Kind::kOther) return object.has_detail("statement");
  if (!is_routine(object.kind)) return true;
  const std::string& text = object.get("definition");
  const std::string header = text.substr(0, text.find("\nAS "));
  return (header.contains("\n LANGUAGE sql") || header.contains("\n LANGUAGE plpgsql")) &&
         !header.contains(" LEAKPROOF");
}

void remove_objects(Catalog& catalog, const std::set<ObjectId>& removed) {
  std::vector<Object> objects;
  std::vector<ObjectId> new_ids;
  for (ObjectId id = 0; id < catalog.size(); ++id) {
    new_ids.push_back(objects.size());
    if (!removed.contains(id)) objects.push_back(std::move(catalog.objects[id]));
  }
  for (Object& object : objects) {
    if (object.parent != kNone) object.parent = new_ids[object.parent];
    if (object.link != kNone) object.link = new_ids[object.link];
    for (ObjectId& needed : object.dependencies) needed = new_ids[needed];
  }
  catalog.objects = std::move(objects);
}

}  // namespace

bool is_reserved_role(std::string_view name) {
  return wire::is_reserved_role(name) || name.starts_with("pg_") || name.size() > 63;  // A longer name would be cut.
}

std::vector<std::string> limit_catalog(Catalog& catalog, const TargetAbilities& target) {
  const diff::schema::CatalogIndex index(catalog);
  std::set<ObjectId> removed;
  std::vector<std::string> names;
  const auto remove = [&](ObjectId first, bool is_named) {
    for (std::vector<ObjectId> queue{first}; !queue.empty();) {
      const ObjectId id = queue.back();
      queue.pop_back();
      if (!removed.insert(id).second) continue;
      const Object& object = catalog[id];
      if (is_named && object.kind != Kind::kColumn && !removed.contains(object.parent))
        names.push_back(catalog.describe(id));
      if (object.kind == Kind::kColumn) queue.push_back(object.parent);
      for (const auto* others : {&index.parts[id], &index.dependents[id], &index.linked[id]})
        for (const ObjectId other : *others) queue.push_back(other);
    }
  };
  for (ObjectId id = 0; id < catalog.size(); ++id) {
    const Object& object = catalog[id];
    if (object.kind == Kind::kPublication || object.has("invalid") || is_foreign_owner(object.detail("role")) ||
        (object.kind == Kind::kSchema && object.name == target.own_schema))
      remove(id, false);
  }
  for (ObjectId id = 0; id < catalog.size(); ++id) {
    Object& object = catalog.objects[id];
    if (!can_create(object, target))
      remove(id, true);
    else if (object.kind == Kind::kExtension)
      object.properties["version"] = target.extensions.at(object.name);
    if (is_foreign_owner(object.get("owner"))) object.properties["owner"] = target.owner;
    std::erase_if(object.properties, [](const auto& each) { return each.first.starts_with("grant helium_"); });
    object.properties.erase("tablespace");
    object.properties.erase("of type");
  }
  remove_objects(catalog, removed);
  return names;
}

SchemaPlan plan_schema(const Catalog& before, CatalogOrigin origin, const Catalog& after) {
  std::optional<diff::schema::Fork> fork;
  if (origin == CatalogOrigin::kSource) fork = {.is_linear = true};
  diff::schema::Comparison comparison{before, after, {}};
  // Tables match only by their OIDs, because a new table with an old name can have its columns in any order.
  for (Object& object : comparison.a.objects)
    if (object.kind == Kind::kTable) object.name.clear();
  comparison.matching = match(comparison.a, after, fork);
  comparison.a = before;

  SchemaPlan plan;
  diff::schema::MigrationOptions options{.has_only_known_rows = true, .attaches_after_rows = true};
  const diff::schema::CatalogIndex index(after);
  for (ObjectId id = 0; id < after.size(); ++id) {
    const Object& object = after[id];
    comparison.b.objects[id].details.erase("populated");  // The caller refreshes materialized views.
    if (object.kind == Kind::kSequence) options.set_later.insert(id);
    if (object.kind != Kind::kColumn) continue;
    bool is_exact = true;
    if (const ObjectId old = comparison.matching.to_a[id]; old != kNone) {
      is_exact = !comparison.differs(old, "type") ||
                 diff::schema::converts_by_assignment(before[old].get("type"), object.get("type"));
    } else if (const ObjectId inherited = index.parent_column(id); inherited != kNone) {
      is_exact = index.missing_value(inherited) == index.missing_value(id);
    }
    if (!is_exact) plan.copied_tables.insert(after[object.parent].oid);
  }
  const std::vector<ObjectId> successors = comparison.matching.to_b;
  plan.migration = plan_migration(std::move(comparison), options);
  // A replaced type converts its values by their old text, which may now mean something else.
  for (ObjectId id = 0; id < before.size(); ++id)
    if ((before[id].kind == Kind::kEnum || before[id].kind == Kind::kComposite) && successors[id] != kNone &&
        after[successors[id]].oid == before[id].oid && plan.migration.is_dropped[id])
      plan.migration.notes.push_back(before.describe(id) + " must be replaced");
  return plan;
}

}  // namespace helium::follower::logical
