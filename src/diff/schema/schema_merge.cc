#include "diff/schema/schema_merge.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <tuple>
#include <utility>

#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

// A column that only the source has comes after all columns of the target. PostgreSQL allows 1600 columns.
constexpr int32_t kFirstAddedColumn = 10'000;

// Returns whether two objects that both sides have created can differ in this property, if one of them lacks it.
bool is_optional(std::string_view property) {
  return property == "comment" || property.starts_with("grant ") || property.starts_with("option ");
}

// Returns the names of an object and of its parents.
std::vector<std::string> path_of(const Catalog& catalog, ObjectId id) {
  std::vector<std::string> path;
  for (; id != kNone; id = catalog[id].parent) path.push_back(catalog[id].name);
  return path;
}

std::string schema_name(const Catalog& catalog, ObjectId relation) {
  return catalog[relation].parent == kNone ? "pg_catalog" : catalog[catalog[relation].parent].name;
}

bool is_same_value(const Object& one, const Object& other, const std::string& property) {
  if (one.has(property) != other.has(property)) return false;
  if (is_routine(one.kind) || !(one.fingerprints.contains(property) || other.fingerprints.contains(property)))
    return one.get(property) == other.get(property);
  return is_same_sql(one.get(property), other.get(property));
}

void copy_entry(const Properties& from, Properties& to, const std::string& key) {
  to.erase(key);
  if (const auto found = from.find(key); found != from.end()) to.insert(*found);
}

}  // namespace

// Builds the merged catalog. It begins as a copy of the target's, so an object of the target has the same ObjectId in
// both until finish() removes the dropped ones.
class SchemaMerge::Builder {
 public:
  explicit Builder(SchemaMerge& merge)
      : result_(merge),
        in_source_(merge.source_),
        in_target_(merge.target_),
        base_(in_source_.a),
        source_(in_source_.b),
        target_(in_target_.b),
        source_index_(source_),
        target_index_(target_),
        selection_(merge.selection_),
        merged_(target_),
        from_source_(source_.size(), kNone),
        dropped_(target_.size()) {}

  void run() {
    for (ObjectId id = 0; id < base_.size(); ++id)
      if (selection_.a[id] && in_source_.matching.to_b[id] == kNone) drop(id);
    for (ObjectId id = 0; id < target_.size(); ++id)
      if (in_target_.matching.to_a[id] == kNone) added_by_target_.emplace(key_of(target_[id]), id);
    // Parents come before their parts, and tables before their partitions.
    std::vector<std::tuple<bool, bool, Kind, size_t, ObjectId>> order;
    for (ObjectId id = 0; id < source_.size(); ++id) {
      size_t links = 0;
      for (ObjectId link = source_[id].link; link != kNone; link = source_[link].link) ++links;
      const Kind kind = source_[id].kind;
      order.emplace_back(is_part(kind), is_part(kind) && is_inherited(source_[id]) && kind != Kind::kColumn, kind,
                         links, id);
    }
    std::ranges::sort(order);
    for (const auto& entry : order) merge_object(std::get<4>(entry));
    for (const auto& [id, merged] : takes_link_) merged_.objects[merged].link = refer(id, source_[id].link);
    for (const auto& [id, merged] : takes_definition_) take_dependencies(id, merged);
    for (const auto& [id, merged] : has_equal_text_) compare_dependencies(id, merged);
    order_enum_values();
    compare_columns_of_new_tables();
    rename_inherited_columns();
    keep_needed_objects();
    find_duplicate_names();
    finish();
  }

 private:
  using Key = std::tuple<ObjectId, Kind, std::string>;
  static Key key_of(const Object& object) {
    return {object.parent, object.kind,
            object.kind == Kind::kPublicationMember ? std::to_string(object.link) : name_key(object)};
  }
  ObjectId mapped(ObjectId id) const { return id == kNone ? kNone : from_source_[id]; }
  bool is_dropped(ObjectId merged) const { return merged < dropped_.size() && dropped_[merged]; }

  // Reports the first conflict of an object. `text` is a format for the object's description and for `other`.
  void conflict(const Catalog& catalog, ObjectId id, std::string_view text, const std::string& other = {}) {
    const std::string object = catalog.describe(id);
    if (reported_.insert(object).second)
      result_.conflicts_.push_back({object, fmt::format(fmt::runtime(text), object, other)});
  }

  static bool has_changed(const Comparison& comparison, ObjectId base) {
    return comparison.is_renamed(base) || comparison.is_moved(base) || !comparison.changed_properties(base).empty();
  }

  void drop(ObjectId base) {
    const ObjectId id = in_target_.matching.to_b[base];
    if (id == kNone) return;
    if (!is_inherited(base_[base]) && has_changed(in_target_, base))
      conflict(target_, id, "The source dropped {}, which the target changed.");
    dropped_[id] = true;
  }

  void merge_object(ObjectId id) {
    const ObjectId base = in_source_.matching.to_a[id];
    const ObjectId in_target = base == kNone ? kNone : in_target_.matching.to_b[base];
    if (in_target != kNone) {
      from_source_[id] = in_target;
      if (selection_.b[id]) merge_changes(base, id, in_target);
      return;
    }
    Object object = source_[id];
    object.parent = mapped(object.parent);
    object.link = mapped(object.link);
    if (source_[id].parent == kNone || object.parent != kNone) {
      if (const ObjectId same = find_in_target(object); same != kNone) {
        from_source_[id] = same;
        if (selection_.b[id] && (base == kNone || has_changed(in_source_, base))) merge_additions(id, same);
        return;
      }
    }
    if (!selection_.b[id]) return;
    const bool is_of_missing_partition = is_inherited(source_[id]) && object.parent == kNone;
    if (base != kNone) {
      if (!is_inherited(source_[id]) && has_changed(in_source_, base))
        conflict(source_, id, "The source changed {}, which the target dropped.");
    } else if (!is_of_missing_partition && (source_[id].parent == kNone || refer(id, source_[id].parent) != kNone)) {
      add(id, std::move(object));
    }
  }

  // Finds the object that the target has created under the same name.
  ObjectId find_in_target(const Object& object) {
    if (const auto found = added_by_target_.find(key_of(object)); found != added_by_target_.end()) {
      const ObjectId id = found->second;
      added_by_target_.erase(found);
      return id;
    }
    if (object.kind == Kind::kColumn || !is_inherited(object) || object.link >= target_.size()) return kNone;
    for (const auto& [key, id] : added_by_target_)
      if (target_[id].parent == object.parent && target_[id].link == object.link) return id;
    return kNone;
  }

  void add(ObjectId id, Object object) {
    const ObjectId merged = from_source_[id] = merged_.size();
    object.oid = 0;
    object.dependencies.clear();
    if (object.kind == Kind::kColumn) object.number += kFirstAddedColumn;
    for (auto& [property, hash] : object.fingerprints) hash.clear();
    merged_.objects.push_back(std::move(object));
    takes_link_.emplace_back(id, merged);
    takes_definition_.emplace_back(id, merged);
  }

  // Handles an object that both sides have created, for example by running the same migration.
  void merge_additions(ObjectId id, ObjectId merged) {
    const Object& theirs = source_[id];
    Object& ours = merged_.objects[merged];
    for (const Object* side : {&theirs, &target_[merged]}) {
      for (const auto& [property, value] : side->properties) {
        if (is_same_value(theirs, ours, property) || property == "owner" || property == "not null name") continue;
        if (!is_optional(property) || (theirs.has(property) && ours.has(property))) {
          conflict(source_, id, "Both sides created {}, and its property \"{}\" differs.", property);
        } else if (theirs.has(property)) {
          ours.properties[property] = value;
        }
      }
    }
    if (theirs.kind == Kind::kTable && mapped(theirs.link) != ours.link)
      conflict(source_, id, "Both sides created {}, but not as a partition of the same table.");
    if (theirs.kind == Kind::kTable || theirs.kind == Kind::kComposite) created_by_both_.emplace_back(id, merged);
    has_equal_text_.emplace_back(id, merged);
  }

  void merge_changes(ObjectId base, ObjectId id, ObjectId merged) {
    const Object &original = base_[base], &theirs = source_[id];
    Object& ours = merged_.objects[merged];
    if (in_source_.is_renamed(base)) {
      if (in_target_.is_renamed(base) && ours.name != theirs.name)
        conflict(base_, base, "Both sides renamed {}, to different names.");
      ours.name = theirs.name;
      copy_entry(theirs.details, ours.details, "own name");
    }
    if (in_source_.is_moved(base)) {
      const ObjectId schema = refer(id, theirs.parent);
      if (in_target_.is_moved(base) && ours.parent != schema)
        conflict(base_, base, "Both sides moved {}, to different schemas.");
      ours.parent = schema;
    }
    const std::vector<std::string> changed = in_source_.changed_properties(base);
    const std::vector<std::string> changed_by_target = in_target_.changed_properties(base);
    bool takes_definition = false;
    for (const std::string& property : changed) {
      const bool by_both = std::ranges::find(changed_by_target, property) != changed_by_target.end();
      if (property == "link") {
        if (!by_both) takes_link_.emplace_back(id, merged);
        if (by_both && theirs.kind == Kind::kTable &&
            path_of(source_, theirs.link) != path_of(target_, target_[merged].link))
          conflict(source_, id, "Both sides attached or detached {}, in different ways.");
      } else if (!by_both) {
        copy_entry(theirs.properties, ours.properties, property);
        takes_definition |= ours.fingerprints.erase(property) != 0 || theirs.fingerprints.contains(property);
        if (theirs.fingerprints.contains(property)) ours.fingerprints[property] = "";
      } else if (!is_same_value(theirs, ours, property) && property != "not null name") {
        conflict(source_, id, "Both sides changed the property \"{1}\" of {0}, in different ways.", property);
      } else {
        has_equal_text_.emplace_back(id, merged);
      }
    }
    if (takes_definition) takes_definition_.emplace_back(id, merged);

    // The source's text has the new names of the objects that it has renamed.
    for (const auto& [property, hash] : target_[merged].fingerprints) {
      if (!theirs.has(property) || target_[merged].get(property) != original.get(property)) continue;
      ours.properties[property] = theirs.get(property);
      has_source_text_.insert(merged);
    }
    for (const Object* side : {&original, &theirs})
      for (const auto& [key, value] : side->details)
        if (target_[merged].detail(key) == original.detail(key)) copy_entry(theirs.details, ours.details, key);
  }

  // Returns the merged object for something that the source's object `id` refers to, or reports that there is none.
  ObjectId refer(ObjectId id, ObjectId needed) {
    if (needed == kNone || from_source_[needed] != kNone) return mapped(needed);
    if (!selection_.b[needed] && in_source_.matching.to_a[needed] == kNone) {
      conflict(source_, id, "The source's {} needs {}, which is not among the selected tables.",
               source_.describe(needed));
    } else if (!reported_.contains(source_.describe(needed))) {
      conflict(source_, id, "The source's {} needs {}, which the target dropped.", source_.describe(needed));
    } else {
      reported_.insert(source_.describe(id));  // The first conflict explains this one.
    }
    return kNone;
  }

  // Gives a merged object the dependencies that it has in the source. The source's SQL text names them.
  void take_dependencies(ObjectId id, ObjectId merged) {
    const Object& object = source_[id];
    std::vector<ObjectId> dependencies, named = object.dependencies;
    if (object.kind == Kind::kTrigger || object.kind == Kind::kRule) named.push_back(object.parent);
    if (is_foreign_key(object) && object.link != kNone) named.push_back(object.link);
    for (const ObjectId needed : named) {
      const ObjectId found = refer(id, needed);
      if (found == kNone) continue;
      if (needed != object.parent && needed != object.link) dependencies.push_back(found);
      const Kind kind = source_[needed].kind;
      if (kind == Kind::kIndex || kind == Kind::kConstraint || object.has("inherits")) continue;
      const bool is_own_column = kind == Kind::kColumn && source_[needed].parent == object.parent;
      if (is_own_column ? source_[needed].name != merged_[found].name
                        : path_of(source_, needed) != path_of(merged_, found))
        conflict(source_, id, "The source's {} refers to {}, which has another name in the target.",
                 source_.describe(needed));
    }
    std::ranges::sort(dependencies);
    merged_.objects[merged].dependencies = std::move(dependencies);
    has_source_text_.insert(merged);
  }

  // Both sides have given an object the same text. A name in it may still mean a different object on each side.
  void compare_dependencies(ObjectId id, ObjectId merged) {
    const std::vector<ObjectId>& ours = target_[merged].dependencies;
    for (const ObjectId needed : source_[id].dependencies) {
      const auto has_its_name = [&](ObjectId other) { return target_.describe(other) == source_.describe(needed); };
      if (!std::ranges::binary_search(ours, mapped(needed)) && std::ranges::any_of(ours, has_its_name))
        conflict(source_, id, "On both sides, {} refers to {}, but that name means different objects.",
                 source_.describe(needed));
    }
  }

  // Puts each value that the source has added after the value that precedes it in the source.
  void order_enum_values() {
    const CatalogIndex base_index(base_);
    for (ObjectId type = 0; type < source_.size(); ++type) {
      const ObjectId merged = from_source_[type], base = in_source_.matching.to_a[type];
      if (source_[type].kind != Kind::kEnum || merged >= target_.size() || !selection_.b[type]) continue;
      const bool takes_order = base != kNone && is_reordered(in_source_, base_index, base);
      std::vector<ObjectId> values = target_index_.parts[merged];
      ObjectId previous = kNone;
      for (const ObjectId source_value : source_index_.parts[type]) {
        const ObjectId value = from_source_[source_value];
        if (value == kNone) continue;
        if (takes_order || value >= target_.size()) {
          std::erase(values, value);
          values.insert(previous == kNone ? values.begin() : std::ranges::find(values, previous) + 1, value);
        }
        previous = value;
      }
      for (size_t i = 0; i < values.size(); ++i) merged_.objects[values[i]].number = static_cast<int32_t>(i + 1);
    }
  }

  void compare_columns_of_new_tables() {
    // One side may have added columns to a table that both have created. If both have, they created different tables.
    for (const auto& [id, merged] : created_by_both_) {
      const auto ours = target_index_.parts_of(merged, Kind::kColumn),
                 theirs = source_index_.parts_of(id, Kind::kColumn);
      const size_t shared =
          std::ranges::count_if(theirs, [&](ObjectId column) { return from_source_[column] < target_.size(); });
      if (shared < ours.size() && shared < theirs.size())
        conflict(source_, id, "Both sides created {}, with different columns.");
    }
  }

  // The target's own partitions and children get the names that the source has given to the columns of their parents.
  void rename_inherited_columns() {
    for (ObjectId id = 0; id < target_.size(); ++id) {
      if (!is_table_column(target_, id) || !is_inherited(target_[id]) || in_target_.matching.to_a[id] != kNone)
        continue;
      for (const ObjectId table : target_.ancestors_of(target_[id].parent)) {
        const ObjectId column = target_index_.find_part(table, Kind::kColumn, target_[id].name);
        if (column != kNone && merged_[column].name != target_[id].name)
          merged_.objects[id].name = merged_[column].name;
      }
    }
  }

  // Reports the objects that the source dropped although the target still needs them, and keeps them.
  void keep_needed_objects() {
    for (bool again = true; std::exchange(again, false);) {
      for (ObjectId id = 0; id < target_.size(); ++id) {
        // The target's own partitions lose what the source has dropped from their parent.
        const Object& object = merged_[id];
        if (dropped_[id] || !is_part(object.kind)) continue;
        ObjectId followed = is_inherited(object) ? object.link : kNone;
        if (object.kind == Kind::kDefault && is_inherited(merged_[object.parent])) followed = object.parent;
        if (object.kind == Kind::kColumn && is_inherited(object)) followed = target_index_.parent_column(id);
        if (is_dropped(followed) && in_target_.matching.to_a[id] == kNone) again = dropped_[id] = true;
      }
    }
    std::vector<ObjectId> pending;
    for (ObjectId id = 0; id < merged_.size(); ++id)
      if (!is_dropped(id)) pending.push_back(id);
    const size_t survivors = pending.size();
    for (size_t i = 0; i < pending.size(); ++i) {
      const ObjectId id = pending[i];
      std::vector<ObjectId> needs = merged_[id].dependencies;
      needs.insert(needs.end(), {merged_[id].parent, merged_[id].link});
      for (const ObjectId needed : needs) {
        if (!is_dropped(needed)) continue;
        if (i < survivors)
          conflict(target_, needed, "The source dropped {}, which {} needs in the target.", merged_.describe(id));
        dropped_[needed] = false;
        pending.push_back(needed);
      }
    }
  }

  void find_duplicate_names() {
    const auto is_as_in_target = [&](ObjectId id) {
      return id < target_.size() && path_of(merged_, id) == path_of(target_, id);
    };
    std::map<Key, ObjectId> names;
    for (ObjectId id = 0; id < merged_.size(); ++id) {
      const Object& object = merged_[id];
      if (is_dropped(id)) continue;
      Key key = key_of(object);
      // Tables, views, sequences, indexes and types share the names in a schema.
      if (object.kind == Kind::kIndex || object.has_detail("unique") || is_view(object.kind) ||
          object.kind == Kind::kSequence || object.kind == Kind::kEnum || object.kind == Kind::kDomain ||
          object.kind == Kind::kComposite)
        key = {merged_.schema_of(id), Kind::kTable, name_key(object)};
      const auto [other, is_first] = names.emplace(key, id);
      if (!is_first && !(is_as_in_target(id) && is_as_in_target(other->second)))
        conflict(merged_, id, "The name of {} belongs to another object on the other side.");
    }
  }

  void finish() {
    std::vector<ObjectId> position(merged_.size(), kNone);
    Comparison& result = result_.merged_;
    result.a = target_;
    result.b.major_version = target_.major_version;
    for (ObjectId id = 0; id < merged_.size(); ++id) {
      if (is_dropped(id)) continue;
      position[id] = result.b.size();
      Object object = merged_[id];
      // The target's own text has the names from before the source's renames.
      if (id < target_.size() && !has_source_text_.contains(id) && !object.fingerprints.empty()) {
        std::vector<ObjectId> named = object.dependencies;
        if (object.kind == Kind::kTrigger || object.kind == Kind::kRule) named.push_back(object.parent);
        const auto is_renamed = [&](ObjectId other) {
          const bool is_own_column = target_[other].kind == Kind::kColumn && target_[other].parent == object.parent;
          return is_own_column ? target_[other].name != merged_[other].name
                               : path_of(target_, other) != path_of(merged_, other);
        };
        if (std::ranges::any_of(named, is_renamed)) object.details["stale"] = "yes";
      }
      result.b.objects.push_back(std::move(object));
    }
    const auto renumber = [&](ObjectId& id) { id = id == kNone ? kNone : position[id]; };
    for (Object& object : result.b.objects) {
      renumber(object.parent);
      renumber(object.link);
      std::ranges::for_each(object.dependencies, renumber);
    }
    std::ranges::for_each(from_source_, renumber);
    result.matching = Matching(target_.size(), result.b.size());
    for (ObjectId id = 0; id < target_.size(); ++id)
      if (position[id] != kNone) result.matching.add(id, position[id], true);
    result_.from_source_ = std::move(from_source_);
    if (result_.conflicts_.empty() && !check_references(result.b))
      result_.conflicts_.push_back(
          {"partitions", "The two sides attached partitions in ways that cannot be combined."});
  }

  SchemaMerge& result_;
  const Comparison &in_source_, &in_target_;
  const Catalog &base_, &source_, &target_;
  const CatalogIndex source_index_, target_index_;
  const Selection& selection_;
  Catalog merged_;
  std::vector<ObjectId> from_source_;
  std::vector<bool> dropped_;  // by the object of the target
  std::map<Key, ObjectId> added_by_target_;
  // Each pair is an object of the source and its merged object.
  std::vector<std::pair<ObjectId, ObjectId>> takes_link_, takes_definition_, created_by_both_, has_equal_text_;
  std::set<ObjectId> has_source_text_;
  std::set<std::string> reported_;
};

SchemaMerge::SchemaMerge(Comparison diff, Catalog target, const std::optional<Fork>& fork, const Scope& scope,
                         const std::optional<Identities>& identities)
    : source_(std::move(diff)), selection_(select_tables(source_, scope)) {
  target_.a = source_.a;
  target_.b = std::move(target);
  target_.matching = match(target_.a, target_.b, fork, identities);
  mark_rewritten_columns(target_, fork, identities);
  source_parts_ = CatalogIndex(source_.b).parts;
  Builder(*this).run();
}

bool SchemaMerge::has_changes() const {
  if (merged_.a.size() != merged_.b.size()) return true;
  const CatalogIndex index(merged_.a);
  for (ObjectId id = 0; id < merged_.a.size(); ++id)
    if (merged_.matching.to_b[id] == kNone || merged_.is_renamed(id) || merged_.is_moved(id) ||
        !merged_.changed_properties(id).empty() || is_reordered(merged_, index, id))
      return true;
  return false;
}

Migration SchemaMerge::migration(const MigrationOptions& options) const {
  return conflicts_.empty() ? plan_migration(merged_, options) : Migration{};
}

// `catalog` is the base or the source.
RenamedLabels SchemaMerge::find_renamed_labels(const Catalog& catalog, ObjectId column) const {
  RenamedLabels labels;
  std::vector<ObjectId> parts{column};
  for (size_t i = 0; i < parts.size(); ++i) {
    const Object& part = catalog[parts[i]];
    const auto visit = [&](ObjectId id) {
      if (std::ranges::find(parts, id) == parts.end()) parts.push_back(id);
    };
    if (part.kind == Kind::kColumn || part.kind == Kind::kDomain || part.kind == Kind::kOther) {
      const bool is_array = part.get("type").ends_with("[]");
      labels.is_nested |= part.kind == Kind::kOther || (is_array && labels.is_array);
      labels.is_array |= is_array;
      if (!part.has("generated")) std::ranges::for_each(part.dependencies, visit);
    } else if (part.kind == Kind::kEnum || part.kind == Kind::kComposite || part.kind == Kind::kTable ||
               is_view(part.kind)) {
      labels.is_nested |= part.kind != Kind::kEnum;
      for (ObjectId id = 0; id < catalog.size(); ++id)
        if (catalog[id].parent == parts[i]) visit(id);
    } else if (part.kind == Kind::kEnumValue) {
      const ObjectId in_source = &catalog == &source_.a ? source_.matching.to_b[parts[i]] : parts[i];
      const ObjectId merged = in_source == kNone ? kNone : from_source_[in_source];
      if (merged != kNone && merged_.b[merged].name != part.name) labels.names[part.name] = merged_.b[merged].name;
    }
  }
  return labels;
}

bool SchemaMerge::is_dropped_in_target(ObjectId id) const {
  const ObjectId base = source_.matching.to_a[id];
  return source_.b[id].kind == Kind::kColumn && !source_.b[id].has("generated") && base != kNone &&
         target_.matching.to_b[base] == kNone;
}

bool SchemaMerge::is_replaced_in_target(ObjectId id) const {
  if (!is_dropped_in_target(id) || from_source_[id] == kNone) return false;
  const Object& replacement = merged_.b[from_source_[id]];
  return !replacement.has("generated") && replacement.get("type") == source_.b[id].get("type");
}

void SchemaMerge::pair_replaced_columns(
    const std::function<bool(const std::string&, const std::string&, int32_t)>& is_chosen) {
  const Catalog& merged = merged_.b;
  for (ObjectId id = 0; id < source_.b.size(); ++id) {
    if (!is_replaced_in_target(id)) continue;
    const Object& column = merged[from_source_[id]];
    if (is_chosen(schema_name(merged, column.parent) + "." + merged[column.parent].name, source_.b[id].name,
                  column.number))
      paired_replacements_.insert(id);
  }
}

std::optional<TargetRelation> SchemaMerge::target_relation(uint32_t source_oid) const {
  const ObjectId id = source_.b.find_relation(source_oid);
  if (id == kNone || from_source_[id] == kNone) return std::nullopt;
  const Catalog& merged = merged_.b;
  TargetRelation relation{.schema = schema_name(merged, from_source_[id]), .name = merged[from_source_[id]].name};
  for (const ObjectId column : source_parts_[id]) {
    if (source_.b[column].kind != Kind::kColumn || from_source_[column] == kNone) continue;
    if (is_replaced_in_target(column))
      relation.replaced_columns[source_.b[column].name] = merged[from_source_[column]].number;
    if (is_dropped_in_target(column) && !paired_replacements_.contains(column)) continue;
    const ObjectId base = source_.matching.to_a[column];
    relation.columns[source_.b[column].name] = {
        .name = merged[from_source_[column]].name,
        .id = from_source_[column],
        .labels_of_base = base == kNone ? RenamedLabels() : find_renamed_labels(source_.a, base),
        .labels_of_source = find_renamed_labels(source_.b, column)};
  }
  return relation;
}

}  // namespace helium::diff::schema
