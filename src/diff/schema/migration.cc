#include "diff/schema/migration.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "diff/schema/migrator.h"

namespace helium::diff::schema {

Migrator::Migrator(Comparison comparison, const MigrationOptions& options)
    : options_(options),
      original_(std::move(comparison)),
      a_(original_.a),
      b_(original_.b),
      a_index_(a_),
      b_index_(b_),
      matching_(original_.matching),
      current_(a_),
      changed_(a_.size()),
      removed_(a_.size()),
      retyped_(a_.size()),
      postponed_(a_.size()),
      visited_(a_.size()),
      dropped_(a_.size()),
      started_(b_.size()),
      exists_(b_.size()),
      attached_(b_.size()) {}

Migration Migrator::run() && {
  decide();
  std::vector<ObjectId> order;
  for (ObjectId id = 0; id < b_.size(); ++id) {
    order.push_back(id);
    exists_[id] = !is_new(id);
    if (b_[id].kind == Kind::kEnum && !is_new(id)) add_enum_values(id);
  }
  std::ranges::stable_sort(order, {}, [&](ObjectId id) { return std::pair(b_[id].kind, b_[id].number); });

  release_objects();
  drop_objects(false);
  rename_objects();
  for (const ObjectId id : order)
    if (is_needed_by_rows(id)) ensure(id);
  // These statements come before all others of the second script.
  std::string after_rows;
  script_ = &after_rows;
  for (const ObjectId id : result_.text_columns)
    if (!follows_parent(matching_.to_a[id])) convert_column(id);
  if (!options_.attaches_after_rows && result_.text_columns.empty()) script_ = &result_.before;
  for (const ObjectId id : order)
    if (b_[id].kind == Kind::kTable) attach(id);
  script_ = &result_.before;
  drop_objects(true);

  script_ = &(result_.after = std::move(after_rows));
  for (const ObjectId id : order)
    if (b_[id].kind == Kind::kColumn) fill_column(id);
  for (const ObjectId id : order)
    if (b_[id].kind == Kind::kColumn) set_not_null(id);
  for (const ObjectId id : order)
    if (!is_local_index(id)) ensure(id);
  for (const ObjectId id : order) ensure(id);
  for (const ObjectId id : order) attach_index(id);
  set_properties();

  // The body of a function can refer to objects that are created later. PostgreSQL does not track those dependencies.
  for (std::string* script : {&result_.before, &result_.after})
    if (has_routines_ && script->contains("CREATE OR REPLACE "))
      script->insert(0, "SET LOCAL check_function_bodies = off;\n");
  result_.is_dropped = removed_;
  return std::move(result_);
}

void Migrator::decide() {
  for (ObjectId id = 0; id < a_.size(); ++id) {
    if (matching_.to_b[id] != kNone) changed_[id] = original_.changed_properties(id);
    if (a_[id].kind == Kind::kDefaultPrivileges) default_privileges_.push_back(id);
  }
  for (const ObjectId id : options_.already_dropped) visited_[id] = dropped_[id] = true;
  for (ObjectId id = 0; id < a_.size(); ++id) {
    if (removed_[id]) continue;
    if (matching_.to_b[id] == kNone || dropped_[id] || needs_replacing(id)) {
      remove(id);
    } else if (a_[id].kind == Kind::kColumn && (has_changed(id, "type") || has_changed(id, "collation"))) {
      retype(id);
    }
  }
  // A replaced type makes the script convert more columns.
  const std::vector<TextChange> text_changes = find_text_changes(original_);
  for (bool again = true; std::exchange(again, false);)
    for (const TextChange& change : text_changes) again |= protect_values(change);
  check_columns_of_names();
  check_inherited_columns();
  if (!options_.has_only_known_rows) placed_tables_ = find_placed_tables(original_);
  for (ObjectId id = 0; id < a_.size(); ++id) {
    if (a_[id].kind != Kind::kTable || removed_[id]) continue;
    const std::vector<ObjectId> columns = b_index_.parts_of(matching_.to_b[id], Kind::kColumn);
    if (is_reordered(original_, a_index_, id) ||
        !std::ranges::is_partitioned(columns, [&](ObjectId column) { return !is_new(column); }))
      result_.notes.push_back(
          fmt::format("The columns of {} end up in a different order.", b_.describe(matching_.to_b[id])));
  }
  // A column needs its old type until it has been converted, and a schema can hold objects that are moved out of it.
  for (ObjectId id = 0; id < a_.size(); ++id) {
    if (a_[id].kind == Kind::kSchema) postpone_drop(id);
    if (!retyped_[id] || removed_[id]) continue;
    for (const ObjectId needed : a_[id].dependencies)
      if (a_[needed].kind != Kind::kColumn && !is_routine(a_[needed].kind)) postpone_drop(needed);
  }
  choose_text_columns();
}

void Migrator::choose_text_columns() {
  // A table that is attached later is converted by a statement of its own.
  const auto topmost = [&](ObjectId column) {
    while (!is_new(column) && follows_parent(matching_.to_a[column]) && b_index_.parent_column(column) != kNone)
      column = b_index_.parent_column(column);
    return column;
  };
  const auto needs_its_type = [&](ObjectId other) { return b_[other].has("identity") || b_[other].has("generated"); };
  std::set<ObjectId> candidates, chosen;
  for (const ObjectId id : options_.changed_columns)
    if (b_[id].get("type") != "text") candidates.insert(topmost(id));
  // Such a column may have rows that need no write, because their text is the same in B. A cast would change them.
  for (ObjectId id = 0; id < b_.size() && options_.writes_changed_rows; ++id)
    if (!is_new(id) && retyped_[matching_.to_a[id]] && cast_can_change_text(id)) candidates.insert(topmost(id));
  for (const ObjectId id : candidates) {
    if (is_new(id) || !retyped_[matching_.to_a[id]] || b_[id].has("generated")) continue;
    if (std::ranges::none_of(b_index_.linked[id], needs_its_type) &&
        std::ranges::none_of(b_index_.dependents[id], needs_its_type)) {
      chosen.insert(id);
    } else if (cast_can_change_text(id) ||
               !converts_by_assignment(a_[matching_.to_a[id]].get("type"), b_[id].get("type"))) {
      report(b_, id, "a cast may not give it the source's values, and a generated column depends on it");
    }
  }
  for (ObjectId id = 0; id < b_.size() && !chosen.empty(); ++id)
    if (b_[id].kind == Kind::kColumn && !is_new(id) && chosen.contains(topmost(id))) result_.text_columns.insert(id);
}

bool Migrator::has_changed(ObjectId id, std::string_view property) const {
  return std::ranges::find(changed_[id], property) != changed_[id].end();
}

// Returns whether a partition that both sides have leaves its parent. It may be attached again.
bool Migrator::is_detached(ObjectId table) const {
  return a_[table].kind == Kind::kTable && a_[table].link != kNone &&
         (has_changed(table, "link") || has_changed(table, "partition bound"));
}

// Returns whether PostgreSQL changes this column, index or constraint together with the one of the parent table.
bool Migrator::follows_parent(ObjectId id) const { return is_inherited(a_[id]) && !is_detached(a_[id].parent); }

// Handles a change of a type that could give the rows other values than they have in B. If the rows are known, it
// replaces the type, so that each value keeps its text. Otherwise it reports a converted column. Returns whether it
// replaced the type.
bool Migrator::protect_values(const TextChange& change) {
  if (change.cause == TextChange::Cause::kName || removed_[change.object]) return false;
  bool is_stored = false;
  ObjectId converted = kNone;
  for (const ObjectId id : find_containers_in_a(a_index_, change)) {
    if (!is_table_column(a_, id) || removed_[id]) continue;
    is_stored = true;
    if (retyped_[id]) converted = id;
  }
  // A label can also be a constant in a definition.
  const bool hides_changes = change.is_ambiguous && (is_stored || change.kind == Kind::kEnum);
  const bool can_replace = change.kind == Kind::kEnum || change.kind == Kind::kComposite;
  if (options_.has_only_known_rows && can_replace && (hides_changes || converted != kNone)) {
    remove(change.object);
    return true;
  }
  if (converted != kNone)
    report(b_, matching_.to_b[converted],
           "it cannot tell whether the column was converted before or after " + change.reason);
  return false;
}

// A column of a type such as regclass stores OIDs, and prints names.
void Migrator::check_columns_of_names() {
  std::set<Kind> checked_kinds;
  for (ObjectId id = 0; id < a_.size(); ++id) {
    if (retyped_[id] && !removed_[id] && prints_names(a_index_, id) && !prints_names(b_index_, matching_.to_b[id]))
      report(b_, matching_.to_b[id], "its converted values depend on the search path and on the order of any renames");
    const bool is_replaced = removed_[id] && original_.matching.to_b[id] != kNone;
    if (!is_replaced || printed_name(a_, id).empty() || !checked_kinds.insert(a_[id].kind).second) continue;
    for (const ObjectId column : find_containers_in_a(a_index_, {TextChange::Cause::kName, id, a_[id].kind})) {
      if (is_table_column(a_, column) && !removed_[column])
        report(b_, matching_.to_b[column],
               fmt::format("its values may refer to {}, which must be dropped and created again", a_.describe(id)));
    }
  }
}

// The scripts change an inherited column only through its parent. B can have changed it alone, with ONLY or while its
// table had left the parent.
void Migrator::check_inherited_columns() {
  const Matching& matching = original_.matching;
  for (ObjectId id = 0; id < b_.size(); ++id) {
    if (!is_table_column(b_, id) || is_new(b_[id].parent)) continue;
    const ObjectId old = matching.to_a[id];
    if (old == kNone && b_[b_[id].parent].has("inherits") && is_inherited(b_[id]) &&
        !b_[id].has_detail("only inherited"))
      report(b_, id, "it was added both to its table and to a parent");
    if (old == kNone || !follows_parent(old)) continue;
    bool has_parent = false, keeps_parent = false;
    for (const ObjectId table : a_.ancestors_of(a_[old].parent)) {
      const ObjectId inherited = a_index_.find_part(table, Kind::kColumn, a_[old].name);
      has_parent |= inherited != kNone;
      if (inherited == kNone || matching.to_b[inherited] == kNone) continue;
      keeps_parent = true;
      if (b_[matching.to_b[inherited]].name != b_[id].name)
        report(b_, id, "it now inherits from another column than before");
    }
    if (has_parent && !keeps_parent && a_[old].has_detail("only inherited"))
      report(b_, id, "it remains although the column that it inherited from was dropped");
  }
}

bool Migrator::needs_replacing(ObjectId id) const {
  const Object &before = a_[id], &after = b_[matching_.to_b[id]];
  const auto changed = [&](auto... properties) { return (has_changed(id, properties) || ...); };
  switch (before.kind) {
    case Kind::kEnum:
      return is_reordered(original_, a_index_, id) ||
             std::ranges::any_of(a_index_.parts[id], [&](ObjectId value) { return matching_.to_b[value] == kNone; });
    case Kind::kDomain: return changed("type", "collation");
    case Kind::kComposite: {
      // ALTER TYPE can only append an attribute, and the order of the attributes is a part of every value.
      const auto& columns = b_index_.parts[matching_.to_b[id]];
      return is_reordered(original_, a_index_, id) ||
             !std::ranges::is_partitioned(columns, [&](ObjectId column) { return !is_new(column); });
    }
    case Kind::kSequence:
      return before.has("identity") != after.has("identity") || (before.has("identity") && changed("link"));
    case Kind::kFunction:
    case Kind::kProcedure: return changed("definition") && before.detail("interface") != after.detail("interface");
    case Kind::kColumn:
      if (!before.has("generated")) return after.has("generated");
      // SET EXPRESSION exists since PostgreSQL 17.
      return changed("virtual") || (after.has("generated") && changed("generated") && a_.major_version < 17);
    case Kind::kConstraint:
    case Kind::kIndex:
      return !follows_parent(id) &&
             (changed("definition", "unique", "invalid") || (changed("not valid") && after.has("not valid")) ||
              (is_foreign_key(before) && changed("link")));
    case Kind::kDefault:
    case Kind::kView:
    case Kind::kMaterializedView:
    case Kind::kStatistics:
    case Kind::kTrigger:
    case Kind::kRule:
    case Kind::kPolicy:
    case Kind::kPublicationMember: return changed("definition", "access method", "constraint", "excluded");
    case Kind::kPublication: return changed("all tables", "all sequences");
    case Kind::kOther: return changed("definition") && after.has_detail("statement");
    default: return false;
  }
}

void Migrator::remove(ObjectId id) {
  if (removed_[id]) return;
  // The index of a partition cannot be dropped by itself.
  if (a_[id].kind != Kind::kColumn && follows_parent(id) && !removed_[a_[id].parent] && !removed_[a_[id].link] &&
      matching_.to_b[a_[id].parent] != kNone)
    return remove(a_[id].link);
  removed_[id] = true;
  if (const ObjectId other = matching_.to_b[id]; other != kNone) matching_.to_b[id] = matching_.to_a[other] = kNone;
  if (a_[id].kind != Kind::kSchema)
    for (const ObjectId part : a_index_.parts[id]) remove(part);
  for (const ObjectId other : a_index_.linked[id]) {
    const Object& object = a_[other];
    if (object.kind == Kind::kTable || (object.kind == Kind::kSequence && !object.has("identity"))) continue;
    if (!is_inherited(object) || follows_parent(other)) remove(other);
  }
  for (const ObjectId dependent : a_index_.dependents[id]) remove_dependent(dependent, id);
}

// Frees an object from its dependency on `needed`, which is dropped or changes its type.
void Migrator::remove_dependent(ObjectId id, ObjectId needed) {
  if (matching_.to_b[id] == kNone) return;
  const Object& object = a_[id];
  switch (object.kind) {
    case Kind::kColumn:
      if (object.has("generated") && b_[matching_.to_b[id]].has("generated")) return remove(id);
      if (a_[needed].kind != Kind::kColumn && !is_routine(a_[needed].kind)) retype(id);
      return;
    case Kind::kDomain:
      if (is_routine(a_[needed].kind) || a_[needed].kind == Kind::kSequence) {
        current_.objects[id].details["drop default"] = "yes";
        return;
      }
      return remove(id);
    case Kind::kTable:
      return report(a_, id, fmt::format("it depends on {}, which must be dropped", a_.describe(needed)));
    case Kind::kSchema:
    case Kind::kExtension: return;
    default: return remove(id);
  }
}

void Migrator::retype(ObjectId column) {
  if (retyped_[column]) return;
  retyped_[column] = true;
  const ObjectId relation = a_[column].parent;
  if (is_view(a_[relation].kind) || a_[relation].kind == Kind::kComposite) return remove(relation);
  for (const ObjectId part : a_index_.parts[column]) remove(part);
  for (const ObjectId dependent : a_index_.dependents[column]) {
    if (!a_[dependent].has_detail("plain")) remove_dependent(dependent, column);  // ALTER TABLE rebuilds a plain index.
  }
}

void Migrator::postpone_drop(ObjectId id) {
  if (!removed_[id] || postponed_[id]) return;
  postponed_[id] = true;
  for (const ObjectId needed : a_[id].dependencies) postpone_drop(needed);
  if (is_part(a_[id].kind)) postpone_drop(a_[id].parent);
  for (const ObjectId part : a_index_.parts[id])
    if (a_[part].kind == Kind::kColumn || a_[part].kind == Kind::kEnumValue) postpone_drop(part);
}

void Migrator::report(const Catalog& catalog, ObjectId id, std::string_view reason) {
  const std::string object = catalog.describe(id);
  if (std::ranges::find(result_.unsupported, object, &Problem::object) == result_.unsupported.end())
    result_.unsupported.push_back({object, fmt::format("Helium cannot migrate {}, because {}.", object, reason)});
}

Migration plan_migration(Comparison comparison, const MigrationOptions& options) {
  return Migrator(std::move(comparison), options).run();
}

}  // namespace helium::diff::schema
