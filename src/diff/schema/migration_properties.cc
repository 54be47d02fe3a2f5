#include <fmt/format.h>

#include <algorithm>
#include <ranges>

#include "diff/schema/definitions.h"
#include "diff/schema/migrator.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

constexpr std::string_view kGrantPrefix = "grant ", kOptionPrefix = "option ";

std::vector<std::string> split_list(const std::string& text) {
  std::vector<std::string> items;
  for (const auto item : std::views::split(text, ',')) items.emplace_back(item.begin(), item.end());
  return items;
}

// Returns the word that ALTER DEFAULT PRIVILEGES has for an object, or nothing if it has no privileges.
std::string_view privilege_class(const Object& object) {
  switch (object.kind) {
    case Kind::kSchema: return "SCHEMAS";
    case Kind::kEnum:
    case Kind::kDomain:
    case Kind::kComposite: return "TYPES";
    case Kind::kSequence: return "SEQUENCES";
    case Kind::kFunction:
    case Kind::kProcedure: return "FUNCTIONS";
    case Kind::kTable:
    case Kind::kView:
    case Kind::kMaterializedView: return "TABLES";
    case Kind::kDefaultPrivileges: return object.detail("objects");
    default: return "";
  }
}

// Returns the privileges that a grantee has without any GRANT or REVOKE. Source: acldefault() in utils/adt/acl.c.
std::string usual_privileges(const Object& object, std::string_view grantee) {
  if (object.kind == Kind::kColumn || (object.kind == Kind::kDefaultPrivileges && object.parent != kNone)) return "";
  if (grantee == "OWNER") return "ALL";
  if (grantee != "PUBLIC") return "";
  return privilege_class(object) == "FUNCTIONS" ? "EXECUTE" : privilege_class(object) == "TYPES" ? "USAGE" : "";
}

bool is_created_by_script(const Object& object) {
  return !object.has_detail("of extension") && (object.kind != Kind::kOther || object.has_detail("statement"));
}

std::string option_action(const Object& object, const std::string& property) {
  std::string name = property.substr(kOptionPrefix.size());
  name = name.starts_with("toast.") ? "toast." + identifier(name.substr(6)) : identifier(name);
  if (!object.has(property)) return "RESET (" + name + ")";
  return fmt::format("SET ({} = {})", name, quote_literal(object.get(property)));
}

}  // namespace

void Migrator::set_properties() {
  const Object nothing;
  const auto old_of = [&](ObjectId id) -> const Object& { return is_new(id) ? nothing : current_[matching_.to_a[id]]; };
  for (ObjectId id = 0; id < b_.size(); ++id) {
    const Object &object = b_[id], &old = old_of(id);
    std::set<std::string> properties;
    for (const Object* side : {&old, &object})
      for (const auto& [property, value] : side->properties)
        if (old.has(property) != object.has(property) || old.get(property) != object.get(property))
          properties.insert(property);
    if (is_new(id) && !is_created_by_script(object)) continue;
    // Dropping the index that is the replica identity does not reset the table's setting.
    if (old.has_detail("index identity") && !object.has_detail("index identity")) properties.insert("replica identity");
    for (const std::string& property : properties) set_property(id, property, old);
  }
  for (const ObjectId id : new_materialized_views_) emit("REFRESH " + object_clause(b_, id));

  // A new owner needs privileges on the schema, and a sequence must have the owner of its table. Columns come after
  // their tables. Default privileges come last, so that they do not apply to the new objects.
  const auto pass_of = [](Kind kind) {
    return kind == Kind::kSchema                              ? 0
           : kind == Kind::kSequence || kind == Kind::kColumn ? 2
           : kind == Kind::kDefaultPrivileges                 ? 3
                                                              : 1;
  };
  for (const int pass : {0, 1, 2, 3}) {
    for (ObjectId id = 0; id < b_.size(); ++id) {
      const Object &object = b_[id], &old = old_of(id);
      if (pass_of(object.kind) != pass) continue;
      if (is_new(id) && !is_created_by_script(object)) continue;
      if (object.get("owner") != old.get("owner") && !object.has("identity"))
        emit(fmt::format("ALTER {} OWNER TO {}", object_clause(b_, id), object.get("owner")));
      if (object.kind == Kind::kSequence && !object.has("identity") && object.link != kNone && old.link == kNone)
        emit(fmt::format("ALTER {} OWNED BY {}", object_clause(b_, id), b_.full_name(object.link)));
      Properties privileges = old.properties;
      for (const std::string& grantee : unknown_grantees(id)) privileges[grantee] = "?";
      set_privileges(b_, id, privileges, object.properties);
    }
  }
}

// Returns the properties "grant ..." whose values in the database cannot be known.
std::set<std::string> Migrator::unknown_grantees(ObjectId id) const {
  std::set<std::string> grantees;
  const auto add_all = [&](const Object& object) {
    for (const auto& [property, value] : object.properties)
      if (property.starts_with(kGrantPrefix)) grantees.insert(property);
  };
  const Object& object = b_[id];
  if (object.kind == Kind::kColumn) {
    if (revoked_tables_.contains(object.parent)) add_all(object);
  } else if (!is_new(id)) {
    // ALTER OWNER merges the privileges of the new owner into those that the old owner had.
    const std::string new_owner = std::string(kGrantPrefix) + object.get("owner");
    if (a_[matching_.to_a[id]].has(new_owner)) grantees.insert("grant OWNER");
  } else if (object.kind != Kind::kDefaultPrivileges && !privilege_class(object).empty()) {
    // The default privileges of the role that runs the script apply to a new object.
    for (const ObjectId other : default_privileges_)
      if (privilege_class(a_[other]) == privilege_class(object)) add_all(a_[other]);
    if (grantees.erase(std::string(kGrantPrefix) + object.get("owner"))) grantees.insert("grant OWNER");
  }
  return grantees;
}

void Migrator::set_privileges(const Catalog& catalog, ObjectId id, const Properties& old, const Properties& wanted) {
  const Object& object = catalog[id];
  std::set<std::string> properties;
  for (const Properties* side : {&old, &wanted})
    for (const auto& [property, value] : *side)
      if (property.starts_with(kGrantPrefix)) properties.insert(property);
  if (properties.empty()) return;

  std::string prefix, columns, owner = object.get("owner"), target = object_clause(catalog, id);
  if (object.kind == Kind::kDefaultPrivileges) {
    owner = object.detail("role");
    prefix = "ALTER DEFAULT PRIVILEGES FOR ROLE " + owner +
             (object.parent == kNone ? " " : " IN SCHEMA " + catalog.full_name(object.parent) + " ");
    target = object.detail("objects");
  } else if (object.kind == Kind::kColumn) {
    owner = catalog[object.parent].get("owner");
    columns = " (" + identifier(object.name) + ")";
    target = "TABLE " + catalog.full_name(object.parent);
  } else if (is_view(object.kind)) {
    target = "TABLE " + catalog.full_name(id);
  }
  const auto run = [&](const std::string& statement) { emit(prefix + statement); };
  for (const std::string& property : properties) {
    const std::string grantee = property.substr(kGrantPrefix.size()), role = grantee == "OWNER" ? owner : grantee;
    const auto privileges = [&](const Properties& side) {
      const auto found = side.find(property);
      return found == side.end() ? usual_privileges(object, grantee) : found->second;
    };
    if (grantee == owner || privileges(old) == privileges(wanted)) continue;
    if (!privileges(old).empty()) {
      run(fmt::format("REVOKE ALL{} ON {} FROM {}", columns, target, role));
      if (&catalog == &b_) revoked_tables_.insert(id);
    }
    for (const bool is_grantable : {false, true}) {
      std::vector<std::string> items;
      for (const std::string& item : split_list(privileges(wanted)))
        if (item.ends_with('*') == is_grantable) items.push_back(item.substr(0, item.size() - is_grantable) + columns);
      if (!items.empty())
        run(fmt::format("GRANT {} ON {} TO {}{}", join(items), target, role, is_grantable ? " WITH GRANT OPTION" : ""));
    }
  }
}

// Handles the properties that neither create() nor alter() has set. `old` is empty for a new object.
void Migrator::set_property(ObjectId id, const std::string& property, const Object& old) {
  const Object& object = b_[id];
  const bool is_set = object.has(property);
  const auto value_or = [&](const std::string& usual) { return is_set ? object.get(property) : usual; };
  const auto alter_object = [&](const std::string& action) {
    emit((object.kind == Kind::kColumn ? alter_column(b_, id, true) : "ALTER " + object_clause(b_, id)) + " " + action);
  };
  const auto alter_parent = [&](const std::string& action) {
    emit(fmt::format("ALTER {} {}", object_clause(b_, object.parent), action));
  };
  if (property == "comment") {
    emit(fmt::format("COMMENT ON {} IS {}", object_clause(b_, id),
                     is_set ? quote_literal(object.get(property)) : "NULL"));
  } else if (property == "not valid") {
    if (!is_set) alter_parent("VALIDATE CONSTRAINT " + identifier(object.name));
  } else if (object.kind == Kind::kIndex || object.kind == Kind::kConstraint) {
    set_index_property(id, property);
  } else if (property.starts_with(kOptionPrefix)) {
    alter_object(option_action(object, property));
  } else if (property == "tablespace") {
    alter_object("SET TABLESPACE " + value_or("pg_default"));
  } else if (property == "row security") {
    alter_object(is_set ? "ENABLE ROW LEVEL SECURITY" : "DISABLE ROW LEVEL SECURITY");
  } else if (property == "force row security") {
    alter_object(is_set ? "FORCE ROW LEVEL SECURITY" : "NO FORCE ROW LEVEL SECURITY");
  } else if (property == "replica identity") {
    if (!object.has_detail("index identity")) alter_object("REPLICA IDENTITY " + value_or("DEFAULT"));
  } else if (property == "statistics") {
    alter_object("SET STATISTICS " + value_or("-1"));
  } else if (property == "storage") {
    alter_object("SET STORAGE " + value_or(object.detail("type storage")));
  } else if (property == "compression") {
    alter_object("SET COMPRESSION " + value_or("default"));
  } else if (property == "enabled") {
    const std::string state = value_or("");
    alter_parent(fmt::format("{} {} {}",
                             state == "disabled"  ? "DISABLE"
                             : state == "replica" ? "ENABLE REPLICA"
                             : state == "always"  ? "ENABLE ALWAYS"
                                                  : "ENABLE",
                             object.kind == Kind::kTrigger ? "TRIGGER" : "RULE", identifier(object.name)));
  } else if (property == "unlogged" && object.kind == Kind::kSequence) {
    alter_object(is_set ? "SET UNLOGGED" : "SET LOGGED");
  } else if (is_new(id)) {
    return;
  } else if (property == "parameters") {
    alter_object("SET (" + object.get(property) + ")");
  } else if (property == "not null" && object.kind == Kind::kDomain) {
    if (is_set) alter_object("SET NOT NULL");
  } else if (property == "not null name") {
    if (is_set && old.has("not null") && old.detail(property) != object.get(property))
      alter_parent(fmt::format("RENAME CONSTRAINT {} TO {}", identifier(old.detail(property)),
                               identifier(object.get(property))));
  }
}

// A primary key, a unique constraint and an exclusion constraint have an index of the same name.
void Migrator::set_index_property(ObjectId id, const std::string& property) {
  const Object& object = b_[id];
  const ObjectId schema = b_.schema_of(id);
  const std::string name = identifier(object.name), alter_table = "ALTER " + object_clause(b_, object.parent),
                    index = (schema == kNone ? "" : b_.full_name(schema) + ".") + name,
                    alter_index = "ALTER INDEX " + index;
  if (property.starts_with(kOptionPrefix)) {
    emit(alter_index + " " + option_action(object, property));
  } else if (property == "tablespace") {
    emit(alter_index + " SET TABLESPACE " + (object.has(property) ? object.get(property) : "pg_default"));
  } else if (property == "index comment") {
    emit(fmt::format("COMMENT ON INDEX {} IS {}", index,
                     object.has(property) ? quote_literal(object.get(property)) : "NULL"));
  } else if (property == "replica identity") {
    if (object.has(property)) emit(alter_table + " REPLICA IDENTITY USING INDEX " + name);
  } else if (property == "clustered") {
    const auto is_clustered = [&](ObjectId part) { return b_[part].has("clustered"); };
    if (object.has(property)) emit(alter_table + " CLUSTER ON " + name);
    if (std::ranges::none_of(b_index_.parts[object.parent], is_clustered)) emit(alter_table + " SET WITHOUT CLUSTER");
  } else if (property == "column statistics") {
    if (!is_new(id))
      for (const std::string& item : split_list(a_[matching_.to_a[id]].get(property)))
        emit(fmt::format("{} ALTER COLUMN {} SET STATISTICS -1", alter_index, item.substr(0, item.find(' '))));
    for (const std::string& item : split_list(object.get(property))) emit(alter_index + " ALTER COLUMN " + item);
  }
}

}  // namespace helium::diff::schema
