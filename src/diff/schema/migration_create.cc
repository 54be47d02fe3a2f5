#include <fmt/format.h>

#include <algorithm>

#include "diff/schema/definitions.h"
#include "diff/schema/migrator.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

// Returns whether a default is the constant `value`, as PostgreSQL prints constants.
bool is_constant(const std::string& expression, const std::string& value) {
  if (expression == "true" || expression == "false") return value == expression.substr(0, 1);
  if (expression == value) return value.find_first_not_of("0123456789.") == std::string::npos;
  const std::string literal = quote_literal(value) + "::";
  return expression.starts_with(literal) && expression.find_first_of("('", literal.size()) == std::string::npos;
}

// Returns whether the text of the type's values may depend on the time zone. That includes each type of the user.
bool may_have_zone(const std::string& type) {
  return type.contains(" with time zone") || type.starts_with("tstz") || type.contains('.');
}

// Returns the type of a column, or the type that its domain is based on.
const std::string& base_type_of(const Catalog& catalog, ObjectId id) {
  constexpr int kMaxDepth = 100;  // A damaged catalog can have a cycle.
  const auto is_domain = [&](ObjectId other) { return catalog[other].kind == Kind::kDomain; };
  for (int depth = 0; depth < kMaxDepth; ++depth) {
    const auto domain = std::ranges::find_if(catalog[id].dependencies, is_domain);
    if (domain == catalog[id].dependencies.end()) break;
    id = *domain;
  }
  return catalog[id].get("type");
}

}  // namespace

bool converts_by_assignment(const std::string& from, const std::string& to) {
  const auto family = [](std::string type) -> std::string {
    if (const size_t open = type.find('('); open != std::string::npos) type.erase(open, type.find(')') - open + 1);
    if (type == "smallint" || type == "integer" || type == "bigint") return "numeric";
    return type == "character varying" ? "text" : type;
  };
  return family(from) == family(to);
}

void Migrator::add_enum_values(ObjectId enum_type) {
  const ObjectId old_type = matching_.to_a[enum_type];
  const auto old_label = [&](ObjectId value) {
    return quote_literal(is_new(value) ? b_[value].name : a_[matching_.to_a[value]].name);
  };
  const std::vector<ObjectId>& values = b_index_.parts[enum_type];
  for (size_t i = 0; i < values.size(); ++i) {
    if (!is_new(values[i])) continue;
    if (a_index_.find_part(old_type, Kind::kEnumValue, b_[values[i]].name) != kNone) {
      report(b_, values[i], "a value that was renamed had this name before");
      continue;
    }
    std::string position;
    if (i > 0) {
      position = " AFTER " + old_label(values[i - 1]);
    } else if (!a_index_.parts[old_type].empty()) {
      position = " BEFORE " + quote_literal(a_[a_index_.parts[old_type].front()].name);
    }
    result_.enum_values.push_back(fmt::format("ALTER {} ADD VALUE IF NOT EXISTS {}{}", object_clause(a_, old_type),
                                              old_label(values[i]), position));
  }
}

// Returns whether the first script creates or alters the object. It also does so for everything that these depend on.
bool Migrator::is_needed_by_rows(ObjectId id) const {
  const Object& object = b_[id];
  switch (object.kind) {
    case Kind::kSequence: {
      if (!object.has("identity") || !is_new(id)) return true;
      // An identity column must be NOT NULL already.
      const ObjectId old = matching_.to_a[object.link];
      return old == kNone ? is_new(b_[object.link].parent) : a_[old].has("not null");
    }
    case Kind::kColumn: return !is_view(b_[object.parent].kind);
    case Kind::kDefault: return is_needed_by_rows(object.parent) && !result_.text_columns.contains(object.parent);
    case Kind::kConstraint:
      // A merge finds rows by their primary key. A domain cannot get a constraint once an array column uses it.
      return is_new(object.parent) && !object.has("not valid") && !is_local_index(id) &&
             (object.detail("type") == "p" || b_[object.parent].kind == Kind::kDomain);
    default: return object.kind <= Kind::kTable;
  }
}

// Creates or alters an object, after everything that it needs.
void Migrator::ensure(ObjectId id) {
  if (id == kNone || started_[id]) return;
  started_[id] = true;
  ensure_prerequisites(id);
  if (!is_new(id)) {
    alter(id);
  } else if (!exists_[id]) {
    create(id);
  }
  exists_[id] = true;
  if (b_[id].kind != Kind::kDomain && b_[id].kind != Kind::kComposite) return;
  for (const ObjectId part : b_index_.parts[id])
    if (is_needed_by_rows(part)) ensure(part);
}

void Migrator::ensure_prerequisites(ObjectId id) {
  const Object& object = b_[id];
  ensure(object.parent);
  for (const ObjectId needed : object.dependencies) ensure(needed);
  if (object.has("identity") || is_foreign_key(object) || object.kind == Kind::kPublicationMember) ensure(object.link);
  if (object.kind == Kind::kColumn && !exists_[id]) {
    // Columns are added in their order.
    const std::vector<ObjectId>& columns = b_index_.parts[object.parent];
    if (const auto position = std::ranges::find(columns, id); position != columns.begin()) ensure(position[-1]);
  }
  if (object.kind == Kind::kColumn) ensure(b_index_.parent_column(id));
  if (!is_new(id) && !is_routine(object.kind)) return;

  if (object.kind == Kind::kTable || object.kind == Kind::kComposite) {
    for (const ObjectId column : b_index_.parts_of(id, Kind::kColumn))
      for (const ObjectId needed : b_[column].dependencies)
        if (b_[needed].parent != id) ensure(needed);
  }
  // CREATE INDEX on a partitioned table attaches the indexes that the partitions have. So those keep their names.
  if (object.kind == Kind::kIndex || object.kind == Kind::kConstraint)
    for (const ObjectId other : b_index_.linked[id]) ensure(other);
  // What uses a table as a whole, or inherits from it, needs all of its columns.
  for (const ObjectId needed : object.dependencies)
    if (b_[needed].kind == Kind::kTable)
      for (const ObjectId column : b_index_.parts_of(needed, Kind::kColumn)) ensure(column);
}

void Migrator::create(ObjectId id) {
  const Object& object = b_[id];
  if (object.kind == Kind::kOther && !object.has_detail("statement"))
    return report(b_, id, "it does not create objects of this kind");
  if (object.has("of type")) return report(b_, id, "it is a typed table");
  if (object.has("excluded")) return report(b_, id, "the table is excluded from the publication");
  if (object.has("invalid")) return report(b_, id, "the index is invalid. Drop it, or complete it with REINDEX");
  if (object.has_detail("stale"))
    return report(b_, id, "it must be created again, and its definition refers to an object that is renamed");
  if (object.kind == Kind::kTable) return create_table(id);
  if (object.kind == Kind::kColumn && b_[object.parent].kind == Kind::kTable) return add_column(id);
  if (object.kind == Kind::kEnumValue || object.kind == Kind::kDefaultPrivileges || object.has_detail("of extension"))
    return;

  emit(create_statement(b_index_, id));
  // A new domain copies the default of the domain that it is based on.
  if (object.kind == Kind::kDomain && !object.has("default") &&
      std::ranges::any_of(object.dependencies, [&](ObjectId type) { return b_[type].has("default"); }))
    emit("ALTER " + object_clause(b_, id) + " DROP DEFAULT");
  has_routines_ |= is_routine(object.kind);
  for (const ObjectId column : b_index_.parts_of(id, Kind::kColumn)) exists_[column] = true;
  if (object.has_detail("populated")) new_materialized_views_.push_back(id);
  if (const ObjectId old = original_.matching.to_a[id]; object.kind == Kind::kSequence && keeps_value(old)) {
    emit(fmt::format(
        "SELECT pg_catalog.setval({}, split_part(saved, ',', 1)::bigint, split_part(saved, ',', 2)::boolean) FROM current_setting('helium.sequence_{}') saved",
        quote_literal(b_.full_name(id)), old));
  } else if (object.has("identity") && !options_.has_only_known_rows && !is_new(b_[object.link].parent) &&
             !object.get("increment").starts_with('-')) {
    const std::string column = identifier(b_[object.link].name);
    emit(fmt::format("SELECT pg_catalog.setval({}, max({})) FROM {} WHERE {} BETWEEN {} AND {}",
                     quote_literal(b_.full_name(id)), column, b_.full_name(b_[object.link].parent), column,
                     object.get("start"), object.get("maximum")));
  }
}

void Migrator::create_table(ObjectId table) {
  const auto is_only_inherited = [&](ObjectId column) {
    return b_[table].has("inherits") && b_[column].has_detail("only inherited");
  };
  const std::vector<ObjectId> columns = b_index_.parts_of(table, Kind::kColumn);
  for (const ObjectId column : columns) {
    exists_[column] = true;
    for (const ObjectId value : b_index_.parts[column])
      exists_[value] = !is_only_inherited(column) &&
                       std::ranges::all_of(b_[value].dependencies, [&](ObjectId needed) { return exists_[needed]; });
  }
  emit(create_statement(b_index_, table, &exists_));
  if (!b_[table].has("inherits")) return;
  for (const ObjectId column : columns) {
    // The column gets the default that the parent has at this moment.
    if (is_inherited(b_[column]) && b_index_.parts[column].empty() && !b_[column].has("generated"))
      emit(alter_column(b_, column, true) + " DROP DEFAULT");
  }
}

bool Migrator::is_added_by_parent(ObjectId column) const {
  const ObjectId table = matching_.to_a[b_[column].parent];
  return is_inherited(b_[column]) && table != kNone && (current_[table].link != kNone || a_[table].has("inherits"));
}

// Returns the value that the rows had in B when the column was added. A table that was attached later has its own
// value, which says nothing about the unknown rows of the other partitions.
std::optional<std::string> Migrator::value_of_old_rows(ObjectId column) const {
  return b_[column].has("generated") ? std::nullopt : b_index_.missing_value(column, placed_tables_);
}

// The existing rows get the value that they have in B, which can differ from the column's present default.
void Migrator::add_column(ObjectId column) {
  const Object& object = b_[column];
  const std::optional<std::string> missing = value_of_old_rows(column);
  if (is_added_by_parent(column)) {
    if (options_.has_only_known_rows && b_[object.parent].has("inherits") && !object.has("generated") &&
        b_index_.has_ancestor_with_other_value(column))
      emit(fmt::format("UPDATE ONLY {} SET {} = {}", b_.full_name(object.parent), identifier(object.name),
                       quote_literal(missing)));
    return;
  }
  const std::string statement = create_statement(b_index_, column);
  const bool has_domain_default = std::ranges::any_of(object.dependencies, [&](ObjectId type) {
    return b_[type].has("default") && !b_[type].has("not null") && !object.has("generated");
  });
  if (!missing && !has_domain_default) return emit(statement);

  const ObjectId value = b_index_.find_part(column, Kind::kDefault, "");
  const auto is_table = [&](ObjectId id) { return b_[id].kind == Kind::kTable; };
  const bool has_children =
      b_[object.parent].has("partition key") || std::ranges::any_of(b_index_.dependents[object.parent], is_table);
  if (missing && value != kNone && !has_children && is_constant(b_[value].get("definition"), *missing)) {
    exists_[value] = true;
    return emit(statement + " DEFAULT " + b_[value].get("definition"));
  }
  emit(statement + " DEFAULT " + quote_literal(missing));
  emit(alter_column(b_, column) + " DROP DEFAULT");
  // That statement also affects a child that already had a column with this name.
  for (ObjectId id = 0; id < b_.size() && has_children; ++id) {
    if (b_[id].kind == Kind::kDefault && exists_[id] && b_[b_[id].parent].name == object.name &&
        b_[b_[b_[id].parent].parent].has("inherits") &&
        std::ranges::count(b_.ancestors_of(b_[b_[id].parent].parent), object.parent) > 0)
      emit(create_statement(b_index_, id));
  }
}

void Migrator::alter(ObjectId id) {
  const ObjectId old = matching_.to_a[id];
  const Object& object = b_[id];
  const auto changed = [&](auto... properties) { return (has_changed(old, properties) || ...); };
  const auto alter_object = [&](const std::string& action) {
    emit(fmt::format("ALTER {} {}", object_clause(b_, id), action));
  };
  switch (object.kind) {
    case Kind::kExtension:
      if (changed("version")) alter_object("UPDATE TO " + quote_literal(object.get("version")));
      break;
    case Kind::kDomain:
      if (changed("default") || current_[old].has_detail("drop default"))
        alter_object(object.has("default") ? "SET DEFAULT " + object.get("default") : "DROP DEFAULT");
      if (changed("not null") && !object.has("not null")) alter_object("DROP NOT NULL");
      break;
    case Kind::kSequence:
      if (changed("identity")) emit(alter_column(b_, object.link) + " SET GENERATED " + object.get("identity"));
      if (changed("minimum") && !options_.set_later.contains(id) && !object.get("increment").starts_with('-'))
        emit(fmt::format("SELECT pg_catalog.setval({0}, {1}, false) FROM {2} WHERE last_value < {1}",
                         quote_literal(b_.full_name(id)), object.get("minimum"), b_.full_name(id)));
      if (changed("type", "start", "increment", "minimum", "maximum", "cache", "cycle"))
        alter_object(fmt::format("AS {} {}{}", object.get("type"), sequence_options(object),
                                 options_.set_later.contains(id) ? " RESTART" : ""));
      break;
    case Kind::kFunction:
    case Kind::kProcedure:
      if (changed("definition")) create(id);
      break;
    case Kind::kTable:
      if (changed("unlogged")) alter_object(object.has("unlogged") ? "SET UNLOGGED" : "SET LOGGED");
      if (changed("access method"))
        alter_object("SET ACCESS METHOD " + (object.has("access method") ? object.get("access method") : "heap"));
      for (const char* property : {"partition key", "inherits", "of type"})
        if (changed(property)) report(b_, id, fmt::format("its property \"{}\" has changed", property));
      break;
    case Kind::kColumn:
      if (retyped_[old]) alter_column_type(id);
      if (changed("generated") && object.has("generated") && !follows_parent(old))
        emit(alter_column(b_, id) + " SET EXPRESSION AS (" + object.get("generated") + ")");
      if (const ObjectId inherited = follows_parent(old) ? b_index_.parent_column(id) : kNone;
          inherited != kNone && !is_new(inherited) && a_[matching_.to_a[inherited]].has("not null") &&
          !current_[matching_.to_a[inherited]].has("not null") && !a_[old].has("not null name")) {
        current_.objects[old].properties.erase("not null");  // The statement for the parent has done this.
      } else if (a_[old].has("not null") && (!object.has("not null") || changed("not null options"))) {
        emit(alter_column(b_, id) + " DROP NOT NULL");
        current_.objects[old].properties.erase("not null");
      }
      break;
    case Kind::kOther:
      if (changed("definition")) report(b_, id, "it does not alter objects of this kind");
      break;
    default: break;
  }
}

void Migrator::alter_column_type(ObjectId column) {
  const ObjectId old = matching_.to_a[column];
  // PostgreSQL resets these properties.
  current_.objects[old].properties.erase("storage");
  current_.objects[old].properties.erase("compression");
  if (follows_parent(old)) return;
  if (!result_.text_columns.contains(column)) return convert_column(column);
  // The text must be the one that the diff has, which prints times in UTC.
  const bool needs_utc = may_have_zone(a_[old].get("type"));
  if (needs_utc) emit("SET LOCAL TimeZone = 'UTC'");
  emit(alter_column(b_, column) + " TYPE text USING " + text_of_column(identifier(b_[column].name)));
  if (needs_utc) emit("SET LOCAL TimeZone TO DEFAULT");
}

// Returns whether a value can have the same text in the column's old and new types, although a cast would give it
// another text. For example, an inet prints as 10.0.0.1, but its cast to text is 10.0.0.1/32.
bool Migrator::cast_can_change_text(ObjectId column) const {
  const ObjectId old = matching_.to_a[column];
  const bool becomes_string = b_[column].detail("category") == "S" || b_[column].get("type").ends_with("[]");
  // A merge casts in the database's time zone, but the diff and a script for known rows use UTC.
  if (becomes_string && may_have_zone(a_[old].get("type")) && !options_.has_only_known_rows) return true;
  const std::string& type = base_type_of(a_, old);
  return type == "boolean" || type == "inet" || type == "xml" || type == "bpchar" || type.starts_with("character(");
}

void Migrator::convert_column(ObjectId column) {
  const Object &object = b_[column], &old = a_[matching_.to_a[column]];
  std::string statement = alter_column(b_, column) + " TYPE " + object.get("type");
  if (object.has("collation")) statement += " COLLATE " + object.get("collation");
  const bool has_user_type = !old.dependencies.empty() || !object.dependencies.empty();
  const std::string from = result_.text_columns.contains(column) ? "text" : old.get("type");
  if (!object.has("generated") && (has_user_type || !converts_by_assignment(from, object.get("type")))) {
    // An explicit cast to a string type would cut a value that is too long, where an assignment reports it.
    const bool needs_output = options_.has_only_known_rows && cast_can_change_text(column);
    statement +=
        " USING " + (needs_output ? text_of_column(identifier(object.name)) : identifier(object.name) + "::text");
    const std::string& type = object.get("type");
    const std::string brackets = type.ends_with("[]") ? "[]" : "";
    if (type.starts_with("bit(") || type.starts_with("bit varying(")) {
      statement += "::bit varying" + brackets;
    } else if (object.detail("category") != "S") {
      const bool has_length = type.starts_with("character(") || type.starts_with("character varying(");
      statement += "::" + (has_length ? "text" + brackets : type);
    }
  }
  emit(statement);
}

void Migrator::attach(ObjectId table) {
  const ObjectId parent = b_[table].link, old = matching_.to_a[table];
  if (parent == kNone || attached_[table] || (old != kNone && current_[old].link != kNone)) return;
  attached_[table] = true;
  attach(parent);
  // The table must already have the NOT NULL constraints and the checks of its parent. It gets the indexes under the
  // names that they have in B.
  for (const ObjectId column : b_index_.parts_of(table, Kind::kColumn)) {
    const ObjectId inherited = b_index_.parent_column(column);
    if (old == kNone || inherited == kNone) continue;
    const ObjectId old_inherited = matching_.to_a[inherited];
    if (old_inherited == kNone ? is_new(parent) : current_[old_inherited].has("not null")) set_not_null(column);
  }
  for (ObjectId above = parent; above != kNone; above = b_[above].link) {
    for (const ObjectId id : b_index_.parts_of(above, Kind::kConstraint)) {
      if (b_[id].detail("type") != "c" || !exists_[id]) continue;
      const ObjectId own = b_index_.find_part(table, Kind::kConstraint, b_[id].name);
      if (own != kNone) {
        ensure(own);
      } else {
        emit(fmt::format("ALTER TABLE {} ADD CONSTRAINT {} {}{}", b_.full_name(table), identifier(b_[id].name),
                         b_[id].get("definition"), b_[id].has("not valid") ? " NOT VALID" : ""));
      }
    }
  }
  for (const ObjectId part : b_index_.parts[table])
    if (b_[part].kind != Kind::kColumn && is_inherited(b_[part]) && exists_[b_[part].link]) ensure(part);
  emit(fmt::format("ALTER TABLE {} ATTACH PARTITION {} {}", b_.full_name(parent), b_.full_name(table),
                   b_[table].get("partition bound")));
}

// Returns whether only a partition has this index. It comes last, or an equal index of the parent would adopt it.
bool Migrator::is_local_index(ObjectId id) const {
  const Object& object = b_[id];
  return (object.kind == Kind::kIndex || (object.kind == Kind::kConstraint && object.has_detail("unique"))) &&
         object.link == kNone && b_[object.parent].link != kNone;
}

// Completes an index that was created with ON ONLY. PostgreSQL does this itself for a new index or a new partition.
void Migrator::attach_index(ObjectId id) {
  const Object& object = b_[id];
  if (object.kind == Kind::kColumn || !is_inherited(object) || is_new(object.link) || attached_[object.parent]) return;
  if (!is_new(id) && a_[matching_.to_a[id]].link != kNone) return;
  const auto name = [&](const Object& index) {
    return b_.full_name(b_[index.parent].parent) + "." + identifier(index.name);
  };
  emit(fmt::format("ALTER INDEX {} ATTACH PARTITION {}", name(b_[object.link]), name(object)));
}

// Gives a new column's default to the rows that only the target of a merge has, if all rows of the source have a value.
void Migrator::fill_column(ObjectId column) {
  const Object& object = b_[column];
  if (options_.has_only_known_rows || !is_new(column) || is_new(object.parent) || is_inherited(object)) return;
  if (!object.has("not null") && !object.has_detail("filled")) return;
  if (b_[object.parent].kind != Kind::kTable || b_index_.parts[column].empty() || value_of_old_rows(column)) return;
  const std::string table = b_.full_name(object.parent);
  const bool is_forced = a_[matching_.to_a[object.parent]].has("force row security");
  if (is_forced) emit(fmt::format("ALTER TABLE {} NO FORCE ROW LEVEL SECURITY", table));
  emit(fmt::format("UPDATE {0} SET {1} = DEFAULT WHERE {1} IS NOT DISTINCT FROM NULL", table, identifier(object.name)));
  if (is_forced) emit(fmt::format("ALTER TABLE {} FORCE ROW LEVEL SECURITY", table));
}

void Migrator::set_not_null(ObjectId column) {
  const Object& object = b_[column];
  const ObjectId old = matching_.to_a[column];
  if (!object.has("not null") || has_not_null_.contains(column)) return;
  has_not_null_.insert(column);
  const bool is_in_create_table = is_new(object.parent) && !object.has("not null options") &&
                                  !(b_[object.parent].has("inherits") && object.has_detail("only inherited"));
  if (old == kNone ? is_in_create_table : current_[old].has("not null")) return;
  const ObjectId inherited = b_index_.parent_column(column);
  if (script_ == &result_.after && inherited != kNone && b_[inherited].has("not null") && !object.has("not null name"))
    return;  // The statement for the parent does this.

  const std::string table = b_.full_name(object.parent), name = identifier(object.name);
  if (!object.has_detail("not null name")) return emit(alter_column(b_, column) + " SET NOT NULL");
  emit(fmt::format("ALTER TABLE {} ADD CONSTRAINT {} NOT NULL {}{}", table, identifier(object.detail("not null name")),
                   name, object.get("not null options")));
}

}  // namespace helium::diff::schema
