#include <fmt/format.h>

#include <algorithm>

#include "diff/schema/definitions.h"
#include "diff/schema/migrator.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

// Objects with different scopes can have the same name. All objects in schemas count as one scope, which can only cause
// a temporary name that is not needed.
ObjectId name_scope(const Object& object) {
  return is_part(object.kind) && object.kind != Kind::kIndex && object.kind != Kind::kConstraint ? object.parent
                                                                                                 : kNone;
}

}  // namespace

// Undoes the connections that would keep an object from being dropped, or would drop one that stays.
void Migrator::release_objects() {
  for (ObjectId id = 0; id < a_.size(); ++id) {
    if (a_[id].kind != Kind::kTable || (!removed_[id] && !is_detached(id))) continue;
    // A foreign key to a partitioned table depends on each partition that is attached.
    bool is_referenced = false;
    for (ObjectId above = a_[id].link; above != kNone; above = a_[above].link) {
      for (const ObjectId other : a_index_.linked[above]) {
        if (!is_foreign_key(a_[other])) continue;
        drop(other);  // This does nothing if the foreign key stays.
        is_referenced |= !removed_[other];
      }
    }
    if (is_detached(id) || is_referenced) detach(id);
  }
  for (ObjectId id = 0; id < a_.size(); ++id) {
    Object& object = current_.objects[id];
    if (object.kind == Kind::kSequence && keeps_value(id))
      emit(fmt::format(
          "SELECT pg_catalog.set_config('helium.sequence_{}', last_value || ',' || is_called, true) FROM {}", id,
          a_.full_name(id)));
    if (removed_[id]) continue;
    if (object.kind == Kind::kSequence && object.link != kNone && (has_changed(id, "link") || removed_[object.link])) {
      emit("ALTER " + object_clause(a_, id) + " OWNED BY NONE");
      object.link = kNone;
    } else if (object.has("generated") && !b_[matching_.to_b[id]].has("generated")) {
      if (!follows_parent(id)) emit(alter_column(a_, id) + " DROP EXPRESSION");
      object.properties.erase("generated");
    } else if (object.has_detail("drop default")) {
      emit("ALTER " + object_clause(a_, id) + " DROP DEFAULT");
      object.properties.erase("default");
    }
  }
}

// Returns whether a sequence is replaced, and passes its value to the new one through a setting.
bool Migrator::keeps_value(ObjectId sequence) const {
  if (sequence == kNone || !removed_[sequence]) return false;
  const ObjectId other = original_.matching.to_b[sequence];
  return other != kNone && !options_.set_later.contains(other);
}

void Migrator::detach(ObjectId table) {
  emit(fmt::format("ALTER TABLE {} DETACH PARTITION {}", a_.full_name(a_[table].link), a_.full_name(table)));
  current_.objects[table].link = kNone;
  if (removed_[table]) return;
  // The table keeps copies of the checks and foreign keys that it has inherited. B lists those that it should have.
  for (ObjectId above = a_[table].link; above != kNone; above = a_[above].link)
    for (const ObjectId id : a_index_.parts_of(above, Kind::kConstraint))
      if (!a_[id].has_detail("unique"))
        emit(fmt::format("ALTER TABLE {} DROP CONSTRAINT IF EXISTS {}", a_.full_name(table), identifier(a_[id].name)));
}

void Migrator::drop_objects(bool postponed) {
  // Whole objects come first, so that their parts need no statements. Schemas come last.
  for (const int pass : {0, 1, 2}) {
    for (ObjectId id = a_.size(); id-- > 0;) {
      const Kind kind = a_[id].kind;
      const int own_pass = kind == Kind::kTable || is_view(kind) ? 0 : kind == Kind::kSchema ? 2 : 1;
      const bool has_removed_parent =
          is_part(kind) && removed_[a_[id].parent] && postponed_[a_[id].parent] == postponed;
      if (own_pass == pass && postponed_[id] == postponed && !has_removed_parent) drop(id);
    }
  }
}

void Migrator::drop(ObjectId id) {
  if (!removed_[id] || visited_[id]) return;
  const Object& object = a_[id];
  if (object.kind == Kind::kColumn && removed_[object.parent]) return drop(object.parent);
  if (object.kind == Kind::kColumn && follows_parent(id)) {
    const ObjectId inherited = a_index_.parent_column(id);
    if (inherited != kNone && removed_[inherited] && !dropped_[inherited]) return drop(inherited);
  } else if (follows_parent(id)) {
    return drop(removed_[object.parent] && !removed_[object.link] ? object.parent : object.link);
  }
  visited_[id] = true;

  // PostgreSQL drops these objects together with this one.
  std::vector<ObjectId> group{id};
  for (size_t i = 0; i < group.size(); ++i) {
    const ObjectId member = group[i];
    if (a_[member].kind != Kind::kSchema)
      group.insert(group.end(), a_index_.parts[member].begin(), a_index_.parts[member].end());
    for (const ObjectId other : a_index_.linked[member]) {
      const bool is_automatic =
          a_[other].kind == Kind::kSequence || a_[other].kind == Kind::kTable || follows_parent(other);
      if (is_automatic && removed_[other] && current_[other].link != kNone) group.push_back(other);
    }
    // A column is also dropped from the partitions and from the tables that inherit it.
    if (object.kind != Kind::kColumn || a_[member].kind != Kind::kColumn) continue;
    const ObjectId table = a_[member].parent;
    for (const auto* children : {&a_index_.linked[table], &a_index_.dependents[table]}) {
      for (const ObjectId child : *children) {
        const ObjectId column =
            a_[child].kind == Kind::kTable ? a_index_.find_part(child, Kind::kColumn, object.name) : kNone;
        if (column != kNone && removed_[column] && follows_parent(column) && a_[column].has_detail("only inherited") &&
            std::ranges::find(group, column) == group.end())
          group.push_back(column);
      }
    }
  }
  const std::set<ObjectId> members(group.begin(), group.end());
  for (const ObjectId member : group) {
    for (const auto* others : {&a_index_.dependents[member], &a_index_.linked[member]})
      for (const ObjectId other : *others)
        if (!members.contains(other)) drop(other);
  }
  if (dropped_[id]) return;  // One of those was the object that this one is a part of.
  if (const std::string statement = drop_statement(id); !statement.empty()) emit(statement);
  if (object.kind == Kind::kDefaultPrivileges) set_privileges(current_, id, object.properties, {});
  for (const ObjectId member : group) visited_[member] = dropped_[member] = true;
}

std::string Migrator::drop_statement(ObjectId id) const {
  const Object& object = current_[id];
  const auto alter_parent = [&] { return "ALTER " + object_clause(current_, object.parent); };
  switch (object.kind) {
    case Kind::kColumn:
      return alter_parent() + (a_[object.parent].kind == Kind::kComposite ? " DROP ATTRIBUTE " : " DROP COLUMN ") +
             identifier(object.name);
    case Kind::kDefault: return alter_column(current_, object.parent, true) + " DROP DEFAULT";
    case Kind::kConstraint: return alter_parent() + " DROP CONSTRAINT " + identifier(object.name);
    case Kind::kPublicationMember: return alter_publication(current_, id, "DROP");
    case Kind::kEnumValue:
    case Kind::kDefaultPrivileges: return "";
    default: break;
  }
  if (object.has("identity")) return alter_column(current_, object.link) + " DROP IDENTITY";
  if (object.has_detail("of extension")) return "";
  // A constraint of a partition can belong to a plain index of its parent, and neither can be dropped alone.
  const bool has_constraint =
      object.kind == Kind::kIndex &&
      std::ranges::any_of(a_index_.linked[id], [&](ObjectId other) { return a_[other].kind == Kind::kConstraint; });
  return "DROP " + object_clause(current_, id) + (has_constraint ? " CASCADE" : "");
}

void Migrator::rename_objects() {
  // These are the names that objects take or are created with. An object that has such a name gives it up first.
  std::set<std::pair<ObjectId, std::string>> wanted;
  std::vector<ObjectId> schemas, routines, others;
  for (ObjectId id = 0; id < b_.size(); ++id) {
    const ObjectId old = matching_.to_a[id];
    if (old != kNone && original_.is_renamed(old)) wanted.emplace(name_scope(a_[old]), b_[id].name);
    if (!is_part(b_[id].kind) && (old == kNone || original_.is_moved(old))) wanted.emplace(kNone, b_[id].name + '\0');
  }
  for (ObjectId id = 0; id < a_.size(); ++id) {
    const Kind kind = a_[id].kind;
    if (removed_[id] ? !postponed_[id] || is_part(kind) || kind == Kind::kExtension || kind == Kind::kOther
                     : !original_.is_renamed(id) && !original_.is_moved(id))
      continue;
    if (kind == Kind::kOther) {
      report(a_, id, "it was renamed or moved");
    } else if (kind != Kind::kDefaultPrivileges && (kind != Kind::kColumn || !follows_parent(id))) {
      (kind == Kind::kSchema ? schemas : is_routine(kind) ? routines : others).push_back(id);
    }
  }
  // A table takes its indexes and sequences along when it moves, so those are renamed before.
  std::ranges::stable_sort(others, {}, [&](ObjectId id) { return std::pair(!is_part(a_[id].kind), a_[id].kind); });
  rename_group(schemas, wanted);
  rename_group(others, wanted);
  // A function is identified by the types of its arguments, which now have their new names.
  for (const ObjectId id : routines)
    if (!removed_[id]) current_.objects[id].details["signature"] = b_[matching_.to_b[id]].detail("signature");
  rename_group(routines, wanted);
}

void Migrator::rename_group(const std::vector<ObjectId>& group,
                            const std::set<std::pair<ObjectId, std::string>>& wanted) {
  for (const ObjectId id : group) {
    const Object& object = a_[id];
    const bool only_moves = !removed_[id] && !original_.is_renamed(id);
    const auto moves_with_same_name = [&](ObjectId other) { return other != id && a_[other].name == object.name; };
    // A name with a final zero byte is wanted by an object that is new or only moves.
    const bool is_wanted = wanted.contains({name_scope(object), object.name}) ||
                           (only_moves ? std::ranges::any_of(group, moves_with_same_name)
                                       : wanted.contains({name_scope(object), object.name + '\0'}));
    const bool moves_and_is_renamed = !removed_[id] && original_.is_renamed(id) && original_.is_moved(id);
    if (object.kind != Kind::kExtension && (is_wanted || moves_and_is_renamed))
      rename(id, fmt::format("helium_temporary_{}", ++temporary_names_));
  }
  for (const ObjectId id : group) {
    if (removed_[id]) continue;
    const ObjectId other = matching_.to_b[id], schema = b_[other].parent;
    const bool is_owned = a_[id].kind == Kind::kSequence && current_[id].link != kNone;
    if (original_.is_moved(id) && !is_owned) {
      ensure(schema);
      emit(fmt::format("ALTER {} SET SCHEMA {}", object_clause(current_, id),
                       schema == kNone ? "pg_catalog" : b_.full_name(schema)));
      current_.objects[id].parent = schema == kNone ? kNone : current_.size();
      if (schema != kNone) current_.objects.push_back(b_[schema]);
    }
    if (current_[id].name != b_[other].name) rename(id, b_[other].name);
  }
}

void Migrator::rename(ObjectId id, const std::string& name) {
  const Object& object = current_[id];
  std::string statement = fmt::format("ALTER {} RENAME TO {}", object_clause(current_, id), identifier(name));
  const auto rename_part = [&](std::string_view keyword, const std::string& from, const std::string& to) {
    statement = fmt::format("ALTER {} RENAME {} {} TO {}", object_clause(current_, object.parent), keyword, from, to);
  };
  if (object.kind == Kind::kEnumValue) rename_part("VALUE", quote_literal(object.name), quote_literal(name));
  if (object.kind == Kind::kConstraint) rename_part("CONSTRAINT", identifier(object.name), identifier(name));
  if (object.kind == Kind::kColumn)
    rename_part(a_[object.parent].kind == Kind::kComposite ? "ATTRIBUTE" : "COLUMN", identifier(object.name),
                identifier(name));
  emit(statement);
  current_.objects[id].name = name;
}

}  // namespace helium::diff::schema
